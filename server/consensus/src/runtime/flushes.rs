//! The progress of the log's operations on the disk, and the timeouts that follow from it. No call waits for the disk.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use crate::disk_health::{DiskHealth, EnsembleDisks};
use crate::runtime::clock::Clock;
use crate::runtime::latest::Latest;
use crate::timeouts::Timeouts;

/// The time for which the report of a leader is used, in milliseconds: as long as a failover with the slowest disks.
const REPORT_KEPT_MS: u64 = 20_000;

/// Measures how long the log has gone without finishing an operation. Shared with the log's thread.
pub(crate) struct Flushes {
    pub(crate) clock: Arc<dyn Clock>,
    begun: AtomicU64,
    under_way: AtomicU64,
    /// When an operation last ended, or began while no other was in progress, by the clock's `boot_ms`.
    progress_ms: AtomicU64,
    /// The number of appends that the log has received, and the number of those that are durable.
    appends: AtomicU64,
    durable_appends: Latest<u64>,
    /// The term of the last vote that the log has received.
    vote_term: AtomicU64,
    /// The durations of the last flushes. Their median ignores a single stall.
    recent_ms: Mutex<[u64; 3]>,
    /// The last report of a leader, and its time.
    ensemble: Mutex<(EnsembleDisks, u64)>,
    timeouts: Timeouts,
}

impl Flushes {
    pub(crate) fn new(clock: Arc<dyn Clock>, timeouts: Timeouts) -> Flushes {
        Flushes {
            clock,
            begun: AtomicU64::new(0),
            under_way: AtomicU64::new(0),
            progress_ms: AtomicU64::new(0),
            appends: AtomicU64::new(0),
            durable_appends: Latest::new(0),
            vote_term: AtomicU64::new(0),
            recent_ms: Mutex::default(),
            ensemble: Mutex::default(),
            timeouts,
        }
    }

    /// Called before the log gets an operation. Returns the argument for [`Flushes::end`].
    pub(crate) fn begin(&self) -> u64 {
        let now_ms = self.clock.boot_ms();
        self.begun.fetch_add(1, Ordering::Relaxed);
        if self.is_idle() {
            self.progress_ms.store(now_ms, Ordering::Relaxed);
        }
        self.under_way.fetch_add(1, Ordering::Release);
        now_ms
    }

    /// Called when a log operation is durable or has failed.
    pub(crate) fn end(&self, begun_ms: u64) {
        let now_ms = self.clock.boot_ms();
        let flush_ms = now_ms.saturating_sub(self.progress_ms.swap(now_ms, Ordering::Relaxed));
        self.under_way.fetch_sub(1, Ordering::Release);
        // Only the first operation of a flush measures it. The others end directly afterwards, but have waited as long.
        if 8 * flush_ms >= now_ms.saturating_sub(begun_ms) {
            let mut recent_ms = self.recent_ms.lock();
            recent_ms.rotate_right(1);
            recent_ms[0] = flush_ms;
        }
    }

    pub(crate) fn health(&self) -> DiskHealth {
        let mut recent_ms = *self.recent_ms.lock();
        recent_ms.sort_unstable();
        DiskHealth { pending_ms: self.without_progress_ms(), flush_ms: recent_ms[1] }
    }

    /// Records the report of the leader, which may be this member.
    pub(crate) fn set_ensemble(&self, disks: EnsembleDisks) {
        *self.ensemble.lock() = (disks, self.clock.boot_ms());
    }

    pub(crate) fn ensemble(&self) -> EnsembleDisks {
        let (disks, at_ms) = *self.ensemble.lock();
        if self.clock.boot_ms() < at_ms + REPORT_KEPT_MS { disks } else { EnsembleDisks::default() }
    }

    /// Returns the timeouts for the present speed of the disks.
    pub(crate) fn timeouts(&self) -> Timeouts {
        self.timeouts.with_flush_ms(self.health().flush_ms.max(self.ensemble().flush_ms))
    }

    /// Called before the log gets a vote.
    pub(crate) fn begin_vote(&self, term: u64) {
        self.vote_term.store(term, Ordering::Relaxed);
    }

    /// Whether the log has received a vote of a term after `term`, which may not be durable yet.
    pub(crate) fn has_vote_after(&self, term: u64) -> bool {
        self.vote_term.load(Ordering::Relaxed) > term
    }

    /// Counts an append, and returns its number.
    pub(crate) fn begin_append(&self) -> u64 {
        self.appends.fetch_add(1, Ordering::Relaxed) + 1
    }

    /// Called when the appends up to this number are durable.
    pub(crate) fn end_append(&self, number: u64) {
        self.durable_appends.set(number);
    }

    /// Returns the number of the last append.
    pub(crate) fn last_append(&self) -> u64 {
        self.appends.load(Ordering::Relaxed)
    }

    /// Waits until the appends up to this number are durable.
    pub(crate) async fn wait_durable(&self, number: u64) {
        self.durable_appends.until(|durable| (durable >= number).then_some(())).await;
    }

    /// Returns the number of operations that the log has received so far.
    pub(crate) fn begun(&self) -> u64 {
        self.begun.load(Ordering::Relaxed)
    }

    /// Whether the log has completed all its operations.
    pub(crate) fn is_idle(&self) -> bool {
        self.under_way.load(Ordering::Acquire) == 0
    }

    /// Returns how long the pending operations have made no progress, in milliseconds, or 0 if there are none.
    pub(crate) fn without_progress_ms(&self) -> u64 {
        // Read the counter before the time. Otherwise an operation that begins in between would seem to hang since the
        // last one ended.
        if self.is_idle() {
            return 0;
        }
        self.clock.boot_ms().saturating_sub(self.progress_ms.load(Ordering::Relaxed))
    }
}
