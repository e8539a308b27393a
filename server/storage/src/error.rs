//! The error type of this crate.
//!
//! It is `Clone`, because one failed flush is reported to all callers that wait for it.

use std::io;
use std::sync::Arc;

use zke_tree::MemberId;

/// The reason why the disk could not be read or written. A retry in the same process does not help.
#[derive(Debug, Clone, thiserror::Error)]
pub enum StorageError {
    /// The operating system returned an error. It is unknown how much was written.
    #[error("could not {attempt} {file}; check the volume and restart this member")]
    Io {
        attempt: &'static str,
        file: String,
        #[source]
        source: Arc<io::Error>,
    },

    /// The bytes on disk differ from what was written. The member must not serve, and must be
    /// replaced under a new id.
    #[error(
        "{file} is corrupt at byte {offset}: {what}; keep the files, and replace this member's disk if the other \
         members have a majority, or else restore a backup to a new directory"
    )]
    Corrupt { file: String, offset: u64, what: String },

    /// The file belongs to another member's disk.
    #[error("{file} belongs to member {found}, but this disk to member {expected}; mount the right volume")]
    Foreign { file: String, expected: MemberId, found: MemberId },

    /// A format that this build cannot read.
    #[error(
        "{file} has format version {found}, this build reads only up to {supported}; run the newer build again"
    )]
    Version { file: String, found: u8, supported: u8 },

    /// The disk was in use before, but a required file is missing.
    #[error(
        "{file} is missing on a disk that was in use; keep the other files, and check dataDir, dataLogDir and their \
         volumes. If the file is lost, replace this member's disk if the other members have a majority, or else restore \
         a backup to a new directory"
    )]
    Missing { file: String },

    /// Another process has locked the directory.
    #[error("{directory} is in use by another process; stop it first")]
    InUse { directory: String },

    /// The caller violated the order of the log. This is a bug that was found before anything
    /// reached the disk.
    #[error("refused a log operation that is out of order: {what}")]
    OutOfOrder { what: String },

    /// The value exceeds a limit of the format or of the disk's options.
    #[error("{what} of {bytes} bytes is above the limit of {limit}")]
    TooLarge { what: &'static str, bytes: u64, limit: u64 },

    /// A snapshot from another member that was not received completely.
    #[error("received {bytes} of {of} bytes of a snapshot; the peer must send the rest")]
    Incomplete { bytes: u64, of: u64 },

    /// Only one transfer of a snapshot can write at a time, and the latest one replaces earlier
    /// ones.
    #[error("this snapshot transfer was replaced by a newer one")]
    Superseded,

    /// An earlier write or fsync failed, so nothing more may be written.
    #[error("the log accepts no writes after an earlier failure; restart this member")]
    Poisoned,
}

impl StorageError {
    /// Whether the volume has no space left. Unlike all other failures, this one can end without a
    /// restart.
    pub fn is_full(&self) -> bool {
        let StorageError::Io { source, .. } = self else { return false };
        matches!(source.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
    }

    /// File and offset of damaged or missing data. If this returns `Some`, the member's data cannot
    /// be trusted, and a restart does not help.
    pub fn damage(&self) -> Option<(&str, u64)> {
        match self {
            StorageError::Corrupt { file, offset, .. } => Some((file, *offset)),
            StorageError::Missing { file } => Some((file, 0)),
            _ => None,
        }
    }

    pub fn io(attempt: &'static str, file: &str, source: io::Error) -> Self {
        StorageError::Io { attempt, file: file.to_owned(), source: Arc::new(source) }
    }

    pub(crate) fn corrupt(file: &str, offset: u64, what: impl Into<String>) -> Self {
        StorageError::Corrupt { file: file.to_owned(), offset, what: what.into() }
    }
}
