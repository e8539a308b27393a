//! The progress of the log's operations on the disk, which any thread can read without a lock.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::runtime::clock::Clock;
use crate::runtime::latest::Latest;

/// Measures how long the log has gone without finishing an operation. Shared with the log's thread.
pub(crate) struct Flushes {
    clock: Arc<dyn Clock>,
    begun: AtomicU64,
    under_way: AtomicU64,
    /// When an operation last ended, or began while no other was in progress, by the clock's `boot_ms`.
    progress_ms: AtomicU64,
    /// The number of appends that the log has received, and the number of those that are durable.
    appends: AtomicU64,
    durable_appends: Latest<u64>,
}

impl Flushes {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Flushes {
        Flushes {
            clock,
            begun: AtomicU64::new(0),
            under_way: AtomicU64::new(0),
            progress_ms: AtomicU64::new(0),
            appends: AtomicU64::new(0),
            durable_appends: Latest::new(0),
        }
    }

    /// Called before the log gets an operation.
    pub(crate) fn begin(&self) {
        self.begun.fetch_add(1, Ordering::Relaxed);
        if self.is_idle() {
            self.progress_ms.store(self.clock.boot_ms(), Ordering::Relaxed);
        }
        self.under_way.fetch_add(1, Ordering::Release);
    }

    /// Called when a log operation is durable or has failed.
    pub(crate) fn end(&self) {
        self.progress_ms.store(self.clock.boot_ms(), Ordering::Relaxed);
        self.under_way.fetch_sub(1, Ordering::Release);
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
