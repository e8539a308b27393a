//! The outgoing queue of one client: encoded bytes, and long texts that are encoded piece by piece as they are sent.

use std::collections::VecDeque;
use std::mem;

use bytes::BytesMut;

use super::children_text::ChildrenText;
use super::data_text::DataText;
use super::event_run::{Delivery, EventRun};
use super::event_text::EventText;
use crate::auth::identity::Identities;

/// The number of bytes of a long text that are encoded at a time. This is enough to keep a socket busy, and is quick to
/// encode while the connection's lock is held.
const PIECE_BYTES: usize = 32 << 10;

/// A long message that is encoded only while it is sent, from data that is shared with other connections or the tree.
pub enum LongText {
    Events(EventText),
    Run(EventRun),
    Children(ChildrenText),
    /// Counts like encoded bytes, because it can keep data in memory that the tree no longer has.
    Data(DataText),
}

#[derive(Default)]
pub(super) struct Unsent {
    /// The older part of the queue: pairs of encoded bytes and the long text that follows them.
    earlier: VecDeque<(BytesMut, LongText)>,
    /// Length of all bytes in `earlier`, without lists and events.
    earlier_bytes: usize,
    answer_bytes: usize,
    event_bytes: usize,
    /// The number of [`EventRun`]s in `earlier`.
    runs: usize,
    /// The part of the encoded bytes that is left out of [`limited_bytes`](Self::limited_bytes).
    exempt_bytes: usize,
    /// The newest bytes, which are sent last.
    pub bytes: BytesMut,
}

impl Unsent {
    /// Length of the encoded bytes, without lists and events that are not encoded yet.
    pub fn ready_bytes(&self) -> usize {
        self.earlier_bytes + self.bytes.len()
    }

    /// Length of the encoded bytes that count towards the limit at which the connection is closed.
    pub fn limited_bytes(&self) -> usize {
        self.ready_bytes() - self.exempt_bytes
    }

    /// Exempts the newest `len` bytes from the limit, unless `max_bytes` are already exempt.
    pub fn exempt(&mut self, len: usize, max_bytes: usize) {
        if self.exempt_bytes < max_bytes {
            self.exempt_bytes += len;
        }
    }

    /// Approximate length of the events that are not encoded yet.
    pub fn event_bytes(&self) -> usize {
        self.event_bytes
    }

    /// Length of the messages for this client alone. [`SharedEvents`](super::SharedEvents) are counted separately.
    /// Lists count up to `lists_max_bytes`, so that one huge list does not delay the reads of large nodes.
    pub fn own_bytes(&self, lists_max_bytes: usize) -> usize {
        self.ready_bytes()
            + self.answer_bytes.min(lists_max_bytes)
            + self.runs * size_of::<(BytesMut, LongText)>()
    }

    /// Approximate length of everything that is to be sent.
    pub fn len(&self) -> usize {
        self.ready_bytes() + self.answer_bytes + self.event_bytes
    }

    pub fn is_empty(&self) -> bool {
        self.earlier.is_empty() && self.bytes.is_empty()
    }

    pub fn push_text(&mut self, text: LongText) {
        *self.counted(&text) += text.len();
        self.runs += usize::from(matches!(text, LongText::Run(_)));
        self.earlier_bytes += self.bytes.len();
        self.earlier.push_back((mem::take(&mut self.bytes), text));
    }

    /// Adds an event to the run at the end of the queue, if there is one that takes it.
    pub fn extend_run(&mut self, delivery: &mut Delivery<'_>) -> bool {
        let is_added = self.bytes.is_empty()
            && self.earlier.back_mut().is_some_and(|(_, last)| match last {
                LongText::Run(run) => run.extend(delivery),
                _ => false,
            });
        self.event_bytes += if is_added { delivery.encoded.len() } else { 0 };
        is_added
    }

    /// Moves the bytes that are to be sent next into `out`, which must be empty. Encodes at most one piece, and
    /// `out` stays empty if the client may read none of its events. Returns how many messages of long texts were written.
    pub fn take(&mut self, identities: &Identities, out: &mut BytesMut) -> u64 {
        let mut messages = self.take_next(identities, out);
        // A run is much shorter than a piece, and each write to the socket is a system call.
        while out.len() < PIECE_BYTES
            && matches!(self.earlier.front(), Some((before, LongText::Run(_))) if before.is_empty())
        {
            messages += self.take_next(identities, out);
        }
        messages
    }

    fn take_next(&mut self, identities: &Identities, out: &mut BytesMut) -> u64 {
        if let Some((before, text)) = self.earlier.front_mut() {
            if !before.is_empty() {
                self.earlier_bytes -= before.len();
                *out = mem::take(before);
                self.exempt_bytes = self.exempt_bytes.min(self.ready_bytes());
                return 0;
            }
            let (messages, more) = match text {
                LongText::Events(text) => text.write_some(identities, PIECE_BYTES, out),
                LongText::Run(run) => (run.write(out), false),
                LongText::Children(text) => text.write_some(PIECE_BYTES, out),
                LongText::Data(text) => (0, text.write_some(PIECE_BYTES, out)),
            };
            if !more && let Some((_, text)) = self.earlier.pop_front() {
                *self.counted(&text) -= text.len();
                self.runs -= usize::from(matches!(text, LongText::Run(_)));
                self.exempt_bytes = self.exempt_bytes.min(self.ready_bytes());
                zke_tree::shrink_queue(&mut self.earlier);
            }
            return messages;
        }
        // Frees the memory of `out`, so that a client without pending output needs no buffer.
        *out = mem::take(&mut self.bytes);
        self.exempt_bytes = 0;
        0
    }

    fn counted(&mut self, text: &LongText) -> &mut usize {
        match text {
            LongText::Events(_) | LongText::Run(_) => &mut self.event_bytes,
            LongText::Children(_) => &mut self.answer_bytes,
            LongText::Data(_) => &mut self.earlier_bytes,
        }
    }
}

impl LongText {
    pub(super) fn len(&self) -> usize {
        match self {
            Self::Events(text) => text.cost(),
            Self::Run(run) => run.bytes(),
            Self::Children(text) => text.bytes(),
            Self::Data(text) => text.bytes(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use zke_tree::EventList;

    use super::super::SharedEvents;
    use super::*;
    use crate::admission::account::Accounts;

    #[test]
    fn the_queue_does_not_keep_the_memory_of_sent_texts() {
        let events = Arc::new(SharedEvents::new(&[], &[], &Accounts::default()));
        let list = Arc::new(EventList { numbers: vec![0], cost: 1 });
        let mut unsent = Unsent::default();
        for _ in 0..1_000 {
            unsent.push_text(LongText::Events(EventText::new(events.clone(), vec![list.clone()])));
        }
        while !unsent.is_empty() {
            unsent.take(&Identities::of([127, 0, 0, 1].into()), &mut BytesMut::new());
        }
        assert!(unsent.earlier.capacity() < 10);
    }

    #[test]
    fn events_that_are_not_sent_are_still_checked_in_pieces() {
        let events = Arc::new(SharedEvents::new(&[], &[], &Accounts::default()));
        let list = EventList { numbers: (0..100).collect(), cost: 100 * PIECE_BYTES };
        let (mut unsent, mut out) = (Unsent::default(), BytesMut::new());
        unsent.push_text(LongText::Events(EventText::new(events, vec![Arc::new(list)])));
        let mut pieces = 0;
        while !unsent.is_empty() {
            unsent.take(&Identities::of([127, 0, 0, 1].into()), &mut out);
            pieces += 1;
        }
        assert_eq!((pieces, out.len()), (50, 0));
    }
}
