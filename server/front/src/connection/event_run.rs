//! The events of many small requests, kept once for all connections that have not sent their earlier ones yet.
//!
//! The events are collected in a *batch*. A connection marks those that concern it, in one bit each. So a backlog needs
//! about a byte for each event and watcher, however it has come about.

use std::sync::{Arc, Weak};

use bytes::BytesMut;
use parking_lot::Mutex;

use crate::admission::pool::Pool;

/// A batch takes no further event at this length, so that one call can copy all of it.
const BATCH_BYTES: usize = 16 << 10;

/// The encoded events. They count as unwritten bytes as long as a connection has to send any of them.
struct Batch {
    events: Mutex<Events>,
    pool: Arc<Pool>,
}

#[derive(Default)]
struct Events {
    messages: Vec<u8>,
    /// The end offset of each message. There is at most one for each bit of [`EventRun::marks`].
    ends: Vec<usize>,
}

impl Drop for Batch {
    fn drop(&mut self) {
        self.pool.change_common(self.events.get_mut().messages.capacity(), 0);
    }
}

/// The batch that takes the next events, while a connection still needs it.
#[derive(Default)]
pub struct OpenBatch(Weak<Batch>);

/// One encoded event on its way to its watchers. It enters a batch when the first of them needs that.
pub struct Delivery<'a> {
    pub encoded: &'a [u8],
    open: &'a mut OpenBatch,
    pool: &'a Arc<Pool>,
    stored: Option<(Arc<Batch>, usize)>,
}

impl<'a> Delivery<'a> {
    pub fn new(encoded: &'a [u8], open: &'a mut OpenBatch, pool: &'a Arc<Pool>) -> Self {
        Self { encoded, open, pool, stored: None }
    }

    /// Returns the batch with this event, and its number there.
    fn store(&mut self) -> &(Arc<Batch>, usize) {
        self.stored.get_or_insert_with(|| {
            let has_room = |batch: &Arc<Batch>| {
                let events = batch.events.lock();
                events.ends.len() < u128::BITS as usize && events.messages.len() < BATCH_BYTES
            };
            let new = || Arc::new(Batch { events: Mutex::default(), pool: Arc::clone(self.pool) });
            let batch = self.open.0.upgrade().filter(has_room).unwrap_or_else(new);
            self.open.0 = Arc::downgrade(&batch);
            let number = {
                let Events { messages, ends } = &mut *batch.events.lock();
                let before = messages.capacity();
                messages.extend_from_slice(self.encoded);
                ends.push(messages.len());
                self.pool.change_common(before, messages.capacity());
                ends.len() - 1
            };
            (batch, number)
        })
    }
}

/// The events of one batch that a connection sends without another message in between.
pub struct EventRun {
    batch: Arc<Batch>,
    marks: u128,
    bytes: usize,
}

impl EventRun {
    pub(super) fn of(delivery: &mut Delivery<'_>) -> Self {
        let bytes = delivery.encoded.len();
        let (batch, number) = delivery.store();
        Self { batch: Arc::clone(batch), marks: 1 << number, bytes }
    }

    /// Adds the event, unless it is in another batch.
    pub(super) fn extend(&mut self, delivery: &mut Delivery<'_>) -> bool {
        let bytes = delivery.encoded.len();
        let (batch, number) = delivery.store();
        let is_same = Arc::ptr_eq(batch, &self.batch);
        if is_same {
            self.marks |= 1 << number;
            self.bytes += bytes;
        }
        is_same
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Appends all messages, and returns their number.
    pub(super) fn write(&self, out: &mut BytesMut) -> u64 {
        out.reserve(self.bytes);
        let (events, mut begin) = (self.batch.events.lock(), 0);
        for (number, end) in events.ends.iter().enumerate() {
            if self.marks & 1 << number != 0 {
                out.extend_from_slice(&events.messages[begin..*end]);
            }
            begin = *end;
        }
        self.marks.count_ones().into()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::admission::account::Accounts;
    use crate::admission::limits::Resource;
    use crate::connection::{Access, Connection, Outbox};

    #[test]
    fn a_backlog_is_kept_once_and_each_watcher_gets_its_own_messages_in_order() {
        let (accounts, mut open) = (Accounts::default(), OpenBatch::default());
        let pool = accounts.pool(Resource::Replies);
        let mut watchers = [1, 2, 300].map(|every| (every, Connection::lone(Access::Full), Vec::new()));
        for number in 0..20_000 {
            let encoded = format!("{number:0100}").into_bytes();
            let mut delivery = Delivery::new(&encoded, &mut open, pool);
            for (_, connection, expected) in watchers.iter_mut().filter(|(every, ..)| number % every == 0) {
                let mut inner = connection.inner.lock();
                connection.push_event(&mut inner, &mut delivery);
                expected.extend_from_slice(&encoded);
                if number % 1_000 == 6 {
                    connection.push(&mut inner, 1, |_, out| out.extend_from_slice(b"reply"));
                    expected.extend_from_slice(b"reply");
                }
            }
        }
        assert!((1_900_000..4_000_000).contains(&pool.used()), "{}", pool.used());
        for (_, connection, expected) in watchers {
            assert!(connection.inner.lock().replies.bytes() < 40_000);
            let (mut sent, mut out) = (Vec::new(), BytesMut::new());
            while connection.take_outbox(&mut out, || Duration::ZERO) == Outbox::Write {
                sent.extend(out.split());
            }
            assert!(sent == expected);
            assert_eq!(connection.inner.lock().replies.bytes(), 0);
        }
        assert_eq!(pool.used(), 0);
    }
}
