//! This member's copy of the replicated state, and the only code that changes it.
//!
//! Entries are applied in log order under the write lock. The [`Observer`] is notified of every effect before
//! the lock is released, so watchers of a change are notified before anybody can read it. This module makes
//! no decisions about the state: the state machine does.

pub(crate) mod age_clock;
pub(crate) mod agreement;
pub(crate) mod summary;

use std::cell::OnceCell;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use openraft::AsyncRuntime;
use openraft::impls::EntryPayload;
use parking_lot::{Mutex, MutexGuard, RwLock};
use tokio::sync::Notify;
use zke_tree::{Age, Applied, CorruptProposal, LogIndex, Origin, Proposal, State, Term, expect_apply_level};
use zke_wire::SessionId;

use self::age_clock::AgeClock;
use self::agreement::Reports;
use self::summary::StateSummary;
use crate::lease::Touch;
use crate::pace::DELIVERIES_MIN;
use crate::proposals::Proposals;
use crate::types::codec::term_of;
use crate::types::{RaftEntry, RaftLogId, RaftStoredMembership};

/// The longest time that a task of Raft waits for the state's lock, which apply may hold. A longer wait would delay
/// heartbeats.
const STATE_LOCK_TIMEOUT: Duration = Duration::from_millis(10);
/// The pause before a task of Raft tries the state's lock again. Other tasks of its thread run meanwhile.
const CHECK_PAUSE: Duration = Duration::from_millis(10);

/// The reason why a member stops after [`Replica::on_damage`].
pub(crate) const DAMAGED: &str =
    "the state in the memory of this member is damaged: restart it, and check the memory of its machine";

/// The daemon's reaction to applied commands.
///
/// Called in log order under the write lock of the state, so implementations must not block. Only
/// [`Observer::unlocked`], [`Observer::drain_touched`], [`Observer::may_be_slow`] and [`Observer::expiring`] are called
/// without that lock.
pub trait Observer: Send + Sync + 'static {
    /// Called when a command took effect. `own`: this process proposed it, so the client that waits for
    /// `applied.sequence` is connected here. Some own commands have no client, because expiry and
    /// administration propose commands too.
    fn applied(&self, state: &State, applied: &Applied<'_>, own: bool);
    /// Called when the whole entry at `index` was applied, also for entries without commands.
    fn entry_done(&self, state: &State, index: LogIndex);
    /// Called after each entry, when the lock is released. A thread that is woken earlier would wait for the lock.
    fn unlocked(&self) {}
    /// Called when the tree is removed to make room for that of a snapshot. Every client connection must be closed.
    fn unloaded(&self) {}
    /// Called when a snapshot has replaced the state. The events in between are unknown, so every client
    /// connection must be closed.
    fn replaced(&self, state: &State);
    /// Appends what the clients of sessions have done since the last call.
    fn drain_touched(&self, out: &mut Vec<Touch>);
    /// Whether a client must log in to keep its session alive. Called without the lock.
    fn requires_login(&self) -> bool {
        false
    }
    /// Whether this number of short operations could cause tens of milliseconds of work here. Called on the thread of Raft.
    fn may_be_slow(&self, _operations: usize) -> bool {
        false
    }
    /// The number of events that were queued for connections so far. Never blocks.
    fn deliveries(&self) -> u64 {
        0
    }
    /// Asks to close the connections with the most events, because they have slowed the writers for too long. Never blocks.
    fn shed_watchers(&self) {}
    /// Called on the leader before it proposes to expire a session. `reporter` is the process that last reported the
    /// session in this term, and `reporting` are the processes that still send reports.
    fn expiring(&self, _session: SessionId, _reporter: Option<Origin>, _reporting: &[Origin]) {}
}

/// The observer of a replica that has no clients.
pub(crate) struct NoopObserver;

impl Observer for NoopObserver {
    fn applied(&self, _: &State, _: &Applied<'_>, _: bool) {}
    fn entry_done(&self, _: &State, _: LogIndex) {}
    fn replaced(&self, _: &State) {}
    fn drain_touched(&self, _: &mut Vec<Touch>) {}
}

/// A committed entry. Its proposal is decoded once, on the first thread that needs it.
pub struct Committed {
    entry: RaftEntry,
    proposal: OnceCell<Result<Proposal, CorruptProposal>>,
}

impl Committed {
    /// `None` for a blank entry or a membership.
    pub fn proposal(&self) -> Result<Option<&Proposal>, CorruptProposal> {
        let EntryPayload::Normal(payload) = &self.entry.payload else { return Ok(None) };
        let decoded = self.proposal.get_or_init(|| Proposal::decode(payload.0.clone()));
        decoded.as_ref().map(Some).map_err(Clone::clone)
    }
}

impl From<RaftEntry> for Committed {
    fn from(entry: RaftEntry) -> Committed {
        Committed { entry, proposal: OnceCell::new() }
    }
}

pub struct Replica {
    state: RwLock<State>,
    summary: Mutex<StateSummary>,
    /// The last applied entry and membership. The first entry of a log has index 0 and term 0, so `State`
    /// alone cannot distinguish it from no entry.
    applied: Mutex<(Option<RaftLogId>, RaftStoredMembership)>,
    origin: Origin,
    newest_apply_level: u32,
    age: AgeClock,
    pub(crate) proposals: Arc<Proposals>,
    reports: Reports,
    observer: Arc<dyn Observer>,
    applied_index: AtomicU64,
    applied_more: Notify,
    /// Notified each time that the observer has delivered another [`DELIVERIES_MIN`] events.
    pub(crate) many_deliveries: Notify,
    /// The number of installed snapshots. A read barrier from before an installation is not valid after it.
    installs: AtomicU64,
    /// Whether the state is only a stand-in. Changes under the write lock of the state.
    is_loading: AtomicBool,
    installed: Notify,
    damage: Notify,
}

impl Replica {
    pub fn new(
        state: State,
        applied: (Option<RaftLogId>, RaftStoredMembership),
        origin: Origin,
        newest_apply_level: u32,
        age: AgeClock,
        proposals: Arc<Proposals>,
        observer: Arc<dyn Observer>,
    ) -> Replica {
        age.set(state.now().age);
        let applied_index = AtomicU64::new(state.applied().0.0);
        Replica {
            summary: Mutex::new(StateSummary::of(&state)),
            state: RwLock::new(state),
            applied: Mutex::new(applied),
            origin,
            newest_apply_level,
            age,
            proposals,
            reports: Reports::default(),
            observer,
            applied_index,
            applied_more: Notify::new(),
            many_deliveries: Notify::new(),
            installs: AtomicU64::new(0),
            is_loading: AtomicBool::new(false),
            installed: Notify::new(),
            damage: Notify::new(),
        }
    }

    pub fn state(&self) -> &RwLock<State> {
        &self.state
    }

    /// Reads the state on a task of Raft, whose thread must not wait for the lock for as long as a large entry takes.
    pub async fn peek<R: AsyncRuntime, T>(&self, read: impl Fn(&State) -> T) -> T {
        loop {
            if let Some(seen) = self.try_peek(&read) {
                return seen;
            }
            R::sleep(CHECK_PAUSE).await;
        }
    }

    /// Like `peek`, but returns `None` if apply holds the lock.
    pub fn try_peek<T>(&self, read: impl FnOnce(&State) -> T) -> Option<T> {
        self.state.try_read_for(STATE_LOCK_TIMEOUT).map(|state| read(&state))
    }

    /// Whether short operations would be delayed neither by the lock of the state nor by the observer at this moment.
    pub fn is_free(&self, operations: usize) -> bool {
        !self.observer.may_be_slow(operations) && self.state.try_write().is_some()
    }

    /// The facts that Raft's tasks read instead of the state, because they must not wait for its lock.
    pub(crate) fn summary(&self) -> MutexGuard<'_, StateSummary> {
        self.summary.lock()
    }

    pub fn observer(&self) -> &dyn Observer {
        &*self.observer
    }

    pub(crate) fn reports(&self) -> &Reports {
        &self.reports
    }

    /// The last applied entry, `None` on a blank disk, and the last applied membership.
    pub fn applied(&self) -> (Option<RaftLogId>, RaftStoredMembership) {
        self.applied.lock().clone()
    }

    /// The last applied entry. It changes before the summary does.
    pub(crate) fn last_applied(&self) -> Option<RaftLogId> {
        self.applied.lock().0
    }

    /// The origin and the sequence number of the last command since this process loaded a snapshot.
    pub(crate) fn last_command(&self) -> Option<(Origin, u64)> {
        let summary = self.summary();
        summary.last_origin.map(|origin| (origin, summary.mark(origin)))
    }

    /// The current [`Age`] of the ensemble: the clock for TTL nodes. `None` before apply level 2, which starts this clock.
    pub fn age(&self) -> Option<Age> {
        self.age.now()
    }

    /// Records that this process stamps the entries of `term` with its age.
    pub(crate) fn lead(&self, term: u64) {
        self.age.lead(term);
    }

    pub fn applied_index(&self) -> u64 {
        self.applied_index.load(Ordering::Acquire)
    }

    pub fn installs(&self) -> u64 {
        self.installs.load(Ordering::Acquire)
    }

    /// Whether a snapshot is being loaded. Until then, the tree is empty, and must be neither served nor stored.
    pub fn is_loading(&self) -> bool {
        self.is_loading.load(Ordering::Acquire)
    }

    /// Waits until a snapshot is installed. Returns at once if this has happened since the last call. Only
    /// one caller may use it.
    pub async fn replaced(&self) {
        self.installed.notified().await;
    }

    /// Reports that the state does not match its own digest. The process must end. The disk stays in use, because the
    /// damage has not reached it.
    pub(crate) fn on_damage(&self) {
        self.damage.notify_one();
    }

    /// Completes after [`Replica::on_damage`]. Only one caller may use it.
    pub(crate) async fn damaged(&self) {
        self.damage.notified().await;
    }

    /// Waits until the entry at `index` is applied here, without a time limit.
    pub async fn wait_applied(&self, index: u64) {
        loop {
            let more = self.applied_more.notified();
            tokio::pin!(more);
            more.as_mut().enable();
            if self.applied_index() >= index {
                return;
            }
            more.await;
        }
    }

    /// Applies one committed entry. After an error, this version cannot read the entry, and the member must
    /// stop instead of skipping it.
    pub fn apply(&self, committed: impl Into<Committed>) -> io::Result<()> {
        let committed: Committed = committed.into();
        let (entry, proposal) = (&committed.entry, committed.proposal().map_err(io::Error::other)?);
        if let Some(proposal) = proposal {
            proposal.expect_levels(self.newest_apply_level).map_err(io::Error::other)?;
        }
        let index = LogIndex(entry.log_id.index);
        let mut state = self.state.write();
        state.begin_entry(index, Term(term_of(&entry.log_id)));
        {
            let mut applied = self.applied.lock();
            applied.0 = Some(entry.log_id);
            if let EntryPayload::Membership(membership) = &entry.payload {
                applied.1 = RaftStoredMembership::new(Some(entry.log_id), membership.clone());
            }
        }
        if let Some(proposal) = proposal {
            self.apply_proposal(&mut state, proposal);
            self.summary.lock().follow(&state, proposal);
            self.age.follow(state.now().age, term_of(&entry.log_id));
        } else {
            self.summary.lock().last_zxid = state.last_zxid();
        }
        #[cfg(feature = "fault")]
        if zke_tree::fault::damage_at() == Some(index.0) {
            state.damage();
        }
        self.reports.applied(&state);
        self.observer.entry_done(&state, index);
        // The index is stored before the lock is released, so that a reader of the state finds an applied index that is
        // at least as high.
        self.applied_index.store(index.0, Ordering::Release);
        drop(state);
        self.observer.unlocked();
        self.applied_more.notify_waiters();
        Ok(())
    }

    /// Returns an error if this member does not support the level, and therefore cannot continue.
    pub fn expect_level(&self, needed: u32) -> io::Result<()> {
        expect_apply_level(needed, self.newest_apply_level).map_err(io::Error::other)
    }

    fn apply_proposal(&self, state: &mut State, proposal: &Proposal) {
        let own = proposal.origin == self.origin;
        let (mut last_own, mut delivered) = (None, self.observer.deliveries() / DELIVERIES_MIN);
        state.apply(proposal, &mut |state, applied| {
            #[cfg(feature = "fault")]
            let applied = crate::fault::told(applied);
            self.observer.applied(state, &applied, own);
            // One entry can take a second, in which the leader would commit many more.
            let before = std::mem::replace(&mut delivered, self.observer.deliveries() / DELIVERIES_MIN);
            if delivered > before {
                self.many_deliveries.notify_one();
            }
            if own {
                self.proposals.on_applied(&applied);
                last_own = Some(applied.sequence);
            }
        });
        if let Some(sequence) = last_own {
            self.proposals.applied(sequence);
        }
    }

    /// Replaces the state by that of a snapshot, which must be checked and durable. The old tree is freed before `load`
    /// is called, so that memory for one tree is enough. After an error, the member must stop.
    pub fn replace(
        &self,
        load: impl FnOnce() -> io::Result<State>,
        applied: (Option<RaftLogId>, RaftStoredMembership),
    ) -> io::Result<()> {
        drop(self.unload());
        let installed = load()?;
        self.expect_level(installed.apply_level())?;
        let mut state = self.state.write();
        let index = installed.applied().0;
        assert!(index >= state.applied().0, "Raft installs only snapshots that are ahead of what is applied");
        *state = installed;
        self.age.set(state.now().age);
        *self.applied.lock() = applied;
        *self.summary.lock() = StateSummary::of(&state);
        self.installs.fetch_add(1, Ordering::AcqRel);
        self.is_loading.store(false, Ordering::Release);
        self.observer.replaced(&state);
        // Commands of this process that the snapshot contains are complete. Their clients are disconnected.
        let mark = state.mark(self.origin);
        if mark > 0 {
            self.proposals.applied(mark);
        }
        self.applied_index.store(index.0, Ordering::Release);
        drop(state);
        self.applied_more.notify_waiters();
        self.installed.notify_one();
        Ok(())
    }

    /// Returns the old state, because freeing millions of nodes takes too long for the lock.
    fn unload(&self) -> State {
        let mut state = self.state.write();
        self.is_loading.store(true, Ordering::Release);
        self.observer.unloaded();
        let stand_in = state.stand_in();
        std::mem::replace(&mut *state, stand_in)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::log_store::suite::{blank_replica, blank_replica_with};

    struct SlowObserver;

    impl Observer for SlowObserver {
        fn applied(&self, _: &State, _: &Applied<'_>, _: bool) {}
        fn entry_done(&self, _: &State, _: LogIndex) {}
        fn replaced(&self, _: &State) {}
        fn drain_touched(&self, _: &mut Vec<Touch>) {}
        fn may_be_slow(&self, _operations: usize) -> bool {
            true
        }
    }

    #[test]
    fn a_slow_observer_keeps_entries_off_the_thread_of_raft() {
        assert!(blank_replica().is_free(1));
        assert!(!blank_replica_with(Arc::new(SlowObserver)).is_free(1));
    }
}
