//! Finishes a prepared recovery or conversion when the server starts.

use std::io;

use zke_consensus::{OldSessions, PeerNode, StartError, stage_recovery};
use zke_storage::{DiskState, Identity, RealDisk};

use crate::existing_data::replay::{InspectError, replayed};

/// Carries out the recovery or conversion that the disk was prepared for, if any. A server calls this before it starts
/// as `node`, so that only one copy of the tree is in memory at a time.
pub(crate) fn finish_recovery(
    disk: &RealDisk,
    log_disk: &RealDisk,
    node: PeerNode,
) -> Result<(), StartError> {
    let Some(old) = Identity::load(disk)? else { return Ok(()) };
    let sessions = match old.state {
        DiskState::Recovering => OldSessions::End,
        DiskState::Converting => OldSessions::Keep,
        _ => return Ok(()),
    };
    old.finish_recovery(disk, log_disk, |member| {
        let state = replayed(disk, log_disk, &old).map_err(|flaw| match flaw {
            InspectError::Storage(error) => StartError::Storage(error),
            flaw => StartError::Recovery(io::Error::other(flaw)),
        })?;
        tracing::warn!(zxid = %state.last_zxid(), ?sessions, "beginning a new ensemble with the data up to this zxid");
        stage_recovery(disk, state, member, node, sessions)
            .map_err(|error| StartError::Recovery(io::Error::other(error)))
    })
}
