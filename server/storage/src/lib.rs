//! The files of a member: its identity, its log and its snapshots. Also archives, which are stored
//! elsewhere.
//!
//! Everything in this crate is synchronous and uses the [`Disk`] trait. The same code runs on a
//! directory ([`RealDisk`]) and on a simulated disk ([`SimDisk`]) that crashes, tears writes and
//! flips bits.
//!
//! Guarantees:
//! - Everything that was reported as flushed is found again after any crash, in order, or opening fails. The log is
//!   never silently shortened, and a vote is never replaced by an older one.
//! - Damage is distinguished from an incomplete last write. [`StorageError::Corrupt`] names the
//!   file and the offset, and a member that gets it must not serve.
//! - After a failed write or fsync, the same process never writes to the same files again.
//!
//! This crate makes no decisions about consensus, and uses no clock, random numbers or network.
//! `docs/internals/disk-format.md` describes the formats.

pub mod archive;
mod blocks;
pub mod chunk;
mod codec;
pub mod disk;
mod error;
pub mod founding;
mod history;
#[cfg(any(test, fuzzing))]
pub mod hostile;
pub mod identity;
pub mod log;
mod recovery;
mod renewal;
mod restoration;
pub mod snapshot;

pub use archive::{ArchiveError, ArchiveHeader, ArchiveReader, ArchiveWriter};
pub use disk::{Disk, DiskFile, FlushTimes, Flushes, ReadOnlyDisk, RealDisk, SimDisk};
pub use error::StorageError;
pub use history::HistoryNote;
pub use identity::{DiskState, Identity};
pub use log::{
    Done, Entry, Flush, Log, LogDriver, LogId, LogInline, LogInspection, LogOptions, LogReader, LogThread,
    Pace, Payload, Recovered, Reserve, Vote,
};
pub use renewal::{delete_set_aside, set_aside_bytes};
pub use snapshot::{
    SnapshotFingerprint, SnapshotMeta, SnapshotReader, SnapshotReceiver, SnapshotSource, SnapshotStore,
    SnapshotWriter, VerifiedSnapshot,
};
