//! Reads the requests of one client, and answers, queues or proposes each of them in the order of arrival. While a
//! request waits, no later request is handled. This module never writes to the socket.

use std::cell::RefCell;
use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Poll, ready};
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt as _, ReadBuf};
use zke_admin::turn::end_turn;
use zke_consensus::AsyncRuntime;
use zke_tree::WriteOp;
use zke_wire::{CreateMode, ErrorCode};

use super::{FLUSH_TIMEOUT, count_received};
use crate::clients::Clients;
use crate::connection::{Arrival, Blocked, CloseStage, Connection};
use crate::endings::{Cause, CloseReason};
use crate::identity::AuthError;
use crate::options::Options;
use crate::partial_request::PartialRequest;
use crate::read_ahead::{AHEAD_MAX_BYTES, ReadAhead};
use crate::read_buffer::release_buffer;
use crate::refusal_log::Reason;
use crate::requests::{self, Action, Read};
use crate::stats::Stats;
use crate::write_shares::Reservation;

/// The initial and the maximum size of a read while a request is incomplete. The size grows for a client that sends a
/// lot.
const READ_MIN_BYTES: usize = 2 << 10;
const READ_MAX_BYTES: usize = 64 << 10;

/// The bytes of requests after which the other clients of the thread get a turn. tokio alone would allow 128 reads, which
/// can contain seconds of work.
const TURN_BYTES: usize = 64 << 10;
/// The minimum that a request counts in a turn, because its work can be much more than its length.
const REQUEST_MIN_BYTES: usize = 256;

/// Why the reader stopped.
enum Stop {
    /// The peer has disconnected or has sent an invalid request. No further answers are sent.
    HungUp,
    /// No further request is read. Queued answers are still written.
    NoMore,
    /// The end of the session was proposed. Its answer is not queued yet.
    Closing,
}

/// Reads requests until the connection cannot accept another one. Then returns at once if the peer has disconnected,
/// otherwise after the writer has had time to send the last answers.
pub(super) async fn read<R: AsyncRuntime>(
    clients: &Clients<R>,
    connection: &Arc<Connection>,
    from: &mut (impl AsyncRead + Unpin + Send),
    buffer: &mut BytesMut,
    is_attached: bool,
) {
    let stop = if is_attached { requests(clients, connection, from, buffer).await } else { Stop::NoMore };
    match stop {
        Stop::HungUp => return,
        Stop::NoMore => {}
        Stop::Closing => Box::pin(wait_for_close::<R>(connection)).await,
    }
    connection.output_follows();
    R::sleep(FLUSH_TIMEOUT).await;
}

async fn requests<R: AsyncRuntime>(
    clients: &Clients<R>,
    connection: &Arc<Connection>,
    from: &mut (impl AsyncRead + Unpin + Send),
    buffer: &mut BytesMut,
) -> Stop {
    let mut want = READ_MIN_BYTES;
    let mut partial_request = PartialRequest::<R>::new(&clients.stats);
    let mut ahead = ReadAhead::default();
    // An upper bound of the buffer's allocation. Its capacity does not include the frames that were taken from it.
    let mut buffer_bytes = 0;
    let mut turn_bytes = 0;
    loop {
        buffer_bytes = buffer.capacity().max(buffer_bytes);
        let received = Instant::now();
        let mut frames = 0;
        loop {
            match clients.frames.next(buffer) {
                Ok(Some(frame)) => {
                    frames += 1;
                    turn_bytes += frame.len().max(REQUEST_MIN_BYTES);
                    let stop = match handle(clients, connection, frame.clone(), buffer_bytes, received, None)
                    {
                        Ok(stop) => stop,
                        Err(wait) => {
                            let handled =
                                wait_and_handle(wait, clients, connection, frame, buffer_bytes, received);
                            let touch = || clients.hub.touch(connection);
                            let stop =
                                Box::pin(ahead.during(connection.hold_back(handled), from, touch)).await;
                            // Keep the session alive: handling the buffered requests can take longer than its timeout,
                            // and the pings may follow more requests than are read ahead.
                            clients.hub.touch(connection);
                            stop
                        }
                    };
                    if let Some(stop) = stop {
                        return stop;
                    }
                    // A long request uses up several turns.
                    while turn_bytes >= TURN_BYTES {
                        turn_bytes -= TURN_BYTES;
                        connection.output_follows();
                        end_turn().await;
                    }
                }
                Ok(None) => break,
                Err(error) => {
                    clients.refusal_log.log(Some(connection.peer().ip()), &error.into());
                    connection.record_cause(Cause::Member(CloseReason::TooLong));
                    return Stop::HungUp;
                }
            }
        }
        if frames > 0 {
            count_received(clients, connection, frames);
            clients.hub.touch(connection);
            connection.output_follows();
        }
        if buffer.is_empty() {
            // Frees the memory of earlier requests, once they are answered.
            (*buffer, buffer_bytes) = (BytesMut::new(), 0);
        }
        partial_request.set(buffer, frames > 0);
        if !partial_request.has_room().await {
            return too_slow(&clients.stats, connection);
        }
        let received = {
            let received = pin!(receive(from, &mut ahead, buffer, want));
            let stopped = pin!(connection.reading_stopped());
            let overdue = pin!(partial_request.overdue());
            tokio::select! {
                biased;
                received = received => received,
                () = stopped => {
                    connection.end(CloseStage::Draining);
                    return Stop::NoMore;
                }
                () = overdue => return too_slow(&clients.stats, connection),
            }
        };
        match received {
            Ok(Received { bytes: 0, .. }) | Err(_) => {
                connection.record_cause(Cause::Client);
                return Stop::HungUp;
            }
            Ok(Received { bytes, room }) => {
                connection.record_received(clients.uptime());
                clients.stats.bytes_received.add(bytes as u64);
                // A full buffer means that more bytes are waiting, so use larger reads.
                want = if bytes == room { (room * 2).min(READ_MAX_BYTES) } else { READ_MIN_BYTES };
            }
        }
    }
}

/// The result of one read.
struct Received {
    bytes: usize,
    /// The number of bytes for which there was room.
    room: usize,
}

thread_local! {
    /// A shared buffer for the first bytes from a client, which may arrive at any time. So a silent client
    /// needs no buffer.
    static ARRIVED: RefCell<Box<[u8]>> = RefCell::new(vec![0; READ_MAX_BYTES].into());
}

/// Waits for bytes and appends them to `buffer`. If `buffer` holds an incomplete request, reads about `want` bytes
/// directly into it.
async fn receive(
    from: &mut (impl AsyncRead + Unpin + Send),
    ahead: &mut ReadAhead,
    buffer: &mut BytesMut,
    want: usize,
) -> io::Result<Received> {
    if let Some(bytes) = ahead.take() {
        buffer.extend_from_slice(&bytes);
        return Ok(Received { bytes: bytes.len(), room: AHEAD_MAX_BYTES });
    }
    if !buffer.is_empty() {
        buffer.reserve(want);
        let room = buffer.capacity() - buffer.len();
        return from.read_buf(buffer).await.map(|bytes| Received { bytes, room });
    }
    poll_fn(|context| {
        ARRIVED.with_borrow_mut(|arrived| {
            let room = arrived.len();
            let mut arrived = ReadBuf::new(arrived);
            ready!(Pin::new(&mut *from).poll_read(context, &mut arrived))?;
            *buffer = BytesMut::from(arrived.filled());
            Poll::Ready(Ok(Received { bytes: buffer.len(), room }))
        })
    })
    .await
}

fn too_slow(stats: &Stats, connection: &Connection) -> Stop {
    stats.large_requests_rejected.add(1);
    connection.record_cause(Cause::Member(CloseReason::PartialRequest));
    tracing::warn!(
        peer = %connection.peer(),
        "closing a connection: a long request is incomplete, and the memory limit for incomplete requests is reached"
    );
    Stop::HungUp
}

/// The condition that must be met before a request can be handled.
enum Wait {
    /// There must be room for the request or its answer.
    Room,
    /// Earlier reads must be answered, because the request is a write.
    Reads,
    /// There must be room in the backlog of the ensemble.
    Backlog,
    /// There must be room for a write of this length in the share of the client's address.
    Share { bytes: u32 },
    /// The ensemble change that the request has proposed must be complete.
    Ensemble,
}

/// Waits, and then handles the request. This is rare, so decoding the request again costs less than copying every
/// request in advance.
async fn wait_and_handle<R: AsyncRuntime>(
    mut wait: Wait,
    clients: &Clients<R>,
    connection: &Arc<Connection>,
    frame: Bytes,
    buffer_bytes: usize,
    received: Instant,
) -> Option<Stop> {
    loop {
        // A reservation is not kept during another wait, whose length may depend on the client.
        let mut reserved = None;
        let goes_on = match wait {
            Wait::Room => {
                if connection.is_server_full(clients.options.outstanding_max) {
                    clients.stats.throttle_waits.add(1);
                }
                connection.has_room(clients.options.outstanding_max).await
            }
            Wait::Reads => connection.takes_writes().await,
            Wait::Backlog => {
                clients.stats.throttle_waits.add(1);
                connection.output_follows();
                clients.member.room().await;
                true
            }
            Wait::Share { bytes } => {
                clients.stats.throttle_waits.add(1);
                connection.output_follows();
                reserved = Some(connection.reserve(bytes).await);
                true
            }
            Wait::Ensemble => {
                wait_for_ensemble(clients, connection).await;
                return None;
            }
        };
        if !goes_on {
            return Some(Stop::NoMore);
        }
        match handle(clients, connection, frame.clone(), buffer_bytes, received, reserved) {
            Ok(stop) => return stop,
            Err(again) => wait = again,
        }
    }
}

/// Answers one request, or queues it after the earlier requests.
///
/// # Errors
/// [`Wait`], if that is not possible now.
fn handle<R: AsyncRuntime>(
    clients: &Clients<R>,
    connection: &Arc<Connection>,
    frame: Bytes,
    buffer_bytes: usize,
    received: Instant,
    reserved: Option<Reservation>,
) -> Result<Option<Stop>, Wait> {
    if !connection.has_room_now(clients.options.outstanding_max).ok_or(Wait::Room)? {
        return Ok(Some(Stop::NoMore));
    }
    let bytes = frame.len();
    let Ok((xid, action)) = requests::decode(frame) else {
        connection.record_cause(Cause::Member(CloseReason::Invalid));
        return Ok(Some(Stop::HungUp));
    };
    let arrival = Arrival { xid, received, bytes };
    let required = &clients.options.required_schemes;
    let presents = matches!(action, Action::Auth { .. } | Action::Sasl { .. });
    if !required.is_empty() && !presents && !connection.check_authenticated(xid, required) {
        clients.refusal_log.log(Some(connection.peer().ip()), &Reason::Anonymous);
        clients.stats.auth_failures.add(1);
        return Ok(Some(Stop::NoMore));
    }
    clients.busy_paths.note(&action);
    let op = match read_only(connection, served(&clients.options, action)) {
        Action::Read(Read::Close) => {
            let state = clients.member.state().read();
            connection.close_read_only(arrival, &state, &clients.hub.watches);
            return Ok(Some(Stop::NoMore));
        }
        Action::Read(read) => {
            let state = clients.member.state().read();
            if !clients.may_read(connection) {
                return Ok(Some(Stop::HungUp));
            }
            connection.read(arrival, read, &state, &clients.hub.watches);
            return Ok(None);
        }
        Action::Sync { path } => {
            let Some(barrier) = connection.sync(arrival, path) else { return Ok(Some(Stop::NoMore)) };
            clients.barriers.ask(connection, barrier);
            return Ok(None);
        }
        Action::Auth { scheme, auth } => return Ok(authenticate(clients, connection, xid, &scheme, &auth)),
        Action::Sasl { token } => return Ok(sasl(clients, connection, xid, &token)),
        Action::Foreign => {
            let refused = Read::Refused(ErrorCode::Unimplemented);
            let state = clients.member.state().read();
            connection.read(arrival, refused, &state, &clients.hub.watches);
            drop(state);
            clients.refusal_log.log(Some(connection.peer().ip()), &Reason::Foreign);
            connection.record_cause(Cause::Member(CloseReason::Invalid));
            connection.end(CloseStage::Draining);
            return Ok(Some(Stop::NoMore));
        }
        Action::Write(mut op) => {
            release_buffer(&mut op, bytes, buffer_bytes);
            empty_unserved_lists(&mut op, &|scheme| {
                scheme != "world" && clients.auth_config().lacks_scheme(scheme)
            });
            Some(op)
        }
        Action::Close => None,
    };
    let last = op.is_none();
    let changes_ensemble = matches!(op, Some(WriteOp::Reconfig(_)));
    match connection.propose(arrival, op, reserved, &clients.hub.pending, &clients.member) {
        Ok(()) if changes_ensemble => Err(Wait::Ensemble),
        Ok(()) => Ok(last.then_some(Stop::Closing)),
        Err(Blocked::Over) => Ok(Some(Stop::NoMore)),
        Err(Blocked::Reads) => Err(Wait::Reads),
        Err(Blocked::Busy) => Err(Wait::Backlog),
        Err(Blocked::Share { bytes }) => Err(Wait::Share { bytes }),
    }
}

/// Waits until the answer to a close is queued. The wait is limited to the session's timeout, because the socket is not
/// read meanwhile, so a client that has disconnected is not noticed.
async fn wait_for_close<R: AsyncRuntime>(connection: &Connection) {
    let (_, session) = connection.activity();
    let timeout_ms = session.map_or(0, |(_, timeout_ms)| timeout_ms.unsigned_abs());
    tokio::select! {
        biased;
        () = connection.last_answer_queued() => {}
        () = R::sleep(Duration::from_millis(timeout_ms.into())) => {}
    }
}

/// Holds back the answer to a reconfig until the membership matches it, so that a removed server can then be stopped.
/// The wait is limited, because a new server may not be running yet, and nothing else is read from this client
/// meanwhile.
async fn wait_for_ensemble<R: AsyncRuntime>(clients: &Clients<R>, connection: &Connection) {
    /// The longest time that a change of the membership may take.
    const WAIT_MAX: Duration = Duration::from_secs(10);
    if let Some(session_timeout) = connection.changed_ensemble().await {
        // Clients disconnect when they have received nothing for two thirds of the session timeout.
        let wait_max = WAIT_MAX.min(session_timeout / 2);
        tokio::select! {
            biased;
            () = clients.member.wait_for_membership(wait_max) => {}
            () = connection.reading_stopped() => {}
        }
        connection.release();
        connection.output_follows();
    }
}

/// Refuses the creation of node kinds that the configuration disables.
fn served(options: &Options, action: Action) -> Action {
    match action {
        Action::Write(op) => match refusal(options, &op) {
            Some(code) => Action::Read(Read::Refused(code)),
            None => Action::Write(op),
        },
        action => action,
    }
}

fn refusal(options: &Options, op: &WriteOp) -> Option<ErrorCode> {
    let is_ephemeral = |flags| CreateMode::from_flags(flags).is_ok_and(CreateMode::is_ephemeral);
    match op {
        WriteOp::CreateTtl { .. } if !options.ttl_nodes => Some(ErrorCode::Unimplemented),
        WriteOp::Create { flags, .. } if !options.ephemeral_nodes && is_ephemeral(*flags) => {
            Some(ErrorCode::EphemeralOnLocalSession)
        }
        WriteOp::Multi { ops } => ops.iter().find_map(|op| refusal(options, op)),
        _ => None,
    }
}

/// Empties access control lists that use a disabled scheme, because nobody could access such a node. An empty list is
/// then refused with InvalidACL, as ZooKeeper refuses a scheme without a provider.
fn empty_unserved_lists(op: &mut WriteOp, is_unserved: &dyn Fn(&str) -> bool) {
    match op {
        WriteOp::Create { acl, .. }
        | WriteOp::CreateContainer { acl, .. }
        | WriteOp::CreateTtl { acl, .. }
        | WriteOp::SetAcl { acl, .. }
            if acl.iter().any(|entry| is_unserved(&entry.id.scheme)) =>
        {
            acl.clear();
        }
        WriteOp::Multi { ops } => ops.iter_mut().for_each(|op| empty_unserved_lists(op, is_unserved)),
        _ => {}
    }
}

/// Replaces requests that would need the log, if the connection is for reads only.
fn read_only(connection: &Connection, action: Action) -> Action {
    match action {
        Action::Write(_) | Action::Sync { .. } if connection.is_read_only() => {
            Action::Read(Read::Refused(ErrorCode::NotReadOnly))
        }
        Action::Close if connection.is_read_only() => Action::Read(Read::Close),
        action => action,
    }
}

fn authenticate<R: AsyncRuntime>(
    clients: &Clients<R>,
    connection: &Connection,
    xid: i32,
    scheme: &str,
    auth: &Bytes,
) -> Option<Stop> {
    let auth_config = clients.auth_config();
    let error = if scheme == "key" && auth_config.has_key_scheme {
        let state = clients.member.state().read();
        if !clients.may_read(connection) {
            return Some(Stop::HungUp);
        }
        connection.authenticate_by_key(xid, auth, &state).err()?
    } else if let ("k8s", Some(tokens)) = (scheme, &auth_config.tokens) {
        connection.authenticate_by_token(xid, auth, tokens, &clients.member).err()?
    } else {
        connection.authenticate(xid, scheme, auth, &auth_config).err()?
    };
    if error == AuthError::OtherEnsemble {
        clients.stats.ensemble_auth_failures.add(1);
    }
    let may_stay = connection.is_open();
    let reason = if may_stay { Reason::IgnoredPassword } else { Reason::Credentials(error) };
    clients.refusal_log.log(Some(connection.peer().ip()), &reason);
    clients.stats.auth_failures.add(1);
    (!may_stay).then_some(Stop::NoMore)
}

fn sasl<R: AsyncRuntime>(
    clients: &Clients<R>,
    connection: &Connection,
    xid: i32,
    token: &[u8],
) -> Option<Stop> {
    let options = &clients.options;
    let refusal = if options.required_schemes.iter().any(|scheme| scheme == "sasl") {
        ErrorCode::SessionClosedRequireSaslAuth
    } else {
        ErrorCode::AuthFailed
    };
    let auth_config = clients.auth_config();
    let sasl = options.sasl.as_ref();
    let error = connection.sasl(xid, token, sasl, &auth_config, refusal, &clients.random).err()?;
    let may_stay = connection.is_open();
    let reason = if may_stay { Reason::NonFatalSasl(error) } else { Reason::Sasl(error) };
    clients.refusal_log.log(Some(connection.peer().ip()), &reason);
    clients.stats.auth_failures.add(1);
    (!may_stay).then_some(Stop::NoMore)
}
