//! The log as consensus sees it, including entries that are not on disk yet.
//!
//! There is one lock, which is held only for operations in memory. Entries that are not on disk yet are always in the
//! tail, an in-memory cache. Written entries stay in the tail as long as it has space.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::RwLock;

use super::entry::{Entry, LogId, Vote};
use super::index::{Index, InvalidOperation, Position, Slot};
use super::record::{self, Head, Record};
use super::segment::{self, Segment};
use super::writer::NumberedRecord;
use crate::disk::read_exact_at;
use crate::{DiskFile, StorageError};

pub(super) struct View<F> {
    inner: RwLock<Inner<F>>,
    salt: u32,
    tail_cache_bytes: usize,
    full: AtomicBool,
    has_next_segment: AtomicBool,
    /// See [`super::LogReader::queued_bytes`]. It changes under the lock of the driver.
    queued_bytes: AtomicU64,
}

struct Inner<F> {
    index: Index,
    /// The number of entries that were ever appended. It distinguishes two entries that had the
    /// same index.
    tickets: u64,
    /// The last entries of the log.
    tail: VecDeque<Entry>,
    tail_bytes: usize,
    segments: VecDeque<Source<F>>,
    /// The size of the entries that are not in a segment yet.
    unwritten_bytes: u64,
}

/// A segment to read from.
struct Source<F> {
    number: u32,
    first_seq: u64,
    /// The length of the whole file.
    bytes: u64,
    file: Arc<F>,
}

impl<F> Clone for Source<F> {
    fn clone(&self) -> Self {
        Source { file: self.file.clone(), ..*self }
    }
}

/// Adjacent records of one segment, which are read at once.
struct Run<F> {
    source: Source<F>,
    first_index: u64,
    positions: Vec<Position>,
}

/// Maximum gap between two entries that are read in one call. A few marks and votes fit into it. A wider gap contains
/// truncated entries, and is skipped.
const RUN_GAP_BYTES: u32 = 4096;

/// The maximum size of one read, unless one entry is larger.
const RUN_BYTES: u32 = 4 << 20;

/// The maximum number of written entries in the tail: several times the number of batches that nine members can have
/// in progress. The size limit is not enough, because a small entry keeps the whole buffer in which it was received.
const TAIL_ENTRIES_MAX: u64 = 256;

/// The approximate memory of an entry, in addition to its payload.
const ENTRY_BYTES: usize = 64;

impl<F: DiskFile> View<F> {
    pub fn new(index: Index, salt: u32, tail_cache_bytes: usize) -> Self {
        let inner = Inner {
            index,
            tickets: 0,
            tail: VecDeque::new(),
            tail_bytes: 0,
            segments: VecDeque::new(),
            unwritten_bytes: 0,
        };
        let (full, has_next_segment) = (AtomicBool::new(false), AtomicBool::new(false));
        let queued_bytes = AtomicU64::new(0);
        View { inner: RwLock::new(inner), salt, tail_cache_bytes, full, has_next_segment, queued_bytes }
    }

    /// Appends all entries, or none.
    pub fn append(&self, entries: &[Entry]) -> Result<Vec<NumberedRecord>, StorageError> {
        let mut inner = self.inner.write();
        inner.index.check_append(entries.iter().map(|entry| entry.id))?;
        let mut records = Vec::with_capacity(entries.len());
        for entry in entries {
            let ticket = inner.tickets;
            inner.tickets += 1;
            inner.index.append(entry.id, Slot::Pending(ticket))?;
            inner.tail_bytes += cost(entry);
            inner.tail.push_back(entry.clone());
            let record = Record::Entry(entry.clone());
            inner.unwritten_bytes += record.encoded_bytes() as u64;
            records.push(NumberedRecord { ticket, record });
        }
        inner.evict(self.tail_cache_bytes);
        self.queued_bytes.fetch_add(entries.iter().map(|entry| cost(entry) as u64).sum(), Ordering::Relaxed);
        Ok(records)
    }

    /// Called when a flush takes all operations that have waited for it.
    pub fn begin_flush(&self) {
        self.queued_bytes.store(0, Ordering::Relaxed);
    }

    pub fn queued_bytes(&self) -> u64 {
        self.queued_bytes.load(Ordering::Relaxed)
    }

    pub fn save_vote(&self, vote: Vote) -> Result<Vec<NumberedRecord>, StorageError> {
        self.inner.write().index.save_vote(vote)?;
        Ok(vec![NumberedRecord { ticket: 0, record: Record::Vote(vote) }])
    }

    pub fn truncate_after(&self, after: Option<LogId>) -> Result<Vec<NumberedRecord>, StorageError> {
        let mut inner = self.inner.write();
        inner.index.truncate_after(after)?;
        inner.trim_tail();
        Ok(vec![NumberedRecord { ticket: 0, record: Record::TruncateAfter(after) }])
    }

    pub fn purge(&self, upto: LogId) -> Result<Vec<NumberedRecord>, StorageError> {
        let mut inner = self.inner.write();
        inner.index.purge(upto)?;
        inner.trim_tail();
        Ok(vec![NumberedRecord { ticket: 0, record: Record::Purge(upto) }])
    }

    /// Records the positions of written entries: (ticket, index, position). Skips entries that were truncated in the
    /// meantime, even if another entry has their index now.
    pub fn publish<'a>(&self, placed: &[(u64, u64, Position)], segments: impl Iterator<Item = &'a Segment<F>>)
    where
        F: 'a,
    {
        let mut inner = self.inner.write();
        inner.learn_segments(segments);
        for &(ticket, index, position) in placed {
            inner.unwritten_bytes = inner.unwritten_bytes.saturating_sub(position.bytes.into());
            if let Some(slot) = inner.index.slot_mut(index)
                && *slot == Slot::Pending(ticket)
            {
                *slot = Slot::At(position);
            }
        }
        inner.evict(self.tail_cache_bytes);
    }

    /// Removes the segments before `first` from the view.
    pub fn forget_segments(&self, first: u32) {
        self.inner.write().segments.retain(|source| source.number >= first);
    }

    /// Sets whether the writer is waiting for space.
    pub fn set_full(&self, full: bool) {
        self.full.store(full, Ordering::Relaxed);
    }

    pub fn is_full(&self) -> bool {
        self.full.load(Ordering::Relaxed)
    }

    /// Sets whether the next segment is ready.
    pub fn set_next_segment(&self, is_ready: bool) {
        self.has_next_segment.store(is_ready, Ordering::Relaxed);
    }

    pub fn has_next_segment(&self) -> bool {
        self.has_next_segment.load(Ordering::Relaxed)
    }

    pub fn head(&self) -> Head {
        self.inner.read().index.head()
    }

    /// See [`super::LogReader::bytes`].
    pub fn bytes(&self) -> u64 {
        let inner = self.inner.read();
        let full = inner.segments.iter().rev().skip(1);
        inner.unwritten_bytes + full.map(|source| source.bytes).sum::<u64>()
    }

    /// See [`super::LogReader::bytes_after`].
    pub fn bytes_after(&self, index: u64) -> u64 {
        let inner = self.inner.read();
        let Some(segment) = inner.index.segment_of(index) else { return 0 };
        inner.segments.iter().filter(|source| source.number > segment).map(|source| source.bytes).sum()
    }

    /// See [`super::LogReader::last_before`].
    pub fn last_before(&self, index: u64, bytes: u64) -> Option<u64> {
        let inner = self.inner.read();
        let segment = inner.index.segment_of(index)?;
        let mut kept = 0;
        let before = inner.segments.iter().rev().filter(|source| source.number < segment);
        let first_kept = before.take_while(|source| {
            kept += source.bytes;
            kept <= bytes
        });
        inner.index.last_before(first_kept.last().map_or(segment, |source| source.number))
    }

    /// See [`super::LogReader::cached_entries`].
    pub fn cached_entries(&self, range: Range<u64>, max_bytes: usize) -> Option<Vec<Entry>> {
        let inner = self.inner.read();
        let from = range.start.max(inner.index.first_index());
        (from >= inner.tail_first().min(range.end)).then(|| inner.plan(range, max_bytes).1)
    }

    /// See [`super::LogReader::entries`].
    pub fn entries(&self, range: Range<u64>, max_bytes: usize) -> Result<Vec<Entry>, StorageError> {
        let (runs, tail) = self.inner.read().plan(range, max_bytes);
        let mut entries =
            Vec::with_capacity(runs.iter().map(|run| run.positions.len()).sum::<usize>() + tail.len());
        for run in runs {
            run.read(self.salt, &mut entries)?;
        }
        entries.extend(tail);
        Ok(entries)
    }
}

impl<F: DiskFile> Inner<F> {
    fn learn_segments<'a>(&mut self, segments: impl Iterator<Item = &'a Segment<F>>)
    where
        F: 'a,
    {
        let known = self.segments.back().map_or(0, |last| last.number + 1);
        for segment in segments.filter(|segment| segment.number >= known) {
            let Segment { number, first_seq, bytes, .. } = *segment;
            self.segments.push_back(Source { number, first_seq, bytes, file: segment.file.clone() });
        }
    }

    fn tail_first(&self) -> u64 {
        self.index.next_index() - self.tail.len() as u64
    }

    fn is_written(&self, index: u64) -> bool {
        matches!(self.index.slot(index), Some(Slot::At(_)))
    }

    /// Evicts the oldest written entries from the tail until it is within its limits.
    fn evict(&mut self, tail_cache_bytes: usize) {
        while (self.tail_bytes > tail_cache_bytes
            || self.is_written(self.tail_first().saturating_add(TAIL_ENTRIES_MAX)))
            && self.is_written(self.tail_first())
            && let Some(entry) = self.tail.pop_front()
        {
            self.tail_bytes -= cost(&entry);
        }
    }

    /// Removes entries that are no longer in the index from both ends of the tail.
    fn trim_tail(&mut self) {
        let (first, next) = (self.index.first_index(), self.index.next_index());
        while let Some(entry) = self.tail.pop_back_if(|entry| entry.id.index >= next) {
            self.tail_bytes -= cost(&entry);
        }
        while let Some(entry) = self.tail.pop_front_if(|entry| entry.id.index < first) {
            self.tail_bytes -= cost(&entry);
        }
    }

    /// Splits `range` into runs to read from files, and the following entries that are in memory.
    fn plan(&self, range: Range<u64>, max_bytes: usize) -> (Vec<Run<F>>, Vec<Entry>) {
        let (mut runs, mut tail) = (Vec::new(), Vec::new());
        let from = range.start.max(self.index.first_index());
        let to = range.end.min(self.index.next_index()).max(from);
        let tail_first = self.tail_first();
        let split = tail_first.clamp(from, to);
        let mut room = Room { bytes: max_bytes, empty: true };
        for index in from..split {
            let Some(&Slot::At(position)) = self.index.slot(index) else { return (runs, tail) };
            if !room.takes(position.bytes as usize) || !self.add_to_runs(&mut runs, index, position) {
                return (runs, tail);
            }
        }
        let skipped = (split - tail_first.min(split)) as usize;
        let cached = self.tail.iter().skip(skipped).take((to - split) as usize);
        tail.extend(cached.take_while(|entry| room.takes(cost(entry))).cloned());
        (runs, tail)
    }

    /// Adds an entry to the runs. Returns `false` if its segment no longer exists. The caller must then stop, so that
    /// the result has no gap.
    fn add_to_runs(&self, runs: &mut Vec<Run<F>>, index: u64, position: Position) -> bool {
        if let Some(run) = runs.last_mut()
            && run.takes(position)
        {
            run.positions.push(position);
            return true;
        }
        let oldest = self.segments.front().map_or(0, |source| source.number);
        let at = position.segment.checked_sub(oldest).map(|at| at as usize);
        let Some(source) = at.and_then(|at| self.segments.get(at)) else { return false };
        runs.push(Run { source: source.clone(), first_index: index, positions: vec![position] });
        true
    }
}

impl<F: DiskFile> Run<F> {
    fn takes(&self, next: Position) -> bool {
        let (Some(first), Some(last)) = (self.positions.first(), self.positions.last()) else { return false };
        let end = last.offset + last.bytes;
        next.segment == last.segment
            && (end..=end + RUN_GAP_BYTES).contains(&next.offset)
            && next.offset + next.bytes - first.offset <= RUN_BYTES
    }

    fn read(&self, salt: u32, entries: &mut Vec<Entry>) -> Result<(), StorageError> {
        let (Some(first), Some(last)) = (self.positions.first(), self.positions.last()) else {
            return Ok(());
        };
        let name = || segment::name(self.source.first_seq);
        let mut bytes = vec![0; (last.offset + last.bytes - first.offset) as usize];
        read_exact_at(&*self.source.file, u64::from(first.offset), &mut bytes)
            .map_err(|e| StorageError::io("read", &name(), e))?;
        let bytes = Bytes::from(bytes);
        for (index, position) in (self.first_index..).zip(&self.positions) {
            let at = (position.offset - first.offset) as usize;
            let record = bytes.slice(at..at + position.bytes as usize);
            match record::read_entry(&record, salt) {
                Some(entry) if entry.id.index == index => entries.push(entry),
                _ => {
                    let what = format!("entry {index}, which was read before, is damaged");
                    return Err(StorageError::corrupt(&name(), u64::from(position.offset), what));
                }
            }
        }
        Ok(())
    }
}

/// The remaining size budget of a result. The first entry always fits.
struct Room {
    bytes: usize,
    empty: bool,
}

impl Room {
    fn takes(&mut self, bytes: usize) -> bool {
        let takes = self.empty || bytes <= self.bytes;
        self.empty = false;
        self.bytes = self.bytes.saturating_sub(bytes);
        takes
    }
}

fn cost(entry: &Entry) -> usize {
    entry.payload.bytes().len() + ENTRY_BYTES
}

impl From<InvalidOperation> for StorageError {
    fn from(misfit: InvalidOperation) -> Self {
        StorageError::OutOfOrder { what: misfit.to_string() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::{Log, LogOptions, Payload};
    use crate::{Disk, SimDisk};

    fn entry(index: u64, fill: u8) -> Entry {
        Entry { id: LogId { term: 1, index }, payload: Payload::Proposal(Bytes::from(vec![fill; 900])) }
    }

    #[test]
    fn an_entry_replaced_during_its_write_keeps_the_new_content() {
        let view = View::<crate::disk::SimFile>::new(Index::default(), 0, 0);
        let old = view.append(&[entry(0, b'a')]).unwrap();
        view.truncate_after(None).unwrap();
        view.append(&[entry(0, b'b')]).unwrap();
        let position = Position { segment: 0, offset: 100, bytes: 1000 };
        view.publish(&[(old[0].ticket, 0, position)], [].iter());
        assert_eq!(view.entries(0..1, 0).unwrap(), [entry(0, b'b')]);
    }

    #[test]
    fn old_small_entries_release_the_buffer_in_which_they_were_received() {
        let options = LogOptions { segment_bytes: 1 << 20, ..LogOptions::new(Default::default()) };
        let (mut log, _) = Log::open(SimDisk::new(1), options).unwrap();
        let buffer = Bytes::from(vec![b'a'; 64 << 10]);
        log.append(&[Entry { payload: Payload::Proposal(buffer.slice(..900)), ..entry(0, b'a') }]);
        log.append(&(1..=TAIL_ENTRIES_MAX).map(|index| entry(index, b'b')).collect::<Vec<_>>());
        assert!(log.view.cached_entries(0..1, 0).is_some(), "the entry is not written yet");
        log.flush().unwrap();
        assert!(buffer.is_unique() && log.view.cached_entries(0..1, 0).is_none());
        assert_eq!(log.view.cached_entries(1..2, 0), Some(vec![entry(1, b'b')]));
        assert_eq!(log.view.entries(0..1, 0).unwrap(), [entry(0, b'a')]);
    }

    #[test]
    fn a_read_succeeds_although_its_segments_are_reused() {
        let disk = SimDisk::new(1);
        let options =
            LogOptions { segment_bytes: 4096, tail_cache_bytes: 0, ..LogOptions::new(Default::default()) };
        let (mut log, _) = Log::open(disk.clone(), options).unwrap();
        log.append(&(0..10).map(|index| entry(index, b'a')).collect::<Vec<_>>());
        log.flush().unwrap();
        let (runs, tail) = log.view.inner.read().plan(0..10, usize::MAX);
        assert!(runs.len() > 1 && tail.is_empty());
        assert_eq!([9..11, 10..11].map(|range| log.view.cached_entries(range, 0)), [None, Some(Vec::new())]);

        for index in 10..60 {
            log.append(&[entry(index, b'b')]);
            log.purge(LogId { term: 1, index: index - 5 });
            log.flush().unwrap();
        }
        assert!(disk.list().unwrap().contains(&"log.spare".to_owned()), "nothing was used again");
        let mut entries = Vec::new();
        runs.iter().for_each(|run| run.read(log.view.salt, &mut entries).unwrap());
        assert!(entries.iter().eq((0..10).map(|index| entry(index, b'a')).collect::<Vec<_>>().iter()));
    }
}
