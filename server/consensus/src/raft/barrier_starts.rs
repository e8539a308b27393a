//! Tells the streams of heartbeats that a read barrier has begun, so that it need not wait for the heartbeat in progress.
//!
//! This only affects when heartbeats are sent. Whether a quorum has confirmed a barrier follows from [`super::followers`].

use openraft::{AsyncRuntime, Instant as _};
use parking_lot::Mutex;
use tokio::sync::Notify;

pub(crate) struct BarrierStarts<R: AsyncRuntime> {
    last: Mutex<Option<R::Instant>>,
    begun: Notify,
}

impl<R: AsyncRuntime> BarrierStarts<R> {
    pub(crate) fn new() -> BarrierStarts<R> {
        BarrierStarts { last: Mutex::new(None), begun: Notify::new() }
    }

    pub(crate) fn announce(&self) {
        *self.last.lock() = Some(R::Instant::now());
        self.begun.notify_waiters();
    }

    /// Completes when the next barrier begins.
    pub(crate) async fn next(&self) {
        self.begun.notified().await;
    }

    /// Whether a heartbeat that was `sent` at this time can confirm every barrier that has begun.
    pub(crate) fn are_covered_by(&self, sent: R::Instant) -> bool {
        Some(sent) >= *self.last.lock()
    }
}
