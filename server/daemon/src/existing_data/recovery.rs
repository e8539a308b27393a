//! Finishes a prepared recovery or conversion when the server starts.

use std::io;
use std::time::UNIX_EPOCH;

use zke_backups::history::epoch_above;
use zke_consensus::{OldSessions, PeerNode, StartError, stage_recovery};
use zke_storage::{DiskState, Identity, RealDisk};

use crate::existing_data::stopped_member::{InspectError, replayed};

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
    let now_ms = UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as i64;
    old.finish_recovery(disk, log_disk, |member| {
        let state = replayed(disk, log_disk, &old).map_err(|flaw| match flaw {
            InspectError::Storage(error) => StartError::Storage(error),
            flaw => StartError::Recovery(io::Error::other(flaw)),
        })?;
        tracing::warn!(zxid = %state.last_zxid(), ?sessions, "beginning a new ensemble with the data up to this zxid");
        // Another survivor may have been recovered before, and have served clients.
        let epoch = match sessions {
            OldSessions::End => epoch_above(state.last_zxid().epoch().into(), now_ms),
            OldSessions::Keep => 0,
        };
        stage_recovery(disk, state, member, node, sessions, epoch)
            .map_err(|error| StartError::Recovery(io::Error::other(error)))
    })
}
