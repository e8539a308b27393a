//! The beginning of a connection: a four-letter word, or a session.
//!
//! A client that has seen a later zxid than this member is refused, but only after a short wait, so that a failover
//! does not send clients from server to server. The session's password is checked when the attach is applied. Another
//! connection of the session is cut only if the password is correct: every ephemeral node shows the id of its session,
//! so the id alone must not be enough for that.
//!
//! Refusing means closing without an answer, which makes clients try the next server. An answer of zeros means that the
//! session has ended, and only the log may decide that.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use subtle::ConstantTimeEq as _;
use tokio::io::{AsyncRead, AsyncReadExt as _};
use zke_consensus::{Activity, AsyncRuntime, Busy, MemberHandle};
use zke_tree::Command;
use zke_wire::{ConnectRequest, FirstBytes, FrameDecoder, SessionId};

use crate::auth::Random;
use crate::clients::Clients;
use crate::connection::{CloseStage, Connection};
use crate::telemetry::refusal_log::Reason;

/// The longest time that a client waits for this member to reach the last zxid that the client has seen. After that,
/// another member is the better choice. Clients allow each server at least this long to answer.
const CATCH_UP: Duration = Duration::from_secs(1);
/// The size of the first read: enough for a connect request, and for the requests that some clients send right after
/// it.
const FIRST_READ: usize = 512;
/// Maximum size of the first message. A connect request has about 50 bytes. The limit is low, so that a client without
/// a session cannot use much memory.
const FIRST_MESSAGE_MAX_BYTES: usize = 4 << 10;
/// The password of each session that begins in read-only mode. It shows that the ensemble does not have this session. Such
/// a session owns nothing, so it needs no secret.
const READ_ONLY_PASSWORD: [u8; 16] = *b"read-only client";

/// Reads until the first message is complete. Returns `None` if the peer disconnects or sends an invalid message. The
/// caller limits the time.
pub async fn first_bytes(from: &mut (impl AsyncRead + Unpin), buffer: &mut BytesMut) -> Option<FirstBytes> {
    let frames = FrameDecoder::new(FIRST_MESSAGE_MAX_BYTES);
    loop {
        if let Some(first) = frames.first(buffer).ok()? {
            return Some(first);
        }
        buffer.reserve(FIRST_READ);
        if from.read_buf(buffer).await.ok()? == 0 {
            return None;
        }
    }
}

/// Returns when a client without a session has disconnected. Its early requests are added to `buffer`. If they exceed
/// the size of a first message, reading stops, and the call never returns.
pub(super) async fn disconnected(from: &mut (impl AsyncRead + Unpin), buffer: &mut BytesMut) {
    while buffer.len() < FIRST_MESSAGE_MAX_BYTES {
        if !matches!(from.read_buf(buffer).await, Ok(1..)) {
            return;
        }
    }
    std::future::pending().await
}

/// Attaches `connection` to the session that its client asks for. Returns false if it gets no session. In that case,
/// any answer is already queued.
pub async fn attach<R: AsyncRuntime>(
    clients: &Clients<R>,
    connection: &Arc<Connection>,
    request: ConnectRequest,
) -> bool {
    clients.stats.connection_requests.add(1);
    if request.session_id != SessionId::NONE {
        clients.stats.revalidations.add(1);
    }
    match R::timeout(clients.options.sessionless_timeout, begin(clients, connection, request)).await {
        Ok(attached) => attached,
        Err(_) => {
            clients.stats.sessionless_expired.add(1);
            connection.end(CloseStage::Cut);
            false
        }
    }
}

async fn begin<R: AsyncRuntime>(
    clients: &Clients<R>,
    connection: &Arc<Connection>,
    request: ConnectRequest,
) -> bool {
    // This comes first, so that the attempt neither renews the session nor shows that it has expired.
    if clients.hub.refuses(request.session_id) {
        connection.end(CloseStage::Cut);
        return false;
    }
    if !caught_up(clients, &request).await {
        let reason = Reason::Behind { seen: request.last_zxid_seen };
        clients.refusal_log.log(Some(connection.peer().ip()), &reason);
        connection.end(CloseStage::Cut);
        return false;
    }
    if connection.is_read_only() {
        return begin_read_only(clients, connection, &request);
    }
    tokio::select! {
        biased;
        never = renew_during_attach(clients, connection, &request) => match never {},
        is_attached = propose_attach(clients, connection, &request) => is_attached,
    }
}

/// Renews the requested session, because its attach waits as long as writes are stalled, which can be longer than the
/// session timeout. For a client that still has to log in, it does so only if such a stall delays the login, and
/// the leader ignores that after a refused one.
async fn renew_during_attach<R: AsyncRuntime>(
    clients: &Clients<R>,
    connection: &Connection,
    request: &ConnectRequest,
) -> Infallible {
    if let Some((session, _)) = known_session(clients, request) {
        let mut activity = Activity::Active;
        if clients.hub.awaits_login(connection) {
            activity = Activity::Reconnecting;
            // This time and the next report fit into the serving lease, which the leader adds to each timeout.
            let stall_ms = clients.options.session_timeout.min_ms.unsigned_abs() / 8;
            R::sleep(Duration::from_millis(stall_ms.into())).await;
        }
        clients.hub.touch_reconnecting(activity, session);
    }
    std::future::pending().await
}

async fn propose_attach<R: AsyncRuntime>(
    clients: &Clients<R>,
    connection: &Arc<Connection>,
    request: &ConnectRequest,
) -> bool {
    let command = command(clients, request);
    let member = &clients.member;
    let _proposed = loop {
        match connection.attach(request.clone(), command.clone(), &clients.hub.pending, member) {
            Ok(sequence) => break ProposedAttach { member, sequence },
            Err(Busy) => member.room().await,
        }
    };
    connection.attached().await
}

/// Withdraws an attach that is not applied when its connection stops waiting. Otherwise a member that was cut off would
/// send it much later, and take the session from the connection that the client has opened meanwhile.
struct ProposedAttach<'a, R: AsyncRuntime> {
    member: &'a MemberHandle<R>,
    sequence: u64,
}

impl<R: AsyncRuntime> Drop for ProposedAttach<'_, R> {
    fn drop(&mut self) {
        self.member.withdraw(self.sequence);
    }
}

/// Begins a session for reads only. Without a quorum, nothing can be checked through the log. A new session is not
/// stored, and ends with read-only mode. A session of the ensemble may read if its id and password are known here. Any
/// other client gets no answer and tries another server, because its session may still exist.
fn begin_read_only<R: AsyncRuntime>(
    clients: &Clients<R>,
    connection: &Connection,
    request: &ConnectRequest,
) -> bool {
    let session = match request.session_id {
        SessionId::NONE => Some((read_only_id(fresh_session(&clients.random).0), READ_ONLY_PASSWORD)),
        id if request.password == READ_ONLY_PASSWORD[..] && id == read_only_id(id) => {
            clients.member.state().read().session(id).is_none().then_some((id, READ_ONLY_PASSWORD))
        }
        _ => known_session(clients, request),
    };
    let Some((session, password)) = session else {
        connection.end(CloseStage::Cut);
        return false;
    };
    let bounds = clients.options.session_timeout;
    connection.attach_read_only(
        request,
        session,
        password,
        request.timeout_ms.clamp(bounds.min_ms, bounds.max_ms),
    );
    true
}

/// Returns the id and password of the requested session, if this member has it and the client's password is correct.
fn known_session<R: AsyncRuntime>(
    clients: &Clients<R>,
    request: &ConnectRequest,
) -> Option<(SessionId, [u8; 16])> {
    let password = clients.member.state().read().session(request.session_id)?.password;
    let is_right: bool = request.password.ct_eq(password.as_slice()).into();
    is_right.then_some((request.session_id, password))
}

async fn caught_up<R: AsyncRuntime>(clients: &Clients<R>, request: &ConnectRequest) -> bool {
    #[cfg(feature = "fault")]
    if zke_tree::fault::is_on("too-old-for-its-client") {
        return true;
    }
    let seen = clients.hub.last_zxid().until(|zxid| (zxid >= request.last_zxid_seen).then_some(()));
    R::timeout(CATCH_UP, seen).await.is_ok()
}

fn command<R: AsyncRuntime>(clients: &Clients<R>, request: &ConnectRequest) -> Command {
    let bounds = clients.options.session_timeout;
    let timeout_ms = request.timeout_ms.clamp(bounds.min_ms, bounds.max_ms);
    if request.session_id == SessionId::NONE {
        let (session, password) = fresh_session(&clients.random);
        return Command::CreateSession { session, password, timeout_ms };
    }
    // A password of the wrong length becomes zeros, which never match, because session passwords are random.
    let password = request.password.as_ref().try_into().unwrap_or_default();
    Command::AttachSession { session: request.session_id, password, timeout_ms }
}

/// The id and password of a new session.
fn fresh_session(random: &Random) -> (SessionId, [u8; 16]) {
    let (mut id, mut password) = ([0; 8], [0; 16]);
    random(&mut id);
    random(&mut password);
    (session_id(u64::from_ne_bytes(id)), password)
}

/// Makes a session id from a random number, so that members need not agree on one. It is positive and odd: 0 asks for a
/// new session, and in the owner of a node the highest bytes 0x80 and 0xff mark containers and TTL nodes.
fn session_id(random: u64) -> SessionId {
    SessionId((random >> 1) as i64 | 1)
}

/// Makes an id even and not 0, so that no session that the ensemble creates during read-only mode can have it.
fn read_only_id(SessionId(id): SessionId) -> SessionId {
    SessionId(id & !1 | 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generated_session_ids_are_always_positive() {
        for random in [0, 1, u64::MAX, 1 << 63, 0xff << 56] {
            let SessionId(id) = session_id(random);
            assert!(id > 0, "{id:#x}");
        }
    }
}
