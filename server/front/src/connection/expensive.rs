//! Expensive reads. They are answered one at a time on the connection's thread, after the client has read earlier
//! answers.
//!
//! So neither the apply thread nor a thread that completes read barriers ever works long for one client. A write can
//! take the state's lock between two expensive reads. A client that does not read holds one answer in memory, not a
//! thousand.

use std::time::Duration;

use tokio::sync::OwnedSemaphorePermit;
use zke_tree::State;

use super::signals::Signal;
use super::{Connection, Inner, Watches};
use crate::connection::reads::{ReadOutcome, ReplyLimits};
use crate::requests::Read;

/// The maximum data size of one node at the default of jute.maxbuffer.
const ANSWER_BYTES: usize = 1 << 20;
/// An answer up to this length never waits for memory. Most answers are shorter, and a socket accepts this much at
/// once.
pub(super) const SHORT_ANSWER_BYTES: usize = 64 << 10;

/// The error for an answer that must wait for memory, until clients have read other answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NoRoom;

impl Inner {
    /// Whether a read is answered on arrival, regardless of its cost, if no earlier request is pending. This is true
    /// for reads of one node, as long as there is memory for a node of the maximum size.
    pub(super) fn is_cheap_here(&self, read: &Read) -> bool {
        match read {
            Read::GetData { .. } => self.reply_room() >= ANSWER_BYTES,
            Read::Ping | Read::Exists { .. } => true,
            _ => false,
        }
    }

    /// Returns the maximum length of the next answer. It leaves a part of the account's room to shorter answers and to
    /// events. An unused pool sets no maximum, because the longest answers can be as large as the tree.
    pub(super) fn reply_room(&self) -> usize {
        let share = self.replies.share();
        if share.pool().lent() < SHORT_ANSWER_BYTES {
            return usize::MAX;
        }
        // A power of two, so that a waiting answer is evaluated again only a few times.
        1 << (share.room() / 4 * 3).max(SHORT_ANSWER_BYTES).ilog2()
    }
}

impl Connection {
    /// Returns when an expensive read is next in line and the client has read the answers before it.
    pub async fn expensive_read_due(&self) {
        loop {
            {
                let inner = self.inner.lock();
                if inner.fifo.is_expensive_next() && inner.replies.bytes() < inner.outbox_pause_bytes() {
                    return;
                }
            }
            self.signals.take(Signal::ExpensiveDue).await;
        }
    }

    /// Answers the next expensive read, or a part of it, and the cheap ones after it. With a `turn`, it may have any length.
    ///
    /// # Errors
    /// [`NoRoom`]; nothing was done.
    pub fn answer_expensive(
        &self,
        state: &State,
        watches: &Watches,
        now: Duration,
        turn: Option<OwnedSemaphorePermit>,
    ) -> Result<(), NoRoom> {
        let mut inner = self.inner.lock();
        let max_bytes = if turn.is_some() { usize::MAX } else { inner.reply_room() };
        // Finding the length of a list can take a millisecond. If thousands of waiting reads repeated that, the threads
        // would have no time to send the answers that hold the memory.
        if max_bytes <= inner.too_small_bytes {
            return Err(NoRoom);
        }
        let Some(mut asked) = inner.fifo.next_expensive() else { return Ok(()) };
        let arrival = asked.arrival;
        inner.release_outstanding(arrival, &self.stats);
        let answered = self.answer(&mut inner, &mut asked, state, watches, ReplyLimits::of(max_bytes));
        if let ReadOutcome::Whole(_) = answered {
            self.answer_ready(&mut inner, state, watches);
        } else {
            inner.fifo.put_back(asked);
            inner.waits(arrival, &self.stats);
        }
        if turn.is_some() && !inner.outbox.is_empty() {
            inner.long_turn = turn;
        }
        inner.wake(&self.signals);
        let waits = answered == ReadOutcome::TooLong;
        inner.too_small_bytes = if waits { max_bytes } else { 0 };
        inner.sending.waiting_since = waits.then_some(inner.sending.waiting_since.unwrap_or(now));
        if waits { Err(NoRoom) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Instant;

    use bytes::BytesMut;
    use futures::FutureExt as _;
    use zke_consensus::Observer as _;
    use zke_tree::{Command, Now, Origin, Proposal, Settings, WatchTable, WriteOp};
    use zke_wire::{Acl, MultiResult, Response, SessionId};

    use super::*;
    use crate::admission::eviction::Usage;
    use crate::admission::limits::Resource;
    use crate::connection::accounting::Direction;
    use crate::connection::fifo::CHEAP_COST_MAX;
    use crate::connection::{Access, Arrival, AttachedSession, OUTBOX_PAUSE_BYTES, ProposedWrite};
    use crate::hub::Hub;
    use crate::requests::ReadOp;

    /// Returns a connection of an account whose other connections have borrowed this many bytes for replies.
    fn connection_with_others(bytes: usize) -> Connection {
        let connection = Connection::lone(Access::Full);
        let share = connection.share(Resource::Replies);
        share.change(0, bytes + share.pool().size().allowance);
        connection
    }

    fn usage(connection: &Connection) -> Usage {
        connection.usage(Direction::Sending, Duration::from_secs(1))
    }

    #[test]
    fn a_read_that_has_grown_before_a_write_is_answered_only_if_there_is_memory() {
        let is_answered = |unwritten_bytes: usize, reads: usize| {
            let connection = connection_with_others(unwritten_bytes);
            let arrival = Arrival { xid: 1, received: Instant::now(), bytes: 0 };
            let ops = (0..reads).map(|_| ReadOp::GetData { path: "/".to_owned() }).collect();
            let mut inner = connection.inner.lock();
            let asked = inner.pending_read(arrival, Read::MultiRead { ops });
            // A read has the cost of its answer at its arrival, before earlier writes enlarge the nodes.
            inner.fifo.push_read(asked, 1);
            inner.waits(arrival, &connection.stats);
            inner.fifo.push_write(ProposedWrite { arrival, closes: false });
            inner.waits(arrival, &connection.stats);
            connection.answer_ready(&mut inner, &State::new(), &Watches::new(WatchTable::new()));
            drop(inner);
            let is_answered = usage(&connection).bytes > 0;
            assert_eq!(connection.is_open(), is_answered);
            is_answered
        };
        // Each read counts as 128 bytes.
        assert!(is_answered(8 << 20, 20_000) && !is_answered(46 << 20, 20_000));
        assert!(is_answered(46 << 20, 5_000) && !is_answered(48 << 20, 5_000));
        assert!(is_answered(64 << 20, 2_000));
    }

    fn state_with_large_node(path: &str) -> State {
        let (session, data) = (SessionId(1), Some(vec![0; 1 << 19].into()));
        let op = WriteOp::Create {
            path: path.to_owned(),
            data,
            acl: vec![Acl::open()],
            flags: 0,
            with_stat: false,
        };
        let commands = vec![
            Command::CreateSession { session, password: [1; 16], timeout_ms: 500 },
            Command::Client { session, attach_epoch: 0, identities: Vec::new(), op },
        ];
        let (now, settings, origin) = (Now::default(), Settings::default(), Origin::default());
        let proposal = Proposal { now, settings, origin, first_sequence: 1, commands };
        let mut state = State::new();
        state.apply(&proposal, &mut |_, applied| assert!(applied.result.is_ok()));
        state
    }

    #[test]
    fn data_that_has_grown_before_a_write_is_copied_only_while_it_is_sent() {
        let connection = connection_with_others(0);
        let (state, watches) = (state_with_large_node("/n"), Watches::new(WatchTable::new()));
        let arrival = Arrival { xid: 1, received: Instant::now(), bytes: 0 };
        let (data, stat) = state.get_data("/n", &[]).unwrap();
        let results = vec![MultiResult::Data { data: data.clone(), stat }; 2];
        let ops = (0..2).map(|_| ReadOp::GetData { path: "/n".to_owned() }).collect();
        let mut expected = BytesMut::new();
        let mut inner = connection.inner.lock();
        for (read, response) in [
            (Read::GetData { path: "/n".to_owned(), watch: false }, Response::Data { data, stat }),
            (Read::MultiRead { ops }, Response::Multi { results }),
            (Read::Exists { path: "/n".to_owned(), watch: false }, Response::Stat(stat)),
        ] {
            let asked = inner.pending_read(arrival, read);
            inner.fifo.push_read(asked, 1);
            inner.waits(arrival, &connection.stats);
            response.encode(1, state.last_zxid(), &mut expected);
        }
        inner.fifo.push_write(ProposedWrite { arrival, closes: false });
        connection.answer_ready(&mut inner, &state, &watches);
        drop(inner);
        assert_eq!(usage(&connection).bytes, expected.len());

        let mut sent = BytesMut::new();
        while usage(&connection).bytes > 0 {
            let mut out = BytesMut::new();
            connection.take_outbox(&mut out, || Duration::ZERO);
            assert!(out.len() < CHEAP_COST_MAX, "{} bytes were copied at once", out.len());
            sent.extend(out);
        }
        assert!(sent == expected);
        assert_eq!(connection.inner.lock().outbox.limited_bytes(), 0);
    }

    #[test]
    fn active_sessions_are_collected_while_a_read_holds_their_connection() {
        let (hub, connection) =
            (Hub::new(Arc::default(), Arc::default()), Arc::new(connection_with_others(0)));
        let session = AttachedSession {
            id: SessionId(7),
            epoch: 0,
            is_resumed: false,
            could_be_read_only: false,
            timeout_ms: 4_000,
        };
        connection.inner.lock().session = Some(session);
        hub.touch(&connection);
        let _reading = connection.inner.lock();
        let (report, reported) = std::sync::mpsc::sync_channel(1);
        std::thread::spawn(move || {
            let mut touched = Vec::new();
            hub.drain_touched(&mut touched);
            report.send(touched).unwrap();
        });
        assert_eq!(
            reported.recv_timeout(Duration::from_secs(30)),
            Ok(vec![zke_consensus::Activity::Active.of(session.id)])
        );
        assert!(connection.touch(), "the next message is reported again");
    }

    #[test]
    fn a_waiting_read_is_evaluated_again_only_if_there_is_more_room() {
        let connection = connection_with_others(48 << 20);
        let (state, watches) = (state_with_large_node("/n"), Watches::new(WatchTable::new()));
        let arrival = Arrival { xid: 1, received: Instant::now(), bytes: 0 };
        connection.read(arrival, Read::GetData { path: "/n".to_owned(), watch: false }, &state, &watches);
        assert_eq!(connection.answer_expensive(&state, &watches, Duration::ZERO, None), Err(NoRoom));
        // An evaluation in the empty state would give a short answer.
        assert_eq!(connection.answer_expensive(&State::new(), &watches, Duration::ZERO, None), Err(NoRoom));
        assert!(!usage(&connection).waiting.is_zero());
        connection.share(Resource::Replies).change(2 << 20, 0);
        assert_eq!(connection.answer_expensive(&state, &watches, Duration::ZERO, None), Ok(()));
        assert!(usage(&connection).waiting.is_zero());
    }

    #[test]
    fn one_answer_at_a_time_exceeds_the_room_until_it_is_sent() {
        let connection = connection_with_others(48 << 20);
        let (state, watches) = (state_with_large_node("/n"), Watches::new(WatchTable::new()));
        let arrival = Arrival { xid: 1, received: Instant::now(), bytes: 0 };
        connection.read(arrival, Read::GetData { path: "/n".to_owned(), watch: false }, &state, &watches);
        let share = connection.share(Resource::Replies);
        let turn = || share.pool().long_turn().now_or_never();
        assert_eq!(connection.answer_expensive(&state, &watches, Duration::ZERO, None), Err(NoRoom));
        assert_eq!(connection.answer_expensive(&state, &watches, Duration::ZERO, turn()), Ok(()));
        while usage(&connection).bytes > 0 {
            assert!(turn().is_none());
            connection.take_outbox(&mut BytesMut::new(), || Duration::ZERO);
        }
        assert!(turn().is_some());
    }

    #[test]
    fn a_long_reply_does_not_close_its_connection_while_many_clients_read() {
        let connection = connection_with_others(40 << 20);
        let (state, watches) = (State::new(), Watches::new(WatchTable::new()));
        let arrival = Arrival { xid: 1, received: Instant::now(), bytes: 0 };
        let ops = (0..5_000).map(|_| ReadOp::GetData { path: "/".to_owned() }).collect();
        connection.read(arrival, Read::MultiRead { ops }, &state, &watches);
        connection.read(arrival, Read::Ping, &state, &watches);
        assert_eq!(connection.answer_expensive(&state, &watches, Duration::ZERO, None), Ok(()));
        assert!(connection.is_open());
        assert!(usage(&connection).bytes > OUTBOX_PAUSE_BYTES);

        // Other clients fill the pool. Only the messages after the reply count against what is left.
        connection.share(Resource::Replies).change(0, 24 << 20);
        for _ in 0..2 {
            assert!(connection.is_open());
            connection.push(&mut connection.inner.lock(), 1, |_, out| out.resize(out.len() + (200 << 10), 0));
        }
        assert!(!connection.is_open());
    }

    #[test]
    fn queued_reads_do_not_close_their_connection_while_many_clients_read() {
        let connection = connection_with_others(64 << 20);
        let (state, watches) = (State::new(), Watches::new(WatchTable::new()));
        let arrival = Arrival { xid: 1, received: Instant::now(), bytes: 0 };
        connection.read(arrival, Read::GetEphemerals { prefix: None }, &state, &watches);
        for _ in 0..900 {
            connection.read(arrival, Read::Exists { path: "/".to_owned(), watch: false }, &state, &watches);
        }
        while connection.outstanding() > 0 {
            assert!(connection.expensive_read_due().now_or_never().is_some());
            assert_eq!(connection.answer_expensive(&state, &watches, Duration::ZERO, None), Ok(()));
            assert!(connection.is_open());
            assert!(connection.expensive_read_due().now_or_never().is_none(), "the client must read first");
            while usage(&connection).bytes > 0 {
                connection.take_outbox(&mut BytesMut::new(), || Duration::ZERO);
            }
        }
        assert_eq!(connection.sent.get(), 901);
    }

    #[test]
    fn long_answers_share_the_remaining_memory_and_short_answers_always_fit() {
        let room = |bytes| connection_with_others(bytes).inner.lock().reply_room();
        assert_eq!((room(0), room(1_000)), (usize::MAX, usize::MAX));
        assert_eq!((room(8 << 20), room(46 << 20)), (16 << 20, 1 << 20));
        assert_eq!((room(48 << 20), room(1 << 40)), (64 << 10, 64 << 10));
    }
}
