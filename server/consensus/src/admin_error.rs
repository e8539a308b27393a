//! The errors of the calls that an operator makes.

use crate::member::AdoptError;

#[derive(Debug, thiserror::Error)]
pub enum AdminError {
    #[error("this member is not the leader{}", leader.as_ref().map(|name| format!("; ask {name}")).unwrap_or_default())]
    NotLeader { leader: Option<String> },
    #[error("refused: {found}; read the status before you retry")]
    Precondition { found: String },
    #[error("the ensemble did not agree in time; the change may still happen: check the status")]
    Timeout,
    #[error(
        "cannot confirm that this member has all writes: check that the ensemble has a quorum, or use another member"
    )]
    NotCurrent,
    #[error("cannot change this disk's identity")]
    Adopt(#[from] AdoptError),
    #[error("the archive cannot be restored")]
    Archive(#[source] std::io::Error),
    #[error(
        "the volume is too small for this data: it has {volume_mib} MiB of usable space and needs {needed_mib} MiB; \
         enlarge it by more than the difference (on Kubernetes, raise spec.storage.size)"
    )]
    VolumeTooSmall { volume_mib: u64, needed_mib: u64 },
    #[error(
        "the tree is too large for the volumes or the memory: enlarge them or delete znodes, and try again"
    )]
    TreeFull,
    /// A step of a swap is not possible. The text says what to do.
    #[error("{0}")]
    Refused(String),
    #[error("the requested operation failed")]
    Failed(#[source] Box<dyn std::error::Error + Send + Sync>),
}

pub(crate) fn precondition(found: impl Into<String>) -> AdminError {
    AdminError::Precondition { found: found.into() }
}

pub(crate) fn failed(error: impl std::error::Error + Send + Sync + 'static) -> AdminError {
    AdminError::Failed(Box::new(error))
}
