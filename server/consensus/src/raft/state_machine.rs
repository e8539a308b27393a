//! The replica, as openraft uses it: it applies entries, and builds and installs snapshots.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::{Stream, StreamExt};
use openraft::impls::EntryPayload;
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use openraft::{AsyncRuntime, OptionalSend};
use zke_tree::{Command, WriteOp};

use crate::raft::placeholders::is_placeholder;
use crate::raft::sole_member::{self, SoleMember};
use crate::replica::{Committed, Replica};
use crate::runtime::worker::Worker;
use crate::snapshots::{RaftSnapshot, SnapshotHandle, Snapshots};
use crate::space::is_full;
use crate::space::log_room::LogRoom;
use crate::types::stored::to_raft_entry;
use crate::types::{RaftEntry, RaftLogId, RaftSnapshotMeta, RaftStoredMembership, TypeConfig};

/// Maximum number of entries that the apply thread applies at a time. It limits how long a request for a
/// snapshot waits.
const APPLY_ENTRIES_MAX: usize = 256;

/// Maximum size of the entries that are read from the log at a time, except for a single larger entry.
const READ_BYTES_MAX: usize = 1 << 20;

/// Maximum number of operations that are applied on the thread of Raft in one step. Their size is no bound on the work:
/// an operation of 20 bytes can check the longest ACL.
const SMALL_OPERATIONS_MAX: usize = 32;

/// Interval between checks for room for a snapshot. Nothing is written before there is room.
const FULL_INTERVAL: Duration = Duration::from_millis(500);

/// The interval at which a new snapshot checks whether the transfer of an older one has ended. If the log is full,
/// writes may be delayed by this time.
const TRANSFER_INTERVAL: Duration = Duration::from_millis(20);

pub struct StateMachine {
    replica: Arc<Replica>,
    snapshots: Arc<Snapshots>,
    apply: Worker,
    sole_member: Arc<SoleMember>,
    log_room: Arc<LogRoom>,
}

impl StateMachine {
    pub(crate) fn new(
        replica: Arc<Replica>,
        snapshots: Arc<Snapshots>,
        apply: Worker,
        sole_member: Arc<SoleMember>,
        log_room: Arc<LogRoom>,
    ) -> StateMachine {
        StateMachine { replica, snapshots, apply, sole_member, log_room }
    }

    /// Applies the entries of the log up to `last`. None of them is purged meanwhile: Raft purges only what an applied
    /// state contains.
    async fn apply_stored(&self, last: u64) -> io::Result<()> {
        let next = || self.replica.last_applied().map_or(0, |applied| applied.index + 1);
        while next() <= last {
            let (start, log) = (next(), self.log_room.clone());
            let end = (last + 1).min(start + APPLY_ENTRIES_MAX as u64);
            let entries = match log.cached_entries(start..end, READ_BYTES_MAX) {
                Some(entries) => entries,
                None => {
                    let read = move || log.entries(start..end, READ_BYTES_MAX);
                    self.apply.run(read).await?.map_err(io::Error::other)?
                }
            };
            if entries.first().is_none_or(|first| first.id.index != start) {
                return Err(io::Error::other(format!("the committed entry {start} is not in the log")));
            }
            self.apply_part(entries.into_iter().map(to_raft_entry).collect::<io::Result<_>>()?).await?;
        }
        Ok(())
    }

    /// Opens the newest snapshot on the apply thread, which is idle while Raft asks for one.
    async fn current_snapshot(&self) -> io::Result<Option<RaftSnapshot>> {
        let snapshots = self.snapshots.clone();
        self.apply.run(move || snapshots.current()).await?
    }

    async fn apply_part(&self, entries: Vec<RaftEntry>) -> io::Result<()> {
        #[cfg(feature = "fault")]
        let entries = crate::fault::to_apply(entries);
        let are_small = sole_member::are_small(entries.iter().map(bytes_of));
        let entries: Vec<_> = entries.into_iter().map(Committed::from).collect();
        // Counting decodes the entries, which this thread must not do for large ones.
        let operations = are_small.then(|| commands(&entries).map(operations).sum::<usize>());
        // Small entries are applied on the thread that Raft runs on, so that a single write does not wait for
        // another thread to wake up. This takes microseconds, but up to 50 ms for each session that is closed. A
        // read may hold the lock for longer. Neither may delay the messages to other members for long.
        let here = operations.is_some_and(|operations| {
            operations <= SMALL_OPERATIONS_MAX
                && (self.sole_member.is_alone()
                    || closed_sessions(&entries) <= 1 && self.replica.is_free(operations))
        });
        let (replica, worker) = (self.replica.clone(), if here { &Worker::Inline } else { &self.apply });
        worker.run_steps(entries, move |entry| replica.apply(entry)).await
    }
}

impl<R: AsyncRuntime> RaftStateMachine<TypeConfig<R>> for StateMachine {
    type SnapshotData = SnapshotHandle;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> io::Result<(Option<RaftLogId>, RaftStoredMembership)> {
        Ok(self.replica.applied())
    }

    async fn apply<S>(&mut self, entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig<R>>>> + Unpin + OptionalSend,
    {
        let mut chunks = entries.ready_chunks(APPLY_ENTRIES_MAX);
        while let Some(chunk) = chunks.next().await {
            let (entries, responders): (Vec<_>, Vec<_>) =
                chunk.into_iter().collect::<io::Result<Vec<_>>>()?.into_iter().unzip();
            match entries.last().filter(|_| entries.iter().any(is_placeholder)) {
                Some(last) => self.apply_stored(last.log_id.index).await?,
                None => self.apply_part(entries).await?,
            }
            responders.into_iter().flatten().for_each(|responder| responder.send(()));
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        Builder {
            replica: self.replica.clone(),
            snapshots: self.snapshots.clone(),
            log_room: self.log_room.clone(),
        }
    }

    async fn install_snapshot(
        &mut self,
        meta: &RaftSnapshotMeta,
        snapshot: SnapshotHandle,
    ) -> io::Result<()> {
        let (replica, meta) = (self.replica.clone(), meta.clone());
        let replace = move || replica.replace(|| snapshot.load(), (meta.last_log_id, meta.last_membership));
        // A snapshot or an archive that is being written needs the old state until it is complete.
        self.snapshots.run(replace).await?
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<RaftSnapshot>> {
        let purged = self.log_room.purged_index();
        let index = |snapshot: &RaftSnapshot| snapshot.meta.last_log_id.map(|log_id| log_id.index);
        // An error stops Raft. No entries are applied until the new snapshot is written.
        match self.current_snapshot().await {
            Ok(current) if current.as_ref().and_then(index) >= purged => return Ok(current),
            Ok(_) => {
                tracing::error!("the newest snapshot was deleted: writing a new one from memory");
                build_with_reserve(&self.snapshots, &self.replica, &self.log_room).await?;
            }
            Err(_) => self.snapshots.replace_damaged(self.replica.clone()).await,
        }
        self.current_snapshot().await
    }
}

fn commands(entries: &[Committed]) -> impl Iterator<Item = &Command> {
    // Apply reports an entry that cannot be decoded.
    entries.iter().filter_map(|entry| entry.proposal().ok()?).flat_map(|proposal| &proposal.commands)
}

fn closed_sessions(entries: &[Committed]) -> usize {
    commands(entries).filter(|command| matches!(command, Command::CloseSession { .. })).count()
}

fn operations(command: &Command) -> usize {
    if let Command::Follow(_) = command {
        // Each of its transactions can close a session.
        return SMALL_OPERATIONS_MAX + 1;
    }
    if let Command::Restore(batch) = command {
        return 1 + batch.nodes.len();
    }
    match command.client_write() {
        Some((_, WriteOp::Multi { ops })) => 1 + ops.len(),
        _ => 1,
    }
}

fn bytes_of(entry: &RaftEntry) -> usize {
    match &entry.payload {
        EntryPayload::Normal(payload) => payload.0.len(),
        EntryPayload::Blank | EntryPayload::Membership(_) => 0,
    }
}

/// Writes a snapshot while further entries are applied.
pub struct Builder {
    replica: Arc<Replica>,
    snapshots: Arc<Snapshots>,
    log_room: Arc<LogRoom>,
}

impl Builder {
    /// Waits until no older snapshot is being sent, or the log is short of room.
    ///
    /// The log is purged when Raft gets the new snapshot. A member that is receiving an older one would then need the
    /// new one too, and would never catch up if snapshots are written faster than they are transferred.
    async fn wait_for_transfers<R: AsyncRuntime>(&self) {
        let senders = self.snapshots.take_senders();
        while senders.strong_count() > 0 && !self.log_room.is_short() {
            R::sleep(TRANSFER_INTERVAL).await;
        }
    }
}

impl<R: AsyncRuntime> RaftSnapshotBuilder<TypeConfig<R>> for Builder {
    type SnapshotData = SnapshotHandle;

    async fn build_snapshot(&mut self) -> io::Result<RaftSnapshot> {
        let mut waits = false;
        loop {
            let built = build_with_reserve(&self.snapshots, &self.replica, &self.log_room).await;
            match built {
                // The incomplete file is deleted by now, and the next attempt uses a newer state. Any error
                // would stop Raft.
                Err(error) if is_full(&error) => {
                    if !std::mem::replace(&mut waits, true) {
                        tracing::warn!(%error, "the snapshot is delayed until the volume has enough free space");
                    }
                    R::sleep(FULL_INTERVAL).await;
                }
                Err(error) => return Err(error),
                Ok(snapshot) => {
                    self.wait_for_transfers::<R>().await;
                    self.log_room.on_built(snapshot.meta.last_log_id.map_or(0, |log_id| log_id.index));
                    return Ok(snapshot);
                }
            }
        }
    }
}

/// Writes a snapshot. On a full volume, uses the reserve of the log if the snapshot fits into it: such a snapshot frees
/// more of the log than it takes.
async fn build_with_reserve(
    snapshots: &Snapshots,
    replica: &Arc<Replica>,
    log_room: &Arc<LogRoom>,
) -> io::Result<RaftSnapshot> {
    loop {
        let built = snapshots.build(replica.clone()).await;
        let (bytes, log_room) = (replica.summary().snapshot_bytes, log_room.clone());
        let give_back = move || log_room.give_back(bytes).map_err(io::Error::other);
        if !built.as_ref().is_err_and(is_full) || !snapshots.run(give_back).await?? {
            return built;
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use openraft::RaftLogReader;
    use openraft::storage::RaftLogStorage;
    use openraft_rt_tokio::TokioRuntime;
    use zke_storage::{
        Entry, Log, LogId, LogInline, LogOptions, SimDisk, SnapshotFingerprint, SnapshotStore,
    };
    use zke_tree::Proposal;
    use zke_wire::SessionId;

    use super::*;
    use crate::raft::log_store::LogStore;
    use crate::raft::log_store::suite::blank_replica;
    use crate::runtime::clock::SystemClock;
    use crate::runtime::flushes::Flushes;
    use crate::types::{Payload, log_id};

    #[tokio::test]
    async fn a_state_is_replaced_only_after_its_snapshot_is_written() {
        let store = SnapshotStore::open(SimDisk::new(1), 1).unwrap();
        let snapshots = Arc::new(Snapshots::new(store, Worker::thread("snapshot").unwrap(), Worker::Inline));
        let (leader, replica) = (blank_replica(), blank_replica());
        leader.apply(RaftEntry { log_id: log_id(1, 1), payload: EntryPayload::Blank }).unwrap();
        let RaftSnapshot { meta, snapshot } = snapshots.build(leader).await.unwrap();
        let options = LogOptions { segment_bytes: 4_096, ..LogOptions::new(Default::default()) };
        let (log, _) = Log::open(SimDisk::new(1), options).unwrap();
        let log_room = Arc::new(LogRoom::new(log.reader(), log.reserve()));
        let mut machine =
            StateMachine::new(replica.clone(), snapshots.clone(), Worker::Inline, Arc::default(), log_room);

        let mut begun = replica.state().write().snapshot_begin();
        let (resume, paused) = std::sync::mpsc::sync_channel(1);
        let old = replica.clone();
        let write = snapshots.run(move || {
            paused.recv().unwrap();
            old.state().write().snapshot_next(&mut begun, &mut Vec::new(), usize::MAX)
        });
        let install =
            RaftStateMachine::<TypeConfig<TokioRuntime>>::install_snapshot(&mut machine, &meta, snapshot);
        let (is_complete, installed, ()) = futures::join!(write, install, async { resume.send(()).unwrap() });
        installed.unwrap();
        assert!(is_complete.unwrap());
        assert_eq!(replica.applied_index(), 1);
    }

    #[tokio::test]
    async fn no_snapshot_is_written_after_a_failed_load() {
        let store = SnapshotStore::open(SimDisk::new(1), 1).unwrap();
        let (snapshots, replica) =
            (Snapshots::new(store.clone(), Worker::Inline, Worker::Inline), blank_replica());
        replica.apply(RaftEntry { log_id: log_id(1, 1), payload: EntryPayload::Blank }).unwrap();
        replica.replace(|| Err(io::Error::other("unreadable")), Default::default()).unwrap_err();
        assert!(snapshots.capture(&replica).is_err() && snapshots.build(replica).await.is_err());
        assert_eq!(store.list().unwrap(), []);
    }

    #[tokio::test]
    async fn raft_holds_no_payloads_and_few_placeholders_while_a_long_log_is_applied() {
        type Config = TypeConfig<TokioRuntime>;
        let (mut log, _) = Log::open(SimDisk::new(1), LogOptions::new(Default::default())).unwrap();
        let entry = |index| Entry { id: LogId { term: 1, index }, payload: zke_storage::Payload::Blank };
        log.append(&(0..5_000).map(entry).collect::<Vec<_>>());
        log.flush().unwrap();
        let store = SnapshotStore::open(SimDisk::new(1), 1).unwrap();
        let snapshots = Arc::new(Snapshots::new(store, Worker::Inline, Worker::Inline));
        let (replica, log_room) = (blank_replica(), Arc::new(LogRoom::new(log.reader(), log.reserve())));
        let mut machine =
            StateMachine::new(replica.clone(), snapshots, Worker::Inline, Arc::default(), log_room);
        let flushes = Arc::new(Flushes::new(Arc::new(SystemClock), Default::default()));
        let mut store = LogStore::new(LogInline::new(log), flushes, Arc::default());

        let mut view = RaftLogStorage::<Config>::get_log_reader(&mut store).await;
        let held: Vec<_> = RaftLogReader::<Config>::entries_stream(&mut view, 0..4_900).await.collect().await;
        assert!(held.len() < 3_000 && held.iter().flatten().all(is_placeholder));
        let entries = futures::stream::iter(held).map(|entry| Ok((entry?, None)));
        RaftStateMachine::<Config>::apply(&mut machine, entries).await.unwrap();
        assert_eq!(replica.last_applied(), Some(log_id(1, 4_899)));
    }

    fn is_applied_here(commands: Vec<Command>) -> bool {
        let store = SnapshotStore::open(SimDisk::new(1), 1).unwrap();
        let snapshots = Arc::new(Snapshots::new(store, Worker::Inline, Worker::Inline));
        let (log, _) = Log::open(SimDisk::new(1), LogOptions::new(Default::default())).unwrap();
        let log_room = Arc::new(LogRoom::new(log.reader(), log.reserve()));
        let (replica, (jobs, _never_run)) = (blank_replica(), std::sync::mpsc::sync_channel(1));
        let mut machine =
            StateMachine::new(replica.clone(), snapshots, Worker::Thread(jobs), Arc::default(), log_room);
        let (now, settings, origin) = Default::default();
        let proposal = Proposal { now, settings, origin, first_sequence: 1, commands };
        let entry =
            RaftEntry { log_id: log_id(1, 1), payload: EntryPayload::Normal(Payload(proposal.encode())) };
        let entries = futures::stream::iter([Ok((entry, None))]);
        RaftStateMachine::<TypeConfig<TokioRuntime>>::apply(&mut machine, entries).now_or_never();
        replica.applied_index() == 1
    }

    #[test]
    fn several_sessions_are_not_closed_on_the_thread_of_raft() {
        let close = |id| Command::CloseSession { session: SessionId(id), attach_epoch: 0 };
        assert!(is_applied_here(vec![close(1)]) && !is_applied_here(vec![close(1), close(2)]));
    }

    #[test]
    fn the_thread_of_raft_applies_only_a_few_short_operations() {
        let write = |op| Command::Write { session: SessionId(1), attach_epoch: 0, op };
        let set =
            |bytes| WriteOp::SetData { path: "/a".into(), data: Some(vec![0; bytes].into()), version: -1 };
        assert!(is_applied_here(vec![write(set(100)); 32]));
        assert!(!is_applied_here(vec![write(set(0)); 33]));
        assert!(!is_applied_here(vec![write(WriteOp::Multi { ops: vec![set(0); 33] })]));
        assert!(!is_applied_here(vec![write(set(8 << 10))]));
    }

    #[tokio::test]
    async fn a_deleted_snapshot_is_written_again_with_the_reserve_of_a_full_volume() {
        let disk = SimDisk::new(1);
        let store = SnapshotStore::open(disk.clone(), 1).unwrap();
        let snapshots = Arc::new(Snapshots::new(store, Worker::Inline, Worker::Inline));
        let replica = blank_replica();
        replica.apply(RaftEntry { log_id: log_id(1, 1), payload: EntryPayload::Blank }).unwrap();
        let options = LogOptions { segment_bytes: 4_096, ..LogOptions::new(Default::default()) };
        let (mut log, _) = Log::open(disk.clone(), options).unwrap();
        log.purge(LogId { term: 1, index: 1 });
        log.flush().unwrap();
        assert!(log.reserve().fill().unwrap());
        disk.set_capacity_bytes(disk.used_bytes());
        let log_room = Arc::new(LogRoom::new(log.reader(), log.reserve()));
        let mut machine = StateMachine::new(replica, snapshots, Worker::Inline, Arc::default(), log_room);

        let current = RaftStateMachine::<TypeConfig<TokioRuntime>>::get_current_snapshot(&mut machine).await;
        assert_eq!(current.unwrap().unwrap().meta.last_log_id, Some(log_id(1, 1)));
    }

    #[test]
    fn a_full_volume_is_recognized_by_its_error() {
        let disk = SimDisk::new(1);
        let store = SnapshotStore::open(disk.clone(), 1).expect("an empty disk");
        let of = SnapshotFingerprint { last: LogId { term: 1, index: 1 }, file_bytes: 100, crc: 0 };
        let mut receiver = store.receive(of).expect("there is room");
        disk.set_capacity_bytes(4);
        let mut failure = |bytes| io::Error::other(receiver.write(bytes).expect_err("it does not fit"));
        assert!(is_full(&failure(b"more than it holds")));
        assert!(!is_full(&failure(b"")), "it had failed");
    }
}
