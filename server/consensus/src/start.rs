//! The start of a member: opens its disk, loads the newest snapshot, and starts Raft.

use std::io;
use std::sync::Arc;

use openraft::{AsyncRuntime, Raft};
use parking_lot::Mutex;
use zke_storage::{
    Disk, DiskState, Identity, Log, LogId, LogInline, LogOptions, LogThread, Pace, Reserve, SnapshotStore,
    StorageError,
};
use zke_tree::{Origin, State, expect_apply_level};

use crate::addresses::Addresses;
use crate::age_clock::AgeClock;
use crate::clock::Clock;
use crate::core::Core;
use crate::flush_watch::{Flushes, IsFull};
use crate::followers::Followers;
use crate::log_room::LogRoom;
use crate::log_store::LogStore;
use crate::member::Member;
use crate::network::Network;
use crate::options::Options;
use crate::peer::Transport;
use crate::promises::Promises;
use crate::proposals::Proposals;
use crate::replica::{Observer, Replica};
use crate::shares;
use crate::snapshots::{self, Snapshots};
use crate::sole_member::SoleMember;
use crate::space::Space;
use crate::state_machine::StateMachine;
use crate::types::RaftLogId;
use crate::volume_watch::{self, VolumeWatch, Volumes};
use crate::worker::Worker;

/// The threads that do blocking work.
pub enum Drivers {
    /// One thread each for the log, apply and snapshots. Used in production.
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
    pub options: Options,
    pub drivers: Drivers,
    pub transport: Arc<dyn Transport>,
    pub clock: Arc<dyn Clock>,
    pub observer: Arc<dyn Observer>,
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
    let segment_bytes = shares::segment_bytes(&log_disk, segment_bytes_max)?;
    let (identity, store) = open_disk(&disk, &log_disk, segment_bytes, fresh_member_id)?;
    let must_exist = identity.has_log();
    let origin = Origin { member: identity.member, incarnation: identity.incarnation };
    let promises = Promises::open(&disk, &identity)?;
    let identity_disk = disk.clone();
    let keep = Box::new(move |identity: &Identity| identity.save(&identity_disk));
    let newest_apply_level = options.newest_apply_level;
    let member = Member::new(setup.name, setup.joins_by_itself, newest_apply_level, identity, keep);
    let member = Arc::new(member);

    let (snapshot_worker, space_worker) = (worker(&drivers, "snapshot")?, worker(&drivers, "space")?);
    let transfer_worker = worker(&drivers, "transfer")?;
    let snapshots = Arc::new(Snapshots::new(store, snapshot_worker, transfer_worker));
    // A damaged snapshot is reported like a damaged log.
    let unreadable =
        |error: io::Error| error.downcast().map_or_else(StartError::Recovery, StartError::Storage);
    let loaded = snapshots.load_newest().map_err(unreadable)?;
    let (state, applied) = loaded.unwrap_or_else(|| (State::new(), Default::default()));
    expect_apply_level(state.apply_level(), newest_apply_level)
        .map_err(|error| StartError::Recovery(io::Error::other(error)))?;
    let proposals = Arc::new(Proposals::new(origin));
    let replica = Arc::new(Replica::new(
        state,
        applied,
        origin,
        newest_apply_level,
        AgeClock::new(setup.clock.clone()),
        proposals.clone(),
        setup.observer,
    ));
    let sole_member = Arc::new(SoleMember::default());
    let apply = worker(&drivers, "apply")?;

    let addresses = Arc::new(Addresses::<R>::new(setup.transport, &options.configured));
    let followers = Arc::new(Mutex::new(Followers::new()));
    let config = Arc::new(options.raft_config().map_err(|error| StartError::Raft(Box::new(error)))?);
    let log_options = LogOptions { must_exist, segment_bytes, ..LogOptions::new(origin.member) };
    let (log, recovered) = Log::open(log_disk.clone(), log_options)?;
    #[cfg(feature = "fault")]
    let log = crate::fault::opened(log)?;
    tracing::info!(member = %origin.member, incarnation = origin.incarnation, ?recovered, "opened the log");
    expect_snapshot(recovered.purged, replica.applied().0)?;
    let id = origin.member.0;
    let flushes = Arc::new(Flushes::new(setup.clock.clone()));
    let snapshot_after_bytes_max = options.snapshot_log_bytes;
    let volumes = Volumes { disk, log_disk, segment_bytes, snapshot_after_bytes_max };
    let volume_watch = VolumeWatch {
        space: Arc::new(Space::new(volumes.shares()?)),
        measure: volume_watch::measure_with(volumes, log.reserve()),
        worker: space_worker,
        log_room: Arc::new(LogRoom::new(log.reader(), log.reserve())),
        flushes: flushes.clone(),
    };
    let log_room = volume_watch.log_room.clone();
    let network = Network::new(member.clone(), addresses.clone(), followers.clone(), log_room.clone());
    let state_machine =
        StateMachine::new(replica.clone(), snapshots.clone(), apply, sole_member.clone(), log_room);
    let reader = log.reader();
    let is_full: IsFull = Box::new(move || reader.waits_for_space());
    let raft = match drivers {
        Drivers::Threads => {
            let driver = LogThread::spawn(log).map_err(StartError::Worker)?;
            let store = LogStore::new(driver, flushes, sole_member.clone());
            Raft::new(id, config, network, store, state_machine).await
        }
        Drivers::Inline(pace) => {
            let driver = LogInline::paced(log, pace);
            let store = LogStore::new(driver, flushes, sole_member.clone());
            Raft::new(id, config, network, store, state_machine).await
        }
    };
    let raft = raft.map_err(|error| StartError::Raft(Box::new(error)))?;
    let core = Arc::new(Core::new(raft, member, replica, proposals, followers, setup.clock, options));
    Ok(MemberParts { core, addresses, promises, snapshots, sole_member, volume_watch, is_full })
}

/// Finishes the interrupted work of an earlier process on this disk, and begins the next incarnation of its member.
fn open_disk<D: Disk>(
    disk: &D,
    log_disk: &D,
    segment_bytes: u64,
    fresh_member_id: u64,
) -> Result<(Identity, SnapshotStore<D>), StartError> {
    let mut identity = Identity::load_or_create(disk, || fresh_member_id)?;
    identity.expect_agreement()?;
    if identity.state == DiskState::Renewing {
        tracing::warn!(member = %identity.member, "renaming the files of a former member to set-aside-*");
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

fn worker(drivers: &Drivers, name: &str) -> Result<Worker, StartError> {
    match drivers {
        Drivers::Threads => Worker::thread(name).map_err(StartError::Worker),
        Drivers::Inline(_) => Ok(Worker::Inline),
    }
}
