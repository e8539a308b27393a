//! The calls that give the disk a new identity. They take effect after Raft has stopped, and the process restarts.

use tokio::sync::mpsc;
use tonic::Status;
use zke_storage::{Identity, RealDisk, StorageError};
use zke_tree::EnsembleId;

use super::Disk;

/// The change that the next start makes to the disk.
#[derive(Clone, Debug)]
pub(crate) enum Reset {
    SetAside,
    Recover { old: Identity, ensemble: EnsembleId },
}

impl Reset {
    /// Forwards the request to the main task, if the disk is the expected one and serves no clients.
    pub(super) fn request(
        self,
        disk: &Disk,
        expect: u64,
        resets: &mpsc::Sender<Reset>,
    ) -> Result<(), Status> {
        let status = match disk {
            Disk::Open(front) => Some(front.daemon.clients.member.status()),
            Disk::Corrupt(_) => None,
        };
        let own = status.as_ref().map_or(0, |status| status.identity.member.0);
        if own != expect {
            return Err(Status::failed_precondition(format!(
                "wrong member id: this disk is member {own:016x}"
            )));
        }
        if status.is_some_and(|status| status.serving.is_ready()) {
            return Err(Status::failed_precondition(
                "this member serves clients, so its ensemble has a majority",
            ));
        }
        resets.try_send(self).map_err(|_| Status::unavailable("this member is restarting"))
    }

    pub(crate) fn record(self, disk: &RealDisk) -> Result<(), StorageError> {
        tracing::warn!(reset = ?self, "restarting with a new identity, as requested through the admin API");
        match self {
            Reset::SetAside => Identity::begin_renewal(disk),
            Reset::Recover { old, ensemble } => old.begin_recovery(disk, ensemble),
        }
    }
}
