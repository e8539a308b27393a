//! Opens streams to other members.
//!
//! A stream is opened at the first IP address of the member that accepts it: see [`zke_net::resolver`]. For every new
//! connection, the current certificates are used, because they are renewed while the process runs. A kept connection that
//! fails or is silent is replaced, so a connection error always describes a new one.

use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::sync::Arc;
use std::time::Instant;

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::abortable;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Request;
use tonic::metadata::MetadataValue;
use tonic::transport::Channel;
use zke_net::dial::{REDIAL_INTERVAL, channel_on, connect_socket};
use zke_net::resolver::{Answer, Resolver};
use zke_net::tls::Target;

use super::credentials::PublicFiles;
use super::location::{self, Location};
use super::v1::Frame;
use super::v1::peer_client::PeerClient;
use super::{FRAME_BYTES_MAX, HELLO, Security, from_status, pump};
use crate::transport::direct::{self, Direct};
use crate::transport::peer::{FrameStream, Hello, StreamKind, Transport};
use crate::types::PeerNode;

/// Opens streams over gRPC.
pub struct GrpcTransport {
    security: Security,
    resolver: Arc<Resolver>,
    location: Option<Location>,
    channels: Mutex<HashMap<Route, Arc<KeptChannel>>>,
}

/// The destination and purpose of a connection.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Route {
    to: PeerNode,
    socket: SocketAddr,
    lane: Lane,
}

struct KeptChannel {
    channel: Channel,
    /// This member's end of the connection.
    source: SocketAddr,
    /// This member's CA and certificate, read before the channel was opened; `None` without TLS. The channel is replaced
    /// when they change.
    files: Option<PublicFiles>,
    /// The start of the first call after the last answer. It outlasts callers with a short time limit.
    silent_since: Mutex<Option<Instant>>,
}

/// The purpose of a connection. Urgent messages have their own connection, so that large messages do not delay them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Lane {
    Control,
    Replication,
    Snapshot,
    /// Surveys need their own connection: a connection runs on the runtime that opened it, and surveys do not use
    /// Raft's runtime.
    Survey,
}

impl Lane {
    fn of(kind: StreamKind) -> Lane {
        match kind {
            StreamKind::Append => Lane::Replication,
            StreamKind::Snapshot => Lane::Snapshot,
            StreamKind::Survey => Lane::Survey,
            StreamKind::Vote
            | StreamKind::PreVote
            | StreamKind::TransferLeader
            | StreamKind::Link
            | StreamKind::Probe => Lane::Control,
        }
    }
}

impl GrpcTransport {
    pub fn new(security: Security) -> Arc<GrpcTransport> {
        GrpcTransport::at(None, security)
    }

    /// Creates a transport that tells the other members where this one is.
    pub fn at(location: Option<Location>, security: Security) -> Arc<GrpcTransport> {
        Arc::new(GrpcTransport { security, location, resolver: Arc::default(), channels: Mutex::default() })
    }

    pub fn resolver(&self) -> Arc<Resolver> {
        self.resolver.clone()
    }

    /// Returns the connection of a route, unless it is silent or our certificates have changed.
    fn known(&self, route: &Route) -> Option<Arc<KeptChannel>> {
        let kept = self.channels.lock().get(route).cloned()?;
        let is_silent = kept.silent_since.lock().is_some_and(|since| since.elapsed() >= REDIAL_INTERVAL);
        if is_silent || self.public_files().is_ok_and(|files| files != kept.files) {
            self.forget(&kept);
            return None;
        }
        Some(kept)
    }

    /// Stops using a connection for new streams. Its open streams continue.
    fn forget(&self, kept: &Arc<KeptChannel>) {
        self.channels.lock().retain(|_, other| !Arc::ptr_eq(other, kept));
    }

    /// The current files, or `None` without [`Credentials`].
    fn public_files(&self) -> io::Result<Option<PublicFiles>> {
        let Security::Tls(credentials) = &self.security else { return Ok(None) };
        credentials.public_files().map(Some)
    }

    /// The TLS settings for a connection to a member, or `None` without TLS.
    ///
    /// Checking the key is costly, and a member that is down is called many times a second. So connect first.
    fn target(&self, to: &PeerNode) -> io::Result<Option<Target>> {
        let target = match &self.security {
            Security::Plain | Security::PrivateNetworks => return Ok(None),
            Security::Stores(tls) => Target::with_config(&to.address, (tls.connecting)()?)?,
            Security::Tls(credentials) => {
                let expected = credentials.identities.uri(&to.name);
                Target::with_identity(&to.address, &expected, &credentials.client()?)
                    .map_err(io::Error::other)?
            }
        };
        Ok(Some(target))
    }

    /// Opens and keeps a connection. Drops those to former IP addresses of the member.
    async fn dial(&self, route: &Route) -> io::Result<Arc<KeptChannel>> {
        let tcp = connect_socket(route.socket).await?;
        let (files, target) = (self.public_files()?, self.target(&route.to)?);
        let source = tcp.local_addr()?;
        let channel = match target {
            Some(target) => channel_on(target.secure(tcp).await?).await?,
            None => channel_on(tcp).await?,
        };
        let kept = Arc::new(KeptChannel { channel, source, files, silent_since: Mutex::default() });
        let sockets = self.resolver.last(&route.to.address);
        let mut channels = self.channels.lock();
        channels.retain(|other, _| {
            other.to != route.to || other.socket == route.socket || sockets.contains(&other.socket)
        });
        channels.insert(route.clone(), kept.clone());
        Ok(kept)
    }

    /// Makes a call on the kept connection of a route. Repeats it on a new one if that connection fails or is silent.
    async fn call<T, F>(&self, route: &Route, call: impl Fn(Arc<KeptChannel>) -> F) -> io::Result<T>
    where
        F: Future<Output = io::Result<T>>,
    {
        let Some(kept) = self.known(route) else { return self.call_on(self.dial(route).await?, &call).await };
        let mut first = pin!(self.call_on(kept.clone(), &call));
        let again = async {
            self.forget(&kept);
            let next = match self.known(route) {
                Some(next) => next,
                None => self.dial(route).await?,
            };
            self.call_on(next, &call).await
        };
        match timeout(REDIAL_INTERVAL, &mut first).await {
            Ok(result) if is_answer(&result) => result,
            Ok(_) => again.await,
            Err(_) => tokio::select! {
                biased;
                Ok(answer) = first => Ok(answer),
                result = again => result,
            },
        }
    }

    async fn call_on<T, F>(
        &self,
        kept: Arc<KeptChannel>,
        call: &impl Fn(Arc<KeptChannel>) -> F,
    ) -> io::Result<T>
    where
        F: Future<Output = io::Result<T>>,
    {
        kept.silent_since.lock().get_or_insert_with(Instant::now);
        let result = call(kept.clone()).await;
        if is_answer(&result) {
            *kept.silent_since.lock() = None;
        } else {
            self.forget(&kept);
        }
        result
    }

    /// Like [`open_at`](Self::open_at), and repeats a hello that the other member cannot decode without its key.
    // For 0.6.0: it refuses a hello with a key.
    async fn open_at_any_release(
        &self,
        to: &PeerNode,
        socket: SocketAddr,
        hello: &Hello,
        turn: &Semaphore,
    ) -> io::Result<Answer<FrameStream>> {
        match self.open_at(to, socket, hello, turn).await {
            Err(error) if error.kind() == io::ErrorKind::Unsupported && hello.key.is_some() => {
                self.open_at(to, socket, &Hello { key: None, ..hello.clone() }, turn).await
            }
            opened => opened,
        }
    }

    /// Opens a stream at one IP address. The attempts for one stream share `turn`.
    async fn open_at(
        &self,
        to: &PeerNode,
        socket: SocketAddr,
        hello: &Hello,
        turn: &Semaphore,
    ) -> io::Result<Answer<FrameStream>> {
        if direct::is_direct(hello.kind) {
            return self.open_direct(to, socket, hello, turn).await.map(Answer::Proven);
        }
        let route = Route { to: to.clone(), socket, lane: Lane::of(hello.kind) };
        self.call(&route, |kept| self.open_on(kept, to, hello)).await
    }

    async fn open_on(
        &self,
        kept: Arc<KeptChannel>,
        to: &PeerNode,
        hello: &Hello,
    ) -> io::Result<Answer<FrameStream>> {
        let (near, far) = FrameStream::pair_for(hello.kind);
        let FrameStream { outgoing: received, incoming: sending } = far;
        let (frames, sent) = abortable(ReceiverStream::new(sending).map(|data| Frame { data }));
        let mut request = Request::new(frames);
        let mut encoded = MetadataValue::from_bytes(&hello.encode());
        // This keeps the key out of the traces of HTTP/2.
        encoded.set_sensitive(true);
        request.metadata_mut().insert_bin(HELLO, encoded);
        if let Some(location) = &self.location {
            location.add_to_call(request.metadata_mut(), kept.source);
        }
        let mut client = PeerClient::new(kept.channel.clone()).max_decoding_message_size(FRAME_BYTES_MAX);
        let (metadata, answers, _) = client.open(request).await.map_err(from_status)?.into_parts();
        let revoked = revoked(self.security.clone(), kept.files.clone());
        tokio::spawn(async move {
            tokio::select! {
                () = pump(answers, received) => {}
                () = revoked => sent.abort(),
            }
        });
        Ok(match hello.to {
            Some(_) => Answer::Proven(near),
            // Every server accepts a probe.
            None if location::differs(&metadata, to) => Answer::Doubtful(near),
            None => Answer::Plausible(near),
        })
    }

    /// Opens a stream on a connection of its own.
    async fn open_direct(
        &self,
        to: &PeerNode,
        socket: SocketAddr,
        hello: &Hello,
        turn: &Semaphore,
    ) -> io::Result<FrameStream> {
        let tcp = connect_socket(socket).await?;
        let revoked = revoked(self.security.clone(), self.public_files()?);
        let target = self.target(to)?;
        direct::probe_when_idle(&tcp)?;
        // Two addresses can lead to the same leader, where a second link would replace the first.
        let _turn = timeout(REDIAL_INTERVAL, turn.acquire()).await;
        match target {
            Some(target) => greet(target.secure(tcp).await?, hello, revoked).await,
            None => greet(tcp, hello, revoked).await,
        }
    }
}

/// Whether the other member has accepted or refused a call, which shows that the connection works.
fn is_answer<T>(result: &io::Result<T>) -> bool {
    let is_refusal = |kind| matches!(kind, io::ErrorKind::PermissionDenied | io::ErrorKind::Unsupported);
    result.as_ref().err().is_none_or(|error| is_refusal(error.kind()))
}

/// Completes when an outgoing stream that was opened with these files must be closed. The certificate of the other
/// member is not checked again, because a channel does not show it. A member with a valid one accepts the next stream.
async fn revoked(security: Security, files: Option<PublicFiles>) {
    match (security, files) {
        (Security::Tls(credentials), Some(files)) => credentials.revoked_since(&files).await,
        _ => std::future::pending().await,
    }
    tracing::info!(
        "closing a stream to a member: it was opened before certificates were revoked. The next connection \
         checks that member's certificate again"
    );
}

async fn greet<S>(
    connection: S,
    hello: &Hello,
    revoked: impl Future<Output = ()> + Send + 'static,
) -> io::Result<FrameStream>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let opened = Direct::open(connection, hello).await?.map_err(from_status)?;
    let (near, far) = FrameStream::pair();
    tokio::spawn(async move {
        let ended = tokio::select! {
            ended = opened.carry_until_dropped(far) => ended,
            () = revoked => Ok(()),
        };
        if let Err(error) = ended {
            tracing::debug!(%error, "a stream to a member broke");
        }
    });
    Ok(near)
}

/// [`GrpcTransport`] as an implementation of [`Transport`].
pub struct SharedTransport(pub Arc<GrpcTransport>);

impl Transport for SharedTransport {
    fn open(&self, to: PeerNode, hello: Hello) -> BoxFuture<'static, io::Result<FrameStream>> {
        let transport = self.0.clone();
        Box::pin(async move {
            let turn = Semaphore::new(1);
            // The box keeps the handshakes' large state off the stack.
            let attempt = |socket| Box::pin(transport.open_at_any_release(&to, socket, &hello, &turn));
            transport.resolver.reach(&to.address, attempt).await
        })
    }

    fn prepare(&self, members: Vec<PeerNode>) {
        self.0.resolver.keep(members.into_iter().map(|member| member.address).collect());
    }

    fn is_member_at(&self, address: IpAddr) -> bool {
        self.0.resolver.knows(address)
    }

    fn location(&self) -> Option<&Location> {
        self.0.location.as_ref()
    }

    fn socket_of(&self, address: &str) -> Option<SocketAddr> {
        self.0.resolver.last(address).first().copied()
    }

    fn learn(&self, address: &str, source: SocketAddr) {
        self.0.resolver.learn(address, source);
    }
}
