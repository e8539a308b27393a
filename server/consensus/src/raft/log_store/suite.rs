//! Runs openraft's own test suite for stores against the log, the replica and the snapshots. It runs both with real
//! files, fdatasync and threads, as in production, and with the simulated ones.
//!
//! The suite starts some logs at entry 1 or later. Our log accepts only entry 0, or the entry after a
//! snapshot, so [`PendingSnapshot`] writes the missing entries and hides them. The suite also truncates after the end
//! of the log, which our log refuses, so [`PendingSnapshot`] omits it.

use std::fmt::Debug;
use std::io;
use std::ops::RangeBounds;
use std::sync::Arc;

use openraft::impls::EntryPayload;
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::{LogState, OptionalSend, RaftLogReader, StorageError};
use openraft_rt_tokio::TokioRuntime;
use tempfile::TempDir;
use zke_storage::{Log, LogDriver, LogInline, LogOptions, LogThread, RealDisk, SnapshotStore};
use zke_tree::{MemberId, Origin, State};

use super::{LogStore, LogView};
use crate::proposals::Proposals;
use crate::raft::state_machine::StateMachine;
use crate::replica::age_clock::AgeClock;
use crate::replica::{NoopObserver, Observer, Replica};
use crate::runtime::clock::SystemClock;
use crate::runtime::flushes::Flushes;
use crate::runtime::worker::Worker;
use crate::snapshots::{self, Snapshots};
use crate::space::log_room::LogRoom;
use crate::types::{RaftEntry, RaftLogId, RaftVote, TypeConfig, log_id};

type Config = TypeConfig<TokioRuntime>;

/// A small segment size, so that the suite uses several segments.
const SEGMENT_BYTES: u64 = 64 << 10;
const MEMBER: MemberId = MemberId(1);

pub(crate) fn blank_replica() -> Arc<Replica> {
    blank_replica_with(Arc::new(NoopObserver))
}

pub(crate) fn blank_replica_with(observer: Arc<dyn Observer>) -> Arc<Replica> {
    let origin = Origin { member: MEMBER, incarnation: 1 };
    let proposals = Arc::new(Proposals::new(origin));
    let age = AgeClock::new(Arc::new(SystemClock));
    Arc::new(Replica::new(State::new(), Default::default(), origin, 1, age, proposals, observer))
}

/// Creates a store for each test of the suite, on an empty disk of its own and with the given driver.
struct OnDisk<L> {
    drive: fn(Log<RealDisk>) -> L,
    worker: fn() -> Worker,
}

impl<L: LogDriver> StoreBuilder<Config, PendingSnapshot<L>, StateMachine, TempDir> for OnDisk<L> {
    async fn build(&self) -> Result<(TempDir, PendingSnapshot<L>, StateMachine), StorageError<Config>> {
        let folder = TempDir::new().expect("a folder for this test");
        let disk = RealDisk::open(folder.path()).expect("the folder is there");
        let options = LogOptions { segment_bytes: SEGMENT_BYTES, ..LogOptions::new(MEMBER) };
        let (log, _) = Log::open(disk.clone(), options).expect("an empty disk opens");
        let snapshots = SnapshotStore::open(disk, snapshots::KEEP).expect("an empty disk opens");
        let snapshots = Arc::new(Snapshots::new(snapshots, (self.worker)(), (self.worker)()));
        let log_room = Arc::new(LogRoom::new(log.reader(), log.reserve()));
        let log = LogStore::new(
            (self.drive)(log),
            Arc::new(Flushes::new(Arc::new(SystemClock), Default::default())),
            Arc::default(),
        );
        let log = PendingSnapshot { log, first: 0 };
        let machine =
            StateMachine::new(blank_replica(), snapshots, (self.worker)(), Arc::default(), log_room);
        Ok((folder, log, machine))
    }
}

/// A log that was started at `first`. The entries before it are hidden.
struct PendingSnapshot<L: LogDriver> {
    log: LogStore<L>,
    first: u64,
}

/// Tells type inference which runtime to use.
fn store<L: LogDriver>(log: &mut LogStore<L>) -> &mut impl RaftLogStorage<Config, LogReader = LogView<L>> {
    log
}

impl<L: LogDriver> RaftLogStorage<Config> for PendingSnapshot<L> {
    type LogReader = OffsetView<L>;

    async fn get_log_state(&mut self) -> io::Result<LogState<Config>> {
        store(&mut self.log).get_log_state().await
    }

    async fn get_log_reader(&mut self) -> OffsetView<L> {
        OffsetView { view: store(&mut self.log).get_log_reader().await, first: self.first }
    }

    async fn save_vote(&mut self, vote: &RaftVote) -> io::Result<()> {
        store(&mut self.log).save_vote(vote).await
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Config>) -> io::Result<()>
    where
        I: IntoIterator<Item = RaftEntry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut given: Vec<_> = entries.into_iter().collect();
        let begun = self.get_log_state().await?.last_log_id.is_some();
        if let Some(first) = given.first().map(|entry| entry.log_id.index).filter(|_| !begun) {
            self.first = first;
            let blank = |index| RaftEntry { log_id: log_id(0, index), payload: EntryPayload::Blank };
            given.splice(..0, (0..first).map(blank));
        }
        store(&mut self.log).append(given, callback).await
    }

    async fn truncate_after(&mut self, last: Option<RaftLogId>) -> io::Result<()> {
        if last > self.get_log_state().await?.last_log_id {
            return Ok(());
        }
        store(&mut self.log).truncate_after(last).await
    }

    async fn purge(&mut self, upto: RaftLogId) -> io::Result<()> {
        store(&mut self.log).purge(upto).await
    }
}

struct OffsetView<L: LogDriver> {
    view: LogView<L>,
    first: u64,
}

impl<L: LogDriver> OffsetView<L> {
    fn view(&mut self) -> &mut impl RaftLogReader<Config> {
        &mut self.view
    }
}

impl<L: LogDriver> RaftLogReader<Config> for OffsetView<L> {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> io::Result<Vec<RaftEntry>> {
        let first = self.first;
        let mut entries = self.view().try_get_log_entries(range).await?;
        entries.retain(|entry| entry.log_id.index >= first);
        Ok(entries)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<RaftEntry>> {
        self.view().limited_get_log_entries(start, end).await
    }

    async fn read_vote(&mut self) -> io::Result<Option<RaftVote>> {
        self.view().read_vote().await
    }
}

/// All tests of `Suite::test_all` except `get_initial_state_log_ids`. That test purges entries that no
/// snapshot contains and then expects an empty snapshot. Here this is damage, and a start refuses it.
async fn run_suite<L: LogDriver>(on_disk: OnDisk<L>) {
    macro_rules! run {
        ($($test:ident)*) => {$(
            let (_folder, log, replica) = on_disk.build().await.expect("an empty store");
            let passed = Suite::<Config, PendingSnapshot<L>, StateMachine, OnDisk<L>, TempDir>::$test(log, replica).await;
            passed.expect(stringify!($test));
        )*};
    }
    run! {
        last_membership_in_log_initial
        last_membership_in_log
        last_membership_in_log_multi_step
        get_membership_initial
        get_membership_from_log_and_empty_sm
        get_membership_from_empty_log_and_sm
        get_membership_from_log_le_sm_last_applied
        get_membership_from_log_gt_sm_last_applied_1
        get_membership_from_log_gt_sm_last_applied_2
        get_initial_state_without_init
        get_initial_state_membership_from_empty_log_and_sm
        get_initial_state_membership_from_sm_inlog_is_smaller
        get_initial_state_membership_from_log_insm_is_smaller
        get_initial_state_with_state
        get_initial_state_last_log_gt_sm
        get_initial_state_last_log_lt_sm
        get_initial_state_inverted_log_order
        get_initial_state_conflict_at_same_index
        get_initial_state_re_apply_committed
        save_vote
        get_log_entries
        limited_get_log_entries
        leader_bounded_stream
        entries_stream
        try_get_log_entry
        log_reader_reads_new_entries
        initial_logs
        get_log_state
        get_log_id
        last_id_in_log
        last_applied_state
        purge_logs_upto_0
        purge_logs_upto_5
        purge_logs_upto_20
        delete_logs_after_11
        delete_logs_after_5
        delete_logs_after_0
        delete_logs_after_none
        append_to_log
        snapshot_meta
        snapshot_meta_optional
        apply_single
        apply_multiple
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_production_threads_pass_the_storage_suite() {
    let drive = |log| LogThread::spawn(log).expect("a thread starts");
    let worker = || Worker::thread("suite").expect("a thread starts");
    run_suite(OnDisk { drive, worker }).await;
}

#[tokio::test]
async fn the_simulation_drivers_pass_the_storage_suite() {
    run_suite(OnDisk { drive: LogInline::new, worker: || Worker::Inline }).await;
}
