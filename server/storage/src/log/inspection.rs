//! Inspects a log without changing it.
//!
//! This uses the same code as a server start, but makes no repairs. If damage is reported here, a server cannot start.
//! If a torn end is reported, the server would remove it at startup.

use std::sync::Arc;

use zke_tree::MemberId;

use super::record;
use super::recovery::{self, ReadBack};
use super::segment;
use super::view::View;
use super::{LogReader, Recovered};
use crate::{Disk, StorageError};

/// A log that was read completely.
pub struct LogInspection<D: Disk> {
    /// The segments, oldest first.
    pub segments: Vec<SegmentFacts>,
    /// The state that a server would find at startup.
    pub recovered: Recovered,
    /// The number of the last record.
    pub last_record: u64,
    /// Reads the entries, and verifies their checksums again.
    pub reader: LogReader<D>,
}

/// One file of the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SegmentFacts {
    pub file: String,
    pub bytes: u64,
    pub first_record: u64,
    /// The highest index of an entry in this file. `None` if it has no entries.
    pub last_index: Option<u64>,
}

impl<D: Disk> LogInspection<D> {
    /// Reads the log of `member`. Returns `None` if there is none.
    ///
    /// # Errors
    /// The same as for [`super::Log::open`] if flushed data is damaged or missing.
    pub fn of(disk: &D, member: MemberId) -> Result<Option<Self>, StorageError> {
        let Some(ReadBack { index, segments, next_seq, tail, leftovers }) =
            recovery::read_back(disk, member)?
        else {
            return Ok(None);
        };
        let torn = recovery::torn(&segments, &tail, &leftovers);
        let head = index.head();
        let facts = segments.iter().map(|segment| SegmentFacts {
            file: segment::name(segment.first_seq),
            bytes: segment.bytes,
            first_record: segment.first_seq,
            last_index: segment.last_index,
        });
        let facts = facts.collect();
        let view = View::new(index, record::salt(member), 0);
        view.publish(&[], segments.iter());
        Ok(Some(LogInspection {
            segments: facts,
            recovered: Recovered { vote: head.vote, purged: head.purged, last: head.last, torn },
            last_record: next_seq - 1,
            reader: LogReader { view: Arc::new(view) },
        }))
    }
}
