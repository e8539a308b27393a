//! The start of a member: opens its disk, loads the newest snapshot, and starts Raft.

use std::io;
use std::sync::Arc;

use openraft::{AsyncRuntime, Raft};
use parking_lot::Mutex;
use zke_storage::{
    Disk, DiskState, Identity, Log, LogId, LogInline, LogOptions, LogThread, Pace, Reserve, SnapshotStore,
    StorageError, Vote,
};
use zke_tree::{KEY_LEVEL, Origin, State, expect_apply_level};

use crate::core::Core;
use crate::history::History;
use crate::leadership::monitors::flush_watch::IsFull;
use crate::leadership::monitors::volume_watch::{self, VolumeWatch, Volumes};
use crate::member::Member;
use crate::membership::promises::Promises;
use crate::membership::swap::Swap;
use crate::options::Options;
use crate::proposals::Proposals;
use crate::raft::barrier_starts::BarrierStarts;
use crate::raft::followers::Followers;
use crate::raft::log_store::LogStore;
use crate::raft::network::Network;
use crate::raft::network::comparison::Confirm;
use crate::raft::sole_member::SoleMember;
use crate::raft::state_machine::StateMachine;
use crate::recognition::{self, StoredKey};
use crate::replica::age_clock::AgeClock;
use crate::replica::{Observer, Replica};
use crate::runtime::clock::Clock;
use crate::runtime::durable::Durable;
use crate::runtime::flushes::Flushes;
use crate::runtime::worker::Worker;
use crate::snapshots::pace::SnapshotPace;
use crate::snapshots::repair::SnapshotRepair;
use crate::snapshots::{self, Snapshots};
use crate::space::log_room::LogRoom;
use crate::space::memory_budget::{MeasureMemory, Memory};
use crate::space::{Limits, Space, volume_budget};
use crate::transport::addresses::Addresses;
use crate::transport::key::Key;
use crate::transport::peer::Transport;
use crate::types::stored::from_raft;
use crate::types::{RaftLogId, codec, log_id};

/// The threads that do blocking work.
pub enum Drivers {
    /// One thread each for the log, apply and snapshots, and a pool for rare calls. Used in production.
    Threads,
    /// Everything runs in the thread of the caller, and log flushes take the time of the simulated disk. Used
    /// in simulation.
    Inline(Pace),
}

/// Everything that a member needs to start.
pub struct Setup<D: Disk> {
    /// The disk with the identity and the snapshots.
    pub disk: D,
    /// The disk with the log. It can be the same as `disk`.
    pub log_disk: D,
    /// The length of the log's segment files on a large volume. They are shorter on a small one.
    pub segment_bytes_max: u64,
    /// The name of this member for others: the name of its pod, or `server.N`.
    pub name: String,
    /// Whether a blank disk joins an ensemble whose membership contains its id. True if there is no operator.
    pub joins_by_itself: bool,
    /// A random number except 0, drawn for each start. It becomes the id of the disk, if the disk has none yet, and
    /// determines the next incarnation.
    pub fresh_member_id: u64,
    /// Random bytes, drawn for each start. They become the key of a disk that has none. `None` if certificates identify the
    /// members, or if there is no port for them.
    pub fresh_key: Option<Key>,
    pub options: Options,
    pub drivers: Drivers,
    pub transport: Arc<dyn Transport>,
    pub clock: Arc<dyn Clock>,
    pub observer: Arc<dyn Observer>,
    pub memory: MeasureMemory,
    /// `None` unless this server replaces ZooKeeper on its volume.
    pub swap: Option<Arc<Swap>>,
}

#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("cannot open the data directory")]
    Storage(#[from] StorageError),
    #[error("cannot start a worker thread")]
    Worker(#[source] io::Error),
    #[error("cannot read back the state of this member")]
    Recovery(#[source] io::Error),
    #[error("cannot start Raft")]
    Raft(#[source] Box<dyn std::error::Error + Send + Sync>),
}

/// A member whose Raft is running, but whose own tasks have not started yet.
pub(crate) struct MemberParts<R: AsyncRuntime> {
    pub(crate) core: Arc<Core<R>>,
    pub(crate) addresses: Arc<Addresses<R>>,
    pub(crate) promises: Promises,
    pub(crate) stored_key: Option<StoredKey>,
    pub(crate) history: Arc<History>,
    pub(crate) snapshots: Arc<Snapshots>,
    pub(crate) sole_member: Arc<SoleMember>,
    pub(crate) volume_watch: VolumeWatch,
    /// Whether the log waits for space on its volume.
    pub(crate) is_full: IsFull,
}

pub(crate) async fn open<R: AsyncRuntime, D: Disk>(setup: Setup<D>) -> Result<MemberParts<R>, StartError> {
    let Setup { disk, log_disk, segment_bytes_max, fresh_member_id, drivers, options, .. } = setup;
    #[cfg(feature = "fault")]
    let fresh_member_id = crate::fault::member_id(&setup.name, fresh_member_id);
    let segment_bytes = volume_budget::segment_bytes(&log_disk, segment_bytes_max)?;
    let rare_calls = if matches!(drivers, Drivers::Threads) { Worker::pool() } else { Worker::Inline };
    let identity = Identity::load_or_create(&disk, || fresh_member_id)?;
    // This comes before the disk gets an ensemble, after which it could not be told from that of an earlier release.
    let is_unused = matches!(identity.state, DiskState::Blank | DiskState::Restoring);
    let is_new =
        is_unused && setup.swap.as_ref().is_none_or(|swap| swap.is_undecided() && !swap.has_offered_files());
    let load_key = |fresh| recognition::load(&disk, fresh, is_new, rare_calls.clone());
    let stored_key = setup.fresh_key.map(load_key).transpose()?;
    let key = stored_key.as_ref().and_then(|stored| stored.read().or(setup.fresh_key));
    let (identity, store) =
        open_disk(identity, &disk, &log_disk, segment_bytes, fresh_member_id, setup.joins_by_itself)?;
    let must_exist = identity.has_log();
    let rejoins = identity.state == DiskState::Blank && identity.ensemble.is_some();
    let origin = Origin { member: identity.member, incarnation: identity.incarnation };
    let promises = Promises::open(&disk, &identity, setup.swap, rare_calls.clone())?;
    let identity_disk = disk.clone();
    let identity = Durable::new(identity, rare_calls.clone(), move |identity| identity.save(&identity_disk));
    let newest_apply_level = options.newest_apply_level;
    let member = Member::new(setup.name, setup.joins_by_itself, newest_apply_level, identity, key);
    let member = Arc::new(member);
    if promises.swap.as_ref().is_some_and(|swap| swap.standing().phase.is_handing_back()) {
        member.hand_back();
    }

    let (snapshot_worker, space_worker) = (worker(&drivers, "snapshot")?, worker(&drivers, "space")?);
    let transfer_worker = worker(&drivers, "transfer")?;
    let snapshots = Snapshots::new(store, snapshot_worker, transfer_worker);
    // A damaged snapshot is reported like a damaged log.
    let unreadable =
        |error: io::Error| error.downcast().map_or_else(StartError::Recovery, StartError::Storage);
    let loaded = snapshots.load_newest().map_err(unreadable)?;
    let (state, applied) = loaded.unwrap_or_else(|| (State::new(), Default::default()));
    expect_apply_level(state.apply_level(), newest_apply_level)
        .map_err(|error| StartError::Recovery(io::Error::other(error)))?;
    if stored_key.as_ref().is_some_and(|key| key.read().is_none()) && !is_unused {
        tracing::warn!(
            "everybody who reaches the port for other servers can read and change all data, until the ensemble has \
             apply level {KEY_LEVEL}. That begins an hour after all servers run this version, unless zke.maxApplyLevel is set"
        );
    }
    let proposals = Arc::new(Proposals::new(origin));
    let replica = Arc::new(Replica::new(
        state,
        applied,
        origin,
        newest_apply_level,
        AgeClock::new(setup.clock.clone()),
        proposals,
        setup.observer,
    ));
    let sole_member = Arc::new(SoleMember::default());
    let apply = worker(&drivers, "apply")?;

    let addresses = Arc::new(Addresses::<R>::new(setup.transport, &options.configured));
    let followers = Arc::new(Mutex::new(Followers::new(options.near_round_trip())));
    let config = Arc::new(options.raft_config().map_err(|error| StartError::Raft(Box::new(error)))?);
    let (memory, tree) = ((setup.memory)(), replica.summary().size());
    let buffer_bytes = memory.map_or(usize::MAX, Memory::buffer_bytes);
    let mut log_options = LogOptions { must_exist, segment_bytes, ..LogOptions::new(origin.member) };
    log_options.tail_cache_bytes = log_options.tail_cache_bytes.min(buffer_bytes);
    let (log, recovered) = Log::open(log_disk.clone(), log_options)?;
    #[cfg(feature = "fault")]
    let log = crate::fault::opened(log)?;
    tracing::debug!(member = %origin.member, incarnation = origin.incarnation, ?recovered, "opened the log");
    let has_data = recovered.last.is_some() || replica.applied().0.is_some();
    let content = if has_data { "has data" } else { "has no data yet" };
    tracing::info!(member = %origin.member, "the data directory {content}");
    if let Some(torn) = &recovered.torn {
        tracing::info!(
            file = torn.file,
            offset = torn.offset,
            "removed an unfinished write from the end of the log"
        );
    }
    // This cannot be part of the renewal, because a joining disk must have a log.
    if rejoins {
        member.rejoin().await?;
    }
    expect_snapshot(recovered.purged, replica.applied().0)?;
    let mut log = without_conflict(log, replica.applied().0)?;
    let id = origin.member.0;
    raise_vote(&mut log, replica.applied().0, id)?;
    let flushes = Arc::new(Flushes::new(setup.clock.clone(), options.timeouts()));
    let snapshot_after_bytes_max = options.snapshot_log_bytes.unwrap_or(u64::MAX);
    let history_disk = disk.clone();
    let volumes = Volumes { disk, log_disk, segment_bytes, snapshot_after_bytes_max };
    let volume_watch = VolumeWatch {
        space: Arc::new(Space::new(Limits::of(volumes.shares()?, memory, tree))),
        measure: volume_watch::measure_with(volumes, log.reserve()),
        memory: setup.memory,
        worker: space_worker,
        log_room: Arc::new(LogRoom::new(log.reader(), log.reserve())),
        flushes: flushes.clone(),
    };
    let log_room = volume_watch.log_room.clone();
    let clock = setup.clock.clone();
    let history =
        History::open(history_disk, log_room.clone(), member.clone(), replica.clone(), clock, rare_calls);
    let history = Arc::new(history.map_err(unreadable)?);
    if options.replays_at_start {
        history.replay().map_err(unreadable)?;
    }
    let snapshots = Arc::new(
        snapshots.paced(options.cpu_limit_cores.map(|cores| SnapshotPace::new(cores, log_room.clone()))),
    );
    let repair = SnapshotRepair::new(snapshots.clone(), replica.clone());
    let confirm = Arc::new(Confirm::new());
    let barrier_starts = Arc::new(BarrierStarts::new());
    let network = Network {
        member: member.clone(),
        history: history.clone(),
        confirm: confirm.clone(),
        addresses: addresses.clone(),
        unreachable_members: Arc::default(),
        followers: followers.clone(),
        barrier_starts: barrier_starts.clone(),
        log_room: log_room.clone(),
        flushes: flushes.clone(),
        repair: Arc::new(repair),
        window_bytes: buffer_bytes,
    };
    let state_machine =
        StateMachine::new(replica.clone(), snapshots.clone(), apply, sole_member.clone(), log_room);
    let reader = log.reader();
    let is_full: IsFull = Box::new(move || reader.waits_for_space());
    let raft = match drivers {
        Drivers::Threads => {
            let driver = LogThread::spawn(log).map_err(StartError::Worker)?;
            let store = LogStore::new(driver, flushes.clone(), sole_member.clone());
            Raft::new(id, config, network, store, state_machine).await
        }
        Drivers::Inline(pace) => {
            let driver = LogInline::paced(log, pace);
            let store = LogStore::new(driver, flushes.clone(), sole_member.clone());
            Raft::new(id, config, network, store, state_machine).await
        }
    };
    let raft = raft.map_err(|error| StartError::Raft(Box::new(error)))?;
    let core = Arc::new(Core::new(raft, member, replica, followers, barrier_starts, flushes, options));
    if let Some(membership) = core.query(|state| state.membership_state.effective().clone()).await {
        addresses.start_from(&membership, origin.member, core.options.settings);
    }
    // Raft owns the network, so a strong reference would keep the core alive forever.
    let weak = Arc::downgrade(&core);
    confirm.get_or_init(|| {
        Box::new(move |term| {
            let core = weak.upgrade();
            Box::pin(async move { if let Some(core) = core { core.is_confirmed(term).await } else { false } })
        })
    });
    Ok(MemberParts {
        core,
        addresses,
        promises,
        stored_key,
        history,
        snapshots,
        sole_member,
        volume_watch,
        is_full,
    })
}

/// Finishes the interrupted work of an earlier process on this disk, and begins the next incarnation of its member.
fn open_disk<D: Disk>(
    mut identity: Identity,
    disk: &D,
    log_disk: &D,
    segment_bytes: u64,
    fresh_member_id: u64,
    joins_by_itself: bool,
) -> Result<(Identity, SnapshotStore<D>), StartError> {
    identity.expect_agreement()?;
    if identity.state == DiskState::Renewing {
        tracing::warn!(member = %identity.member, "renaming the files of a former member to set-aside-*");
        // Without an operator, the disk stays in the ensemble that added it again. Otherwise it could create a new one.
        identity.ensemble = identity.ensemble.filter(|_| joins_by_itself);
        identity = identity.renew(disk, log_disk, || fresh_member_id)?;
    }
    let store = SnapshotStore::open(disk.clone(), snapshots::KEEP)?;
    match identity.state {
        DiskState::Restoring => {
            identity = identity.finish_restoration(&store, disk, log_disk, segment_bytes)?;
            tracing::info!(member = %identity.member, "starting an ensemble from an archive");
        }
        // Delete the files of a restore that a crash has interrupted.
        DiskState::Blank => store.discard_staged()?,
        _ => {}
    }
    let random = fresh_member_id as u32;
    match identity.begin_incarnation(disk, random) {
        Err(error) if error.is_full() => {
            make_room(&store, log_disk.clone(), segment_bytes)?;
            identity.begin_incarnation(disk, random)?;
        }
        begun => begun?,
    }
    Ok((identity, store))
}

/// Frees space for the files that a start writes. They are small, but do not fit on a full volume.
fn make_room<D: Disk>(store: &SnapshotStore<D>, log_disk: D, segment_bytes: u64) -> Result<(), StorageError> {
    tracing::warn!("the volume is full: starting with the reserved space");
    zke_storage::log::remove_purged(&log_disk)?;
    store.keep_newest_only()?;
    Reserve::open(log_disk, segment_bytes)?.give_back(segment_bytes)?;
    Ok(())
}

/// Checks that the log was not purged beyond the newest snapshot. Otherwise entries are missing, and the
/// remaining ones would produce a state that never existed.
fn expect_snapshot(purged: Option<LogId>, applied: Option<RaftLogId>) -> Result<(), StorageError> {
    let Some(purged) = purged else { return Ok(()) };
    if applied.is_some_and(|applied| applied.index >= purged.index) {
        return Ok(());
    }
    Err(StorageError::Missing { file: format!("the snapshot up to entry {}", purged.index) })
}

/// Removes all entries if the log conflicts with the `snapshot`. Raft then purges the log up to the snapshot.
fn without_conflict<D: Disk>(mut log: Log<D>, snapshot: Option<RaftLogId>) -> Result<Log<D>, StorageError> {
    let reader = log.reader();
    if let Some(snapshot) = snapshot
        && let Some(found) = reader.conflict_with(from_raft(snapshot))?
    {
        let found = log_id(found.term, found.index);
        tracing::info!(%found, %snapshot, "removing uncommitted entries that conflict with the snapshot");
        log.truncate_after(reader.purged());
        log.flush()?;
    }
    Ok(log)
}

/// Raises the vote to the term of the `snapshot`, so that leaders of earlier terms are refused.
///
/// A received snapshot is durable before Raft stores the vote of its sender. This member has then not voted in that
/// term, so it may vote for itself. The leader of the term replaces this vote.
fn raise_vote<D: Disk>(
    log: &mut Log<D>,
    snapshot: Option<RaftLogId>,
    member: u64,
) -> Result<(), StorageError> {
    let term = snapshot.as_ref().map_or(0, codec::term_of);
    if term <= log.reader().vote().map_or(0, |vote| vote.term) {
        return Ok(());
    }
    log.save_vote(Vote { term, member: Some(member), committed: false });
    log.flush()
}

fn worker(drivers: &Drivers, name: &str) -> Result<Worker, StartError> {
    match drivers {
        Drivers::Threads => Worker::thread(name).map_err(StartError::Worker),
        Drivers::Inline(_) => Ok(Worker::Inline),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};
    use std::time::Duration;

    use futures::FutureExt;
    use futures::future::BoxFuture;
    use openraft::impls::EntryPayload;
    use openraft_rt_tokio::TokioRuntime;
    use zke_storage::{Entry, Flush, Payload, SimDisk};
    use zke_tree::{EnsembleId, MemberId};

    use super::*;
    use crate::handle::MemberHandle;
    use crate::raft::log_store::suite::blank_replica;
    use crate::replica::NoopObserver;
    use crate::runtime::clock::SystemClock;
    use crate::transport::peer::{FrameStream, Hello};
    use crate::types::{PeerNode, RaftEntry, RaftMembership};

    const SEGMENT_BYTES: u64 = 64 << 10;

    struct NoNetwork;

    impl Transport for NoNetwork {
        fn open(&self, _: PeerNode, _: Hello) -> BoxFuture<'static, io::Result<FrameStream>> {
            Box::pin(std::future::pending())
        }
    }

    fn setup(disk: &SimDisk) -> Setup<SimDisk> {
        Setup {
            disk: disk.clone(),
            log_disk: disk.clone(),
            segment_bytes_max: SEGMENT_BYTES,
            name: "server.1".to_owned(),
            joins_by_itself: true,
            fresh_member_id: 1,
            fresh_key: None,
            options: Options::default(),
            drivers: Drivers::Inline(Arc::new(|flush: Flush| flush())),
            transport: Arc::new(NoNetwork),
            clock: Arc::new(SystemClock),
            observer: Arc::new(NoopObserver),
            memory: Arc::new(|| None),
            swap: None,
        }
    }

    fn open_log(disk: &SimDisk) -> Log<SimDisk> {
        let options = LogOptions { segment_bytes: SEGMENT_BYTES, ..LogOptions::new(MemberId(1)) };
        Log::open(disk.clone(), options).unwrap().0
    }

    fn vote_for_leader(term: u64) -> Option<Vote> {
        Some(Vote { term, member: Some(2), committed: true })
    }

    /// Makes a disk with a log whose entries have these terms, and with a snapshot up to entry 2 of term 2.
    async fn disk_with(vote: Option<Vote>, terms: &[u64]) -> SimDisk {
        let disk = SimDisk::new(1);
        Identity::load_or_create(&disk, || 1).unwrap();
        let mut log = open_log(&disk);
        if let Some(vote) = vote {
            log.save_vote(vote);
        }
        for (index, &term) in (0..).zip(terms) {
            log.append(&[Entry { id: LogId { term, index }, payload: Payload::Blank }]);
        }
        log.flush().unwrap();
        let node = PeerNode { name: "server.2".to_owned(), address: "leader:2888".to_owned() };
        let membership = RaftMembership::new(vec![BTreeSet::from([2])], BTreeMap::from([(2, node)])).unwrap();
        let leader = blank_replica();
        leader
            .apply(RaftEntry { log_id: log_id(1, 1), payload: EntryPayload::Membership(membership) })
            .unwrap();
        leader.apply(RaftEntry { log_id: log_id(2, 2), payload: EntryPayload::Blank }).unwrap();
        let store = SnapshotStore::open(disk.clone(), 1).unwrap();
        Snapshots::new(store, Worker::Inline, Worker::Inline).build(leader).await.unwrap();
        disk.kill()
    }

    /// The process ended after it had stored a received snapshot, and before Raft installed it.
    #[tokio::test]
    async fn a_start_removes_only_entries_that_conflict_with_the_snapshot() {
        let cases: [(&[u64], u64); 5] =
            [(&[1, 1, 1, 1], 2), (&[1, 1, 3, 3], 2), (&[1, 3], 2), (&[1, 1], 2), (&[1, 1, 2, 2], 3)];
        for (terms, index) in cases {
            let disk = disk_with(vote_for_leader(4), terms).await;
            let parts = open::<TokioRuntime, _>(setup(&disk)).await.unwrap();
            parts.core.raft.shutdown().await.unwrap();
            assert_eq!(open_log(&disk.kill()).reader().last(), Some(LogId { term: 2, index }), "{terms:?}");
        }
    }

    #[tokio::test]
    async fn a_start_raises_the_vote_to_the_term_of_the_snapshot() {
        let raised = Some(Vote { term: 2, member: Some(1), committed: false });
        let cases: [(_, &[u64], _); 3] = [
            (None, &[], raised),
            (vote_for_leader(1), &[1], raised),
            (vote_for_leader(2), &[1], vote_for_leader(2)),
        ];
        for (stored, terms, expected) in cases {
            let disk = disk_with(stored, terms).await;
            let parts = open::<TokioRuntime, _>(setup(&disk)).await.unwrap();
            parts.core.raft.shutdown().await.unwrap();
            assert_eq!(open_log(&disk.kill()).reader().vote(), expected, "{stored:?}");
        }
    }

    #[test]
    fn a_start_on_a_full_volume_uses_the_space_of_purged_segments() {
        use zke_storage::DiskFile as _;
        let disk = SimDisk::new(1);
        let mut identity = Identity::load_or_create(&disk, || 1).unwrap();
        disk.create("log.purged-0000000000000001").unwrap().fill_zeros(SEGMENT_BYTES).unwrap();
        disk.set_capacity_bytes(disk.used_bytes());
        assert!(identity.begin_incarnation(&disk, 1).unwrap_err().is_full());
        make_room(&SnapshotStore::open(disk.clone(), 1).unwrap(), disk.clone(), SEGMENT_BYTES).unwrap();
        identity.begin_incarnation(&disk, 1).unwrap();
    }

    /// Raft uses the same thread, and stops if its job is refused.
    #[tokio::test]
    async fn cancelled_backups_do_not_fill_the_queue_of_the_snapshot_thread() {
        const CALLS: usize = 32;
        let setup = Setup { drivers: Drivers::Threads, joins_by_itself: false, ..setup(&SimDisk::new(1)) };
        let member = MemberHandle::<TokioRuntime>::start(setup).await.unwrap();
        member.bootstrap(EnsembleId([7; 16]), MemberId(1), "member:2888".to_owned()).await.unwrap();
        member.capture().await.unwrap();

        let thread = member.parts.archives.snapshots();
        let (resume, paused) = std::sync::mpsc::sync_channel::<()>(1);
        assert!(thread.run(move || paused.recv()).now_or_never().is_none());
        for _ in 0..CALLS {
            let _ = TokioRuntime::timeout(Duration::from_millis(20), member.capture()).await;
        }
        for _ in 0..CALLS {
            let _ = member.make_room(0).now_or_never();
        }
        let (queued, ()) = futures::join!(thread.run(|| ()), async move { drop(resume) });
        queued.unwrap();
        member.capture().await.unwrap();
    }
}
