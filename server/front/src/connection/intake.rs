//! Accepts the requests of a connection: checks that there is room for another one, and then answers it at once, or
//! queues it after the earlier ones. A write is proposed and queued under one lock, so both have the same order.

use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use zke_consensus::{AsyncRuntime, MemberHandle};
use zke_tree::{CheckedLists, Command, State, WriteOp};
use zke_wire::Id;

use super::signals::Signal;
use super::{
    Arrival, AttachedSession, Blocked, CloseStage, Connection, DeferredReply, Inner, MAX_OUTSTANDING,
    ProposedWrite, Watches,
};
use crate::admission::limits::Resource;
use crate::admission::pool::Reservation;
use crate::admission::write_cost::{counted_bytes, extra_bytes_of_close, extra_bytes_of_write};
use crate::auth::identity;
use crate::connection::pending::Pending;
use crate::connection::reads::{self, ReplyLimits};
use crate::relay;
use crate::requests::Read;
use crate::telemetry::limit_log::Limit;

/// Methods for the reader task.
impl Connection {
    /// Waits until another request may be read from the socket. Returns false if the connection is closing.
    pub async fn has_room(&self, outstanding_max: Option<NonZeroU32>) -> bool {
        self.until(|inner| self.room(inner, outstanding_max)).await
    }

    /// Like `has_room`, but returns `None` instead of waiting.
    pub fn has_room_now(&self, outstanding_max: Option<NonZeroU32>) -> Option<bool> {
        self.room(&self.inner.lock(), outstanding_max)
    }

    /// Checks for room for another request. `outstanding_max` is for all connections together. A connection without
    /// pending requests may always send one, so that each connection makes progress and is woken by its own answers.
    fn room(&self, inner: &Inner, outstanding_max: Option<NonZeroU32>) -> Option<bool> {
        #[cfg(feature = "fault")]
        if zke_tree::fault::is_on("no-back-pressure") {
            return Some(true);
        }
        let room = inner.fifo.len() < MAX_OUTSTANDING
            && inner.outbox.len() < inner.outbox_pause_bytes()
            && (inner.fifo.is_empty() || !self.has_too_many_requests(inner, outstanding_max));
        inner.room_unless_closing(room)
    }

    /// Whether a further request would wait for `outstanding_max` or for the pool of requests.
    pub(crate) fn is_throttled(&self, outstanding_max: Option<NonZeroU32>) -> bool {
        self.has_too_many_requests(&self.inner.lock(), outstanding_max)
    }

    fn has_too_many_requests(&self, inner: &Inner, outstanding_max: Option<NonZeroU32>) -> bool {
        outstanding_max.is_some_and(|max| self.stats.outstanding.get() >= max.get().into())
            || !inner.requests.share().has_room(inner.requests.bytes())
    }

    /// Waits until a write may be proposed. Returns false if the connection is closing.
    pub async fn takes_writes(&self) -> bool {
        self.until(|inner| inner.room_unless_closing(inner.fifo.takes_writes())).await
    }

    /// Waits until the account has room for a write of `bytes`.
    pub async fn reserve(&self, bytes: usize) -> Reservation {
        self.share(Resource::Writes).reserve(bytes).await
    }

    /// Proposes a write, or the end of the session if `op` is `None`. `reserved` is the result of
    /// [`reserve`](Self::reserve), if the write had to wait for it.
    ///
    /// # Errors
    /// [`Blocked`]; the request is not queued then.
    pub fn propose<R: AsyncRuntime>(
        self: &Arc<Self>,
        mut arrival: Arrival,
        mut op: Option<WriteOp>,
        reserved: Option<Reservation>,
        pending: &Pending,
        member: &MemberHandle<R>,
    ) -> Result<(), Blocked> {
        let mut lists = CheckedLists::default();
        let extra_bytes = if let Some(op) = &mut op {
            // Apply hashes the expanded lists, which can be a thousand times as long as the request.
            lists = self.with_identities(|identities| op.empty_invalid_lists(identities));
            arrival.bytes += lists.expanded_bytes;
            extra_bytes_of_write(op)
        } else {
            let session = self.session();
            member.state().read().session(session).map_or(0, extra_bytes_of_close)
        };
        let mut inner = self.inner.lock();
        let Some(AttachedSession { id: session, epoch: attach_epoch, .. }) = inner.session else {
            return Err(Blocked::Over);
        };
        if inner.ending > CloseStage::Open {
            return Err(Blocked::Over);
        }
        // The apply thread can postpone a read whenever this lock is free, so the caller cannot check this.
        if !inner.fifo.takes_writes() {
            return Err(Blocked::Reads);
        }
        let closes = op.is_none();
        let identities = inner.identities.as_slice();
        let known = inner.identities_in_log;
        // Identities are only ever added, so their number tells which ones are new.
        let added = &identities[known.map_or(identities.len(), usize::from)..];
        let added_bytes = identity::bytes(added);
        // Snapshots have limited room for identities. Beyond that, each write carries them.
        let are_stored = known.is_some()
            && (added.is_empty()
                || self.stats.identities_bytes.get() + added_bytes <= member.identities_bytes_max());
        let mut identify = None;
        let command = match op {
            None => Command::CloseSession { session, attach_epoch },
            Some(op) => {
                if are_stored {
                    identify = (!added.is_empty()).then(|| Command::Identify {
                        session,
                        attach_epoch,
                        identities: identities.to_vec(),
                    });
                    Command::Write { session, attach_epoch, op }
                } else {
                    // Otherwise a few connections could fill the backlog with short writes.
                    arrival.bytes += identity::bytes(identities) as usize;
                    Command::Client { session, attach_epoch, identities: identities.to_vec(), op }
                }
            }
        };
        // There are at most 64 identities.
        let identified = identify.as_ref().map(|_| identities.len() as u8);
        let share = inner.account.share(Resource::Writes);
        let bytes =
            counted_bytes(arrival.bytes, extra_bytes, inner.fifo.len(), share.pool().size().allowance);
        // A session can get more ephemeral nodes while its close waits.
        let reserved = Some(reserved.unwrap_or_default()).filter(|reserved| reserved.bytes() >= bytes);
        let reserved = reserved.or_else(|| share.try_reserve(bytes));
        let reservation = reserved.ok_or(Blocked::Share { bytes })?;
        pending.propose(member, self, identify, command, reservation)?;
        if lists.is_too_large {
            self.stats.limits.note(Limit::AclSize, self.peer.ip());
        }
        if identified.is_some() {
            inner.identities_in_log = identified;
            self.stats.identities_bytes.add(added_bytes);
        }
        inner.fifo.push_write(ProposedWrite { arrival, closes });
        inner.waits(arrival, &self.stats);
        Ok(())
    }

    /// Calls `check` with the identities of the client. They stay current, because only the reader task adds any.
    fn with_identities<T>(&self, check: impl FnOnce(&[Id]) -> T) -> T {
        // The ACLs of a long request take milliseconds, and the apply thread needs the lock for each event.
        let identities = self.inner.lock().identities.clone();
        check(identities.as_slice())
    }

    /// Waits until the change of the ensemble that was just proposed is applied. Returns the session's timeout if the
    /// answer is held back until [`release`](Self::release), or `None` if there is nothing to wait for.
    pub async fn changed_ensemble(&self) -> Option<Duration> {
        self.until(|inner| match (&inner.held, inner.session) {
            (Some(_), Some(session)) => {
                Some(u64::try_from(session.timeout_ms).ok().map(Duration::from_millis))
            }
            _ => (inner.fifo.is_empty() || inner.ending > CloseStage::Open).then_some(None),
        })
        .await
    }

    /// Waits until no further answer can be queued.
    pub async fn last_answer_queued(&self) {
        self.until(|inner| (inner.ending >= CloseStage::Flushing).then_some(())).await;
    }

    /// Sends the answer that was held back.
    pub fn release(&self) {
        let mut inner = self.inner.lock();
        if let Some(held) = inner.held.take() {
            let DeferredReply { xid, zxid, response } = *held;
            self.push(&mut inner, 1, |_, out| response.encode(xid, zxid, out));
        }
    }

    /// Answers a request from `state`, now or after the session's earlier writes.
    pub fn read(&self, arrival: Arrival, read: Read, state: &State, watches: &Watches) {
        let mut inner = self.inner.lock();
        let mut asked = inner.pending_read(arrival, read);
        if inner.ending >= CloseStage::Flushing {
            return;
        }
        let is_first = inner.fifo.is_empty();
        if is_first && inner.is_cheap_here(&asked.read) {
            self.answer(&mut inner, &mut asked, state, watches, ReplyLimits::of(usize::MAX));
            return;
        }
        let cost = if is_first {
            reads::cost_at_once(&asked.read, state)
        } else if inner.fifo.has_writes() {
            reads::cost_after_write(&asked.read, state)
        } else {
            reads::cost(&asked.read, state)
        };
        inner.fifo.push_read(asked, cost);
        inner.waits(arrival, &self.stats);
        if is_first {
            self.answer_ready(&mut inner, state, watches);
        }
    }

    /// Queues a sync. Returns the number of the read barrier that it needs, or `None` if the connection is ending.
    pub fn sync(&self, arrival: Arrival, path: String) -> Option<u64> {
        let mut inner = self.inner.lock();
        if inner.ending >= CloseStage::Flushing {
            return None;
        }
        inner.waits(arrival, &self.stats);
        let asked = inner.pending_read(arrival, Read::Sync { path });
        Some(inner.fifo.push_sync(asked))
    }

    /// Wakes the writers of connections for which something was queued, or that have begun to end.
    pub fn wake_writers(connections: &[Arc<Connection>]) {
        match connections {
            // A relay would save nothing, and the connection would run after the others of its thread.
            [only] => only.signals.raise(Signal::Output),
            all => relay::wake_all(
                all.iter().filter_map(|one| Some((&one.relay, one.signals.raise_later(Signal::Output)?))),
            ),
        }
    }

    /// Like `wake_writers`, for a part of the connection's own task that runs before the writer. Waking a task that is
    /// already running would cause a needless extra poll.
    pub fn output_follows(&self) {
        self.signals.set(Signal::Output);
    }

    pub(super) async fn until<T>(&self, mut found: impl FnMut(&mut Inner) -> Option<T>) -> T {
        loop {
            {
                let mut inner = self.inner.lock();
                if let Some(found) = found(&mut inner) {
                    inner.reader_waits = false;
                    return found;
                }
                inner.reader_waits = true;
            }
            // The reader may be waiting for the queued bytes to be written.
            self.output_follows();
            self.signals.take(Signal::Progress).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::connection::Access;

    #[test]
    fn acls_are_checked_without_the_lock_that_events_need() {
        let connection = Connection::lone(Access::Full);
        connection.with_identities(|identities| {
            assert_eq!(identities, [Id::new("ip", "127.0.0.1")]);
            assert!(!connection.inner.is_locked());
        });
    }
}
