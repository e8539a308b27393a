//! Measurements that explain why a connection ended. Times are relative to the start of
//! [`Clients::uptime`](crate::clients::Clients).

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use super::{CloseStage, Connection};
use crate::endings::Evidence;
use crate::verdict::{Cause, CloseReason, Facts, LongReply};

/// The length at which the path in a verdict is truncated. Thousands of verdicts are kept.
const PATH_MAX_BYTES: usize = 512;

/// The part of the measurements that is under the connection's lock.
#[derive(Debug, Default)]
pub(super) struct Trace {
    pub cause: Option<Cause>,
    /// When the writer last took bytes.
    pub last_out: Duration,
    /// Whether a request waits outside the queue, or was dropped from it.
    pub has_unanswered: bool,
    long_reply: Option<Box<LongReply>>,
}

impl Trace {
    /// Records why the connection ends. The first cause is kept: later ones are its effects.
    pub fn record_cause(&mut self, cause: Cause) {
        self.cause.get_or_insert(cause);
    }
}

impl Connection {
    /// Records that bytes have arrived.
    pub(crate) fn record_received(&self, now: Duration) {
        self.last_in_ms.store(u64::try_from(now.as_millis()).unwrap_or(u64::MAX), Relaxed);
    }

    /// Returns the time since the last byte from the client.
    pub fn silence(&self, now: Duration) -> Duration {
        now.saturating_sub(Duration::from_millis(self.last_in_ms.load(Relaxed)))
    }

    pub(super) fn record_long_reply(&self, trace: &mut Trace, path: Option<&str>, bytes: u64) {
        let path = path.map(|path| path[..path.floor_char_boundary(PATH_MAX_BYTES)].to_owned());
        let at = Duration::from_millis(self.last_in_ms.load(Relaxed));
        trace.long_reply = Some(Box::new(LongReply { at, bytes, path }));
    }

    pub(crate) fn record_cause(&self, cause: Cause) {
        self.inner.lock().trace.record_cause(cause);
    }

    pub(crate) fn cause(&self) -> Option<Cause> {
        self.inner.lock().trace.cause
    }

    /// Runs `wait` before a request is queued, and records the request as unanswered. No arrival is recorded meanwhile,
    /// so the client seems silent even if it is not.
    pub(crate) async fn hold_back<T>(&self, wait: impl Future<Output = T>) -> T {
        self.inner.lock().trace.has_unanswered = true;
        let result = wait.await;
        let mut inner = self.inner.lock();
        inner.trace.has_unanswered = inner.ending == CloseStage::Cut;
        result
    }

    /// Closes the connection after its answers, so that its client chooses a member again. Returns false and does
    /// nothing if a write is pending, because that may create an ephemeral node.
    pub(crate) fn close_to_rebalance(&self) -> bool {
        let mut inner = self.inner.lock();
        let is_free = inner.trace.cause.is_none() && !inner.fifo.has_writes() && !inner.trace.has_unanswered;
        if is_free {
            inner.trace.record_cause(Cause::Member(CloseReason::Balance));
            self.stop_reading();
        }
        is_free
    }

    pub(crate) fn evidence(&self, now: Duration, awaits_login: bool) -> Evidence {
        let inner = self.inner.lock();
        let since = |moment: Option<Duration>| now.saturating_sub(moment.unwrap_or(now));
        let waits = inner.trace.has_unanswered || !inner.fifo.is_empty();
        let timeout_ms = inner.session.map_or(0, |session| session.timeout_ms.unsigned_abs());
        let facts = Facts {
            at: now,
            cause: inner.trace.cause,
            timeout: Duration::from_millis(timeout_ms.into()),
            silent: self.silence(now),
            unread: since(inner.sending.progress_at),
            unanswered: since(waits.then_some(inner.trace.last_out)),
            latency: Duration::from_millis(inner.activity.last_latency_ms),
            long_reply: inner.trace.long_reply.clone(),
            awaits_login,
        };
        Evidence::Connection(self.peer, facts)
    }
}
