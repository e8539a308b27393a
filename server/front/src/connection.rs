//! One client's connection without its socket: the session, the pending requests, and the bytes that are to be sent.
//!
//! Three parties use it under one lock. The connection's thread reads requests, answers expensive reads and writes the
//! queued bytes. The apply thread queues results and watch events, with the answers to cheap reads after them. Read
//! barriers do the same for syncs. Locks are taken in the order state, connection, pending writes or watches. The
//! evaluation of a read holds the state's lock until the reply is queued. No lock is held across an await.
//!
//! Guarantees: replies have the order of the requests. Events of a change are queued before any reply that shows it.
//! Nothing is queued after the connection is cut. This module never uses the socket.

pub(crate) mod accounting;
mod answers;
mod attach;
mod children_text;
pub mod client_origin;
mod credentials;
mod data_text;
mod event_run;
mod event_text;
mod evidence;
mod expensive;
pub mod fifo;
mod intake;
mod outbox;
pub mod pending;
pub mod reads;
pub mod replies;
mod signals;
mod traffic;
mod unsent;

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use std::{fmt, mem};

use parking_lot::Mutex;
use tokio::sync::OwnedSemaphorePermit;
use zke_consensus::Busy;
use zke_tree::WatchTable;
use zke_wire::keeper::LongXids;
use zke_wire::{ConnectRequest, Id, Response, SessionId, Zxid};

use self::accounting::Transfer;
use self::client_origin::ClientOrigin;
use self::fifo::Fifo;
use crate::admission::account::{Account, UserAccount};
use crate::admission::limits::Resource;
use crate::admission::pool::Holding;
use crate::auth::identity::Identities;
use crate::auth::revocation::ClientCertificate;
use crate::auth::sasl::Exchange;
use crate::relay::Relay;
use crate::requests::Read;
use crate::telemetry::activity::Activity;
use crate::telemetry::stats::{Counter, Stats};
use crate::verdict::{Cause, CloseReason};
use evidence::Trace;
use signals::{Signal, Signals};
use traffic::Traffic;
use unsent::Unsent;

pub use children_text::ChildrenText;
pub use credentials::SaslInput;
pub use data_text::DataText;
pub use event_run::{Delivery, OpenBatch};
pub use event_text::{EventText, SharedEvents};
pub use expensive::NoRoom;
pub use outbox::Outbox;
pub use unsent::LongText;

/// Maximum number of pending requests of one connection. At this limit, the socket is not read. ZooKeeper has the same
/// limit for a whole server (globalOutstandingLimit), so no client that worked there is slowed down here.
pub const MAX_OUTSTANDING: usize = 1_000;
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
    certificate: Option<Arc<ClientCertificate>>,
    access: Access,
    user_account: UserAccount,
    stats: Arc<Stats>,
    pub received: Counter,
    pub sent: Counter,
    /// Whether the client has sent anything since the last report to the leader.
    touched: AtomicBool,
    /// Whether the client has read Keeper's feature flags.
    pub(crate) has_read_flags: AtomicBool,
    /// Set if the client has 64-bit xids.
    pub(crate) long_xids: OnceLock<Box<Mutex<LongXids>>>,
    last_in_ms: AtomicU64,
    inner: Mutex<Inner>,
    signals: Signals,
    pub(crate) relay: Arc<Relay>,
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
    account: Arc<Account>,
    /// The reserved bytes and the progress of a long request that is arriving.
    receiving: Option<Box<(usize, Transfer)>>,
    /// Size of the requests in `fifo`.
    requests: Holding,
    outbox: Unsent,
    /// Bytes in `outbox` that are for this client alone, and bytes that the writer has taken and not sent yet.
    replies: Holding,
    sending: Transfer,
    /// Whether the writer was woken, or is about to be, and has not taken the outbox since.
    woken: bool,
    reader_waits: bool,
    /// Whether the writer waits for the member's lease, so that the client cannot read.
    is_held_back: bool,
    /// The pool's turn for an answer without room, until that answer is sent.
    long_turn: Option<OwnedSemaphorePermit>,
    /// The room that was too small for the answer to the next expensive read, or 0 if that read does not wait.
    too_small_bytes: usize,
    activity: Activity,
    trace: Trace,
    traffic: Traffic,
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
    /// Whether the client has write access, but would also accept read-only mode.
    could_be_read_only: bool,
    timeout_ms: i32,
}

/// The number, time and size of a request that has arrived.
#[derive(Debug, Clone, Copy)]
pub struct Arrival {
    pub xid: i32,
    pub received: Instant,
    /// The length of the request frame, plus the identities that a proposed write carries or that replace `auth`.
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
    /// The account has too many pending writes: reserve these bytes, then try again.
    Share { bytes: usize },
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
    pub fn new(
        id: ConnectionId,
        client_origin: &ClientOrigin,
        access: Access,
        account: Arc<Account>,
        stats: Arc<Stats>,
    ) -> Self {
        Self {
            id,
            peer: client_origin.peer,
            encrypted: client_origin.encrypted,
            certificate: client_origin.certificate.clone(),
            access,
            user_account: Arc::clone(&client_origin.user_account),
            stats,
            received: Counter::default(),
            sent: Counter::default(),
            touched: AtomicBool::new(false),
            has_read_flags: AtomicBool::new(false),
            long_xids: OnceLock::new(),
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
                receiving: None,
                requests: Holding::new(account.share(Resource::Requests)),
                outbox: Unsent::default(),
                replies: Holding::new(account.share(Resource::Replies)),
                sending: Transfer::default(),
                woken: false,
                reader_waits: false,
                is_held_back: false,
                long_turn: None,
                too_small_bytes: 0,
                account,
                activity: Activity::begin(),
                trace: Trace::default(),
                traffic: Traffic::default(),
            }),
            signals: Signals::default(),
            relay: Arc::clone(&client_origin.relay),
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

    /// Returns the timeout of the session, or zero before there is one.
    pub(crate) fn session_timeout(&self) -> Duration {
        let timeout_ms = self.inner.lock().session.map_or(0, |attached| attached.timeout_ms.unsigned_abs());
        Duration::from_millis(timeout_ms.into())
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
        self.record_cause(Cause::NotServing);
        let inner = self.inner.lock();
        let is_answered = inner.has_changed_ensemble && inner.fifo.is_empty();
        drop(inner);
        if !is_answered {
            return self.end(CloseStage::Cut);
        }
        self.release();
        self.end(CloseStage::Flushing);
    }

    /// Counts the hold of this connection if it has ended in a disconnect.
    pub(crate) fn on_hold_ended(&self) {
        self.stats.hold_disconnects.add(self.is_ending().into());
    }

    pub(crate) fn could_be_read_only(&self) -> bool {
        self.inner.lock().session.is_some_and(|session| session.could_be_read_only)
    }

    /// Whether nothing more is queued for the client.
    pub(crate) fn is_ending(&self) -> bool {
        self.inner.lock().ending >= CloseStage::Flushing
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

    /// Closes the connection after the requests that were read are answered, because this member stops.
    pub(crate) fn close_for_shutdown(&self) {
        self.record_cause(Cause::Member(CloseReason::Shutdown));
        self.stop_reading();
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

    /// Records that the session was reported to the leader. The next message of the client is recorded again.
    pub fn clear_touch(&self) {
        self.touched.store(false, Relaxed);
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
            self.requests.set(0);
            self.outbox = Unsent::default();
            self.replies.set(0);
            self.long_turn = None;
            signals.raise(Signal::Cut);
        }
    }

    fn pending_read(&self, arrival: Arrival, read: Read) -> PendingRead {
        PendingRead { arrival, read, num_identities: self.identities.as_slice().len() }
    }

    fn waits(&mut self, arrival: Arrival, stats: &Stats) {
        self.requests.add(arrival.bytes);
        stats.outstanding.add(1);
    }

    fn release_outstanding(&mut self, arrival: Arrival, stats: &Stats) {
        self.requests.sub(arrival.bytes);
        stats.outstanding.sub(1);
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

#[cfg(test)]
impl Connection {
    /// Returns the only connection of a new process.
    fn lone(access: Access) -> Self {
        let origin = ClientOrigin::plain(([127, 0, 0, 1], 1).into(), Arc::default());
        let account = Arc::<crate::admission::account::Accounts>::default().open(origin.peer.ip(), None);
        Self::new(ConnectionId(1), &origin, access, account, Arc::default())
    }
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection").field("id", &self.id).field("peer", &self.peer).finish_non_exhaustive()
    }
}
