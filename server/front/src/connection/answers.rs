//! Queues watch events, and the answers to applied writes and reached read barriers. Each answer is followed by the
//! answers to the cheap reads after it.

use std::time::Duration;

use zke_tree::{Applied, Event, Reply, State};
use zke_wire::{ConnectResponse, ErrorCode, SessionId, Zxid};

use super::event_run::Delivery;
use super::signals::Signal;
use super::traffic::Answered;
use super::{
    Arrival, AttachedSession, CloseStage, Connection, DeferredReply, Inner, PendingRead, ProposedWrite,
    Watches,
};
use crate::connection::fifo::CHEAP_COST_MAX;
use crate::connection::reads::{self, ReadContext, ReadOutcome, ReplyLimits};
use crate::connection::replies;
use crate::requests::{Read, written_path};
use crate::telemetry::activity;
use crate::telemetry::limit_log::Limit;
use crate::verdict::{Cause, CloseReason};

/// An upper bound on the size of every answer of a fixed length.
const SMALL_ANSWER_BYTES: usize = 1 << 10;

/// Methods for the apply thread, which holds the state's write lock, and for the code that completes read barriers.
/// `complete` and `deliver` return whether the writer has to be woken, so that it is woken once for many answers.
impl Connection {
    /// Handles the result of the attach that this connection proposed. Returns the session if it now belongs to this
    /// connection.
    pub fn complete_attach(
        &self,
        result: &Result<Reply, ErrorCode>,
        zxid: Zxid,
        state: &State,
    ) -> Option<SessionId> {
        let mut inner = self.inner.lock();
        let request = inner.request.take()?;
        if inner.ending > CloseStage::Open {
            return None;
        }
        let attached = match *result {
            Ok(Reply::Session { session, password, timeout_ms, attach_epoch }) => {
                inner.identities_in_log = state.keeps_identities().then_some(0);
                let is_resumed = request.session_id != SessionId::NONE;
                inner.session = Some(AttachedSession {
                    id: session,
                    epoch: attach_epoch,
                    is_resumed,
                    could_be_read_only: request.read_only == Some(true),
                    timeout_ms,
                });
                inner.activity.answered("SESS", 0, zxid, self.stats.uptime(), Duration::ZERO);
                let read_only = request.read_only.map(|_| false);
                let response = ConnectResponse { timeout_ms, session_id: session, password, read_only };
                self.push(&mut inner, 1, |_, out| response.encode(out));
                Some(session)
            }
            Err(ErrorCode::SessionExpired) => {
                self.push(&mut inner, 1, |_, out| ConnectResponse::expired(&request).encode(out));
                inner.end(CloseStage::Flushing, &self.signals, &self.stats);
                None
            }
            // The client would interpret any answer as the end of its session. Without an answer it tries another
            // server.
            _ => {
                inner.end(CloseStage::Cut, &self.signals, &self.stats);
                None
            }
        };
        drop(inner);
        self.signals.raise(Signal::Progress);
        self.signals.raise(Signal::Output);
        attached
    }

    pub fn is_attached(&self) -> bool {
        self.inner.lock().session.is_some()
    }

    /// Answers the oldest write of this connection, which was just applied, and the cheap reads after it.
    pub fn complete(&self, applied: &Applied<'_>, state: &State, watches: &Watches) -> bool {
        let mut inner = self.inner.lock();
        if inner.ending == CloseStage::Cut {
            return false;
        }
        let ProposedWrite { arrival, closes } = match inner.fifo.complete_write() {
            Ok(write) => write,
            Err(error) => {
                tracing::error!(peer = %self.peer, %error, "closing a connection: a result does not match its pending requests");
                inner.end(CloseStage::Cut, &self.signals, &self.stats);
                return true;
            }
        };
        inner.release_outstanding(arrival, &self.stats);
        // The session has ended or has moved to another connection.
        if matches!(applied.result, Err(ErrorCode::SessionMoved | ErrorCode::SessionExpired)) {
            inner.end(CloseStage::Cut, &self.signals, &self.stats);
            return true;
        }
        if inner.identities_in_log.is_none() && state.keeps_identities() {
            inner.identities_in_log = Some(0);
        }
        let (Arrival { xid, received, bytes: request_bytes }, counted_bytes) = (arrival, inner.traffic.bytes);
        let response = replies::of_write(applied);
        if matches!(applied.result, Ok(Reply::Reconfigured { .. })) {
            inner.has_changed_ensemble = true;
            inner.held = Some(Box::new(DeferredReply { xid, zxid: applied.zxid, response }));
        } else {
            self.push(&mut inner, 1, |_, out| response.encode(xid, applied.zxid, out));
        }
        let error = match applied.result {
            Err(code) | Ok(Reply::RolledBack { code, .. }) => Some(code),
            Ok(_) => None,
        };
        let path = applied.command.client_write().and_then(|(_, op)| written_path(op));
        let reply_bytes = inner.traffic.bytes - counted_bytes;
        self.count_answer(&mut inner, &Answered { path, request_bytes, reply_bytes, error });
        let took = received.elapsed();
        self.stats.writes.record(took);
        let operation = activity::operation_of(applied.command);
        let uptime = self.stats.uptime_at(received) + took;
        inner.activity.answered(operation, xid, applied.zxid, uptime, took);
        if closes {
            inner.end(CloseStage::Flushing, &self.signals, &self.stats);
        }
        self.answer_ready(&mut inner, state, watches);
        inner.wake(&self.signals)
    }

    /// Answers the requests that waited for the read barrier `number` of this connection. `state` must not be older
    /// than the barrier.
    pub fn barrier_reached(&self, number: u64, state: &State, watches: &Watches) {
        let mut inner = self.inner.lock();
        inner.fifo.barrier_reached(number);
        self.answer_ready(&mut inner, state, watches);
        if inner.wake(&self.signals) {
            self.signals.raise(Signal::Output);
        }
    }

    /// Queues an encoded watch event, unless this connection may not read the node of the event.
    pub fn deliver(&self, event: &Event, delivery: &mut Delivery<'_>) -> bool {
        let mut inner = self.inner.lock();
        if !inner.identities.may_read(&event.acl) {
            return false;
        }
        self.push_event(&mut inner, delivery);
        inner.wake(&self.signals)
    }

    /// Answers the requests that are next in line, up to an expensive read.
    pub(super) fn answer_ready(&self, inner: &mut Inner, state: &State, watches: &Watches) {
        let copied_until = inner.replies.bytes() + CHEAP_COST_MAX;
        while let Some(mut asked) = inner.fifo.next_ready() {
            inner.release_outstanding(asked.arrival, &self.stats);
            // The data may have grown since the read was queued.
            let mut limits =
                ReplyLimits::of(copied_until.saturating_sub(inner.replies.bytes()).max(SMALL_ANSWER_BYTES));
            if inner.fifo.has_writes() {
                // The read cannot be postponed, so the connection is closed if there is no memory for the answer.
                limits.max_bytes = inner.reply_room().max(CHEAP_COST_MAX);
                if self.answer(inner, &mut asked, state, watches, limits) == ReadOutcome::TooLong {
                    self.close_unread(inner);
                }
                continue;
            }
            // Further answers would close the connection before its client could read any of them.
            let is_full = inner.outbox.ready_bytes() >= inner.outbox_max_bytes();
            if is_full || self.answer(inner, &mut asked, state, watches, limits) == ReadOutcome::TooLong {
                inner.waits(asked.arrival, &self.stats);
                inner.fifo.put_back(asked);
            }
        }
        if inner.fifo.is_expensive_next() {
            self.signals.raise(Signal::ExpensiveDue);
        }
    }

    /// Queues an answer, unless it exceeds the limits.
    pub(super) fn answer(
        &self,
        inner: &mut Inner,
        asked: &mut PendingRead,
        state: &State,
        watches: &Watches,
        limits: ReplyLimits,
    ) -> ReadOutcome {
        // A connection that is ending must not arm a watch, since nothing would remove it.
        if inner.ending >= CloseStage::Flushing {
            return ReadOutcome::Whole(0);
        }
        let PendingRead { arrival: Arrival { xid, received, bytes }, read, num_identities } = asked;
        if matches!(read, Read::SetWatches(_)) {
            self.relay.watch_turns.mark_own_step();
        }
        let operation = read.operation();
        let mut answered = ReadOutcome::Whole(0);
        let mut long = None;
        let session = inner.session.map_or(SessionId::NONE, |attached| attached.id);
        let (before, counted_bytes) = (inner.outbox.ready_bytes(), inner.traffic.bytes);
        self.push(inner, 0, |identities, out| {
            let identities = match read {
                // Missed events are checked when they are queued, like all events.
                Read::SetWatches(_) => identities.as_slice(),
                _ => &identities.as_slice()[..*num_identities],
            };
            let reads = &self.stats.reads_by_namespace;
            let context = ReadContext { connection: self.id, session, identities, watches, reads };
            answered = reads::answer(read, *xid, state, &context, limits, out, &mut long);
        });
        if let Some(text) = long {
            self.push_text(inner, text);
        }
        // Back-pressure limits the replies to reads. Without the exemption, the message after a long reply would close
        // the connection before its client could read anything.
        let len = inner.outbox.ready_bytes().saturating_sub(before);
        inner.outbox.exempt(len, inner.outbox_pause_bytes());
        if let ReadOutcome::Refused(limit, _) = answered {
            self.stats.limits.note(limit, self.peer.ip());
        }
        let mut error = None;
        if let ReadOutcome::Refused(_, code) | ReadOutcome::Failed(code) = answered {
            (answered, error) = (ReadOutcome::Whole(1), Some(code));
        }
        match answered {
            ReadOutcome::Whole(messages) => {
                self.count_sent(messages);
                let reply_bytes = inner.traffic.bytes - counted_bytes;
                self.count_answer(
                    inner,
                    &Answered { path: read.path(), request_bytes: *bytes, reply_bytes, error },
                );
                let took = received.elapsed();
                self.stats.reads.record(took);
                let uptime = self.stats.uptime_at(*received) + took;
                inner.activity.answered(operation, *xid, state.last_zxid(), uptime, took);
            }
            ReadOutcome::Part(messages) => self.count_sent(messages),
            ReadOutcome::TooLong | ReadOutcome::Refused(..) | ReadOutcome::Failed(_) => {}
            ReadOutcome::WatchesLost => {
                self.count_sent(1);
                return self.close_at(inner, Limit::Watches, CloseReason::Watches);
            }
            ReadOutcome::BatchTooLong => {
                return self.close_at(inner, Limit::BatchReply, CloseReason::LongReply);
            }
        }
        answered
    }

    /// Ends the connection after the answers that are queued.
    fn close_at(&self, inner: &mut Inner, limit: Limit, reason: CloseReason) -> ReadOutcome {
        self.stats.limits.note(limit, self.peer.ip());
        inner.trace.record_cause(Cause::Member(reason));
        inner.end(CloseStage::Flushing, &self.signals, &self.stats);
        ReadOutcome::Whole(0)
    }
}
