//! Hands the leadership to the voter that [`succession`] chooses. Every transfer takes this way, and has a time limit.

use std::collections::BTreeSet;
use std::time::Duration;

use openraft::AsyncRuntime;
use openraft::async_runtime::Instant as _;
use openraft::async_runtime::watch::WatchReceiver;
use zke_tree::MemberId;

use super::Leadership;
use super::succession::{self, Reason, TRIED_MS, View, Voter};
use crate::admin_error::{AdminError, failed, precondition};
use crate::leader_changes::{HandOver, Motive};
use crate::raft::round_trip::RoundTrip;
use crate::runtime::checks::CHECK_INTERVAL_MS;
use crate::runtime::clock::to_ms;

const MATCH_POLL: Duration = Duration::from_millis(1);

impl<R: AsyncRuntime> Leadership<R> {
    /// Hands over to `to`, or else to the best other voter, after that voter has all entries.
    pub(crate) async fn hand_over(&self, to: Option<MemberId>, motive: Motive) -> Result<(), AdminError> {
        self.transfer(Reason::Requested(to.map(|to| to.0)), motive).await
    }

    /// Holds back proposals until a successor has all entries, and waits until another member leads.
    pub(super) async fn transfer(&self, reason: Reason, motive: Motive) -> Result<(), AdminError> {
        self.hold(true);
        let _holding = Holding(self);
        let (to, round_trip) = self.wait_for_successor(reason).await?;
        self.note_transfer(reason, to);
        // As a follower, this member must give the successor the time for its election.
        *self.core.leader_round_trip.lock() = round_trip;
        let (me, mut metrics) = (self.core.member.id().0, self.core.watch_server());
        let term = metrics.borrow_watched().vote.leader_id.term;
        let (successor, time_ms) = (self.core.name_of(to), self.core.clock.wall_ms().unsigned_abs());
        self.core.leader_changes.lock().on_hand_over(HandOver { term, successor, motive, time_ms });
        self.core.followers.lock().motive = motive;
        let limit_ms = self.core.flushes.timeouts().transfer_ms() + round_trip.transfer_ms();
        let moved = R::timeout(Duration::from_millis(limit_ms), async {
            self.core.raft.trigger().transfer_leader(to).await.map_err(failed)?;
            // This fails if Raft has stopped, which also ends the leadership.
            let _ = metrics.wait_until(move |now| now.current_leader.is_some_and(|id| id != me)).await;
            Ok(())
        });
        moved.await.map_err(|_| AdminError::Timeout)?
    }

    /// Returns the successor, and the round trip that is expected in its election.
    async fn wait_for_successor(&self, reason: Reason) -> Result<(u64, RoundTrip), AdminError> {
        let begun = R::Instant::now();
        loop {
            let view = self.view().ok_or_else(|| self.core.not_leader())?;
            let ranked = succession::rank(reason, &view);
            let best = ranked.first().ok_or_else(|| precondition("no other voter could take over"))?;
            let limit_ms = self.core.flushes.timeouts().catch_up_ms() + 2 * best.round_trip_ms;
            if best.has_caught_up() || to_ms(begun.elapsed()) >= limit_ms {
                let to = succession::choose(reason, &ranked)
                    .ok_or_else(|| precondition("no voter has caught up with this leader"))?;
                return Ok((to.id, RoundTrip::of_ms(to.round_trip_ms.max(view.quorum_round_trip_ms()))));
            }
            R::sleep(MATCH_POLL).await;
        }
    }

    /// Logs a hand-over that a fault has caused, and records that its successor was tried.
    fn note_transfer(&self, reason: Reason, id: u64) {
        let to = self.core.name_of(id);
        match reason {
            Reason::Requested(_) => return,
            Reason::LowOnSpace => {
                tracing::info!(%to, "handing leadership to a member that has room for the tree")
            }
            Reason::Distant => tracing::warn!(
                %to,
                "handing leadership over because a majority needs {} ms or more to answer this \
                 member, which stops all writes: check its network", self.core.options.near_round_trip().as_millis()
            ),
            Reason::Uncalled => tracing::error!(
                %to,
                "handing leadership over because the other members cannot connect to this one, although it reaches \
                 them: allow incoming connections to its port for members"
            ),
            Reason::Stalled => {
                tracing::warn!(%to, "handing leadership over because writes or disk flushes are stalled")
            }
            Reason::HungDisk if self.log_queue.is_full() => tracing::error!(
                %to,
                "a disk flush is taking too long, and the queue of writes is full; trying to hand over leadership"
            ),
            Reason::HungDisk => {
                tracing::error!(%to, "a disk flush is taking too long; trying to hand over leadership")
            }
        }
        let mut tried = self.tried.lock();
        tried.retain(|_, at| to_ms(at.elapsed()) < TRIED_MS);
        tried.insert(id, R::Instant::now());
    }

    /// Collects the input of [`succession`]. Returns `None` if this member does not lead.
    pub(super) fn view(&self) -> Option<View> {
        let core = &self.core;
        if !core.raft.is_leader() {
            return None;
        }
        let (leader, membership, matched) = (core.member.id().0, core.membership(), core.matched());
        let last_index = *matched.get(&leader)?;
        let answered = core.raft.metrics().borrow_watched().heartbeat.clone().unwrap_or_default();
        let (near, with_room, callers) = (self.near(), self.members_with_room(), self.callers());
        let prompt = core.followers.lock().near(Duration::from_millis(CHECK_INTERVAL_MS), R::Instant::now());
        let tried = self.tried.lock().clone();
        let disk_of = |id| core.followers.lock().disk(MemberId(id));
        let voter = |id: u64| Voter {
            id,
            disk: disk_of(id),
            silent_ms: answered.get(&id).and_then(Option::as_ref).map_or(u64::MAX, |at| to_ms(at.elapsed())),
            is_near: near.contains(&id),
            is_prompt: prompt.contains(&id),
            round_trip_ms: core.followers.lock().round_trip_ms(MemberId(id)),
            has_room: with_room.contains(&MemberId(id)),
            has_called: callers.contains(&MemberId(id)),
            missing_entries: last_index.saturating_sub(matched.get(&id).copied().unwrap_or(0)),
            untried_ms: tried.get(&id).map_or(TRIED_MS, |at| to_ms(at.elapsed()).min(TRIED_MS)),
        };
        Some(View {
            leader,
            disk: core.flushes.health(),
            voter_sets: membership.get_joint_config().clone(),
            others: membership.voter_ids().filter(|id| *id != leader).map(voter).collect(),
            is_replaced: core.is_leaving_term(),
            has_recent_quorum: core.has_recent_quorum(),
            has_uncommitted: core.has_uncommitted(),
            is_short_of_space: self.is_short_of_space(),
        })
    }

    /// Returns the members that are linked to this leader now and have not reported a volume without room.
    fn members_with_room(&self) -> BTreeSet<MemberId> {
        let state = self.state.lock();
        let Some(state) = &*state else { return BTreeSet::new() };
        let linked = state.all_links().filter(|(_, link)| !link.is_closed()).map(|(origin, _)| origin.member);
        linked.filter(|id| !state.low_on_space.contains_key(id)).collect()
    }

    /// Returns the linked members that may still have a lease.
    fn callers(&self) -> BTreeSet<MemberId> {
        let state = self.state.lock();
        let Some(state) = &*state else { return BTreeSet::new() };
        let since_ms = self.core.clock.boot_ms().saturating_sub(self.core.options.lease_ms());
        let linked = state.links.keys().map(|origin| origin.member);
        linked.filter(|id| state.called_ms.get(id).is_some_and(|at_ms| *at_ms >= since_ms)).collect()
    }

    /// Holds back new proposals, or accepts them again. When they are accepted again, every origin is asked to resend
    /// the batches that were dropped in between.
    fn hold(&self, holding: bool) {
        let links = {
            let mut state = self.state.lock();
            let Some(state) = state.as_mut() else { return };
            state.holding = holding;
            state.resume()
        };
        for (link, frame) in links {
            // If the link is closed or full, the member gets its next sequence number when it reconnects.
            let _ = link.try_send(frame);
        }
    }

    /// Marks the disk, so that its data is never served again, and hands over the leadership. The process
    /// must end after this.
    pub(crate) async fn leave_diverged(&self) {
        if let Err(error) = self.core.member.diverge().await {
            tracing::error!(%error, "cannot record that the state of this disk is wrong");
        }
        if self.core.raft.is_leader() {
            // If the hand-over fails, the others elect a new leader as soon as this process has ended.
            let _ = self.hand_over(None, Motive::Diverged).await;
        }
    }
}

/// Accepts proposals again when it is dropped, even if the caller cancels the hand-over.
struct Holding<'a, R: AsyncRuntime>(&'a Leadership<R>);

impl<R: AsyncRuntime> Drop for Holding<'_, R> {
    fn drop(&mut self) {
        self.0.hold(false);
    }
}
