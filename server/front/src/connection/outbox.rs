//! The bytes that wait to be written to a client, and the limits for them.

use std::mem;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use zke_tree::EventList;

use super::event_text::{EventText, SharedEvents};
use super::signals::Signal;
use super::unsent::LongText;
use super::{CloseStage, Connection, Inner, OUTBOX_PAUSE_BYTES};
use crate::auth::identity::Identities;
use crate::endings::Cause;

/// Limit on the outbox of one connection. Watch events and answers to writes are queued whether or not the client
/// reads. If the outbox is above this limit when another message is queued, the connection is closed. The limit is
/// enough for the events of 300,000 watches at once. Bytes that the writer has already taken do not count, so a long
/// answer may be sent slowly.
const OUTBOX_MAX_BYTES: usize = 32 << 20;
/// Stricter limits for each connection, as (unwritten bytes of all connections, limit). Without them, many clients that
/// stop reading could fill the memory. A client that reads is hardly affected, because its answers are in the buffers
/// of its socket.
const OUTBOX_SHARES: [(u64, usize); 2] = [(64 << 20, 16 << 10), (32 << 20, 256 << 10)];

/// Events of one request up to this length are copied for each connection; longer ones are shared until they are
/// written.
const COPIED_EVENTS_BYTES: usize = 1 << 10;
/// Two limits: the unwritten bytes of all clients at which events are no longer shared, and the length up to which
/// events are then copied. Longer events close the connection. Otherwise clients that do not read would keep any number
/// of shared events in memory.
const SHARING_MAX: (u64, usize) = (64 << 20, 16 << 10);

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
        let waiting = inner.outbox.limited_bytes();
        if waiting > self.outbox_max_bytes() || inner.outbox.event_bytes() > OUTBOX_MAX_BYTES {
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
        inner.unwritten_bytes += len;
        self.stats.unwritten_bytes.add(len as u64);
        self.stats.response_bytes.record(len as u64);
        self.count_sent(messages);
    }

    /// Queues a long text, which is encoded while it is being sent.
    pub(super) fn push_text(&self, inner: &mut Inner, text: LongText) {
        if inner.ending >= CloseStage::Flushing {
            return;
        }
        let before = inner.outbox.own_bytes();
        inner.outbox.push_text(text);
        let own_bytes = inner.outbox.own_bytes() - before;
        inner.unwritten_bytes += own_bytes;
        self.stats.unwritten_bytes.add(own_bytes as u64);
    }

    /// Queues events of one request, in their order and without those that this connection may not read. Returns
    /// whether the writer has to be woken.
    pub fn notify(&self, events: &Arc<SharedEvents>, lists: Vec<Arc<EventList>>) -> bool {
        let mut inner = self.inner.lock();
        let mut text = EventText::new(Arc::clone(events), lists);
        let cost = text.cost();
        let (full_bytes, copied_bytes) = SHARING_MAX;
        let is_full = self.stats.unwritten_bytes.get() >= full_bytes;
        if cost <= if is_full { copied_bytes } else { COPIED_EVENTS_BYTES } {
            let mut messages = 0;
            self.push(&mut inner, 0, |identities, out| {
                (messages, _) = text.write_some(identities, usize::MAX, out);
            });
            self.count_sent(messages);
        } else if is_full || inner.outbox.event_bytes() > OUTBOX_MAX_BYTES {
            self.close_unread(&mut inner);
        } else {
            self.push_text(&mut inner, LongText::Events(text));
        }
        inner.wake(&self.signals)
    }

    pub(super) fn close_unread(&self, inner: &mut Inner) {
        if inner.ending < CloseStage::Cut {
            tracing::warn!(
                peer = %self.peer,
                bytes = inner.outbox.len(),
                "closing a connection: its client does not read its replies"
            );
            inner.trace.record_cause(Cause::Unread);
            inner.end(CloseStage::Cut, &self.signals, &self.stats);
        }
    }

    /// The size of the outbox above which the next message closes the connection.
    pub(super) fn outbox_max_bytes(&self) -> usize {
        let all = self.stats.unwritten_bytes.get();
        let share = OUTBOX_SHARES.iter().find(|(from, _)| all >= *from);
        share.map_or(OUTBOX_MAX_BYTES, |(_, bytes)| *bytes)
    }

    /// The size of the outbox from which no further request is read.
    pub(super) fn outbox_pause_bytes(&self) -> usize {
        OUTBOX_PAUSE_BYTES.min(self.outbox_max_bytes())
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
        inner.woken = false;
        let had_output = !inner.outbox.is_empty();
        let messages = inner.outbox.take(&inner.identities, out);
        if messages > 0 {
            self.count_sent(messages);
        }
        let unwritten = inner.outbox.own_bytes() + out.len();
        let before = mem::replace(&mut inner.unwritten_bytes, unwritten);
        self.stats.unwritten_bytes.add(unwritten as u64);
        self.stats.unwritten_bytes.sub(before as u64);
        if unwritten < before && inner.fifo.is_expensive_next() {
            self.signals.raise(Signal::ExpensiveDue);
        }
        // Wake the reader only if there was output. Otherwise the reader and the writer would wake each other forever.
        if had_output && inner.reader_waits {
            self.signals.raise(Signal::Progress);
        }
        if !out.is_empty() {
            inner.trace.last_out = now();
            inner.writing_since = Some(inner.trace.last_out);
            inner.unwritten_since.get_or_insert(inner.trace.last_out);
            return Outbox::Write;
        }
        (inner.writing_since, inner.unwritten_since) = (None, None);
        if !inner.outbox.is_empty() {
            return Outbox::Yield;
        }
        match inner.ending {
            CloseStage::Open => Outbox::Wait,
            CloseStage::Draining if !inner.fifo.is_empty() => Outbox::Wait,
            CloseStage::Draining | CloseStage::Flushing | CloseStage::Cut => Outbox::End,
        }
    }

    /// Records that the socket has accepted some of the bytes, but not all.
    pub fn record_partial_write(&self, now: Duration) {
        self.inner.lock().writing_since = Some(now);
    }

    /// Returns when the socket last accepted pending bytes. `None` if no bytes are pending.
    pub fn last_write_progress(&self) -> Option<Duration> {
        self.inner.lock().writing_since
    }

    /// Waits until there is output for the writer.
    pub fn output(&self) -> impl Future<Output = ()> {
        self.signals.take(Signal::Output)
    }
}
