//! The beginning of a connection: whether it is encrypted, which certificate the client shows, and whether it begins
//! with a four-letter word or with a request for a session.
//!
//! The TLS handshake and the first message share one deadline, so that a slow client holds resources no longer than a
//! silent one.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_rustls::server::TlsStream;
use zke_front::connection::client_origin::ClientOrigin;
use zke_front::socket::{self, FLUSH_TIMEOUT, handshake};
use zke_front::telemetry::refusal_log::Reason;
use zke_net::accepted::AcceptedSocket;
use zke_net::http::Unsent;
use zke_net::slots::ConnectionSlot;
use zke_wire::{ConnectRequest, FirstBytes};

use crate::daemon::Daemon;
use crate::monitoring::four_letter;
use crate::ports::fair::{Fair, Meter};
use crate::process::workers::Worker;
use crate::tls;
use crate::tls::{ClientTls, MessageRecords, PacedSocket};

/// Time limit for sending the answer to a four-letter word, and again for the bytes in the kernel before a connection is
/// closed. The kernel's buffer needs this long at 70 kbit/s.
const SEND_TIMEOUT: Duration = Duration::from_secs(30);

/// The protocol of a port.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PortProtocol {
    Plain,
    Tls,
    /// Plain text or TLS, depending on the client's first byte.
    Unified,
}

/// The stream to a client.
trait Transport: AsyncRead + AsyncWrite + Unpin + Send {
    /// Splits the stream, to read and write the messages of a session at the same time.
    fn halves(&mut self) -> (impl AsyncRead + Unpin + Send, impl AsyncWrite + Unpin + Send);
}

impl Transport for AcceptedSocket {
    fn halves(&mut self) -> (impl AsyncRead + Unpin + Send, impl AsyncWrite + Unpin + Send) {
        self.split()
    }
}

impl Transport for TlsStream<PacedSocket> {
    fn halves(&mut self) -> (impl AsyncRead + Unpin + Send, impl AsyncWrite + Unpin + Send) {
        tokio::io::split(MessageRecords::new(self))
    }
}

/// Serves an accepted connection until it is closed.
///
/// The returned future is small, because a server has one for each client. The futures for the setup, for closing and
/// for TLS are allocated separately.
pub fn serve(
    daemon: Arc<Daemon>,
    stream: std::net::TcpStream,
    peer: SocketAddr,
    protocol: PortProtocol,
    resources: ConnectionResources,
) -> impl Future<Output = ()> {
    let origin = ClientOrigin::plain(peer, Arc::clone(&resources.worker.relay));
    let meter = Meter::new(&daemon.clients.hub.accounts, &origin);
    let begun = Box::pin(begin(daemon, stream, origin, protocol, resources));
    Fair::new(meter, async move {
        match begun.await {
            Some(AcceptedClient::Plain(client, first_message)) => serve_session(client, first_message).await,
            Some(AcceptedClient::Tls(client, first_message)) => {
                Box::pin(serve_session(client, first_message)).await
            }
            None => {}
        }
    })
}

/// The resources that a connection holds until it is closed.
pub struct ConnectionResources {
    pub slot: ConnectionSlot,
    pub worker: Arc<Worker>,
}

/// The connection of a client that asks for a session.
struct Client<S> {
    daemon: Arc<Daemon>,
    _resources: ConnectionResources,
    stream: S,
}

/// The data and credentials received from a client so far.
struct FirstMessage {
    client_origin: ClientOrigin,
    request: ConnectRequest,
    /// The bytes after the request.
    buffer: BytesMut,
}

enum AcceptedClient {
    Plain(Box<Client<AcceptedSocket>>, Box<FirstMessage>),
    Tls(Box<Client<TlsStream<PacedSocket>>>, Box<FirstMessage>),
}

/// Returns the client if it requests a session. All other connections are served or refused here.
async fn begin(
    daemon: Arc<Daemon>,
    stream: std::net::TcpStream,
    client_origin: ClientOrigin,
    protocol: PortProtocol,
    mut resources: ConnectionResources,
) -> Option<AcceptedClient> {
    let peer = client_origin.peer;
    // Register the socket with the runtime of the client's thread, because that runtime must receive its events.
    let stream = TcpStream::from_std(stream)
        .map(AcceptedSocket::new)
        .inspect_err(
            |error| tracing::warn!(%peer, %error, "closing a connection: cannot register its socket"),
        )
        .ok()?;
    let until = Instant::now() + daemon.config.client_options.sessionless_timeout;
    let evicted = resources.slot.closed();
    let accepted = tokio::select! {
        accepted = timeout_at(until, accept(&daemon, stream, protocol, &mut resources.slot)) => accepted,
        () = evicted => return silent(peer),
        () = daemon.clients.stop.cancelled() => return None,
    };
    let rejected = &daemon.clients.stats.connections_rejected;
    match accepted {
        Ok(Ok(Accepted::Plain(stream))) => listen(daemon, stream, client_origin, until, resources)
            .await
            .map(|(client, first_message)| AcceptedClient::Plain(client, first_message)),
        Ok(Ok(Accepted::Tls(stream))) => {
            let identity = |tls: &ClientTls| tls.client_identity(&stream, &daemon.clients.auth_config());
            let (subject, certificate) = daemon.access.tls.as_ref().map(identity).unwrap_or_default();
            let client_origin = ClientOrigin { encrypted: true, subject, certificate, ..client_origin };
            listen(daemon, *stream, client_origin, until, resources)
                .await
                .map(|(client, first_message)| AcceptedClient::Tls(client, first_message))
        }
        Ok(Err(error)) => {
            // The health checks of load balancers only connect and disconnect.
            if error.kind() == io::ErrorKind::InvalidData {
                daemon.clients.refusal_log.log(Some(peer.ip()), &Reason::Tls(error));
            }
            rejected.add(1);
            None
        }
        Err(_) => {
            tracing::debug!(%peer, "closing a connection: the TLS handshake took too long");
            daemon.clients.stats.sessionless_expired.add(1);
            rejected.add(1);
            None
        }
    }
}

fn silent<T>(peer: SocketAddr) -> Option<T> {
    tracing::debug!(%peer, "closing a silent connection to make room for others");
    None
}

enum Accepted {
    Plain(AcceptedSocket),
    // Boxed, because a TLS stream is much larger than a socket.
    Tls(Box<TlsStream<PacedSocket>>),
}

async fn accept(
    daemon: &Daemon,
    stream: AcceptedSocket,
    protocol: PortProtocol,
    slot: &mut ConnectionSlot,
) -> io::Result<Accepted> {
    let is_encrypted = match protocol {
        PortProtocol::Plain => false,
        PortProtocol::Tls => true,
        PortProtocol::Unified => tls::starts_with_tls(&stream).await?,
    };
    match daemon.access.tls.as_ref().filter(|_| is_encrypted) {
        Some(tls) => {
            let stats = &daemon.clients.stats;
            let _in_progress = stats.tls_handshakes.hold();
            let stream =
                tls.accept(stream, || slot.begin_tls()).await.inspect_err(|_| stats.tls_failures.add(1))?;
            Ok(Accepted::Tls(Box::new(stream)))
        }
        None if protocol == PortProtocol::Tls => Err(io::ErrorKind::Unsupported.into()),
        None => Ok(Accepted::Plain(stream)),
    }
}

/// Waits for the client's first message until `until`. Answers a four-letter word.
async fn listen<S: Transport>(
    daemon: Arc<Daemon>,
    mut stream: S,
    client_origin: ClientOrigin,
    until: Instant,
    mut resources: ConnectionResources,
) -> Option<(Box<Client<S>>, Box<FirstMessage>)> {
    let mut buffer = BytesMut::new();
    let first = tokio::select! {
        first = timeout_at(until, handshake::first_bytes(&mut stream, &mut buffer)) => {
            first.inspect_err(|_| daemon.clients.stats.sessionless_expired.add(1)).ok().flatten()
        }
        () = resources.slot.closed() => return silent(client_origin.peer),
        () = daemon.clients.stop.cancelled() => None,
    };
    if !resources.slot.finish() {
        return silent(client_origin.peer);
    }
    match first? {
        FirstBytes::FourLetter(word) => {
            let argument = argument(&mut stream, buffer, word).await;
            if let Some(text) = four_letter::answer(word, &argument, &daemon, &client_origin).await {
                // An error means that the peer did not wait for the answer.
                let sending = timeout(SEND_TIMEOUT, async {
                    stream.write_all(text.as_bytes()).await?;
                    stream.flush().await
                });
                Unsent::send(&daemon.unsent_answers, client_origin.peer.ip(), text.len(), sending).await;
            }
            close_gracefully(&mut stream).await;
            None
        }
        FirstBytes::Frame(frame) => {
            let request = ConnectRequest::decode(frame).ok()?;
            let client = Client { daemon, _resources: resources, stream };
            Some((Box::new(client), Box::new(FirstMessage { client_origin, request, buffer })))
        }
    }
}

/// Serves a client that asks for a session.
async fn serve_session<S: Transport>(mut client: Box<Client<S>>, first_message: Box<FirstMessage>) {
    let Client { daemon, stream, .. } = &mut *client;
    let (from, to) = stream.halves();
    let served = {
        // The braces free the box now. Otherwise it would be freed when the connection ends.
        let FirstMessage { client_origin, request, buffer } = *{ first_message };
        socket::serve(&daemon.clients, client_origin, request, buffer, from, to)
    };
    if served.await {
        Box::pin(close_gracefully(stream)).await;
    }
}

/// Reads the argument of a four-letter word. It is incomplete if it does not arrive in time.
async fn argument(stream: &mut impl Transport, mut buffer: BytesMut, word: [u8; 4]) -> BytesMut {
    let bytes = four_letter::argument_bytes(word);
    if bytes > 0 {
        let _ = timeout(FLUSH_TIMEOUT, async {
            while buffer.len() < bytes && stream.read_buf(&mut buffer).await? > 0 {}
            io::Result::Ok(())
        })
        .await;
    }
    buffer
}

/// Shuts down the sending side, then reads the peer's remaining bytes. Closing a socket with unread bytes would reset
/// the connection, and the last answer could be lost.
async fn close_gracefully(stream: &mut impl Transport) {
    let Ok(Ok(())) = timeout(SEND_TIMEOUT, stream.shutdown()).await else { return };
    let drained = async {
        let mut scratch = [0; 512];
        while stream.read(&mut scratch).await? > 0 {}
        io::Result::Ok(())
    };
    // Whatever the outcome, the socket is dropped next.
    let _ = timeout(FLUSH_TIMEOUT, drained).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    fn size_of_future<F: Future>(_: impl FnOnce() -> F) -> usize {
        size_of::<F>()
    }

    fn any<T>() -> T {
        unreachable!("only the type is needed")
    }

    /// Besides its task, each client needs half a KiB for its [`Connection`](zke_front::connection::Connection), and
    /// memory for the runtime, the socket and the replicated session.
    #[test]
    fn a_silent_client_needs_less_than_a_kibibyte_for_its_task() {
        /// The fields that tokio adds to a future. A task above 1 KiB would get the allocator's next size, 1,280 bytes.
        const TASK_OVERHEAD_BYTES: usize = 112;
        let size = size_of_future(|| serve(any(), any(), any(), PortProtocol::Plain, any()));
        assert!(size + TASK_OVERHEAD_BYTES <= 1 << 10, "{size}");
    }
}
