//! Creates a new ensemble with the data of an archive.
//!
//! The whole archive is read, checked and converted into a state before anything is written. The storage crate defines
//! the order of durable writes: after a crash at any moment, the next start finds either a blank disk or the disk of a
//! member.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read};

use openraft::AsyncRuntime;
use zke_storage::{ArchiveHeader, ArchiveReader, Disk, DiskState, Identity, SnapshotStore};
use zke_tree::{EnsembleId, MemberId, NewEnsembleError, State};

use crate::admin_error::{AdminError, failed, precondition};
use crate::handle::MemberHandle;
use crate::runtime::worker::Worker;
use crate::snapshots::{self, Snapshots};
use crate::space::volume_budget;
use crate::types::{PeerNode, RaftMembership, RaftSnapshotMeta, RaftStoredMembership, log_id};

/// The parameters of a restoration.
#[derive(Clone, Debug)]
pub struct Restoration {
    /// The id of the new ensemble. The caller chooses it, and stores it before the call.
    pub ensemble: EnsembleId,
    /// The address of this member for other members.
    pub address: String,
    /// The highest epoch or term that is known from sources other than the archive.
    pub epoch_above: u64,
    pub sessions: OldSessions,
}

/// What a restore does with the sessions in the restored data, and with their ephemeral nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OldSessions {
    /// The sessions are closed, because their old ensemble may still serve them.
    End,
    /// The sessions continue, because the new ensemble replaces the old one.
    Keep,
}

impl<R: AsyncRuntime> MemberHandle<R> {
    /// Makes this blank disk the only voter of a new ensemble with the data of `archive`. The ensemble does
    /// not accept clients yet. The process restarts as this member. Repeating it for the same ensemble
    /// changes nothing.
    pub async fn restore(
        &self,
        expect: MemberId,
        asked: Restoration,
        archive: impl Read + Send + 'static,
    ) -> Result<(), AdminError> {
        self.begin_with(expect, asked, move || read(archive)).await
    }

    /// Like [`MemberHandle::restore`], with the data that `load` returns.
    pub(super) async fn begin_with(
        &self,
        expect: MemberId,
        asked: Restoration,
        load: impl FnOnce() -> io::Result<State> + Send + 'static,
    ) -> Result<(), AdminError> {
        let parts = &self.parts;
        parts.core.expect_member(expect)?;
        let ensemble = asked.ensemble;
        match parts.core.member.identity() {
            Identity { ensemble: None, state: DiskState::Blank, .. } => {}
            Identity { state: DiskState::Restoring, ensemble: Some(own), .. } if own == ensemble => {
                return Ok(());
            }
            Identity { state: DiskState::Member, ensemble: Some(own), .. }
                if own == ensemble && parts.core.membership().get_node(&expect.0).is_some() =>
            {
                return Ok(());
            }
            _ => return Err(precondition("this disk is not blank; restore into an empty one")),
        }
        let turn = parts.archives.turn()?;
        let node = PeerNode { name: parts.core.member.name().to_owned(), address: asked.address.clone() };
        let stage = move |snapshots: &Snapshots| {
            stage_if_it_fits(snapshots, first_state(load(), &asked)?, expect, node)
        };
        let ((), turn) = parts.archives.run(turn, stage).await?;
        drop(turn);
        parts.core.member.adopt(ensemble, DiskState::Restoring).await?;
        if parts.core.member.identity().state != DiskState::Restoring {
            return Err(precondition("this disk has meanwhile joined that ensemble in another way"));
        }
        parts.core.restart.notify_one();
        Ok(())
    }
}

/// Restores `archive` to an empty `disk` without a running server. The disk becomes the only member of its ensemble.
/// The log is on `log_disk`, which can be the same disk. Returns the member id, which is derived from `fresh_member_id`.
///
/// After an error, the disk contains nothing that is used.
pub fn restore_offline<D: Disk>(
    disk: &D,
    log_disk: &D,
    segment_bytes_max: u64,
    name: &str,
    fresh_member_id: u64,
    asked: Restoration,
    archive: impl Read,
) -> Result<MemberId, AdminError> {
    let state = first_state(read(archive), &asked)?;
    begin_offline(disk, log_disk, segment_bytes_max, name, fresh_member_id, asked, state)
}

/// Imports the data of another product to an empty `disk`, which becomes the only member of its ensemble. The log is on
/// `log_disk`, which can be the same disk. The written data is read back.
///
/// After an error, the disk contains nothing that is used, unless the error says so.
pub fn import_offline<D: Disk>(
    disk: &D,
    log_disk: &D,
    segment_bytes_max: u64,
    name: &str,
    fresh_member_id: u64,
    asked: Restoration,
    mut state: State,
) -> Result<MemberId, AdminError> {
    begin(&mut state, asked.sessions, asked.epoch_above).map_err(failed)?;
    let digest = state.digest();
    let member = begin_offline(disk, log_disk, segment_bytes_max, name, fresh_member_id, asked, state)?;
    let store = SnapshotStore::open(disk.clone(), snapshots::KEEP).map_err(failed)?;
    let written = Snapshots::new(store, Worker::Inline, Worker::Inline).load_newest();
    let problem = match written {
        Ok(Some((state, _))) if state.digest() == digest => return Ok(member),
        Ok(_) => "the imported data differs after it was read back".to_owned(),
        Err(error) => format!("cannot read back the imported data: {error}"),
    };
    Err(failed(io::Error::other(format!("{problem}; import again into a new directory"))))
}

/// Stages `state` as the first snapshot of an ensemble whose only member is `member`: see
/// [`Identity::finish_recovery`]. `epoch_above` is that of a [`Restoration`].
pub fn stage_recovery(
    disk: &impl Disk,
    mut state: State,
    member: MemberId,
    node: PeerNode,
    sessions: OldSessions,
    epoch_above: u64,
) -> Result<(), AdminError> {
    begin(&mut state, sessions, epoch_above).map_err(failed)?;
    let store = SnapshotStore::open(disk.clone(), snapshots::KEEP).map_err(failed)?;
    store.make_room(state.snapshot_bytes()).map_err(failed)?;
    stage(&Snapshots::new(store, Worker::Inline, Worker::Inline), state, member, node)
}

fn begin_offline<D: Disk>(
    disk: &D,
    log_disk: &D,
    segment_bytes_max: u64,
    name: &str,
    fresh_member_id: u64,
    asked: Restoration,
    state: State,
) -> Result<MemberId, AdminError> {
    let Restoration { ensemble, address, .. } = asked;
    let segment_bytes = volume_budget::segment_bytes(log_disk, segment_bytes_max).map_err(failed)?;
    let store = SnapshotStore::open(disk.clone(), snapshots::KEEP).map_err(failed)?;
    let node = PeerNode { name: name.to_owned(), address };
    let member = MemberId(fresh_member_id);
    let snapshots = Snapshots::new(store.clone(), Worker::Inline, Worker::Inline);
    stage_if_it_fits(&snapshots, state, member, node)?;
    let identity = Identity { ensemble: Some(ensemble), member, incarnation: 0, state: DiskState::Restoring };
    identity.save(disk).map_err(failed)?;
    identity.finish_restoration(&store, disk, log_disk, segment_bytes).map_err(failed)?;
    Ok(member)
}

/// Refuses a state for which the volume has no room for a second snapshot. The log could never be shortened, so all
/// writes would stop, including deletes.
fn stage_if_it_fits(
    snapshots: &Snapshots,
    state: State,
    member: MemberId,
    node: PeerNode,
) -> Result<(), AdminError> {
    let tree_bytes = state.snapshot_bytes();
    let volume_bytes = snapshots.reclaim_for(tree_bytes).map_err(failed)?;
    if !volume_budget::holds(volume_bytes, tree_bytes) {
        let needed_mib = volume_budget::volume_bytes_for(tree_bytes).div_ceil(1 << 20);
        return Err(AdminError::VolumeTooSmall { volume_mib: volume_bytes >> 20, needed_mib });
    }
    stage(snapshots, state, member, node)
}

fn stage(snapshots: &Snapshots, state: State, member: MemberId, node: PeerNode) -> Result<(), AdminError> {
    let (index, term) = state.applied();
    let last = log_id(term.0, index.0);
    let voters = BTreeSet::from([member.0]);
    let membership = RaftMembership::new(vec![voters], BTreeMap::from([(member.0, node)])).map_err(failed)?;
    let last_membership = RaftStoredMembership::new(Some(last), membership);
    let meta = RaftSnapshotMeta { last_log_id: Some(last), last_membership };
    snapshots.stage(&meta, state).map_err(failed)
}

/// The first state of an ensemble with the data of an archive.
fn first_state(loaded: io::Result<State>, asked: &Restoration) -> Result<State, AdminError> {
    let mut state = loaded.map_err(AdminError::Archive)?;
    begin(&mut state, asked.sessions, asked.epoch_above)
        .map_err(|error| AdminError::Archive(io::Error::other(error)))?;
    Ok(state)
}

fn begin(state: &mut State, sessions: OldSessions, epoch_above: u64) -> Result<(), NewEnsembleError> {
    match sessions {
        OldSessions::End => state.begin_new_ensemble(epoch_above),
        OldSessions::Keep => state.begin_with_sessions(epoch_above),
    }
}

/// Reads and checks a whole archive.
fn read(archive: impl Read) -> io::Result<State> {
    let archive = ArchiveReader::open(archive, "the archive").map_err(io::Error::other)?;
    let header = archive.header().clone();
    load_archive(&header, archive)
}

/// Builds the state from the content of an archive, and checks it against its digest and the archive's header.
pub fn load_archive(header: &ArchiveHeader, content: impl Read) -> io::Result<State> {
    let state = snapshots::restore(content)?;
    let (index, term) = state.applied();
    if (header.zxid, header.last.index, header.last.term) != (state.last_zxid(), index.0, term.0) {
        return Err(io::Error::other("the archive's header does not match its content"));
    }
    Ok(state)
}
