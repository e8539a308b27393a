//! Accepts connections for a tonic server, with or without TLS, and limits their number.
//!
//! A new connection never waits for a free place, so open connections cannot block others. At the
//! limit, [`Handshakes`] selects a connection to close. There is one limit for connections that
//! have not started HTTP/2 yet, and another one for those that have.
//!
//! Handshakes from known addresses have their own limit and their own thread, so that a flood from any number of other
//! addresses neither closes them nor runs before them.
//!
//! Members may also start with [`FRAMES`] instead of HTTP/2. tonic does not serve such connections, so they are passed
//! on separately.

mod handshake_thread;
mod identities;
mod known;

use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rustls::ServerConfig;
use rustls_pki_types::CertificateDer;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;
use tokio_rustls::server::TlsStream;
use tonic::transport::server::Connected;

use crate::causes::chain;
use crate::dial::probe_when_idle;
use crate::handshakes::{Handshake, Handshakes};
use crate::log_limiter::LogLimiter;
use crate::sockets::{Postponed, SocketPermit, Sockets};
use crate::tls::{self, HANDSHAKE_TIMEOUT, PeerInfo, TlsError};
use handshake_thread::HandshakeThread;
use known::{KnownAddresses, Origin};

pub use identities::{IdentityLimit, only_pods};
pub use known::MemberAddresses;

/// Maximum number of connections that have not started HTTP/2 yet: half for known addresses, and half for all others.
/// Members and the operator start it within milliseconds.
pub const HANDSHAKES_MAX: usize = 128;
/// Maximum number of connections that have completed the handshake. A member has at most six to each other member, and
/// the operator has one or two.
const CONNECTIONS_MAX: usize = 256;
/// Maximum number of accepted connections that the server has not taken yet. The server normally takes them at once.
const READY_MAX: usize = 16;
/// Pause after a failed accept, which means that the process has no file descriptors or memory
/// left.
const ACCEPT_RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// The time for which new connections use a TLS configuration before the files are read again. Anybody can connect, and
/// reading the files is the slowest step before the handshake.
const CONFIG_INTERVAL: Duration = Duration::from_secs(1);
/// The first bytes of every HTTP/2 client.
const PREFACE: &[u8; 24] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// The first bytes of a member that sends frames without HTTP/2. They have the length of [`PREFACE`], so that one read
/// is enough to distinguish the two.
pub const FRAMES: &[u8; 24] = b"zkensemble: frames 1\r\n\r\n";

/// Receives the connections that start with [`FRAMES`], without these bytes. With `None`, they are
/// refused.
pub type Frames<S> = Option<mpsc::Sender<Connection<S>>>;

/// Decides after the handshake whether a caller with this address and this verified certificate is accepted. Its time
/// counts as part of the handshake.
pub type CallerCheck = Arc<
    dyn Fn(IpAddr, CertificateDer<'static>) -> Pin<Box<dyn Future<Output = io::Result<()>> + Send>>
        + Send
        + Sync,
>;

/// Accepts callers with a certificate of our CA that pass `check`. `config` is called again after
/// [`CONFIG_INTERVAL`], so that renewed certificates are used soon. Ends when the receiver is
/// dropped.
pub fn tls_incoming(
    listener: TcpListener,
    config: impl Fn() -> Result<Arc<ServerConfig>, TlsError> + Send + Sync + 'static,
    check: Option<CallerCheck>,
    members: Option<MemberAddresses>,
    frames: Frames<TlsStream<TcpStream>>,
) -> mpsc::Receiver<io::Result<Connection<TlsStream<TcpStream>>>> {
    let mut config = kept(config);
    let (for_known, for_unknown) = (HandshakeThread::start(), HandshakeThread::start());
    let greet = move |tcp, origin: Origin, permit: Arc<SocketPermit>| {
        let thread = if origin == Origin::Known { &for_known } else { &for_unknown };
        let (config, check) = (config(Instant::now()), check.clone());
        let mut handshake = thread.spawn(async move {
            let _permit = permit;
            accept_checked(tcp, config?, check).await
        });
        async move {
            let ended = handshake.join_next().await.and_then(Result::ok);
            ended.unwrap_or_else(|| Err(TlsError::Accept(io::ErrorKind::ConnectionAborted.into())))
        }
    };
    incoming(listener, greet, members, frames)
}

async fn accept_checked(
    tcp: TcpStream,
    config: Arc<ServerConfig>,
    check: Option<CallerCheck>,
) -> Result<(TlsStream<TcpStream>, PeerInfo), TlsError> {
    let (stream, info) = tls::accept(tcp, config).await?;
    if let Some(check) = check {
        let address = stream.get_ref().0.peer_addr().map_err(TlsError::Accept)?.ip();
        let leaf = stream.get_ref().1.peer_certificates().unwrap_or_default().first().cloned();
        let leaf = leaf.ok_or_else(|| TlsError::Accept(io::Error::other("the caller has no certificate")))?;
        check(address, leaf).await.map_err(TlsError::Accept)?;
    }
    Ok((stream, info))
}

/// Caches the result of `config` for [`CONFIG_INTERVAL`]. Errors are not cached. The returned function takes the
/// current time.
fn kept<T: Clone, E>(config: impl Fn() -> Result<T, E>) -> impl FnMut(Instant) -> Result<T, E> {
    let mut kept: Option<(Instant, T)> = None;
    move |now| {
        if let Some((read, config)) = &kept
            && now.saturating_duration_since(*read) < CONFIG_INTERVAL
        {
            return Ok(config.clone());
        }
        let config = config()?;
        kept = Some((now, config.clone()));
        Ok(config)
    }
}

/// Accepts all callers that use HTTP/2. Ends when the receiver is dropped.
pub fn plain_incoming(
    listener: TcpListener,
    frames: Frames<TcpStream>,
) -> mpsc::Receiver<io::Result<Connection<TcpStream>>> {
    incoming(listener, |tcp, _, _| async move { Ok((tcp, PeerInfo::default())) }, None, frames)
}

/// Like [`plain_incoming`], but refuses callers with a public address.
pub fn private_incoming(
    listener: TcpListener,
    frames: Frames<TcpStream>,
) -> mpsc::Receiver<io::Result<Connection<TcpStream>>> {
    let greet = |tcp: TcpStream, _, _| async move {
        if is_private(tcp.peer_addr().map_err(TlsError::Accept)?.ip()) {
            return Ok((tcp, PeerInfo::default()));
        }
        let why = "its address is public: if this is one of the servers, set sslQuorum=true and name certificates, \
                   or set sslQuorum=false if you trust the network";
        Err(TlsError::Accept(io::Error::new(io::ErrorKind::PermissionDenied, why)))
    };
    incoming(listener, greet, None, frames)
}

/// Whether the internet does not route this address.
fn is_private(address: IpAddr) -> bool {
    match address.to_canonical() {
        IpAddr::V4(address) => {
            // The ranges of RFC 6598 and RFC 2544, which container networks use too.
            let is_reserved = matches!(address.octets(), [100, 64..=127, ..] | [198, 18..=19, ..]);
            is_reserved || address.is_private() || address.is_loopback() || address.is_link_local()
        }
        IpAddr::V6(address) => {
            address.is_unique_local() || address.is_loopback() || address.is_unicast_link_local()
        }
    }
}

fn incoming<S, F>(
    listener: TcpListener,
    mut greet: impl FnMut(TcpStream, Origin, Arc<SocketPermit>) -> F + Send + 'static,
    members: Option<MemberAddresses>,
    frames: Frames<S>,
) -> mpsc::Receiver<io::Result<Connection<S>>>
where
    S: AsyncRead + Unpin + Send + 'static,
    F: Future<Output = Result<(S, PeerInfo), TlsError>> + Send + 'static,
{
    let (ready, incoming) = mpsc::channel(READY_MAX);
    tokio::spawn(async move {
        let [for_known, for_unknown] =
            [HANDSHAKES_MAX / 2; 2].map(|max| (ConnectionSlots::new(max), Sockets::new(max)));
        let connections = ConnectionSlots::new(CONNECTIONS_MAX);
        let known = Arc::new(KnownAddresses::new(members));
        let refusals = Arc::new(LogLimiter::default());
        let mut postponed = Postponed::default();
        loop {
            let accepted = tokio::select! {
                accepted = postponed.or(listener.accept()) => accepted,
                () = ready.closed() => return,
            };
            let (tcp, peer) = match accepted {
                Ok(accepted) => accepted,
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection");
                    tokio::time::sleep(ACCEPT_RETRY_INTERVAL).await;
                    continue;
                }
            };
            let address = peer.ip();
            let origin = known.origin(address);
            let (handshakes, sockets) = if origin == Origin::Known { &for_known } else { &for_unknown };
            // Each task that may own the socket keeps the permit, until the server has the connection.
            let Some(permit) = sockets.admit(address).map(Arc::new) else {
                postponed.keep(tcp, peer);
                continue;
            };
            if let Err(error) = tcp.set_nodelay(true) {
                // Without this option, a reply may wait for the acknowledgement of the previous
                // one, which delayed every fourth write by 40 ms.
                tracing::debug!(%address, %error, "closed a connection: cannot set TCP_NODELAY");
                continue;
            }
            // Only members connect to a port that accepts frames. A leader counts a member as connected
            // until its link ends.
            if frames.is_some()
                && let Err(error) = probe_when_idle(&tcp)
            {
                tracing::debug!(%address, %error, "closed a connection: cannot set its keepalive");
                continue;
            }
            let mut place = handshakes.take(address);
            let (ready, connections, greeting) =
                (ready.clone(), connections.clone(), greet(tcp, origin, permit.clone()));
            let (refusals, frames, known) = (refusals.clone(), frames.clone(), known.clone());
            tokio::spawn(async move {
                let _permit = permit;
                let greeted = tokio::select! {
                    () = place.lost() => return,
                    greeted = timeout(HANDSHAKE_TIMEOUT, read_preface(greeting, frames.is_some())) => greeted,
                };
                drop(place);
                match greeted.unwrap_or_else(|_| Err(TlsError::Accept(io::ErrorKind::TimedOut.into()))) {
                    Ok((stream, info, start)) => {
                        known.remember(address);
                        let place = connections.take(address);
                        // Sending fails only if the server has stopped in the meantime.
                        match (start, frames) {
                            (Start::Frames, Some(frames)) => {
                                let replayed = PREFACE.len();
                                let _ = frames.send(Connection { stream, info, replayed, place }).await;
                            }
                            _ => {
                                let _ = ready.send(Ok(Connection { stream, info, replayed: 0, place })).await;
                            }
                        }
                    }
                    Err(TlsError::Accept(error)) if error.kind() == io::ErrorKind::UnexpectedEof => {
                        tracing::debug!(%address, "a connection was closed before its first request");
                    }
                    Err(error) => {
                        if let Some(more) = refusals.is_due(Instant::now()) {
                            let error = chain(&error);
                            tracing::warn!(%address, error, refused_since_the_last_line = more, "refused a connection");
                        }
                    }
                }
            });
        }
    });
    incoming
}

/// The kind of a caller's first bytes.
enum Start {
    Http,
    Frames,
}

/// Waits until the caller has started HTTP/2, or frames if they are accepted.
async fn read_preface<S: AsyncRead + Unpin>(
    greeting: impl Future<Output = Result<(S, PeerInfo), TlsError>>,
    accepts_frames: bool,
) -> Result<(S, PeerInfo, Start), TlsError> {
    let (mut stream, info) = greeting.await?;
    let mut first = [0; PREFACE.len()];
    stream.read_exact(&mut first).await.map_err(TlsError::Accept)?;
    if &first == PREFACE {
        return Ok((stream, info, Start::Http));
    }
    if accepts_frames && &first == FRAMES {
        return Ok((stream, info, Start::Frames));
    }
    Err(TlsError::Accept(io::Error::new(io::ErrorKind::InvalidData, "the caller does not use HTTP/2")))
}

/// A limited set of connections. At the limit, a new connection closes an existing one.
#[derive(Clone)]
struct ConnectionSlots(Arc<SlotState>);

struct SlotState {
    connections: Mutex<Handshakes<oneshot::Sender<()>>>,
    full: LogLimiter,
}

/// The permission of one connection to stay open, until it is dropped.
struct ConnectionSlot {
    places: ConnectionSlots,
    address: IpAddr,
    name: Handshake,
    /// `None` after the slot was given to another connection.
    held: Option<oneshot::Receiver<()>>,
}

impl ConnectionSlots {
    fn new(max: usize) -> ConnectionSlots {
        ConnectionSlots(Arc::new(SlotState {
            connections: Mutex::new(Handshakes::new(max)),
            full: LogLimiter::default(),
        }))
    }

    fn take(&self, address: IpAddr) -> ConnectionSlot {
        let (handle, held) = oneshot::channel();
        let mut connections = self.0.connections.lock();
        // Dropping the handle notifies the task of that connection.
        let (name, closed) = connections.begin(address, handle);
        let open = connections.len();
        drop(connections);
        if closed.is_some()
            && let Some(more) = self.0.full.is_due(Instant::now())
        {
            tracing::warn!(
                open,
                newest = %address,
                closed_since_the_last_line = more,
                "too many connections to this port: closing the oldest connection of the network with the most connections"
            );
        }
        ConnectionSlot { places: self.clone(), address, name, held: Some(held) }
    }
}

impl ConnectionSlot {
    /// Whether another connection has taken this slot. Wakes the caller when that happens.
    fn poll_lost(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let Some(held) = &mut self.held else { return Poll::Ready(()) };
        let lost = Pin::new(held).poll(cx).map(|_| ());
        if lost.is_ready() {
            self.held = None;
        }
        lost
    }

    async fn lost(&mut self) {
        std::future::poll_fn(|cx| self.poll_lost(cx)).await;
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        self.places.0.connections.lock().end(self.name);
    }
}

/// An accepted connection. It fails when another connection takes its slot. Handlers find [`PeerInfo`] in the
/// extensions of their requests.
pub struct Connection<S> {
    stream: S,
    info: PeerInfo,
    /// The number of bytes of [`PREFACE`] that were replayed to the server. The real preface was already read from the
    /// stream.
    replayed: usize,
    place: ConnectionSlot,
}

impl<S> Connection<S> {
    /// Fails a blocked write if the slot is lost. HTTP/2 does not read while it cannot write, so a caller that does not
    /// read could otherwise keep any number of connections open.
    fn unless_lost<T>(&mut self, cx: &mut Context<'_>, written: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if written.is_pending() && self.place.poll_lost(cx).is_ready() {
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        }
        written
    }
}

impl<S> Connected for Connection<S> {
    type ConnectInfo = PeerInfo;

    fn connect_info(&self) -> PeerInfo {
        self.info.clone()
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Connection<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.place.poll_lost(cx).is_ready() {
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        }
        let preface = &PREFACE[self.replayed..];
        if preface.is_empty() {
            return Pin::new(&mut self.stream).poll_read(cx, buf);
        }
        let length = preface.len().min(buf.remaining());
        buf.put_slice(&preface[..length]);
        self.replayed += length;
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Connection<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(cx, buf);
        self.unless_lost(cx, written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(cx, bufs);
        self.unless_lost(cx, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let written = Pin::new(&mut self.stream).poll_flush(cx);
        self.unless_lost(cx, written)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let written = Pin::new(&mut self.stream).poll_shutdown(cx);
        self.unless_lost(cx, written)
    }
}

#[cfg(test)]
mod tests;
