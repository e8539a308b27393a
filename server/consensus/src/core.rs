//! The shared core of a member: Raft, the identity of the disk, the replicated state, proposals and time.
//!
//! The core depends on none of the parts. Each part keeps its own state private, and `handle.rs` puts them together.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use openraft::async_runtime::Instant;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::{AsyncRuntime, LinearizerOption, Raft, RaftState};
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use zke_tree::MemberId;

use crate::leader_changes::LeaderChanges;
use crate::member::Member;
use crate::options::Options;
use crate::proposals::Proposals;
use crate::raft::barrier_starts::BarrierStarts;
use crate::raft::message_batching::SharedFollowers;
use crate::raft::round_trip::RoundTrip;
use crate::raft::server_metrics::ServerMetrics;
use crate::raft::state_machine::StateMachine;
use crate::raft::sync_tracker::SILENCE;
use crate::replica::Replica;
use crate::runtime::checks::Checks;
use crate::runtime::clock::Clock;
use crate::runtime::flushes::Flushes;
use crate::types::{RaftLogId, RaftStoredMembership, TypeConfig};

/// The time that a barrier waits for a quorum before it is retried. By default openraft waits for 200 ms, and no
/// barrier succeeds while members answer later than that. `raft/network/heartbeats.rs` gives up a heartbeat after the
/// same time.
const BARRIER_WAIT: Duration = Duration::from_secs(1);

/// The time without an answer from a quorum, in milliseconds, after which a leader no longer relies on it.
pub(crate) const QUORUM_SILENCE_MS_MAX: u64 = 1_000;

pub(crate) struct Core<R: AsyncRuntime> {
    pub(crate) raft: Raft<TypeConfig<R>, StateMachine>,
    server_metrics: ServerMetrics<R>,
    pub(crate) member: Arc<Member>,
    pub(crate) replica: Arc<Replica>,
    pub(crate) proposals: Arc<Proposals>,
    pub(crate) followers: SharedFollowers<R>,
    barrier_starts: Arc<BarrierStarts<R>>,
    /// The round trip to the last leader other than this member. Elections assume that all voters are that far away.
    pub(crate) leader_round_trip: Mutex<RoundTrip>,
    pub(crate) leader_changes: Mutex<LeaderChanges>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) flushes: Arc<Flushes>,
    pub(crate) checks: Checks<R>,
    pub(crate) options: Options,
    /// Notified when the process must restart because its disk now belongs to a different member, or has a
    /// conflicting history.
    pub(crate) restart: Notify,
    stopping: AtomicBool,
}

impl<R: AsyncRuntime> Core<R> {
    pub(crate) fn new(
        raft: Raft<TypeConfig<R>, StateMachine>,
        member: Arc<Member>,
        replica: Arc<Replica>,
        followers: SharedFollowers<R>,
        barrier_starts: Arc<BarrierStarts<R>>,
        flushes: Arc<Flushes>,
        options: Options,
    ) -> Core<R> {
        Core {
            server_metrics: ServerMetrics::of(raft.server_metrics()),
            raft,
            member,
            proposals: replica.proposals.clone(),
            replica,
            followers,
            barrier_starts,
            leader_round_trip: Mutex::default(),
            leader_changes: Mutex::default(),
            clock: flushes.clock.clone(),
            flushes,
            checks: Checks::from_now(),
            options,
            restart: Notify::new(),
            stopping: AtomicBool::new(false),
        }
    }

    /// Makes all tasks of this member end soon.
    pub(crate) fn stop(&self) {
        self.stopping.store(true, Ordering::Release);
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Acquire)
    }

    /// Returns the server metrics for a task that waits for their changes.
    pub(crate) fn watch_server(&self) -> ServerMetrics<R> {
        self.server_metrics.subscribe()
    }

    /// Reads the state of Raft, after it has handled all earlier messages. Returns `None` if it has stopped.
    ///
    /// The caller may stop waiting. With `Raft::with_raft_state`, that logs an error.
    pub(crate) async fn query<T: Send + 'static>(
        &self,
        read: impl FnOnce(&RaftState<TypeConfig<R>>) -> T + Send + 'static,
    ) -> Option<T> {
        let (answer, answered) = oneshot::channel();
        self.raft.external_request(|state| drop(answer.send(read(state)))).await.ok()?;
        answered.await.ok()
    }

    pub(crate) fn membership(&self) -> RaftStoredMembership {
        (*self.raft.server_metrics().borrow_watched().membership_config).clone()
    }

    /// The last index that each member is known to have, including this one. Empty if this member does not
    /// lead.
    pub(crate) fn matched(&self) -> BTreeMap<u64, u64> {
        let metrics = self.raft.metrics().borrow_watched().clone();
        let Some(replication) = metrics.replication else { return BTreeMap::new() };
        let index = |log_id: Option<RaftLogId>| log_id.map_or(0, |log_id| log_id.index);
        let mut matched: BTreeMap<u64, u64> =
            replication.into_iter().map(|(member, log_id)| (member, index(log_id))).collect();
        matched.insert(self.member.id().0, metrics.last_log_index.unwrap_or(0));
        matched
    }

    /// Like [`Core::matched`], without the silent members. While nothing is written, a stopped member has every entry.
    pub(crate) fn matched_unless_silent(&self) -> BTreeMap<u64, u64> {
        let heard = self.heard_within(SILENCE);
        self.matched().into_iter().filter(|(id, _)| heard.contains(id)).collect()
    }

    /// This member, and the members that have answered its leadership within `time`.
    pub(crate) fn heard_within(&self, time: Duration) -> BTreeSet<u64> {
        let answered = self.raft.metrics().borrow_watched().heartbeat.clone().unwrap_or_default();
        let others = answered.into_iter().filter(|(_, at)| at.is_some_and(|at| at.elapsed() < time));
        others.map(|(id, _)| id).chain([self.member.id().0]).collect()
    }

    /// Whether these members are a quorum of the current membership.
    pub(crate) fn is_quorum(&self, members: &BTreeSet<u64>) -> bool {
        is_quorum_of(self.membership().get_joint_config(), members)
    }

    /// The index of the last entry that this member knows to be committed, or 0.
    pub(crate) fn commit_index(&self) -> u64 {
        self.raft.metrics().borrow_watched().local_committed.map_or(0, |log_id| log_id.index)
    }

    pub(crate) fn has_uncommitted(&self) -> bool {
        self.first_uncommitted().is_some()
    }

    /// The index of the oldest entry in this member's log that is not known to be committed.
    pub(crate) fn first_uncommitted(&self) -> Option<u64> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let first = metrics.local_committed.map_or(0, |log_id| log_id.index + 1);
        (Some(first) <= metrics.last_log_index).then_some(first)
    }

    /// Returns the name of a member, or its id if the membership lacks it.
    pub(crate) fn name_of(&self, id: u64) -> String {
        self.membership().get_node(&id).map_or_else(|| MemberId(id).to_string(), |node| node.name.clone())
    }

    /// Whether Raft waits for the disk to save the vote of a later term. Until then, it reports its former role and leader.
    pub(crate) fn is_leaving_term(&self) -> bool {
        self.flushes.has_vote_after(self.raft.metrics().borrow_watched().current_term)
    }

    pub(crate) fn leads(&self, term: u64) -> bool {
        self.raft.as_leader().is_ok_and(|leader| leader.term() == term)
    }

    /// Whether `zkd pause` has ended the service. Without an operator, only that command takes control. The pause lasts
    /// through elections, but not through a restart of all members, so it never outlives a failed restore.
    pub(crate) fn is_paused(&self) -> bool {
        self.options.serve_at_once && self.member.has_admitted_clients() && {
            let known = self.replica.summary();
            !known.serving && known.control_epoch > 0
        }
    }

    /// Whether this member leads and is the only voter.
    pub(crate) fn is_its_own_quorum(&self) -> bool {
        self.raft.is_leader() && self.raft.voter_ids().eq([self.member.id().0])
    }

    /// Returns an index, confirmed by a quorum, up to which the log contains every write that a leader has committed
    /// before this call. Returns `None` if this member cannot prove that it leads.
    pub(crate) async fn barrier_index(&self) -> Option<u64> {
        #[cfg(feature = "fault")]
        if zke_tree::fault::is_on("deposed-sync") {
            return Some(self.replica.applied_index());
        }
        // A leader without a quorum pauses its heartbeats, so that another one can be elected. A barrier must not send any.
        let may_send = self.has_recent_quorum();
        let asked = LinearizerOption::new(Some(Duration::ZERO), may_send);
        #[cfg(feature = "fault")]
        let impatient = asked.clone();
        let asked = asked.with_wait_timeout(BARRIER_WAIT);
        #[cfg(feature = "fault")]
        let asked = if zke_tree::fault::is_on("barrier-asked-once") { impatient } else { asked };
        let begun = R::Instant::now();
        if may_send {
            self.barrier_starts.announce();
        }
        while begun.elapsed() < BARRIER_WAIT {
            let linearizer = self.raft.get_read_linearizer(asked.clone()).await.ok()?;
            if self.quorum_confirmed() >= Some(begun) {
                return Some(linearizer.read_log_id().index());
            }
        }
        None
    }

    /// Whether this member leads in `term` after this call, and has committed an entry of that term.
    pub(crate) async fn is_confirmed(&self, term: u64) -> bool {
        let Some(index) = self.barrier_index().await else { return false };
        R::timeout(BARRIER_WAIT, self.replica.wait_applied(index)).await.is_ok() && self.leads(term)
    }

    /// Whether a quorum has recently accepted this member as its leader.
    pub(crate) fn has_recent_quorum(&self) -> bool {
        self.quorum_confirmed().is_some_and(|at| at.elapsed() < Duration::from_millis(QUORUM_SILENCE_MS_MAX))
    }

    /// Returns the latest time after which a quorum still accepted this member as its leader.
    ///
    /// The time that openraft reports can be too late. It takes the acknowledgement of an entry also as the answer to a
    /// later request without entries, although that request may never arrive. It also credits the answer to an
    /// earlier heartbeat to the newest one.
    pub(crate) fn quorum_confirmed(&self) -> Option<R::Instant> {
        let membership = self.raft.server_metrics().borrow_watched().membership_config.clone();
        let voter_sets = membership.membership().get_joint_config();
        self.followers.lock().quorum_confirmed(voter_sets, self.member.id(), R::Instant::now())
    }
}

/// Whether these members include a majority of each set of voters.
pub(crate) fn is_quorum_of(voter_sets: &[BTreeSet<u64>], members: &BTreeSet<u64>) -> bool {
    voter_sets.iter().all(|voters| voters.intersection(members).count() > voters.len() / 2)
}
