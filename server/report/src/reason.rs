//! The reason in a report, and what follows from it.

use std::fmt;

use serde::de::value::{Error, StrDeserializer};
use serde::{Deserialize, Serialize};

/// The outcome of a command in one word. The names appear in reports and in conditions, so they never change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reason {
    Succeeded,
    /// The volume or its quota is full.
    NoSpace,
    /// The archive's own checksums do not match, or it is truncated or too long.
    Corrupt,
    /// The archive is intact, but not the expected one.
    ChecksumMismatch,
    /// A newer version of zkd wrote the data.
    NewerFormat,
    /// A listing does not show which backup is the latest.
    LatestUnclear,
    /// The archived log does not lead to the requested moment.
    NotCovered,
    /// A replayed tree differs from the one that the ensemble had.
    DigestMismatch,
    /// The tree does not fit into the memory of a member.
    MemoryTooSmall,
    NotFound,
    /// The keys of the object store are missing or wrong, or lack a permission.
    AccessDenied,
    BucketNotFound,
    /// The object store does not answer, or its certificate is not trusted.
    StoreUnreachable,
    /// The decryption key is missing or wrong.
    WrongKey,
    /// The member refused the request.
    MemberRefused,
    /// The member belongs to another ensemble than the caller expects.
    WrongEnsemble,
    /// The member did not answer in time. Another attempt may succeed.
    MemberSilent,
    /// The destination already contains data.
    DiskNotBlank,
    IoFailed,
    /// Another process uses the same folder.
    InUse,
    /// An argument is missing or invalid.
    InvalidRequest,
    /// The ensemble cannot restore a subtree before its apply level is raised.
    ApplyLevelTooLow,
    /// A hard quota, or the size of the volumes, has stopped the restore of a subtree.
    QuotaExceeded,
    /// The archive has no node with this path.
    PathNotFound,
    /// The server lacks a command or a flag. The operator finds this in its output.
    ImageTooOld,
    /// The process was killed at its memory limit. Kubernetes reports this.
    OOMKilled,
    /// A reason of a newer version, of Kubernetes, or of the operator.
    #[serde(other)]
    Unknown,
}

impl Reason {
    pub fn parse(name: &str) -> Reason {
        Reason::deserialize(StrDeserializer::<Error>::new(name)).unwrap_or(Reason::Unknown)
    }

    /// Whether every further attempt would fail too.
    pub fn is_lasting(self) -> bool {
        use Reason::*;
        matches!(
            self,
            NotCovered
                | DigestMismatch
                | AccessDenied
                | BucketNotFound
                | WrongKey
                | NewerFormat
                | LatestUnclear
                | MemoryTooSmall
                | ImageTooOld
        )
    }

    /// Whether a backup from another member may succeed.
    pub fn may_be_of_member(self) -> bool {
        matches!(self, Reason::MemberSilent | Reason::MemberRefused | Reason::Corrupt)
    }

    pub fn lacks_memory(self) -> bool {
        matches!(self, Reason::OOMKilled | Reason::MemoryTooSmall)
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(out)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn released_names_are_read_and_written_and_others_are_tolerated() {
        let released = "Succeeded NoSpace Corrupt ChecksumMismatch NewerFormat LatestUnclear NotCovered DigestMismatch \
            MemoryTooSmall NotFound AccessDenied BucketNotFound StoreUnreachable WrongKey MemberRefused WrongEnsemble \
            MemberSilent DiskNotBlank IoFailed InUse InvalidRequest ApplyLevelTooLow QuotaExceeded PathNotFound ImageTooOld OOMKilled";
        for name in released.split_whitespace() {
            assert_eq!(Reason::parse(name).to_string(), name);
        }
        assert_eq!(Reason::parse("OfTomorrow"), Reason::Unknown);
    }
}
