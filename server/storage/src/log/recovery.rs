//! Reads the log at startup, and distinguishes an incomplete last flush from damage.
//!
//! Records are read in order up to the first missing number. Every valid record after that place
//! shows which records were durable when it was written. If one of them proves that the missing
//! record was durable, then flushed data is damaged: [`StorageError::Corrupt`]. The same is true if
//! a later segment exists, because a segment is created only after all records before it are
//! durable. Otherwise the last flush never finished and was never reported as complete, and its
//! remains are erased.
//!
//! The records kept from that last flush may not be durable: the process may have ended before its fsync, or the fsync
//! failed and the kernel marked the pages as clean. They are therefore written again and synced before the member uses
//! them.

use std::ops::Range;

use zke_tree::MemberId;

use super::LogOptions;
use super::index::{Index, Position, Slot};
use super::record::{self, ALIGN, Frame, HEADER_BYTES, Head, Record};
use super::segment::{self, Segment, Window};
use super::zeros::Zeros;
use crate::{Disk, DiskFile, StorageError};

/// A log after recovery. All of it is durable.
pub(super) struct RecoveredLog<F> {
    pub index: Index,
    /// The segments, oldest first. Never empty.
    pub segments: Vec<Segment<F>>,
    pub next_seq: u64,
    /// The offset of the next record in the last segment.
    pub end: u64,
    /// Set if the remains of an unfinished flush were erased.
    pub torn: Option<TornTail>,
    /// The zeros in the rest of the last segment.
    pub zeros: Zeros,
}

/// The place where an unfinished flush was removed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TornTail {
    pub file: String,
    pub offset: u64,
}

/// A log as it is on disk, before repairs.
pub(super) struct ReadBack<F> {
    pub index: Index,
    /// The segments, oldest first. Never empty.
    pub segments: Vec<Segment<F>>,
    pub next_seq: u64,
    pub tail: Tail,
    /// The bytes of each record of an unfinished flush after the end of the log.
    pub leftovers: Vec<Range<u64>>,
}

/// Recovers the log of `options.member` on `disk`. Returns `None` if there is none.
pub(super) fn recover<D: Disk>(
    disk: &D,
    options: &LogOptions,
) -> Result<Option<RecoveredLog<D::File>>, StorageError> {
    // This comes first, so that the reads below bring the whole segment into the page cache again.
    let zeros = newest_zeros(disk).unwrap_or(Zeros::Written);
    let Some(ReadBack { index, segments, next_seq, tail, leftovers }) = read_back(disk, options.member)?
    else {
        return Ok(None);
    };
    let torn = torn(&segments, &tail, &leftovers);
    make_durable(last(&segments), &tail, &leftovers)?;
    // The previous process may have ended between a rename and its sync.
    disk.sync_dir().map_err(|e| StorageError::io("sync", "the data directory", e))?;
    Ok(Some(RecoveredLog { index, next_seq, end: tail.offset, torn, segments, zeros }))
}

/// Returns the zeros of the last segment, if it can be opened.
fn newest_zeros(disk: &impl Disk) -> Option<Zeros> {
    let name = disk.list().ok()?.into_iter().rfind(|name| segment::parse_name(name).is_some())?;
    Some(if disk.open(&name).ok()?.has_marked_blocks() { Zeros::Marked } else { Zeros::Written })
}

/// The place of the unfinished flush that recovery removes, if any.
pub(super) fn torn<F>(segments: &[Segment<F>], tail: &Tail, leftovers: &[Range<u64>]) -> Option<TornTail> {
    (!leftovers.is_empty() || tail.started)
        .then(|| TornTail { file: segment::name(last(segments).first_seq), offset: tail.offset })
}

fn last<F>(segments: &[Segment<F>]) -> &Segment<F> {
    segments.last().expect("a log that was read has a segment")
}

/// Reads the log without changing anything.
pub(super) fn read_back<D: Disk>(
    disk: &D,
    member: MemberId,
) -> Result<Option<ReadBack<D::File>>, StorageError> {
    let names = disk.list().map_err(|e| StorageError::io("list", "the data directory", e))?;
    let firsts: Vec<u64> = names.iter().filter_map(|name| segment::parse_name(name)).collect();
    let mut segments = Vec::with_capacity(firsts.len());
    for (number, first_seq) in firsts.into_iter().enumerate() {
        segments.push(Segment::open(disk, member, first_seq, number as u32)?);
    }
    let Some(oldest) = segments.first() else { return Ok(None) };

    let mut replay = Replay { salt: record::salt(member), next_seq: oldest.first_seq, index: None };
    let mut end = Tail::default();
    for at in 0..segments.len() {
        let next = segments.get(at + 1).map(|next| next.first_seq);
        end = replay.segment(&mut segments[at], next)?;
    }
    let Replay { index, next_seq, salt } = replay;
    let Some(index) = index else {
        // Do not return `None`, because the caller would create a new log over these files.
        return Err(StorageError::corrupt(&segment::name(next_seq), 0, "no record could be read"));
    };
    // Look for damage first: it can hide a purge, which then looks like a gap.
    let leftovers = leftovers(last(&segments), end.offset, next_seq, salt)?;
    let gap = index.gap();
    if !gap.is_empty() {
        let what = format!("entries {} to {} are missing from the log", gap.start, gap.end - 1);
        return Err(StorageError::corrupt(&segment::name(segments[0].first_seq), 0, what));
    }
    Ok(Some(ReadBack { index, segments, next_seq, tail: end, leftovers }))
}

struct Replay {
    salt: u32,
    next_seq: u64,
    index: Option<Index>,
}

/// The end of the valid records in the last segment.
#[derive(Default)]
pub(super) struct Tail {
    offset: u64,
    /// The start of the last flush. All records before it are proved to be durable.
    flush_offset: u64,
    /// Whether there is a part of a header at `offset`, but no complete record.
    started: bool,
}

impl Replay {
    /// Reads one segment. `next` is the number of the first record in the next segment.
    fn segment<F: DiskFile>(
        &mut self,
        segment: &mut Segment<F>,
        next: Option<u64>,
    ) -> Result<Tail, StorageError> {
        let mut last_index = segment.last_index;
        let mut window = Window::new(segment);
        if segment.first_seq != self.next_seq {
            let what = format!("the previous segment, with record {}, is missing", self.next_seq);
            return Err(StorageError::corrupt(window.name(), 0, what));
        }
        let mut tail = Tail { offset: segment::HEADER_BYTES as u64, ..Tail::default() };
        while next != Some(self.next_seq) {
            let offset = tail.offset;
            let corrupt = |window: &Window<'_, F>, what: String| {
                Err(StorageError::corrupt(window.name(), offset, what))
            };
            let seq = self.next_seq;
            let Some(frame) = window.frame(offset, self.salt)?.filter(|frame| frame.seq == seq) else {
                if let Some(next) = next {
                    return corrupt(
                        &window,
                        format!("record {seq} is damaged, but the next segment starts with {next}"),
                    );
                }
                if seq == segment.first_seq {
                    return corrupt(&window, "the first record of the segment is damaged".to_owned());
                }
                break;
            };
            let (bytes, place) = (frame.encoded_bytes(), frame.place);
            let Some(record) = frame.record() else {
                return corrupt(&window, format!("record {seq} has a content that this build does not know"));
            };
            if matches!(record, Record::Closed) {
                return Err(StorageError::Missing { file: segment::name(seq) });
            }
            let position = Position { segment: segment.number, offset: offset as u32, bytes: bytes as u32 };
            if let Record::Entry(entry) = &record {
                last_index = last_index.max(Some(entry.id.index));
            }
            if let Err(what) = self.apply(record, seq == segment.first_seq, position) {
                return corrupt(&window, what);
            }
            if place == 0 {
                tail.flush_offset = offset;
            }
            tail.offset += bytes as u64;
            self.next_seq += 1;
        }
        if next.is_none() {
            tail.started = window.frame_started(tail.offset, self.next_seq)?;
        }
        segment.last_index = last_index;
        Ok(tail)
    }

    fn apply(&mut self, record: Record, opens_segment: bool, position: Position) -> Result<(), String> {
        let index = match (&mut self.index, opens_segment, &record) {
            (none @ None, true, Record::Head(head)) => {
                *none = Some(Index::from_head(*head));
                return Ok(());
            }
            (Some(index), true, Record::Head(head)) if continues(*head, index.head()) => return Ok(()),
            (Some(index), false, _) => index,
            (_, true, _) => {
                return Err(
                    "the segment's head record is missing or does not match the previous segment".to_owned()
                );
            }
            (None, false, _) => {
                return Err("a record precedes the head record of the first segment".to_owned());
            }
        };
        match record {
            Record::Mark => Ok(()),
            Record::Vote(vote) => index.save_vote(vote),
            Record::Entry(entry) => index.append(entry.id, Slot::At(position)),
            Record::TruncateAfter(after) => index.truncate_after(after),
            // Earlier builds also wrote a purge that a later one had overtaken.
            Record::Purge(upto) if index.head().is_purged_beyond(upto) => Ok(()),
            Record::Purge(upto) => index.purge(upto),
            Record::Head(_) | Record::Closed => {
                return Err("this record is allowed only at the start or end of a segment".to_owned());
            }
        }
        .map_err(|misfit| misfit.to_string())
    }
}

/// Whether a segment with `head` can follow records that result in `before`. The head may have an older purge, because
/// earlier builds copied an overtaken purge into it.
fn continues(head: Head, before: Head) -> bool {
    Head { purged: before.purged, ..head } == before && head.first_index() <= before.first_index()
}

impl<F: DiskFile> Window<'_, F> {
    /// Whether the header of record `seq` is at `offset`, even if the rest of the record is
    /// damaged.
    fn frame_started(&mut self, offset: u64, seq: u64) -> Result<bool, StorageError> {
        let header = self.get(offset, HEADER_BYTES)?;
        Ok(header.is_some_and(|header| header[8..16] == seq.to_le_bytes()))
    }
}

/// Finds the valid records of the unfinished flush after `offset`, where record `missing` is expected. Unless they are
/// erased, they would be read as part of the log once it grows to their offset.
fn leftovers<F: DiskFile>(
    segment: &Segment<F>,
    offset: u64,
    missing: u64,
    salt: u32,
) -> Result<Vec<Range<u64>>, StorageError> {
    const UNWRITTEN: [u8; 4096] = [0; 4096];
    let mut window = Window::new(segment);
    let mut found = Vec::new();
    let mut at = offset;
    while let Some(header) = window.get(at, HEADER_BYTES)? {
        // Compute checksums only for numbers that this segment can contain.
        let seq = u64::from_le_bytes(header[8..16].try_into().expect("eight bytes"));
        // Most of a segment may be unwritten. A header that begins at the end of these zeros can continue after them.
        if seq == 0 && window.get(at, UNWRITTEN.len())? == Some(&UNWRITTEN[..]) {
            at += (UNWRITTEN.len() - HEADER_BYTES) as u64;
            continue;
        }
        let reachable = seq > missing && seq - missing <= segment.bytes / HEADER_BYTES as u64;
        let frame = if reachable { window.frame(at, salt)? } else { None };
        let Some(frame) = frame else {
            at += ALIGN as u64;
            continue;
        };
        if frame.proves_durable_below() > missing {
            let Frame { seq, .. } = frame;
            let what = format!(
                "record {missing} is damaged: record {seq} at byte {at} was written after it was durable"
            );
            return Err(StorageError::corrupt(window.name(), offset, what));
        }
        let bytes = frame.encoded_bytes() as u64;
        found.push(at..at + bytes);
        at += bytes;
    }
    Ok(found)
}

/// Erases the remains of an unfinished flush and writes the last flush again, so that everything that was read is
/// durable.
fn make_durable<F: DiskFile>(
    segment: &Segment<F>,
    tail: &Tail,
    leftovers: &[Range<u64>],
) -> Result<(), StorageError> {
    const CHUNK_BYTES: u64 = 1 << 20;
    let name = segment::name(segment.first_seq);
    let failed = |attempt| {
        let name = &name;
        move |source| StorageError::io(attempt, name, source)
    };
    // The search has skipped the payloads, and they may look like records, so they are erased too.
    for leftover in leftovers {
        for at in leftover.clone().step_by(CHUNK_BYTES as usize) {
            let zeros = vec![0; (leftover.end - at).min(CHUNK_BYTES) as usize];
            segment.file.write_at(at, &zeros).map_err(failed("erase the end of"))?;
        }
    }
    let mut window = Window::new(segment);
    let mut at = tail.flush_offset;
    while at < tail.offset {
        let len = (tail.offset - at).min(CHUNK_BYTES);
        if let Some(bytes) = window.get(at, len as usize)? {
            segment.file.write_at(at, bytes).map_err(failed("rewrite the end of"))?;
        }
        at += len;
    }
    segment.file.sync_data().map_err(failed("sync"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::LogId;

    #[test]
    fn purges_that_an_earlier_build_wrote_out_of_order_are_read() {
        let id = |index| LogId { term: 1, index };
        let head = |purged| Head { vote: None, purged: Some(id(purged)), last: Some(id(9)) };
        let position = Position { segment: 0, offset: 0, bytes: 0 };
        let mut replay = Replay { salt: 0, next_seq: 1, index: Some(Index::from_head(head(8))) };
        replay.apply(Record::Purge(id(2)), false, position).unwrap();
        replay.apply(Record::Head(head(2)), true, position).unwrap();
        assert!(replay.apply(Record::Head(head(9)), true, position).is_err(), "a purge is missing");
        assert_eq!(replay.index.unwrap().head(), head(8));
    }
}
