//! The entries that a comparison of histories reads. They are usually in memory, and then it must not wait for the disk.

use std::cell::Cell;
use std::ops::Range;

use zke_storage::Entry;

use crate::space::log_room::LogRoom;

pub(super) struct Entries<'a> {
    log: &'a LogRoom,
    /// Whether a read would have needed the disk. `None` if the disk may be used.
    has_missed: Option<Cell<bool>>,
}

impl<'a> Entries<'a> {
    pub(super) fn in_memory(log: &'a LogRoom) -> Entries<'a> {
        Entries { log, has_missed: Some(Cell::new(false)) }
    }

    pub(super) fn on_disk(log: &'a LogRoom) -> Entries<'a> {
        Entries { log, has_missed: None }
    }

    /// Like [`LogRoom::entries`]. The result is empty if the entries cannot be read.
    pub(super) fn read(&self, range: Range<u64>, max_bytes: usize) -> Vec<Entry> {
        let Some(has_missed) = &self.has_missed else {
            return self.log.entries(range, max_bytes).unwrap_or_default();
        };
        let cached = self.log.cached_entries(range, max_bytes);
        has_missed.set(has_missed.get() || cached.is_none());
        cached.unwrap_or_default()
    }

    /// Whether a result was empty only because the disk was not used.
    pub(super) fn has_missed(&self) -> bool {
        self.has_missed.as_ref().is_some_and(Cell::get)
    }
}
