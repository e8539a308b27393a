//! Hands the leadership to another voter.

use std::time::Duration;

use openraft::AsyncRuntime;
use openraft::async_runtime::watch::WatchReceiver;
use zke_tree::MemberId;

use super::Leadership;
use crate::leadership::sync_tracker::SILENCE;
use crate::membership::admin_error::{AdminError, failed, precondition};
use crate::raft::elections::QUORUM_SILENCE_MS_MAX;
use crate::runtime::checks::CHECK_INTERVAL_MS;

/// The longest time for which proposals are held back before a hand-over, so that a voter can receive the leader's last
/// entry.
const MATCH_WAIT: Duration = Duration::from_millis(200);
const MATCH_POLL: Duration = Duration::from_millis(1);
/// Time limit for the new leader to take over. openraft needs one round trip and one fdatasync.
const TRANSFER_DEADLINE: Duration = Duration::from_secs(1);
/// Time limit for the hand-over by a leader whose state differs from the majority's. After that, the others elect a new
/// leader.
const HAND_OVER_DEADLINE: Duration = Duration::from_secs(1);

impl<R: AsyncRuntime> Leadership<R> {
    /// Hands over to `to`, or else to the most advanced other voter, after that voter has all entries.
    pub(crate) async fn hand_over(&self, to: Option<MemberId>) -> Result<(), AdminError> {
        let me = self.core.member.id().0;
        let candidates: Vec<u64> =
            self.core.raft.voter_ids().filter(|id| *id != me && to.is_none_or(|to| to.0 == *id)).collect();
        if candidates.is_empty() {
            return Err(precondition("no other voter could take over"));
        }
        self.hand_over_to(&candidates).await
    }

    /// Hands over to the first of these other voters that has all entries.
    pub(crate) async fn hand_over_to(&self, candidates: &[u64]) -> Result<(), AdminError> {
        self.hold(true);
        let _holding = Holding(self);
        let matching = R::timeout(MATCH_WAIT, async {
            loop {
                // A running voter that has received the last entry has also answered in this term, so it is not silent
                // after an election.
                let matched = self.core.matched_unless_silent();
                let last = matched.get(&self.core.member.id().0).copied();
                let complete = candidates.iter().filter(|id| matched.get(*id).copied() == last);
                // A voter that stopped a moment ago is not silent yet.
                let recent = self.core.heard_within(Duration::from_millis(CHECK_INTERVAL_MS));
                if let Some(ready) = complete.min_by_key(|id| !recent.contains(*id)) {
                    return *ready;
                }
                R::sleep(MATCH_POLL).await;
            }
        });
        let Ok(to) = matching.await else {
            return Err(precondition("no voter has caught up with this leader"));
        };
        self.core.raft.trigger().transfer_leader(to).await.map_err(failed)?;
        let mut metrics = self.core.raft.server_metrics();
        let moved = R::timeout(TRANSFER_DEADLINE, async {
            loop {
                let leader = metrics.borrow_watched().current_leader;
                if leader.is_some_and(|leader| leader != self.core.member.id().0)
                    || metrics.changed().await.is_err()
                {
                    return;
                }
            }
        });
        moved.await.map_err(|_| AdminError::Timeout)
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
        if let Err(error) = self.core.member.diverge() {
            tracing::error!(%error, "cannot record that the state of this disk is wrong");
        }
        if self.core.raft.is_leader() {
            // If the hand-over fails, the others elect a new leader as soon as this process has ended.
            let _ = R::timeout(HAND_OVER_DEADLINE, self.hand_over(None)).await;
        }
    }

    /// If this member leads, asks the most advanced voter to take over, preferably one with room on its volume. The
    /// next checks show whether it has done so.
    pub(crate) async fn request_transfer(&self) {
        if !self.core.raft.is_leader() {
            return;
        }
        let Some(to) = self.successor() else {
            tracing::warn!("cannot hand over leadership: no other voter is available");
            return;
        };
        tracing::warn!(to = %MemberId(to), "handing leadership over because writes or disk flushes are stalled");
        self.transfer_to(to).await;
    }

    pub(super) async fn transfer_to(&self, to: u64) {
        let raft = self.core.raft.trigger();
        let asked = R::timeout(Duration::from_millis(CHECK_INTERVAL_MS), raft.transfer_leader(to));
        if !matches!(asked.await, Ok(Ok(()))) {
            tracing::warn!("Raft refused the request to transfer leadership");
        }
    }

    /// Whether another member could be elected now, and commit. After a hand-over, this leader sends no heartbeats and
    /// grants no leases, even if the hand-over fails.
    pub(crate) fn can_be_succeeded(&self) -> bool {
        // The followers may have no room for these entries, and a successor needs them to commit its first one.
        let lacks_room = self.core.has_uncommitted() && self.is_short_of_space();
        self.core.has_recent_quorum() && !lacks_room && self.has_quorum_for_successor()
    }

    /// Whether the other voters that answer are a quorum, or a quorum has the whole log. This member votes only for a
    /// member with the whole log, and the successor needs a quorum with it to commit.
    fn has_quorum_for_successor(&self) -> bool {
        let (me, matched) = (self.core.member.id().0, self.core.matched());
        let heard = self.core.heard_within(Duration::from_millis(QUORUM_SILENCE_MS_MAX));
        let are_quorum = |counts: &dyn Fn(u64) -> bool| {
            self.core.is_quorum(&heard.iter().copied().filter(|id| counts(*id)).collect())
        };
        are_quorum(&|id| id != me) || are_quorum(&|id| matched.get(&id) == matched.get(&me))
    }

    fn successor(&self) -> Option<u64> {
        let me = self.core.member.id().0;
        let (matched, with_room) = (self.core.matched(), self.voters_with_room());
        let heard = self.core.heard_within(SILENCE);
        let others = self.core.raft.voter_ids().filter(|id| *id != me);
        others.max_by_key(|id| {
            (heard.contains(id), with_room.contains(&MemberId(*id)), matched.get(id).copied())
        })
    }
}

/// Accepts proposals again when it is dropped, even if the caller cancels the hand-over.
struct Holding<'a, R: AsyncRuntime>(&'a Leadership<R>);

impl<R: AsyncRuntime> Drop for Holding<'_, R> {
    fn drop(&mut self) {
        self.0.hold(false);
    }
}
