//! The write-ahead log: votes and entries in one ordered sequence of records.
//!
//! Three positions describe how far the log is durable:
//!
//! ```text
//! purged  <=  flushed  <=  appended
//! ```
//!
//! - `appended`: entries up to here are visible in [`LogReader`]. They may be lost in a crash.
//! - `flushed`: a [`Log::flush`] that covers these votes, entries, truncations and purges has
//!   returned `Ok`. They are found again after any crash, in the same order. Nothing is reported as
//!   durable before that.
//! - `purged`: entries up to here are in a snapshot. Segments with only such entries are removed or
//!   reused after the purge record is durable.
//!
//! The log never returns data that it cannot verify. [`Log::open`] fails if a file is damaged or
//! missing, and after a failed write or fsync the log accepts nothing more. It repairs only one
//! thing: the incomplete end of a flush that never finished.

mod driver;
mod entry;
#[cfg(any(test, fuzzing))]
pub(crate) mod hostile;
mod index;
mod inline;
mod inspection;
mod job;
mod purged;
mod record;
mod recovery;
pub mod reserve;
mod segment;
mod spare;
mod thread;
mod view;
mod writer;
mod zeros;

use std::ops::Range;
use std::sync::Arc;

pub use driver::{Done, LogDriver};
pub use entry::{Entry, LogId, Payload, Vote};
pub use inline::{Flush, LogInline, Pace};
pub use inspection::{LogInspection, SegmentFacts};
pub use purged::remove_purged;
pub use recovery::TornTail;
pub use reserve::Reserve;
pub use thread::LogThread;

use zke_tree::MemberId;

use crate::{Disk, StorageError};
use index::Index;
use view::View;
use writer::{NumberedRecord, Writer};

/// An upper bound for the space in a segment that is not used by entries.
pub const SEGMENT_OVERHEAD_BYTES: u64 = 1 << 10;

/// The layout of a log. The sizes may change from one start to the next.
#[derive(Debug, Clone)]
pub struct LogOptions {
    /// The member id of this disk. Segments with another id are refused.
    pub member: MemberId,
    /// Whether the disk was in use before, according to its identity. If so, a missing log is an error.
    pub must_exist: bool,
    /// Length of a segment file, from 4 KiB to 1 GiB. An entry that does not fit gets its own, longer segment.
    pub segment_bytes: u64,
    /// The size of the in-memory cache of the newest entries, for replication and apply.
    pub tail_cache_bytes: usize,
}

impl LogOptions {
    pub fn new(member: MemberId) -> LogOptions {
        LogOptions {
            member,
            must_exist: false,
            // The size that ZooKeeper preallocates. At full load, a segment fills in a few seconds.
            segment_bytes: 64 << 20,
            // Enough for the batches of all members that are in progress. Older entries come from the page cache.
            tail_cache_bytes: 16 << 20,
        }
    }
}

/// The state of the log after [`Log::open`]. All of it is durable.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Recovered {
    pub vote: Option<Vote>,
    /// The last purged entry.
    pub purged: Option<LogId>,
    /// The last entry, or `purged` if the log is empty.
    pub last: Option<LogId>,
    /// The place where the remains of an unfinished flush were removed. The caller should log it.
    pub torn: Option<TornTail>,
}

/// The log, used by one owner. Members use it through [`LogThread`] or [`LogInline`].
pub struct Log<D: Disk> {
    writer: Writer<D>,
    view: Arc<View<D::File>>,
    reserve: Reserve<D>,
    pending: Vec<NumberedRecord>,
    refused: Option<StorageError>,
}

impl<D: Disk> Log<D> {
    /// Opens the log on `disk`, or creates one.
    ///
    /// Fails with [`StorageError::Corrupt`] if flushed data is damaged, with
    /// [`StorageError::Missing`] if a file is missing, and with [`StorageError::Foreign`] if the
    /// log belongs to another member. In these cases the files are not changed.
    pub fn open(disk: D, options: LogOptions) -> Result<(Log<D>, Recovered), StorageError> {
        assert!(
            (1 << 12..=1 << 30).contains(&options.segment_bytes),
            "segment_bytes is a constant of the program, in 4 KiB to 1 GiB"
        );
        let (must_exist, tail_cache_bytes) = (options.must_exist, options.tail_cache_bytes);
        let salt = record::salt(options.member);
        let found = recovery::recover(&disk, &options)?;
        // Open the reserve only after the log was checked, so that a damaged disk is not changed.
        let reserve = Reserve::open(disk.clone(), options.segment_bytes)?;
        let (writer, index, torn) = match found {
            None if must_exist => return Err(StorageError::Missing { file: "log-*".to_owned() }),
            None => (Writer::create(disk, options, reserve.clone())?, Index::default(), None),
            Some(mut found) => {
                let (index, torn) = (std::mem::take(&mut found.index), found.torn.take());
                (Writer::resume(disk, options, index.head(), found, reserve.clone())?, index, torn)
            }
        };
        let head = index.head();
        let view = View::new(index, salt, tail_cache_bytes);
        view.publish(&[], writer.segments());
        let recovered = Recovered { vote: head.vote, purged: head.purged, last: head.last, torn };
        let log = Log { writer, view: Arc::new(view), reserve, pending: Vec::new(), refused: None };
        Ok((log, recovered))
    }

    /// Appends entries. They are visible at once, and durable after the next flush. The first one
    /// must follow the last entry of the log.
    pub fn append(&mut self, entries: &[Entry]) {
        let records = self.view.append(entries);
        self.queue(records);
    }

    /// Replaces the vote. The new vote must not have a lower term, or another candidate in the same
    /// term.
    pub fn save_vote(&mut self, vote: Vote) {
        let records = self.view.save_vote(vote);
        self.queue(records);
    }

    /// Removes all entries after `after`, which must be in the log or be the last purged entry.
    /// `None` removes all entries.
    pub fn truncate_after(&mut self, after: Option<LogId>) {
        let records = self.view.truncate_after(after);
        self.queue(records);
    }

    /// Removes all entries up to `upto`. If a snapshot was installed, `upto` may be after the last entry.
    pub fn purge(&mut self, upto: LogId) {
        let records = self.view.purge(upto);
        self.queue(records);
    }

    /// Makes all previous operations durable, in order, with one write and one fdatasync.
    ///
    /// Fails with [`StorageError::OutOfOrder`] if an operation violated the order of the log. After any error, the log
    /// refuses all further operations.
    pub fn flush(&mut self) -> Result<(), StorageError> {
        let records = self.begin_flush();
        self.write(&records)
    }

    fn begin_flush(&mut self) -> Vec<NumberedRecord> {
        self.view.begin_flush();
        std::mem::take(&mut self.pending)
    }

    fn write(&mut self, records: &[NumberedRecord]) -> Result<(), StorageError> {
        match &self.refused {
            Some(refused) => Err(refused.clone()),
            None if records.is_empty() => Ok(()),
            None => self.writer.write(records, &self.view),
        }
    }

    /// A handle for reading the log from any thread.
    pub fn reader(&self) -> LogReader<D> {
        LogReader { view: self.view.clone() }
    }

    /// The disk space that is reserved for the log. The caller must fill the reserve.
    pub fn reserve(&self) -> Reserve<D> {
        self.reserve.clone()
    }

    fn queue(&mut self, records: Result<Vec<NumberedRecord>, StorageError>) {
        match records {
            Ok(records) if self.refused.is_none() => self.pending.extend(records),
            Ok(_) => {}
            // Keep the first error, because it causes the later ones.
            Err(refused) => {
                self.refused.get_or_insert(refused);
            }
        }
    }
}

/// Reads the log while it is being written. Clones are cheap and can be used in other threads.
pub struct LogReader<D: Disk> {
    view: Arc<View<D::File>>,
}

impl<D: Disk> Clone for LogReader<D> {
    fn clone(&self) -> Self {
        LogReader { view: self.view.clone() }
    }
}

impl<D: Disk> LogReader<D> {
    /// Returns the entries of `range` in order, starting with the first one that is not purged.
    /// Returns at least one entry if there is any, and otherwise as many as fit into about
    /// `max_bytes` of payload.
    ///
    /// Recent entries come from memory, others from the files after their checksums were verified.
    pub fn entries(&self, range: Range<u64>, max_bytes: usize) -> Result<Vec<Entry>, StorageError> {
        self.view.entries(range, max_bytes)
    }

    /// Returns the entry that conflicts with a snapshot up to `snapshot`, if there is one: another entry at the same
    /// index, or a last entry with a lower index and a higher term.
    ///
    /// A received snapshot is durable before such entries are removed, and the process can end in between. The log is
    /// then not needed: the snapshot contains the committed entries before the conflict, and there are none after it.
    pub fn conflict_with(&self, snapshot: LogId) -> Result<Option<LogId>, StorageError> {
        let Some(last) = self.last() else { return Ok(None) };
        let index = snapshot.index.min(last.index);
        let found = self.entries(index..index + 1, usize::MAX)?.pop().map(|entry| entry.id);
        Ok(found.filter(|found| if index == snapshot.index { *found != snapshot } else { *found > snapshot }))
    }

    /// Like [`LogReader::entries`], without the disk. Returns `None` if the first entry is not in memory.
    pub fn cached_entries(&self, range: Range<u64>, max_bytes: usize) -> Option<Vec<Entry>> {
        self.view.cached_entries(range, max_bytes)
    }

    /// The memory of the entries that wait for a flush to begin. The log accepts any amount, so its callers must limit it.
    pub fn queued_bytes(&self) -> u64 {
        self.view.queued_bytes()
    }

    /// The last appended entry, or the last purged one if the log is empty.
    pub fn last(&self) -> Option<LogId> {
        self.view.head().last
    }

    /// Whether the log is waiting for disk space. The last appended entries are not durable until space is available.
    pub fn waits_for_space(&self) -> bool {
        self.view.is_full()
    }

    /// Whether the next segment was ready after the last write.
    pub fn has_next_segment(&self) -> bool {
        self.view.has_next_segment()
    }

    pub fn purged(&self) -> Option<LogId> {
        self.view.head().purged
    }

    /// The size of the full segments on disk, plus the entries that are not in a segment yet.
    pub fn bytes(&self) -> u64 {
        self.view.bytes()
    }

    /// The size of the segments after the one that contains the entry at `index`. 0 if that entry
    /// is not written yet.
    pub fn bytes_after(&self, index: u64) -> u64 {
        self.view.bytes_after(index)
    }

    /// The last entry that can be purged while keeping up to `bytes` of whole segments before the segment of the entry
    /// at `index`. `None` if there is nothing to purge.
    pub fn last_before(&self, index: u64, bytes: u64) -> Option<u64> {
        self.view.last_before(index, bytes)
    }

    pub fn vote(&self) -> Option<Vote> {
        self.view.head().vote
    }
}

/// Whether this is the name of a log segment.
pub(crate) fn is_segment(name: &str) -> bool {
    segment::parse_name(name).is_some()
}
