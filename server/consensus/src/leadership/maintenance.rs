//! The periodic tasks of a leader: expire sessions, delete containers and TTL nodes, and check which members are
//! in sync.

use openraft::AsyncRuntime;
use openraft::async_runtime::Instant;
use openraft::async_runtime::watch::WatchReceiver;
use zke_tree::{Age, Command, ExpiredNodes, Now, Session};

use super::Leadership;
use crate::core::Core;
use crate::leadership::reaper::Reaper;
use crate::leadership::session_clock::SessionTiming;
use crate::lease::renew_interval_ms;
use crate::raft::sync_tracker::SAMPLE_INTERVAL_MS;

/// The maximum time, in milliseconds, by which the age in the log may lag while there are TTL nodes. If all members
/// restart at once, these nodes live up to this much longer. One entry of 100 bytes per interval is a negligible load
/// for any disk.
const AGE_UNWRITTEN_MS_MAX: u64 = 2_000;
/// Maximum number of sessions that are named in the log when many expire at once. While a line is written, no heartbeat
/// is sent.
const EXPIRED_NAMED_MAX: usize = 100;

impl<R: AsyncRuntime> Leadership<R> {
    /// Expires sessions and samples which members are in sync, until the term ends.
    /// A session expires at most one interval late, unless more are due than the session clock ends at one tick.
    pub(crate) async fn run_maintenance(&self, term: u64) {
        let interval_ms = renew_interval_ms(self.core.options.lease_ms());
        let (mut before, mut before_ms) = (R::Instant::now(), self.core.clock.boot_ms());
        let mut sampled_ms = before_ms;
        let mut proposed_age = Age::ZERO;
        while self.core.leads(term) {
            self.sole_member.set(self.is_alone());
            self.core.checks.next(interval_ms).await;
            let now_ms = self.core.clock.boot_ms();
            // Another member may have become leader since `before`, but no session expires too early: a serving lease
            // lasts four intervals.
            let was_confirmed_leader = self.alone_until(term).is_some_and(|until| before < until);
            #[cfg(feature = "fault")]
            let was_confirmed_leader = was_confirmed_leader || zke_tree::fault::is_on("hasty-expiry");
            if was_confirmed_leader {
                let elapsed_ms = now_ms.saturating_sub(before_ms);
                self.expire_sessions(term, elapsed_ms, 2 * interval_ms).await;
                self.persist_age(&mut proposed_age);
            }
            (before, before_ms) = (R::Instant::now(), now_ms);
            // Take each sample at the check that is nearest to its due time.
            if now_ms + interval_ms / 2 >= sampled_ms + SAMPLE_INTERVAL_MS {
                sampled_ms = now_ms;
                self.sample_sync(term);
                self.raise_apply_level(term);
            }
        }
    }

    /// Expires silent sessions. At most `step_ms_max` of the elapsed time counts: enough for a late wake-up, but not
    /// for a suspension of the process.
    async fn expire_sessions(&self, term: u64, elapsed_ms: u64, step_ms_max: u64) {
        // No session expires while the ensemble refuses clients. When it accepts them, each session gets its full
        // timeout.
        if !self.core.replica.summary().is_open() {
            self.in_term(term, |state| state.sessions.restart_all());
            return;
        }
        // Wait for the state instead of skipping this check. Otherwise large writes would extend all session timeouts.
        let sessions =
            self.core.replica.peek::<R, _>(|state| state.sessions().map(timed).collect::<Vec<_>>()).await;
        #[cfg(feature = "fault")]
        let step_ms_max = if zke_tree::fault::is_on("hasty-expiry") { u64::MAX } else { step_ms_max };
        let requires_login = self.core.replica.observer().requires_login();
        let expired = self.in_term(term, |state| {
            state.sessions.requires_login = requires_login;
            state.sessions.advance(elapsed_ms, step_ms_max, sessions)
        });
        let Some(expired) = expired else { return };
        if expired.len() > EXPIRED_NAMED_MAX {
            tracing::info!(sessions = expired.len(), "expiring many sessions; only the first are logged");
        }
        let mut previous = None;
        for (number, (session, attach_epoch)) in expired.into_iter().enumerate() {
            if number < EXPIRED_NAMED_MAX && previous.replace(session) != Some(session) {
                tracing::info!(%session, "expiring a session after its timeout");
            }
            let reports =
                self.in_term(term, |state| (state.sessions.reporter(session), state.sessions.reporting()));
            if let Some((reporter, reporting)) = reports {
                self.core.replica.observer().expiring(session, reporter, &reporting);
            }
            let close = Command::CloseSession { session, attach_epoch };
            if self.core.proposals.propose_urgent(close, term).is_err() {
                // The session clock has restarted the timeout, so the expiry is proposed again later.
                return;
            }
        }
    }

    /// Deletes expired containers and TTL nodes, until the term ends. A leader that was replaced deletes nothing too
    /// early, because apply checks each node again.
    pub(crate) async fn run_reaper(&self, term: u64) {
        let Core { options, clock, checks, proposals, .. } = &*self.core;
        let mut reaper = Reaper::new(options.container_check_interval_ms);
        let mut before_ms = clock.boot_ms();
        let mut last_removal = None;
        while self.core.leads(term) {
            checks.next(reaper.pause_ms()).await;
            let now_ms = clock.boot_ms();
            // Until the removals are applied, each search would find the same nodes again.
            let is_removing = last_removal.is_some_and(|last| proposals.outstanding().contains(&last));
            let search = |from| {
                if is_removing
                    || self.core.member.is_handing_back()
                    || self.core.replica.summary().is_following()
                {
                    None
                } else {
                    self.search_expired(from)
                }
            };
            for path in reaper.check(now_ms.saturating_sub(before_ms), search) {
                // Client writes have priority. The next search finds the node again.
                let Ok(sequence) = proposals.propose(Command::DeleteContainer { path }) else { break };
                last_removal = Some(sequence);
            }
            before_ms = now_ms;
        }
    }

    /// Does one step of a search. Returns `None` while the state is busy.
    fn search_expired(&self, from: u32) -> Option<ExpiredNodes> {
        self.core.replica.try_peek(|state| {
            let now = self.now();
            // Before apply level 2, TTL nodes expire by a wall clock that never runs backwards.
            let wall_ms = now.wall_ms.max(state.now().wall_ms);
            state.expired_nodes(Now { wall_ms, ..now }, from)
        })
    }

    /// Writes the age into the log if no other entry has done so for a while and TTL nodes need it. `proposed` is the
    /// age that this function wrote last.
    fn persist_age(&self, proposed: &mut Age) {
        let (ttl_nodes, written) = {
            let known = self.core.replica.summary();
            (known.ttl_nodes, known.age)
        };
        let (Some(now), Some(written)) = (self.core.replica.age(), written) else { return };
        let unwritten_ms = now.ms().saturating_sub(written.max(*proposed).ms());
        if ttl_nodes > 0 && unwritten_ms >= AGE_UNWRITTEN_MS_MAX {
            *proposed = now;
            // If the backlog is full, the queued writes record the age in the log.
            let _ = self.core.proposals.propose(Command::KeepTime {});
        }
    }

    fn sample_sync(&self, term: u64) {
        let commit_index = self.core.commit_index();
        let matched = self.core.matched_unless_silent();
        let durable_ms = self.core.flushes.timeouts().durable_ms();
        self.in_term(term, |state| state.sync.sample(commit_index, &matched, durable_ms));
    }

    /// Whether the ensemble has no other member, not even an observer.
    fn is_alone(&self) -> bool {
        let metrics = self.core.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        metrics.membership_config.nodes().map(|(id, _)| *id).eq([self.core.member.id().0])
    }
}

fn timed(session: &Session) -> SessionTiming {
    SessionTiming {
        id: session.id,
        timeout_ms: session.timeout_ms,
        attach_epoch: session.attach_epoch,
        ephemerals: session.weighted_ephemerals(),
    }
}

#[cfg(test)]
mod tests {
    use zke_tree::{Origin, Proposal, Settings, State, WriteOp};
    use zke_wire::{Acl, SessionId};

    use super::*;
    use crate::leadership::session_clock::SessionClock;

    fn create(session: SessionId, path: String, flags: i32) -> Command {
        let op = WriteOp::Create { path, data: None, acl: vec![Acl::open()], flags, with_stat: false };
        Command::Client { session, attach_epoch: 0, identities: Vec::new(), op }
    }

    #[test]
    fn sessions_with_a_few_long_paths_expire_in_limited_steps() {
        const PERSISTENT: i32 = 0;
        const EPHEMERAL_SEQUENTIAL: i32 = 3;
        let parent = format!("/{}", "p".repeat(100_000));
        let ids = || (1..=10).map(SessionId);
        let begin = |session| Command::CreateSession { session, password: [1; 16], timeout_ms: 500 };
        let mut commands: Vec<Command> = ids().map(begin).collect();
        commands.push(create(SessionId(1), parent.clone(), PERSISTENT));
        for session in ids() {
            commands.extend((0..10).map(|_| create(session, format!("{parent}/n"), EPHEMERAL_SEQUENTIAL)));
        }
        let (now, settings, origin) = (Now::default(), Settings::default(), Origin::default());
        let proposal = Proposal { now, settings, origin, first_sequence: 1, commands };
        let mut state = State::new();
        state.apply(&proposal, &mut |_, applied| assert!(applied.result.is_ok()));
        let sessions: Vec<SessionTiming> = state.sessions().map(timed).collect();
        let mut clock = SessionClock::new(0);
        clock.advance(0, 500, &sessions);
        assert_eq!(clock.advance(500, 500, &sessions).len(), 3, "each session has 1 MB of paths");
    }
}
