//! Writes the segment files. There is one writer per log.
//!
//! Invariant: `durable_seq <= next_seq`. All records below `durable_seq` are durable. Later records were written but
//! not synced yet; between flushes, the only such record is a mark. The `place` of a record is its distance from
//! `durable_seq`.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use super::LogOptions;
use super::entry::LogId;
use super::index::Position;
use super::purged::PurgedSegments;
use super::record::{self, Head, Record};
use super::recovery::RecoveredLog;
use super::reserve::Reserve;
use super::segment::{self, Segment};
use super::spare::{SPARE, Spare};
use super::view::View;
use super::zeros::{Load, Zeros};
use crate::{Disk, DiskFile, StorageError};

pub(super) struct Writer<D: Disk> {
    disk: D,
    options: LogOptions,
    salt: u32,
    /// The segments, oldest first. The last one is being written. Never empty.
    segments: VecDeque<Segment<D::File>>,
    /// The offset of the next byte in the last segment, not counting the content of `buffer`.
    offset: u64,
    next_seq: u64,
    durable_seq: u64,
    /// The state after all written records, for the first record of the next segment.
    head: Head,
    spare: Spare<D>,
    purged: PurgedSegments<D>,
    buffer: Vec<u8>,
    /// The space that must stay free at the end of the last segment.
    kept_bytes: u64,
    load: Load,
    /// The zeros in the rest of the last segment.
    zeros: Zeros,
    /// Whether the last segment ends as soon as the spare one has written zeros.
    ends_early: bool,
    failed: bool,
}

/// Size of the write buffer. Larger batches are written in parts, so that the buffer stays small. There is still only
/// one fdatasync, after the last part.
const BUFFER_BYTES: usize = 4 << 20;

/// The space reserved in every segment for its closing record.
const CLOSED_BYTES: u64 = record::HEADER_BYTES as u64;

/// The space reserved in every segment for purges while there is no next segment: four purges, each with its mark. Each
/// purge frees a segment, and one free segment is enough to continue.
const PURGES_BYTES: u64 = 4 * 64;

/// The free space, in segments, below which no segment ends early: enough for the spare segment, its successor and the
/// reserve.
const EARLY_END_FREE_SEGMENTS: u64 = 4;

impl<D: Disk> Writer<D> {
    /// Continues a log that was recovered.
    pub fn resume(
        disk: D,
        options: LogOptions,
        head: Head,
        found: RecoveredLog<D::File>,
        reserve: Reserve<D>,
    ) -> Result<Writer<D>, StorageError> {
        let mut writer = Writer {
            salt: record::salt(options.member),
            segments: found.segments.into(),
            offset: found.end,
            next_seq: found.next_seq,
            durable_seq: found.next_seq,
            head,
            spare: Spare::find(disk.clone(), options.segment_bytes, reserve)?,
            purged: PurgedSegments::open(disk.clone())?,
            buffer: Vec::new(),
            kept_bytes: CLOSED_BYTES + PURGES_BYTES,
            load: Load::default(),
            zeros: found.zeros,
            ends_early: false,
            failed: false,
            disk,
            options,
        };
        writer.mark()?;
        Ok(writer)
    }

    /// Creates the first segment of a new log.
    pub fn create(disk: D, options: LogOptions, reserve: Reserve<D>) -> Result<Writer<D>, StorageError> {
        let mut writer = Writer {
            salt: record::salt(options.member),
            segments: VecDeque::new(),
            offset: 0,
            next_seq: 1,
            durable_seq: 1,
            head: Head::default(),
            spare: Spare::find(disk.clone(), options.segment_bytes, reserve)?,
            purged: PurgedSegments::open(disk.clone())?,
            buffer: Vec::new(),
            kept_bytes: CLOSED_BYTES + PURGES_BYTES,
            load: Load::default(),
            zeros: Zeros::Written,
            ends_early: false,
            failed: false,
            disk,
            options,
        };
        writer.open_segment(0)?;
        Ok(writer)
    }

    pub fn segments(&self) -> impl Iterator<Item = &Segment<D::File>> {
        self.segments.iter()
    }

    /// Writes `records`, makes them durable with one fdatasync, and updates their positions in
    /// `view`.
    ///
    /// After an error, every later call fails with [`StorageError::Poisoned`]. The state of the
    /// files is unknown until the log is read again.
    pub fn write(&mut self, records: &[NumberedRecord], view: &View<D::File>) -> Result<(), StorageError> {
        self.expect_running()?;
        // Clear `failed` only at the end, because every early return below leaves the files in an unknown state.
        self.failed = true;
        self.purged.check()?;
        let mut placed = Vec::with_capacity(records.len());
        for NumberedRecord { ticket, record } in records {
            // A later purge has overtaken this one: see `purge_ahead`.
            if matches!(record, Record::Purge(upto) if self.head.is_purged_beyond(*upto)) {
                continue;
            }
            let position = self.put(record)?;
            if let Record::Entry(entry) = record {
                placed.push((*ticket, entry.id.index, position));
            }
        }
        self.sync()?;
        self.load.add_flush(placed.iter().map(|(.., position)| u64::from(position.bytes)).sum());
        view.publish(&placed, self.segments.iter());
        self.drop_purged(view)?;
        self.mark()?;
        // Prepare the next segment when this one is half full: it is then ready in time, and a small log needs none.
        if self.offset > self.current().bytes / 2 {
            self.spare.prepare(self.load.zeros());
        }
        view.set_next_segment(self.spare.is_ready());
        self.failed = false;
        Ok(())
    }

    /// Records how long a call of [`Writer::write`] took.
    pub fn add_flush_time(&mut self, time: Duration) {
        self.load.add_flush_time(time);
    }

    /// Detects a burst, and returns to written zeros after it. Returns true if it must be called again after a
    /// [period](super::zeros::PERIOD), even without a write.
    ///
    /// Zeros are never written to the last segment, where they could overwrite a record. It ends early instead, as if
    /// the next record did not fit.
    pub fn review_zeros(&mut self, now: Duration) -> bool {
        if self.failed {
            return false;
        }
        if self.load.end_period(now) {
            let is_calm = self.load.zeros() == Zeros::Written;
            let has_room = |free| free >= EARLY_END_FREE_SEGMENTS * self.options.segment_bytes;
            self.ends_early =
                is_calm && self.zeros == Zeros::Marked && self.disk.available_bytes().is_ok_and(has_room);
            if self.ends_early || is_calm && self.spare.zeros() == Zeros::Marked {
                self.spare.write_zeros();
            }
        }
        [self.load.zeros(), self.zeros, self.spare.zeros()].contains(&Zeros::Marked)
    }

    /// The number of `records` that fit into the current segment and need no space on the volume.
    pub fn fitting(&self, records: &[NumberedRecord]) -> usize {
        let mut bytes = 0;
        let fits = |NumberedRecord { record, .. }: &&NumberedRecord| {
            bytes += record.encoded_bytes() as u64;
            self.fits(bytes)
        };
        records.iter().take_while(fits).count()
    }

    /// Creates the next segment, or takes it from the reserve, before `record` is written to it. A
    /// full volume is therefore noticed while all data is in a known state, and the caller may try
    /// again.
    pub fn reserve(&mut self, record: &Record) -> Result<(), StorageError> {
        self.expect_running()?;
        self.spare.ensure(self.next_segment_bytes(record.encoded_bytes() as u64))
    }

    /// Refuses all later records. Required if records are left unwritten, because a log with a gap cannot be read.
    pub fn stop(&mut self) {
        self.failed = true;
    }

    /// Purges written entries up to `upto` if this frees a segment, overtaking earlier operations that are waiting for
    /// space. Returns `false` if no segment would be freed.
    ///
    /// Entries up to `upto` that are not written yet are not affected. They are written and purged
    /// later, in order.
    pub fn purge_ahead(&mut self, upto: LogId, view: &View<D::File>) -> Result<bool, StorageError> {
        let Some(last) = self.head.last else { return Ok(false) };
        let upto = if upto.index < last.index { upto } else { last };
        let purge = Record::Purge(upto);
        let frees = self.segments.len() > 1 && self.segments[0].holds_nothing_after(upto.index);
        if !frees || self.offset + purge.encoded_bytes() as u64 + CLOSED_BYTES > self.current().bytes {
            return Ok(false);
        }
        let kept_bytes = std::mem::replace(&mut self.kept_bytes, CLOSED_BYTES);
        let purged = self.write(&[NumberedRecord { ticket: 0, record: purge }], view);
        self.kept_bytes = kept_bytes;
        purged?;
        self.purged.wait().map(|()| true)
    }

    /// Makes the writer prepare and remove segments in background threads.
    pub fn use_background(&mut self) {
        self.spare.use_background();
        self.purged.use_background();
    }

    fn expect_running(&self) -> Result<(), StorageError> {
        if self.failed { Err(StorageError::Poisoned) } else { Ok(()) }
    }

    /// Adds one record to the buffer. Starts another segment if it does not fit.
    fn put(&mut self, record: &Record) -> Result<Position, StorageError> {
        let bytes = record.encoded_bytes();
        if let Record::Entry(entry) = record {
            let bytes = entry.payload.bytes().len();
            if bytes > record::MAX_PAYLOAD_BYTES {
                let limit = record::MAX_PAYLOAD_BYTES as u64;
                return Err(StorageError::TooLarge { what: "a log entry", bytes: bytes as u64, limit });
            }
        }
        if !self.fits(bytes as u64) {
            self.sync()?;
            self.open_segment(bytes as u64)?;
        } else if self.buffer.len() >= BUFFER_BYTES {
            self.write_buffer()?;
        }
        let offset = self.offset + self.buffer.len() as u64;
        let place = u32::try_from(self.next_seq - self.durable_seq).unwrap_or(u32::MAX);
        record.encode(&mut self.buffer, self.salt, self.next_seq, place);
        self.next_seq += 1;
        self.head.follow(record);
        let segment = self.current_mut();
        if let Record::Entry(entry) = record {
            segment.last_index = segment.last_index.max(Some(entry.id.index));
        }
        Ok(Position { segment: segment.number, offset: offset as u32, bytes: bytes as u32 })
    }

    fn fits(&self, bytes: u64) -> bool {
        let has_ended = self.ends_early && self.spare.is_written();
        !has_ended && self.offset + self.buffer.len() as u64 + bytes + self.kept_bytes <= self.current().bytes
    }

    fn write_buffer(&mut self) -> Result<(), StorageError> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        let segment = self.current();
        let written = segment.file.write_at(self.offset, &self.buffer);
        written.map_err(|e| StorageError::io("write to", &segment::name(segment.first_seq), e))?;
        self.offset += self.buffer.len() as u64;
        self.buffer.clear();
        // Release the memory after a large entry, because the next ones may be small.
        self.buffer.shrink_to(BUFFER_BYTES);
        Ok(())
    }

    fn sync(&mut self) -> Result<(), StorageError> {
        self.write_buffer()?;
        #[cfg(feature = "fault")]
        if zke_tree::fault::is_on("ack-before-fsync") {
            self.durable_seq = self.next_seq;
            return Ok(());
        }
        let segment = self.current();
        let synced = segment.file.sync_data();
        synced.map_err(|e| StorageError::io("sync", &segment::name(segment.first_seq), e))?;
        self.durable_seq = self.next_seq;
        Ok(())
    }

    /// Writes a record that proves that the previous flush was complete. It is not synced: it
    /// reaches the disk with the next flush, or when the kernel writes it.
    fn mark(&mut self) -> Result<(), StorageError> {
        if self.fits(record::HEADER_BYTES as u64) {
            self.put(&Record::Mark)?;
            self.write_buffer()?;
        }
        Ok(())
    }

    /// Starts a new segment with space for a record of `bytes`. All earlier records are durable at this point.
    fn open_segment(&mut self, bytes: u64) -> Result<(), StorageError> {
        let first_seq = self.next_seq;
        let mut start = Vec::with_capacity(256);
        let head = Record::Head(self.head);
        let len = self.next_segment_bytes(bytes);
        start.extend_from_slice(&segment::encode_header(self.options.member, first_seq, len));
        head.encode(&mut start, self.salt, first_seq, 0);

        let name = segment::name(first_seq);
        let failed = |attempt| {
            let name = &name;
            move |source| StorageError::io(attempt, name, source)
        };
        let (file, zeros) = self.spare.take(len)?;
        // Header and state must be durable before the file is renamed. The name must be durable before anything relies
        // on it.
        file.write_at(0, &start).map_err(failed("write the header of"))?;
        file.sync_data().map_err(failed("sync"))?;
        self.disk.rename(SPARE, &name).map_err(failed("rename the spare segment to"))?;
        self.sync_names()?;
        self.close_segment()?;

        let number = self.segments.back().map_or(0, |last| last.number + 1);
        self.segments.push_back(Segment {
            number,
            first_seq,
            bytes: len,
            file: Arc::new(file),
            last_index: None,
        });
        self.offset = start.len() as u64;
        (self.zeros, self.ends_early) = (zeros, false);
        self.next_seq += 1;
        self.durable_seq = self.next_seq;
        Ok(())
    }

    /// The length of the next segment, if the first record after its head needs `bytes`.
    fn next_segment_bytes(&self, bytes: u64) -> u64 {
        let start = (segment::HEADER_BYTES + Record::Head(self.head).encoded_bytes()) as u64;
        (start + bytes + self.kept_bytes).max(self.options.segment_bytes)
    }

    /// Writes the closing record of the full segment. It shows that another segment follows, so that the loss of that
    /// segment is detected.
    fn close_segment(&mut self) -> Result<(), StorageError> {
        let Some(full) = self.segments.back() else { return Ok(()) };
        let mut closed = Vec::new();
        Record::Closed.encode(&mut closed, self.salt, self.next_seq, 0);
        let written = full.file.write_at(self.offset, &closed);
        written.map_err(|e| StorageError::io("close", &segment::name(full.first_seq), e))
    }

    /// Removes segments whose entries are all purged. Keeps one for reuse.
    fn drop_purged(&mut self, view: &View<D::File>) -> Result<(), StorageError> {
        let Some(purged) = self.head.purged else { return Ok(()) };
        let mut dropped = Vec::new();
        while self.segments.len() > 1 && self.segments[0].holds_nothing_after(purged.index) {
            dropped.extend(self.segments.pop_front());
        }
        if dropped.is_empty() {
            return Ok(());
        }
        view.forget_segments(self.segments[0].number);
        for segment in dropped {
            self.retire(segment)?;
        }
        // Sync before a renamed file is written to. Otherwise a crash could restore its old name
        // with new content.
        self.sync_names()?;
        self.purged.start_removal()
    }

    fn retire(&mut self, segment: Segment<D::File>) -> Result<(), StorageError> {
        // A reader that still has the file open must find the old records in it.
        let is_unused = Arc::into_inner(segment.file).is_some();
        if is_unused && self.spare.recycle(&segment::name(segment.first_seq), segment.bytes)? {
            return Ok(());
        }
        self.purged.add(segment.first_seq)
    }

    fn sync_names(&self) -> Result<(), StorageError> {
        #[cfg(feature = "fault")]
        if zke_tree::fault::is_on("no-directory-sync") {
            return Ok(());
        }
        self.disk.sync_dir().map_err(|e| StorageError::io("sync", "the data directory", e))
    }

    fn current(&self) -> &Segment<D::File> {
        self.segments.back().expect("a writer is made with a segment")
    }

    fn current_mut(&mut self) -> &mut Segment<D::File> {
        self.segments.back_mut().expect("a writer is made with a segment")
    }
}

/// A record and, if it is an entry, the number of its append operation.
#[derive(Debug, Clone)]
pub(super) struct NumberedRecord {
    pub ticket: u64,
    pub record: Record,
}

#[cfg(test)]
mod tests;
