//! Checks that the log has room before an entry is given to Raft.
//!
//! Only a snapshot and the purge after it free space in the log, and both need Raft. But Raft waits for the
//! log to save a vote, so a log that waits for space would block it. An entry for which there is no room is
//! therefore not given to Raft: a leader tells members to send their proposals again later, and a follower
//! lets its leader wait.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use openraft::impls::EntryPayload;
use parking_lot::Mutex;
use tokio::sync::Notify;
use zke_storage::log::SEGMENT_OVERHEAD_BYTES;
use zke_storage::{Disk, Entry, LogId, LogReader, Reserve, StorageError};

use crate::space::Limits;
use crate::space::volume_budget::Shares;
use crate::types::RaftEntry;
use crate::types::codec;

/// The time for which entries are kept for a silent archiver: enough to replace its pod or its machine.
const KEEP_MS: u64 = 3_600_000;

/// The files of the log, on any kind of disk.
trait Files: Send + Sync {
    fn filling(&self) -> FillLevel;
    /// See [`LogReader::entries`].
    fn entries(&self, range: Range<u64>, max_bytes: usize) -> Result<Vec<Entry>, StorageError>;
    /// See [`LogReader::cached_entries`].
    fn cached_entries(&self, range: Range<u64>, max_bytes: usize) -> Option<Vec<Entry>>;
    /// See [`LogReader::queued_bytes`].
    fn queued_bytes(&self) -> u64;
    /// See [`LogReader::last`].
    fn last(&self) -> Option<LogId>;
    /// See [`LogReader::purged`].
    fn purged(&self) -> Option<LogId>;
    /// See [`LogReader::bytes_after`].
    fn bytes_after(&self, index: u64) -> u64;
    /// See [`LogReader::last_before`].
    fn last_before(&self, index: u64, bytes: u64) -> Option<u64>;
    /// See [`Reserve::give_back`].
    fn give_back(&self, bytes: u64) -> Result<bool, StorageError>;
}

struct DiskFiles<D: Disk> {
    log: LogReader<D>,
    reserve: Reserve<D>,
}

impl<D: Disk> Files for DiskFiles<D> {
    fn filling(&self) -> FillLevel {
        let DiskFiles { log, reserve } = self;
        let next_bytes = if log.has_next_segment() { reserve.segment_bytes() } else { 0 };
        let segment_bytes_max = reserve.room_bytes().max(next_bytes);
        FillLevel { bytes: log.bytes(), lacks_room: reserve.lacks_room(), segment_bytes_max }
    }

    fn entries(&self, range: Range<u64>, max_bytes: usize) -> Result<Vec<Entry>, StorageError> {
        self.log.entries(range, max_bytes)
    }

    fn cached_entries(&self, range: Range<u64>, max_bytes: usize) -> Option<Vec<Entry>> {
        self.log.cached_entries(range, max_bytes)
    }

    fn queued_bytes(&self) -> u64 {
        self.log.queued_bytes()
    }

    fn last(&self) -> Option<LogId> {
        self.log.last()
    }

    fn purged(&self) -> Option<LogId> {
        self.log.purged()
    }

    fn bytes_after(&self, index: u64) -> u64 {
        self.log.bytes_after(index)
    }

    fn last_before(&self, index: u64, bytes: u64) -> Option<u64> {
        self.log.last_before(index, bytes)
    }

    fn give_back(&self, bytes: u64) -> Result<bool, StorageError> {
        self.reserve.give_back(bytes)
    }
}

/// The fill level of the log.
#[derive(Clone, Copy, Debug)]
struct FillLevel {
    /// See [`LogReader::bytes`].
    bytes: u64,
    /// See [`Reserve::lacks_room`].
    lacks_room: bool,
    /// The longest segment for which there is room. If no segment fits, the rest of the last segment is reserved for
    /// votes, blank entries and purges.
    segment_bytes_max: u64,
}

impl FillLevel {
    /// Whether only the room is left that writes may need during a purge.
    fn is_nearly_full(self, shares: Shares) -> bool {
        self.bytes > shares.log_bytes_max - shares.log_bytes_max / 16
    }

    /// Whether an entry fits. An entry that is longer than the share of the log is accepted if it is the only
    /// one.
    fn takes(self, bytes: u64, shares: Shares) -> bool {
        let fits_in_share = self.bytes == 0 || self.bytes.saturating_add(bytes) <= shares.log_bytes_max;
        fits_in_share && bytes.saturating_add(SEGMENT_OVERHEAD_BYTES) <= self.segment_bytes_max
    }
}

pub(crate) struct LogRoom {
    files: Box<dyn Files>,
    /// The size of the longest entry that was refused since the log last had room, or 0 if there was none.
    wanted_bytes: AtomicU64,
    /// The size of all entries that were accepted since the start.
    taken_bytes: AtomicU64,
    /// Notified when the length of the log has to be checked.
    review: Notify,
    /// The index of the last snapshot that this process has written and given to Raft, or 0 if there was none.
    built_index: AtomicU64,
    /// The length to which the log may grow beyond its share, or 0 if it may not.
    stretched_bytes: AtomicU64,
    /// The index in the last call of [`LogRoom::reclaim`].
    reclaimed_upto: AtomicU64,
    /// Notified by each call of [`LogRoom::reclaim`].
    reclaim: Notify,
    /// The index in the last call of [`LogRoom::keep_from`], and the time until which it holds.
    kept: Mutex<(u64, u64)>,
    /// Whether that time had not passed at the last check. It is written under the lock of `kept`; appends read it without.
    is_keeping: AtomicBool,
}

impl LogRoom {
    pub(crate) fn new<D: Disk>(log: LogReader<D>, reserve: Reserve<D>) -> LogRoom {
        LogRoom {
            files: Box::new(DiskFiles { log, reserve }),
            wanted_bytes: AtomicU64::new(0),
            taken_bytes: AtomicU64::new(0),
            review: Notify::new(),
            built_index: AtomicU64::new(0),
            stretched_bytes: AtomicU64::new(0),
            reclaimed_upto: AtomicU64::new(0),
            reclaim: Notify::new(),
            kept: Mutex::default(),
            is_keeping: AtomicBool::new(false),
        }
    }

    /// Whether a follower that has applied the log up to `applied_index` needs room for the `entries` of a leader.
    ///
    /// A new leader serves no reads until its blank entry is committed, and first sends entries that the follower
    /// already has. Neither may wait for room.
    pub(crate) fn is_needed(&self, entries: &[RaftEntry], applied_index: u64) -> bool {
        let is_blank = |entry: &RaftEntry| matches!(entry.payload, EntryPayload::Blank);
        entries.iter().any(|entry| !is_blank(entry) && !self.is_stored(entry, applied_index))
    }

    /// Whether a follower that has applied the log up to `applied_index` already has this entry of a leader.
    pub(crate) fn is_stored(&self, RaftEntry { log_id, .. }: &RaftEntry, applied_index: u64) -> bool {
        let is_at_or_after = |last: LogId| last.term == codec::term_of(log_id) && last.index >= log_id.index;
        log_id.index <= applied_index || self.files.last().is_some_and(is_at_or_after)
    }

    /// Whether an entry of `bytes` may be given to the log now. If not, wakes the task that shortens the log.
    ///
    /// No entry is accepted while another one waits. If a small proposal overtook a large one, it would be
    /// refused because of its sequence number, and its origin would send both again, at once and without end.
    pub(crate) fn takes(&self, bytes: u64, shares: Shares) -> bool {
        let takes = !self.is_wanted() && self.has_room(bytes, shares);
        if takes {
            self.taken_bytes.fetch_add(bytes, Relaxed);
            if self.is_keeping.load(Relaxed) && self.files.filling().is_nearly_full(shares) {
                self.review();
            }
        } else {
            self.wanted_bytes.fetch_max(bytes.max(1), Relaxed);
            self.review();
        }
        takes
    }

    /// The size of all entries that were accepted since the start.
    pub(crate) fn taken_bytes(&self) -> u64 {
        self.taken_bytes.load(Relaxed)
    }

    fn has_room(&self, bytes: u64, shares: Shares) -> bool {
        let log_bytes_max = shares.log_bytes_max.max(self.stretched_bytes.load(Relaxed));
        self.files.filling().takes(bytes, Shares { log_bytes_max, ..shares })
    }

    /// Lets the log exceed its share by the waiting entry if `is_minimal`, that is, if no flush, snapshot or
    /// purge could free space now.
    ///
    /// The remaining entries are not applied yet, and may need the next ones to be committed. This is always
    /// so for entries of an earlier term. Truncated entries remain until their replacements are purged. The excess
    /// is limited, because members have only a few proposals in flight.
    pub(crate) fn stretch(&self, is_minimal: bool) {
        let wanted_bytes = self.wanted_bytes.load(Relaxed);
        // While no entry waits, keep the raised limit: the refused entry may not have been sent again yet.
        if !is_minimal {
            self.stretched_bytes.store(0, Relaxed);
        } else if wanted_bytes > 0 {
            self.stretched_bytes.store(self.files.filling().bytes.saturating_add(wanted_bytes), Relaxed);
        }
    }

    /// Completes the current or the next call of [`LogRoom::review_due`].
    pub(crate) fn review(&self) {
        self.review.notify_one();
    }

    /// Called when a new snapshot up to `index` is given to Raft, so that the log is purged without delay.
    pub(crate) fn on_built(&self, index: u64) {
        self.built_index.store(index, Relaxed);
        self.review();
    }

    /// The index in the last call of [`LogRoom::on_built`], or 0.
    pub(crate) fn built_index(&self) -> u64 {
        self.built_index.load(Relaxed)
    }

    /// Completes when an entry was refused, a snapshot was written, or the log may have grown.
    pub(crate) async fn review_due(&self) {
        self.review.notified().await;
    }

    /// Ends the streams that are now waiting for a member to acknowledge an entry up to `upto`.
    pub(crate) fn reclaim(&self, upto: u64) {
        self.reclaimed_upto.store(upto, Relaxed);
        self.reclaim.notify_waiters();
    }

    /// Completes at the next call of [`LogRoom::reclaim`] that includes the entry at `index`. Never completes for `None`.
    pub(crate) async fn reclaimed(&self, index: Option<u64>) {
        loop {
            self.reclaim.notified().await;
            if index.is_some_and(|index| index <= self.reclaimed_upto.load(Relaxed)) {
                return;
            }
        }
    }

    /// See [`LogReader::entries`].
    pub(crate) fn entries(&self, range: Range<u64>, max_bytes: usize) -> Result<Vec<Entry>, StorageError> {
        self.files.entries(range, max_bytes)
    }

    /// See [`LogReader::cached_entries`].
    pub(crate) fn cached_entries(&self, range: Range<u64>, max_bytes: usize) -> Option<Vec<Entry>> {
        self.files.cached_entries(range, max_bytes)
    }

    /// See [`LogReader::queued_bytes`].
    pub(crate) fn queued_bytes(&self) -> u64 {
        self.files.queued_bytes()
    }

    /// Records that the archiver needs the entries from `index` on. `now_ms` is the time of the boot clock.
    pub(crate) fn keep_from(&self, index: u64, now_ms: u64) {
        let mut kept = self.kept.lock();
        *kept = (index, now_ms + KEEP_MS);
        self.is_keeping.store(true, Relaxed);
    }

    pub(crate) fn has_archiver(&self, now_ms: u64) -> bool {
        now_ms < self.kept.lock().1
    }

    /// The number of entries up to `last` that are kept for the archiver. They are given up before a write would wait
    /// for their room.
    pub(crate) fn unarchived_entries(&self, last: u64, limits: Limits, now_ms: u64) -> u64 {
        let kept = self.kept.lock();
        let (first, until_ms) = *kept;
        self.is_keeping.store(now_ms < until_ms, Relaxed);
        drop(kept);
        // The index is 0 after a start, and while the archiver has not reached its store.
        let is_purged = first > 0 && Some(first) <= self.purged_index();
        let entries = (last + 1).saturating_sub(first.max(self.purged_index().unwrap_or(0)));
        let has_room = !self.is_short() && !self.files.filling().is_nearly_full(limits.shares);
        if now_ms < until_ms && !is_purged && has_room && entries <= limits.unarchived_entries_max {
            entries
        } else {
            0
        }
    }

    /// Whether entries wait for room.
    pub(crate) fn is_wanted(&self) -> bool {
        self.wanted_bytes.load(Relaxed) > 0
    }

    /// Whether there is room again for the refused entries. Returns true only once for each shortage.
    pub(crate) fn is_found(&self, shares: Shares) -> bool {
        let wanted_bytes = self.wanted_bytes.load(Relaxed);
        // If a longer entry was refused in the meantime, there must be room for that one.
        wanted_bytes > 0
            && self.has_room(wanted_bytes, shares)
            && self.wanted_bytes.compare_exchange(wanted_bytes, 0, Relaxed, Relaxed).is_ok()
    }

    /// Whether the log must become shorter now.
    pub(crate) fn is_short(&self) -> bool {
        self.is_wanted() || self.files.filling().lacks_room
    }

    /// See [`LogReader::last`].
    pub(crate) fn last(&self) -> Option<LogId> {
        self.files.last()
    }

    /// See [`LogReader::purged`].
    pub(crate) fn purged(&self) -> Option<LogId> {
        self.files.purged()
    }

    /// The index up to which the log is purged.
    pub(crate) fn purged_index(&self) -> Option<u64> {
        self.files.purged().map(|id| id.index)
    }

    /// See [`LogReader::bytes_after`].
    pub(crate) fn bytes_after(&self, index: u64) -> u64 {
        self.files.bytes_after(index)
    }

    /// See [`LogReader::last_before`].
    pub(crate) fn last_before(&self, index: u64, bytes: u64) -> Option<u64> {
        self.files.last_before(index, bytes)
    }

    /// See [`Reserve::give_back`].
    pub(crate) fn give_back(&self, bytes: u64) -> Result<bool, StorageError> {
        self.files.give_back(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_is_accepted_if_it_fits_the_log_limit_or_the_log_is_empty() {
        let shares = Shares { snapshot_after_bytes: 50, log_bytes_max: 100, ..Shares::of(0, 1, 1) };
        let filling = |bytes| FillLevel { bytes, lacks_room: false, segment_bytes_max: u64::MAX };
        for (bytes, entry, takes) in
            [(0, 10, true), (90, 10, true), (91, 10, false), (0, 500, true), (1, 500, false)]
        {
            assert_eq!(filling(bytes).takes(entry, shares), takes, "{entry} after {bytes}");
        }
        let full = |segment_bytes_max| FillLevel { lacks_room: true, segment_bytes_max, ..filling(0) };
        assert!(full(SEGMENT_OVERHEAD_BYTES + 50).takes(50, shares));
        assert!(!full(SEGMENT_OVERHEAD_BYTES + 50).takes(51, shares), "it would need a longer segment");
        assert!(!full(0).takes(1, shares));
    }
}
