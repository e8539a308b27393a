//! The bytes that wait to be written to a client, and the limits for them.

use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use zke_tree::EventList;

use super::event_run::{Delivery, EventRun};
use super::event_text::{EventText, SharedEvents};
use super::expensive::SHORT_ANSWER_BYTES;
use super::signals::Signal;
use super::unsent::LongText;
use super::{CloseStage, Connection, Inner, OUTBOX_PAUSE_BYTES};
use crate::auth::identity::Identities;
use crate::telemetry::limit_log::Limit;
use crate::verdict::{Cause, CloseReason};

/// Events of one request up to this length are copied for each connection; longer ones are shared until they are
/// written.
const COPIED_EVENTS_BYTES: usize = 1 << 10;

/// The same while the connection has a backlog: a shared text needs about as much memory.
const COPIED_TO_BACKLOG_BYTES: usize = 256;
/// A connection with this many bytes to send has a backlog, and shares further events with the others.
const BACKLOG_BYTES: usize = 1 << 10;

/// Initial size of the outbox: most answers fit into it.
const FIRST_BYTES: usize = 256;

/// The writer's next action.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outbox {
    Write,
    /// There is more to encode. Other tasks of the thread run first.
    Yield,
    Wait,
    End,
}

impl Inner {
    /// The size of the outbox above which the next message closes the connection.
    ///
    /// Events and the replies to writes are queued whether or not the client reads, and apply cannot wait for an
    /// eviction. So an outbox may be as large as the free part of the pool, and the largest ones are closed first. Bytes
    /// that the writer has already taken do not count, so a long answer may be sent slowly.
    pub(super) fn outbox_max_bytes(&self) -> usize {
        let share = self.replies.share();
        share.free().max(share.pool().size().allowance)
    }

    /// The size of the outbox from which no further request is read.
    pub(super) fn outbox_pause_bytes(&self) -> usize {
        OUTBOX_PAUSE_BYTES.min(self.outbox_max_bytes())
    }

    fn has_too_many_events(&self) -> bool {
        self.outbox.event_bytes() > self.replies.share().pool().size().connection_max
    }

    fn has_backlog(&self) -> bool {
        #[cfg(feature = "fault")]
        if zke_tree::fault::is_on("backlog-copied") {
            return false;
        }
        self.outbox.len() >= BACKLOG_BYTES
    }

    fn own_bytes(&self) -> usize {
        self.outbox.own_bytes(self.replies.share().pool().size().connection_max)
    }
}

/// Methods that queue messages.
impl Connection {
    /// Appends the output of `encode` to the outbox, unless the connection no longer accepts new messages.
    pub(super) fn push(
        &self,
        inner: &mut Inner,
        messages: u64,
        encode: impl FnOnce(&Identities, &mut BytesMut),
    ) {
        if inner.ending >= CloseStage::Flushing {
            return;
        }
        if inner.outbox.limited_bytes() > inner.outbox_max_bytes() || inner.has_too_many_events() {
            self.close_unread(inner);
            return;
        }
        let out = &mut inner.outbox.bytes;
        if out.capacity() == 0 {
            out.reserve(FIRST_BYTES);
        }
        let before = out.len();
        encode(&inner.identities, out);
        let len = out.len() - before;
        if len == 0 {
            if before == 0 {
                // Frees the memory that was reserved for an answer that turned out to be too long.
                *out = BytesMut::new();
            }
            return;
        }
        inner.replies.add(len);
        inner.traffic.bytes += len as u64;
        self.stats.response_bytes.record(len as u64);
        self.count_sent(messages);
    }

    /// Queues a long text, which is encoded while it is being sent.
    pub(super) fn push_text(&self, inner: &mut Inner, text: LongText) {
        if inner.ending >= CloseStage::Flushing {
            return;
        }
        let before = inner.own_bytes();
        inner.traffic.bytes += text.len() as u64;
        inner.outbox.push_text(text);
        inner.replies.add(inner.own_bytes() - before);
    }

    /// Queues one event that this connection may read.
    pub(super) fn push_event(&self, inner: &mut Inner, delivery: &mut Delivery<'_>) {
        inner.traffic.events += 1;
        // Events are not shared while the pool is full, because clients that do not read would keep them in memory.
        let has_room = || inner.replies.share().free() > 0;
        let is_short = || inner.outbox.len() < inner.outbox_max_bytes();
        if inner.ending >= CloseStage::Flushing || !inner.has_backlog() || !has_room() && is_short() {
            return self.push(inner, 1, |_, out| out.extend_from_slice(delivery.encoded));
        }
        if !has_room() || inner.has_too_many_events() {
            self.close_unread(inner);
        } else if inner.outbox.extend_run(delivery) {
            inner.traffic.bytes += delivery.encoded.len() as u64;
        } else {
            self.push_text(inner, LongText::Run(EventRun::of(delivery)));
        }
    }

    /// Queues events of one request, in their order and without those that this connection may not read. Returns
    /// whether the writer has to be woken.
    pub fn notify(&self, events: &Arc<SharedEvents>, lists: Vec<Arc<EventList>>) -> bool {
        let mut inner = self.inner.lock();
        inner.traffic.events += lists.iter().map(|list| list.numbers.len() as u64).sum::<u64>();
        let mut text = EventText::new(Arc::clone(events), lists);
        let cost = text.cost();
        // Events are not shared while the pool is full, because clients that do not read would keep them in memory.
        let (share, size) = (inner.replies.share(), inner.replies.share().pool().size());
        let is_full = share.free() == 0;
        let copied_max = if inner.has_backlog() { COPIED_TO_BACKLOG_BYTES } else { COPIED_EVENTS_BYTES };
        if cost <= if is_full { size.allowance } else { copied_max } {
            let mut messages = 0;
            self.push(&mut inner, 0, |identities, out| {
                (messages, _) = text.write_some(identities, usize::MAX, out);
            });
            self.count_sent(messages);
        } else if is_full || inner.has_too_many_events() {
            self.close_unread(&mut inner);
        } else {
            self.push_text(&mut inner, LongText::Events(text));
        }
        inner.wake(&self.signals)
    }

    pub(super) fn close_unread(&self, inner: &mut Inner) {
        if inner.ending < CloseStage::Cut {
            let (limit, cause) = match inner.is_held_back {
                true => (Limit::EventBacklog, Cause::Member(CloseReason::EventBacklog)),
                false => (Limit::UnreadReplies, Cause::Unread),
            };
            self.stats.limits.note(limit, self.peer.ip());
            inner.trace.record_cause(cause);
            inner.end(CloseStage::Cut, &self.signals, &self.stats);
        }
    }

    pub(super) fn count_sent(&self, messages: u64) {
        self.stats.sent.add(messages);
        self.sent.add(messages);
    }
}

/// Methods for the writer task.
impl Connection {
    /// Moves the next bytes into `out`, which must be empty, and returns the writer's next action. Call this after the
    /// previous bytes were written. `now` must use the same starting point in all calls.
    pub fn take_outbox(&self, out: &mut BytesMut, now: impl FnOnce() -> Duration) -> Outbox {
        let mut inner = self.inner.lock();
        let inner = &mut *inner;
        (inner.woken, inner.is_held_back) = (false, false);
        let had_output = !inner.outbox.is_empty();
        let messages = inner.outbox.take(&inner.identities, out);
        if messages > 0 {
            self.count_sent(messages);
        }
        let (before, unwritten) = (inner.replies.bytes(), inner.own_bytes() + out.len());
        inner.replies.set(unwritten);
        inner.long_turn.take_if(|_| inner.outbox.len() + out.len() < SHORT_ANSWER_BYTES);
        if unwritten < before && inner.fifo.is_expensive_next() {
            self.signals.raise(Signal::ExpensiveDue);
        }
        // Wake the reader only if there was output. Otherwise the reader and the writer would wake each other forever.
        if had_output && inner.reader_waits {
            self.signals.raise(Signal::Progress);
        }
        if !out.is_empty() {
            inner.trace.last_out = now();
            inner.sending.progress_at = Some(inner.trace.last_out);
            inner.sending.since.get_or_insert(inner.trace.last_out);
            return Outbox::Write;
        }
        (inner.sending.progress_at, inner.sending.since) = (None, None);
        if !inner.outbox.is_empty() {
            return Outbox::Yield;
        }
        match inner.ending {
            CloseStage::Open => Outbox::Wait,
            CloseStage::Draining if !inner.fifo.is_empty() => Outbox::Wait,
            CloseStage::Draining | CloseStage::Flushing | CloseStage::Cut => Outbox::End,
        }
    }

    /// Records that the member keeps the next bytes back. Until the next call of `take_outbox`, the client is not slow.
    pub fn hold_output(&self) {
        let mut inner = self.inner.lock();
        inner.is_held_back = true;
        (inner.sending.progress_at, inner.sending.since) = (None, None);
    }

    /// Records that the socket has accepted some of the bytes, but not all.
    pub fn record_partial_write(&self, now: Duration) {
        self.inner.lock().sending.progress_at = Some(now);
    }

    /// Waits until there is output for the writer.
    pub fn output(&self) -> impl Future<Output = ()> {
        self.signals.take(Signal::Output)
    }
}
