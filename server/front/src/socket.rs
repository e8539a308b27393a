//! Drives the connection of one client that asks for a session. A reader turns frames into requests, a second part
//! answers expensive reads, and a writer sends the queued bytes with as few writes as possible. All are in one task, so
//! that a pipelined batch of reads is answered by a single write without another thread.

mod dispatch;
pub mod handshake;
mod partial_request;
mod read_ahead;
mod read_buffer;
mod reader;
mod super_user;
mod writer;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::OwnedSemaphorePermit;
use zke_consensus::{AsyncRuntime, Serving};
use zke_net::turn::end_turn;
use zke_wire::ConnectRequest;
use zke_wire::keeper::{Dialect, LONG_XIDS_VERSION};

use crate::admission::limits::Resource;
use crate::clients::Clients;
use crate::connection::client_origin::ClientOrigin;
use crate::connection::{Connection, NoRoom};
use crate::telemetry::refusal_log::Reason;
use crate::verdict::{Cause, CloseReason};
use reader::{Input, Reader};
use writer::write;

/// Time limit for passing the last bytes of a connection to the kernel, and then again for the peer to disconnect.
pub const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);
/// The time between two checks for enough memory to send a long answer.
const ROOM_INTERVAL: Duration = Duration::from_millis(50);
/// The longest time for which a connection stays open after its watches were refused.
const RETURN_DELAY_MAX: Duration = Duration::from_secs(1);

/// Serves a client from its request for a session until its connection ends. `buffer` holds what the client sent after
/// this request. Returns true if the client has not disconnected and all its answers are written.
///
/// The returned future holds only the state of an idle client, because most clients are idle most of the time. Steps
/// that happen once or rarely allocate their own memory while they run.
pub fn serve<R: AsyncRuntime>(
    clients: &Clients<R>,
    client_origin: ClientOrigin,
    request: ConnectRequest,
    buffer: BytesMut,
    from: impl AsyncRead + Unpin + Send,
    to: impl AsyncWrite + Unpin + Send,
) -> impl Future<Output = bool> {
    let first = Box::new((client_origin, request));
    let mut input = Input::new(from, buffer);
    async move {
        let Some((connection, is_attached)) = Box::pin(begin(clients, first, &mut input)).await else {
            return false;
        };
        let flushed = {
            let mut reader = Reader::new(clients, &connection, &mut input);
            // Pin the futures first, because `select!` needs twice the size of the futures that are moved into it.
            let cut = pin!(connection.cut());
            let read = pin!(reader.run(is_attached));
            let answer_expensive = pin!(answer_expensive(clients, &connection));
            let write = pin!(write(clients, &connection, to));
            tokio::select! {
                biased;
                () = cut => {
                    clients.stats.connections_dropped.add(1);
                    false
                }
                () = read => false,
                () = answer_expensive => false,
                flushed = write => {
                    connection.record_cause(Cause::Client);
                    flushed
                }
            }
        };
        clients.hub.forget(&connection);
        connection.withdraw_identities(&clients.member);
        if flushed && connection.cause() == Some(Cause::Member(CloseReason::Watches)) {
            input.discard();
            Box::pin(R::sleep(return_delay(clients, &connection))).await;
        }
        flushed
    }
}

/// Returns a random time for which a client with refused watches is kept from its next attempt. Clients in Go and Node
/// pause only after failed handshakes, and each of their attempts is an entry of the log. A client gives up a silent
/// connection after two thirds of its session timeout, so the time stays well below that.
fn return_delay<R: AsyncRuntime>(clients: &Clients<R>, connection: &Connection) -> Duration {
    let mut part = [0];
    (clients.random)(&mut part);
    RETURN_DELAY_MAX.min(connection.session_timeout() / 4) * u32::from(part[0]) / 255
}

/// Admits a client and attaches its session. Returns the connection, and false if it gets no session. In that case, any
/// answer is already queued.
async fn begin<R: AsyncRuntime>(
    clients: &Clients<R>,
    first: Box<(ClientOrigin, ConnectRequest)>,
    input: &mut Input<impl AsyncRead + Unpin>,
) -> Option<(Arc<Connection>, bool)> {
    let (client_origin, request) = &*first;
    if !clients.may_connect() {
        clients.stats.connections_rejected.add(1);
        clients.refusal_log.log(Some(client_origin.peer.ip()), &Reason::Throttled);
        return None;
    }
    if request.protocol_version == LONG_XIDS_VERSION && clients.options.dialect != Dialect::Keeper {
        clients.stats.connections_rejected.add(1);
        clients.refusal_log.log(Some(client_origin.peer.ip()), &Reason::LongXids);
        return None;
    }
    let (connection, is_attached) = admit_and_attach(clients, client_origin, request, input).await?;
    if connection.cause() != Some(Cause::NotServing) {
        return Some((connection, is_attached));
    }
    // The lease from a failed leader can end during the election. Nothing was sent to this client yet, so it can wait
    // like one that connects now.
    clients.hub.forget(&connection);
    admit_and_attach(clients, client_origin, request, input).await
}

/// One attempt of [`begin`].
async fn admit_and_attach<R: AsyncRuntime>(
    clients: &Clients<R>,
    client_origin: &ClientOrigin,
    request: &ConnectRequest,
    input: &mut Input<impl AsyncRead + Unpin>,
) -> Option<(Arc<Connection>, bool)> {
    let may_read_only = request.read_only == Some(true);
    let Some(connection) = clients
        .admission_queue
        .admit::<R>(&clients.hub, &clients.stop, client_origin, may_read_only, input.disconnected())
        .await
    else {
        clients.stats.connections_rejected.add(1);
        // Do not log the refusal while this member shuts down: its clients connect to other members.
        if let Serving::No(reason) = clients.member.serving().get()
            && !clients.stop.is_cancelled()
        {
            clients.refusal_log.log(Some(client_origin.peer.ip()), &Reason::NotServing(reason));
        }
        return None;
    };
    if let Err(error) = connection.add_first_identities(client_origin.subject.clone(), &clients.auth_config())
    {
        tracing::info!(peer = %client_origin.peer, %error, "refusing a client's certificate");
        clients.stats.auth_failures.add(1);
        clients.hub.forget(&connection);
        return None;
    }
    if request.protocol_version == LONG_XIDS_VERSION {
        connection.long_xids.get_or_init(Box::default);
    }
    connection.choose_account(&clients.hub.watches);
    // The certificate may have been revoked since the TLS handshake.
    connection.close_if_revoked(&clients.auth_config());
    count_received(clients, &connection, 1);
    connection.record_received(clients.uptime());
    let is_attached = tokio::select! {
        biased;
        () = connection.cut() => false,
        is_attached = handshake::attach(clients, &connection, request.clone()) => is_attached,
    };
    if is_attached {
        clients.hub.touch(&connection);
    }
    Some((connection, is_attached))
}

/// Answers expensive reads one after the other. Between two reads, other tasks can use the state's lock and this
/// thread.
async fn answer_expensive<R: AsyncRuntime>(clients: &Clients<R>, connection: &Connection) {
    loop {
        connection.expensive_read_due().await;
        if try_answer(clients, connection, None).await.is_err() {
            Box::pin(answer_with_room(clients, connection)).await;
        }
        end_turn().await;
    }
}

/// Answers the next expensive read as soon as there is room, or else in its turn.
async fn answer_with_room<R: AsyncRuntime>(clients: &Clients<R>, connection: &Connection) {
    let _waits = clients.stats.answers_waiting.hold();
    let mut own_turn = pin!(clients.hub.accounts.pool(Resource::Replies).long_turn());
    loop {
        let turn = R::timeout(ROOM_INTERVAL, own_turn.as_mut()).await.ok();
        // With a turn, there is always room.
        if try_answer(clients, connection, turn).await.is_ok() {
            return;
        }
    }
}

async fn try_answer<R: AsyncRuntime>(
    clients: &Clients<R>,
    connection: &Connection,
    turn: Option<OwnedSemaphorePermit>,
) -> Result<(), NoRoom> {
    let answered = loop {
        {
            let state = clients.member.state().read();
            if clients.may_serve(connection) {
                break connection.answer_expensive(&state, &clients.hub.watches, clients.uptime(), turn);
            }
        }
        Box::pin(clients.member.leased()).await;
    };
    connection.output_follows();
    answered
}

fn count_received<R: AsyncRuntime>(clients: &Clients<R>, connection: &Connection, frames: u64) {
    clients.stats.received.add(frames);
    connection.received.add(frames);
}
