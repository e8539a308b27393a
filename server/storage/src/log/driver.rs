//! The interface for running a log. Production uses [`super::LogThread`]. A simulation, where no thread may wait for
//! another, uses [`super::LogInline`].

use super::{Entry, LogId, LogReader, Vote};
use crate::{Disk, StorageError};

/// A callback that is called once, when the operation is durable or has failed.
pub type Done = Box<dyn FnOnce(Result<(), StorageError>) + Send>;

/// Accepts operations in order, makes them durable in that order, and calls their callbacks in that
/// order.
///
/// No call waits for the disk, except [`LogDriver::append_here`]. So the caller must limit [`LogReader::queued_bytes`].
///
/// An operation is visible in [`LogDriver::reader`] when the call returns. After any error,
/// including a refused operation ([`StorageError::OutOfOrder`]), all later operations fail.
pub trait LogDriver: Send + Sync + 'static {
    type Disk: Disk;

    /// Whether everything happens in the thread of the caller, as in simulation.
    const IS_INLINE: bool;

    fn append(&self, entries: Vec<Entry>, done: Done);

    /// Appends entries and, if possible, writes them in the calling thread. If no other write is in
    /// progress, the entries are durable when the call returns, and `done` was called during it.
    /// This saves a switch to another thread.
    fn append_here(&self, entries: Vec<Entry>, done: Done);

    fn save_vote(&self, vote: Vote, done: Done);

    fn truncate_after(&self, after: Option<LogId>, done: Done);

    fn purge(&self, upto: LogId, done: Done);

    fn reader(&self) -> LogReader<Self::Disk>;
}
