//! One client's connection without its socket: the session, the pending requests, and the bytes that are to be sent.
//!
//! Three parties use it under one lock. The connection's thread reads requests, answers expensive reads and writes the
//! queued bytes. The apply thread queues results and watch events, with the answers to cheap reads after them. Read
//! barriers do the same for syncs. Locks are taken in the order state, connection, pending writes or watches. The
//! evaluation of a read holds the state's lock until the reply is queued. No lock is held across an await.
//!
//! Guarantees: replies have the order of the requests. Events of a change are queued before any reply that shows it.
//! Nothing is queued after the connection is cut. This module never uses the socket.

mod answers;
mod attach;
mod children_text;
mod credentials;
mod event_text;
mod evidence;
mod expensive;
mod outbox;
mod signals;
mod unsent;

use std::fmt;
use std::mem;
use std::net::SocketAddr;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use zke_consensus::{AsyncRuntime, Busy, MemberHandle};
use zke_tree::{Command, State, WatchTable, WriteOp};
use zke_wire::{ConnectRequest, Id, Response, SessionId, Zxid};

use crate::activity::Activity;
use crate::client_origin::ClientOrigin;
use crate::fifo::Fifo;
use crate::identity::{self, Identities};
use crate::pending::Pending;
use crate::reads;
use crate::requests::Read;
use crate::sasl::Exchange;
use crate::stats::{Counter, Stats};
use evidence::Trace;
use signals::{Signal, Signals};
use unsent::Unsent;

pub use children_text::ChildrenText;
pub use event_text::SharedEvents;
pub use expensive::NoRoom;
pub use outbox::Outbox;

/// Maximum number of pending requests of one connection. At this limit, the socket is not read. ZooKeeper has the same
/// limit for a whole server (globalOutstandingLimit), so no client that worked there is slowed down here.
pub const MAX_OUTSTANDING: usize = 1_000;
/// Limit on the bytes of pending requests of one connection: four requests of the maximum size. Above the limit, the
/// socket is not read. Otherwise each client could queue a gigabyte of requests while there is no leader.
const OUTSTANDING_MAX_BYTES: usize = 4 << 20;
/// Limit on the bytes of pending requests of all connections together. At this limit, each connection may have one
/// request. A disk that writes half a gigabyte per second needs 60 ms for them, so more would only add latency.
const ALL_OUTSTANDING_MAX_BYTES: u64 = 32 << 20;
/// The outbox size above which the socket is not read. This is enough to keep any network link busy until the writer
/// runs again. An expensive read is answered only when fewer bytes than this wait to be sent.
const OUTBOX_PAUSE_BYTES: usize = 256 << 10;

/// Identifies a connection within this process. An id is never used twice.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConnectionId(pub u64);

/// The requests that a connection may send.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    Full,
    /// Only reads, because this member has no quorum. Nothing about the session is written to the log.
    ReadOnly,
}

pub struct Connection {
    id: ConnectionId,
    peer: SocketAddr,
    encrypted: bool,
    access: Access,
    stats: Arc<Stats>,
    pub received: Counter,
    pub sent: Counter,
    /// Whether the client has sent anything since the last report to the leader.
    touched: AtomicBool,
    last_in_ms: AtomicU64,
    inner: Mutex<Inner>,
    signals: Signals,
}

struct Inner {
    ending: CloseStage,
    /// The client's request for a session, until it is answered.
    request: Option<Box<ConnectRequest>>,
    session: Option<AttachedSession>,
    identities: Identities,
    /// The number of identities that are stored in the replicated session. `None` while the ensemble is below apply
    /// level 2, because then each write has to contain all of them.
    identities_in_log: Option<u8>,
    /// The number of wrong passwords that were ignored.
    ignored_passwords: u8,
    sasl: Exchange,
    /// The answer to a reconfig, held back until the ensemble has changed.
    held: Option<Box<DeferredReply>>,
    /// Whether an answer was ever held back.
    has_changed_ensemble: bool,
    fifo: Fifo<ProposedWrite, PendingRead>,
    /// Size of the requests in `fifo`.
    outstanding_bytes: usize,
    outbox: Unsent,
    /// Bytes in `outbox` that are for this client alone, and bytes that the writer has taken and not sent yet.
    unwritten_bytes: usize,
    /// When the socket last accepted bytes from the writer. `None` if the writer has no pending bytes.
    writing_since: Option<Duration>,
    /// Whether the writer was woken, or is about to be, and has not taken the outbox since.
    woken: bool,
    reader_waits: bool,
    /// Whether the last attempt to answer an expensive read failed for lack of memory.
    waits_for_room: bool,
    /// The uptime since which the client has had unwritten bytes without interruption.
    unwritten_since: Option<Duration>,
    activity: Activity,
    trace: Trace,
}

/// The stages in which a connection ends. A connection never returns to an earlier stage.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum CloseStage {
    Open,
    /// The connection accepts no further requests, and ends when the pending ones are answered. Only the reader may
    /// begin this stage, since it may hold requests that it has read and not queued yet.
    Draining,
    /// The connection ends when the queued bytes are written.
    Flushing,
    /// The connection ends at once. Pending requests and queued bytes are dropped.
    Cut,
}

/// The session of this connection.
#[derive(Debug, Clone, Copy)]
struct AttachedSession {
    id: SessionId,
    epoch: u32,
    /// Whether the session existed before this connection.
    is_resumed: bool,
    timeout_ms: i32,
}

/// The number, time and size of a request that has arrived.
#[derive(Debug, Clone, Copy)]
pub struct Arrival {
    pub xid: i32,
    pub received: Instant,
    /// The length of the request frame.
    pub bytes: usize,
}

#[derive(Debug)]
struct ProposedWrite {
    arrival: Arrival,
    closes: bool,
}

#[derive(Debug)]
struct PendingRead {
    arrival: Arrival,
    read: Read,
    /// The number of identities at the arrival. As in ZooKeeper, identities that are added later do not count.
    num_identities: usize,
}

#[derive(Debug)]
struct DeferredReply {
    xid: i32,
    zxid: Zxid,
    response: Response,
}

/// Why a write was not proposed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Blocked {
    /// The ensemble's backlog is full: wait for room, then try again.
    Busy,
    /// Earlier reads must be answered first: wait for [`Connection::takes_writes`], then try again.
    Reads,
    /// The connection is closing and refuses further requests.
    Over,
}

impl From<Busy> for Blocked {
    fn from(_: Busy) -> Self {
        Self::Busy
    }
}

impl Connection {
    pub fn new(id: ConnectionId, client_origin: &ClientOrigin, access: Access, stats: Arc<Stats>) -> Self {
        Self {
            id,
            peer: client_origin.peer,
            encrypted: client_origin.encrypted,
            access,
            stats,
            received: Counter::default(),
            sent: Counter::default(),
            touched: AtomicBool::new(false),
            last_in_ms: AtomicU64::new(0),
            inner: Mutex::new(Inner {
                ending: CloseStage::Open,
                request: None,
                session: None,
                identities: Identities::of(client_origin.peer.ip()),
                identities_in_log: None,
                ignored_passwords: 0,
                sasl: Exchange::default(),
                held: None,
                has_changed_ensemble: false,
                fifo: Fifo::default(),
                outstanding_bytes: 0,
                outbox: Unsent::default(),
                unwritten_bytes: 0,
                writing_since: None,
                woken: false,
                reader_waits: false,
                waits_for_room: false,
                unwritten_since: None,
                activity: Activity::begin(),
                trace: Trace::default(),
            }),
            signals: Signals::default(),
        }
    }

    pub fn id(&self) -> ConnectionId {
        self.id
    }

    pub fn peer(&self) -> SocketAddr {
        self.peer
    }

    /// Whether the client uses TLS.
    pub fn is_encrypted(&self) -> bool {
        self.encrypted
    }

    pub fn is_read_only(&self) -> bool {
        self.access == Access::ReadOnly
    }

    /// Returns the session, or [`SessionId::NONE`] before there is one.
    pub fn session(&self) -> SessionId {
        self.inner.lock().session.map_or(SessionId::NONE, |attached| attached.id)
    }

    /// Returns the identities that the client has proved.
    pub fn identities(&self) -> Vec<Id> {
        self.inner.lock().identities.as_slice().to_vec()
    }

    /// Returns the number of requests that wait for an answer.
    pub fn outstanding(&self) -> usize {
        self.inner.lock().fifo.len()
    }

    /// Returns the latest request with its latencies, and the session with its timeout, if there is one.
    pub fn activity(&self) -> (Activity, Option<(SessionId, i32)>) {
        let inner = self.inner.lock();
        (inner.activity, inner.session.map(|attached| (attached.id, attached.timeout_ms)))
    }

    /// Resets the statistics that operators may reset.
    pub fn reset_stats(&self) {
        self.received.reset();
        self.sent.reset();
        self.inner.lock().activity.reset();
    }

    /// Moves the connection to the stage `ending`, unless it has already reached a later one.
    pub fn end(&self, ending: CloseStage) {
        self.inner.lock().end(ending, &self.signals, &self.stats);
        self.signals.raise(Signal::Output);
        self.signals.raise(Signal::Progress);
    }

    /// Cuts the connection because its session has ended or has moved to another connection. If this connection closed
    /// the session, its client still gets the answer.
    pub fn on_session_lost(&self) {
        let mut inner = self.inner.lock();
        if inner.ending < CloseStage::Flushing {
            inner.end(CloseStage::Cut, &self.signals, &self.stats);
        }
    }

    /// Cuts the connection because this member stops serving. A client whose reconfig may have caused that still gets
    /// its answer.
    pub fn on_serving_stopped(&self) {
        let inner = self.inner.lock();
        let is_answered = inner.has_changed_ensemble && inner.fifo.is_empty();
        drop(inner);
        if !is_answered {
            return self.end(CloseStage::Cut);
        }
        self.release();
        self.end(CloseStage::Flushing);
    }

    /// Whether the connection takes further requests.
    pub fn is_open(&self) -> bool {
        self.inner.lock().ending == CloseStage::Open
    }

    /// Returns once the connection is cut.
    pub fn cut(&self) -> impl Future<Output = ()> {
        self.signals.wait(Signal::Cut)
    }

    /// Signals the reader to stop reading from the socket and to begin draining.
    pub fn stop_reading(&self) {
        self.signals.raise(Signal::StopReading);
    }

    /// Returns once the reader was asked to stop.
    pub fn reading_stopped(&self) -> impl Future<Output = ()> {
        self.signals.wait(Signal::StopReading)
    }

    /// Records that the client has sent something. Returns true if this must be reported to the leader.
    pub fn touch(&self) -> bool {
        // This member does not keep the session of a read-only client alive, and there may be no leader to notify.
        !self.is_read_only() && !self.touched.swap(true, Relaxed)
    }

    /// Returns the session to report to the leader, if there is one. The next message of the client is
    /// recorded again.
    pub fn take_touch(&self) -> Option<SessionId> {
        self.touched.store(false, Relaxed);
        self.inner.lock().session.map(|attached| attached.id)
    }
}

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
        let full = self.is_server_full(outstanding_max);
        let room = inner.fifo.len() < MAX_OUTSTANDING
            && inner.outstanding_bytes < OUTSTANDING_MAX_BYTES
            && inner.outbox.len() < OUTBOX_PAUSE_BYTES.min(self.outbox_max_bytes())
            && (!full || inner.fifo.is_empty());
        inner.room_unless_closing(room)
    }

    /// Whether the pending requests of all connections together have reached a limit.
    pub(crate) fn is_server_full(&self, outstanding_max: Option<NonZeroU32>) -> bool {
        outstanding_max.is_some_and(|max| self.stats.outstanding.get() >= max.get().into())
            || self.stats.outstanding_bytes.get() >= ALL_OUTSTANDING_MAX_BYTES
    }

    /// Waits until a write may be proposed. Returns false if the connection is closing.
    pub async fn takes_writes(&self) -> bool {
        self.until(|inner| inner.room_unless_closing(inner.fifo.takes_writes())).await
    }

    /// Proposes a write, or the end of the session if `op` is `None`.
    ///
    /// # Errors
    /// [`Blocked`]; the request is not queued then.
    pub fn propose<R: AsyncRuntime>(
        self: &Arc<Self>,
        arrival: Arrival,
        op: Option<WriteOp>,
        pending: &Pending,
        member: &MemberHandle<R>,
    ) -> Result<(), Blocked> {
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
            Some(mut op) => {
                op.empty_invalid_lists(identities);
                if are_stored {
                    identify = (!added.is_empty()).then(|| Command::Identify {
                        session,
                        attach_epoch,
                        identities: identities.to_vec(),
                    });
                    Command::Write { session, attach_epoch, op }
                } else {
                    Command::Client { session, attach_epoch, identities: identities.to_vec(), op }
                }
            }
        };
        // There are at most 64 identities.
        let identified = identify.as_ref().map(|_| identities.len() as u8);
        pending.propose(member, self, identify, command)?;
        if identified.is_some() {
            inner.identities_in_log = identified;
            self.stats.identities_bytes.add(added_bytes);
        }
        inner.fifo.push_write(ProposedWrite { arrival, closes });
        inner.waits(arrival, &self.stats);
        Ok(())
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
        if is_first && self.is_cheap_here(&asked.read) {
            self.answer(&mut inner, &mut asked, state, watches, usize::MAX);
            return;
        }
        let cost = if inner.fifo.has_writes() {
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

    /// Wakes the writer after something was queued or the connection has begun to end.
    pub fn wake_writer(&self) {
        self.signals.raise(Signal::Output);
    }

    /// Like `wake_writer`, for a part of the connection's own task that runs before the writer. Waking a task that is
    /// already running would cause a needless extra poll.
    pub fn output_follows(&self) {
        self.signals.set(Signal::Output);
    }

    async fn until<T>(&self, mut found: impl FnMut(&mut Inner) -> Option<T>) -> T {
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

/// The watches of all connections of this process.
pub type Watches = Mutex<WatchTable<ConnectionId>>;

impl Inner {
    fn end(&mut self, ending: CloseStage, signals: &Signals, stats: &Stats) {
        self.ending = self.ending.max(ending);
        if self.ending == CloseStage::Cut {
            self.trace.has_unanswered |= !self.fifo.is_empty();
            stats.outstanding.sub(self.fifo.clear() as u64);
            stats.outstanding_bytes.sub(mem::take(&mut self.outstanding_bytes) as u64);
            self.outbox = Unsent::default();
            stats.unwritten_bytes.sub(mem::take(&mut self.unwritten_bytes) as u64);
            signals.raise(Signal::Cut);
        }
    }

    fn pending_read(&self, arrival: Arrival, read: Read) -> PendingRead {
        PendingRead { arrival, read, num_identities: self.identities.as_slice().len() }
    }

    fn waits(&mut self, arrival: Arrival, stats: &Stats) {
        self.outstanding_bytes += arrival.bytes;
        stats.outstanding.add(1);
        stats.outstanding_bytes.add(arrival.bytes as u64);
    }

    fn release_outstanding(&mut self, arrival: Arrival, stats: &Stats) {
        self.outstanding_bytes -= arrival.bytes;
        stats.outstanding.sub(1);
        stats.outstanding_bytes.sub(arrival.bytes as u64);
    }

    fn room_unless_closing(&self, room: bool) -> Option<bool> {
        if self.ending > CloseStage::Open { Some(false) } else { room.then_some(true) }
    }

    /// Wakes a waiting reader; returns whether the writer has to be woken too.
    fn wake(&mut self, signals: &Signals) -> bool {
        if self.reader_waits {
            signals.raise(Signal::Progress);
        }
        !mem::replace(&mut self.woken, true)
    }
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection").field("id", &self.id).field("peer", &self.peer).finish_non_exhaustive()
    }
}
