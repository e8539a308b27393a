//! The transport between members: gRPC streams over mutual TLS, or in plain text. Streams that stay open do not use
//! HTTP/2 ([`crate::direct`]), unless the other member has an earlier release.
//!
//! For every new connection, the address is resolved and the certificates are read again, because pods change
//! their addresses and certificates are renewed while the process runs. A failed connection is dropped, so
//! the next stream opens a new one. While DNS fails, the last address is used: see [`zke_admin::resolver`].

mod credentials;

use std::collections::{HashMap, HashSet};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::{BoxStream, abortable};
use openraft_rt_tokio::TokioRuntime;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::MetadataValue;
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::server::Connected as _;
use tonic::transport::{Channel, Server};
use tonic::{Code, Request, Response, Status, Streaming};
use zke_admin::dial::{connect_plain, dial_plain};
use zke_admin::incoming::{CallerCheck, Connection, plain_incoming, private_incoming, tls_incoming};
use zke_admin::resolver::Resolver;
use zke_admin::tls::{PeerInfo, Target, TlsError};

use credentials::PublicFiles;
pub use credentials::{Credentials, PemFiles};

use crate::direct::{self, Direct};
use crate::handle::MemberHandle;
use crate::member::Refusal;
use crate::peer::{FrameStream, Hello, StreamKind, Transport};
use crate::types::PeerNode;

#[allow(clippy::all, unused_qualifications, rust_2018_idioms)]
mod v1 {
    tonic::include_proto!("zkensemble.peer.v1");
}

use v1::peer_client::PeerClient;
use v1::peer_server::{Peer, PeerServer};
use v1::{Frame, Nothing};

/// The metadata key for the hello of a stream.
const HELLO: &str = "zke-hello-bin";
/// Maximum number of streams per connection. A member has one link, and at most one vote and one snapshot for
/// each other member.
const STREAMS_MAX: u32 = 64;
/// Maximum size of a frame. A replication request has at most 1 MiB unless it contains a single larger entry,
/// and an entry contains at most one command above 512 KiB, which is one request. Every request must fit: a member
/// sends its writes again until they are applied.
pub(crate) const FRAME_BYTES_MAX: usize = 4 * zke_wire::FrameDecoder::REQUEST_LEN_MAX;
/// Maximum number of accepted connections without HTTP/2 that wait for a task. They normally get one at once.
const FRAMES_READY_MAX: usize = 16;

/// The authentication between members.
#[derive(Clone)]
pub enum Security {
    /// No authentication: for members on loopback, or if the configuration explicitly asks for it.
    Plain,
    /// No authentication, but callers with a public address are refused.
    PrivateNetworks,
    Tls(Arc<Credentials>),
    /// Certificates that the user created for the servers of the file.
    Stores(Arc<StoreTls>),
}

/// Decides which certificates belong to members, if certificates contain no names of pods. It is called for each
/// connection.
pub struct StoreTls {
    pub connecting: Box<dyn Fn() -> io::Result<Arc<rustls::ClientConfig>> + Send + Sync>,
    pub accepting: Box<dyn Fn() -> io::Result<Arc<rustls::ServerConfig>> + Send + Sync>,
    /// With `None`, every caller with a trusted certificate is a member.
    pub callers: Option<fn(KnownHosts) -> CallerCheck>,
}

/// Returns the hosts of the servers in the file and in the present membership.
pub type KnownHosts = Box<dyn Fn() -> Vec<zke_wire::Host> + Send + Sync>;

/// Opens streams over gRPC.
pub struct GrpcTransport {
    security: Security,
    resolver: Arc<Resolver>,
    channels: Mutex<HashMap<(PeerNode, Lane), KeptChannel>>,
    /// The members that were seen to accept streams without HTTP/2.
    direct: Mutex<HashSet<PeerNode>>,
}

#[derive(Clone)]
struct KeptChannel {
    channel: Channel,
    /// The IP addresses of the member before the channel was opened.
    sockets: Vec<SocketAddr>,
    /// This member's CA and certificate, read before the channel was opened; `None` without TLS. The channel reconnects
    /// with the same files, so it is replaced when they change.
    files: Option<PublicFiles>,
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
        Arc::new(GrpcTransport {
            security,
            resolver: Arc::default(),
            channels: Mutex::default(),
            direct: Mutex::default(),
        })
    }

    /// Returns the connection of a lane, unless our certificates have changed or the member has moved: another server
    /// may answer at its old address.
    fn known(&self, key: &(PeerNode, Lane)) -> Option<KeptChannel> {
        let kept = self.channels.lock().get(key).cloned()?;
        if self.public_files().is_ok_and(|files| files != kept.files) {
            self.channels.lock().remove(key);
            return None;
        }
        self.resolver.refresh(&key.0.address);
        let is_there = self.resolver.last(&key.0.address).iter().all(|socket| kept.sockets.contains(socket));
        is_there.then_some(kept)
    }

    /// The current files, or `None` without [`Credentials`].
    fn public_files(&self) -> io::Result<Option<PublicFiles>> {
        let Security::Tls(credentials) = &self.security else { return Ok(None) };
        credentials.public_files().map(Some)
    }

    /// The TLS settings for a connection to a member, or `None` without TLS.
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
        Ok(Some(target.resolved_by(self.resolver.clone())))
    }

    async fn dial(&self, to: &PeerNode) -> io::Result<Channel> {
        let target = self.target(to)?;
        let connected = match target {
            Some(target) => target.connect().await,
            None => connect_plain(&to.address, self.resolver.clone()).await,
        };
        connected.map_err(io::Error::other)
    }

    async fn open_on(&self, kept: KeptChannel, hello: &Hello) -> io::Result<FrameStream> {
        let (near, far) = FrameStream::pair();
        let FrameStream { outgoing: received, incoming: sending } = far;
        let (frames, sent) = abortable(ReceiverStream::new(sending).map(|data| Frame { data }));
        let mut request = Request::new(frames);
        request.metadata_mut().insert_bin(HELLO, MetadataValue::from_bytes(&hello.encode()));
        let mut client = PeerClient::new(kept.channel).max_decoding_message_size(FRAME_BYTES_MAX);
        let answers = client.open(request).await.map_err(from_status)?.into_inner();
        let revoked = revoked(self.security.clone(), kept.files);
        tokio::spawn(async move {
            tokio::select! {
                () = pump(answers, received) => {}
                () = revoked => sent.abort(),
            }
        });
        Ok(near)
    }

    /// Returns the connection of a lane, and opens it if there is none.
    async fn channel(&self, key: &(PeerNode, Lane)) -> io::Result<KeptChannel> {
        if let Some(kept) = self.known(key) {
            return Ok(kept);
        }
        let (sockets, files) = (self.resolver.last(&key.0.address), self.public_files()?);
        let kept = KeptChannel { channel: self.dial(&key.0).await?, sockets, files };
        self.channels.lock().insert(key.clone(), kept.clone());
        Ok(kept)
    }

    /// Whether the other member accepts streams without HTTP/2.
    async fn accepts_frames(&self, to: &PeerNode) -> io::Result<bool> {
        if self.direct.lock().contains(to) {
            return Ok(true);
        }
        let key = (to.clone(), Lane::Control);
        match PeerClient::new(self.channel(&key).await?.channel).accepts_frames(Nothing {}).await {
            Ok(_) => {
                self.direct.lock().insert(to.clone());
                Ok(true)
            }
            Err(status) if status.code() == Code::Unimplemented => Ok(false),
            Err(status) => {
                self.channels.lock().remove(&key);
                Err(from_status(status))
            }
        }
    }

    /// Opens a stream on a connection of its own.
    async fn open_direct(&self, to: &PeerNode, hello: &Hello) -> io::Result<FrameStream> {
        let revoked = revoked(self.security.clone(), self.public_files()?);
        if let Some(target) = self.target(to)? {
            return greet_with_tls(target, hello, revoked).await;
        }
        let tcp = dial_plain(&to.address, &self.resolver).await?;
        direct::probe_when_idle(&tcp)?;
        greet(tcp, hello, revoked).await
    }
}

/// Completes when an outgoing stream that was opened with these files must be closed. The certificate of the other
/// member is not checked again, because a channel does not show it. A member with a valid one accepts the next stream.
async fn revoked(security: Security, files: Option<PublicFiles>) {
    match (security, files) {
        (Security::Tls(credentials), Some(files)) => credentials.revoked_since(&files).await,
        _ => std::future::pending().await,
    }
    tracing::info!("closing a stream to a member: it was opened before certificates were revoked");
}

async fn greet_with_tls(
    target: Target,
    hello: &Hello,
    revoked: impl Future<Output = ()> + Send + 'static,
) -> io::Result<FrameStream> {
    let tls = target.dial().await?;
    direct::probe_when_idle(tls.get_ref().0)?;
    greet(tls, hello, revoked).await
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

/// Converts a refusal. A retired id has its own code, because the member must learn about it.
fn to_status(refusal: &Refusal) -> Status {
    match refusal {
        Refusal::Retired => Status::failed_precondition(refusal.to_string()),
        _ => Status::permission_denied(refusal.to_string()),
    }
}

fn from_status(status: Status) -> io::Error {
    match status.code() {
        Code::FailedPrecondition => Refusal::Retired.into(),
        Code::PermissionDenied => io::Error::new(io::ErrorKind::PermissionDenied, status),
        _ => io::Error::other(status),
    }
}

/// Moves frames from the network into a bounded queue, until one side ends.
async fn pump(mut from: Streaming<Frame>, to: mpsc::Sender<Bytes>) {
    loop {
        tokio::select! {
            // The reader was dropped. Dropping the stream notifies the other member.
            () = to.closed() => return,
            frame = from.message() => match frame {
                Ok(Some(frame)) => {
                    if to.send(frame.data).await.is_err() {
                        return;
                    }
                }
                Ok(None) => return,
                Err(status) => {
                    tracing::debug!(%status, "a stream between members broke");
                    return;
                }
            },
        }
    }
}

/// [`GrpcTransport`] as an implementation of [`Transport`].
pub struct SharedTransport(pub Arc<GrpcTransport>);

impl Transport for SharedTransport {
    fn open(&self, to: PeerNode, hello: Hello) -> BoxFuture<'static, io::Result<FrameStream>> {
        let transport = self.0.clone();
        Box::pin(async move {
            if direct::is_direct(hello.kind) && transport.accepts_frames(&to).await? {
                let opened = transport.open_direct(&to, &hello).await;
                if opened.as_ref().is_err_and(|error| error.kind() != io::ErrorKind::PermissionDenied) {
                    // The member may have restarted with an earlier release.
                    transport.direct.lock().remove(&to);
                }
                return opened;
            }
            let key = (to, Lane::of(hello.kind));
            let kept = transport.channel(&key).await?;
            let opened = transport.open_on(kept, &hello).await;
            // Keep the connection if the member refuses the stream, and drop it after any other error.
            if opened.as_ref().is_err_and(|error| error.kind() != io::ErrorKind::PermissionDenied) {
                transport.channels.lock().remove(&key);
            }
            opened
        })
    }

    fn prepare(&self, members: Vec<PeerNode>) {
        self.0.resolver.keep(members.into_iter().map(|member| member.address).collect());
    }
}

/// Serves other members on `listener` until the future is dropped.
pub async fn serve(
    listener: TcpListener,
    security: Security,
    member: MemberHandle<TokioRuntime>,
) -> Result<(), tonic::transport::Error> {
    let credentials = match &security {
        Security::Plain | Security::PrivateNetworks | Security::Stores(_) => None,
        Security::Tls(credentials) => Some(credentials.clone()),
    };
    let service = Service { member, credentials };
    let direct = service.clone();
    let service = PeerServer::new(service).max_decoding_message_size(FRAME_BYTES_MAX);
    let server = Server::builder()
        .initial_stream_window_size(4 << 20)
        .initial_connection_window_size(8 << 20)
        .max_concurrent_streams(STREAMS_MAX)
        .add_service(InterceptedService::new(service, direct.clone()));
    match security {
        Security::Plain => {
            let incoming = plain_incoming(listener, Some(direct.serve_direct()));
            server.serve_with_incoming(ReceiverStream::new(incoming)).await
        }
        Security::PrivateNetworks => {
            let incoming = private_incoming(listener, Some(direct.serve_direct()));
            server.serve_with_incoming(ReceiverStream::new(incoming)).await
        }
        Security::Stores(tls) => {
            let parts = direct.member.parts.clone();
            let callers =
                tls.callers.map(|check| check(Box::new(move || parts.addresses.hosts(&parts.core))));
            let config = move || (tls.accepting)().map_err(TlsError::Accept);
            let incoming = tls_incoming(listener, config, callers, Some(direct.serve_direct()));
            server.serve_with_incoming(ReceiverStream::new(incoming)).await
        }
        Security::Tls(credentials) => {
            let incoming =
                tls_incoming(listener, move || credentials.server(), None, Some(direct.serve_direct()));
            server.serve_with_incoming(ReceiverStream::new(incoming)).await
        }
    }
}

#[derive(Clone)]
struct Service {
    member: MemberHandle<TokioRuntime>,
    /// This member's certificates, or `None` if it uses none.
    credentials: Option<Arc<Credentials>>,
}

impl Service {
    /// The member's name in the caller's certificate, or `None` without certificates.
    fn certified_name(&self, caller: &PeerInfo) -> Result<Option<String>, Status> {
        let Some(credentials) = &self.credentials else { return Ok(None) };
        let Some(name) = caller.uri.as_deref().and_then(|uri| credentials.identities.pod(uri)) else {
            let caller = caller.uri.as_deref().unwrap_or("a certificate without an identity");
            return Err(Status::permission_denied(format!(
                "{caller} is not a member: this port is for members"
            )));
        };
        if credentials.refuses(caller.issue) {
            // Do not return `PermissionDenied`: a member that used its previous certificate must reconnect with its
            // current one.
            return Err(Status::unauthenticated(format!(
                "the certificate of {name} is outdated (issue number {})",
                caller.issue
            )));
        }
        if credentials.distrusts(caller) {
            return Err(Status::unauthenticated(format!(
                "the CA that signed the certificate of {name} was replaced"
            )));
        }
        Ok(Some(name.to_owned()))
    }

    /// Checks a stream that another member opens. Returns the network side of its frame queues, and the task that
    /// serves it.
    fn accept(
        &self,
        hello: Result<Bytes, Status>,
        caller: &PeerInfo,
    ) -> Result<(FrameStream, impl Future<Output = ()> + Send + use<>), Status> {
        let name = self.certified_name(caller)?;
        let hello = Hello::decode(hello?).map_err(|error| Status::invalid_argument(error.to_string()))?;
        let (near, far) = FrameStream::pair();
        let serving = self.member.accept(hello, name.as_deref(), near);
        Ok((far, serving.map_err(|refusal| to_status(&refusal))?))
    }

    /// Completes when the certificate with which a stream was opened is no longer accepted.
    async fn refused(self, caller: PeerInfo) {
        match self.credentials {
            Some(credentials) => credentials.refused(&caller).await,
            None => std::future::pending().await,
        }
        tracing::info!(member = ?caller.uri, "closing a stream: its certificate was replaced");
    }

    /// Serves the streams of the connections that are sent to the returned queue, until it is closed.
    fn serve_direct<S>(self) -> mpsc::Sender<Connection<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let (sender, mut connections) = mpsc::channel(FRAMES_READY_MAX);
        tokio::spawn(async move {
            while let Some(connection) = connections.recv().await {
                let service = self.clone();
                tokio::spawn(async move {
                    if let Err(error) = service.serve_connection(connection).await {
                        tracing::debug!(%error, "a stream from a member broke");
                    }
                });
            }
        });
        sender
    }

    async fn serve_connection<S>(self, connection: Connection<S>) -> io::Result<()>
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let caller = connection.connect_info();
        let (mut direct, hello) = Direct::accept(connection).await?;
        let (far, serving) = match self.accept(Ok(hello), &caller) {
            Ok(accepted) => accepted,
            Err(refusal) => return direct.answer(Some(&refusal)).await,
        };
        direct.answer(None).await?;
        tokio::spawn(serving);
        tokio::select! {
            ended = direct.carry(far) => ended,
            () = self.refused(caller) => Ok(()),
        }
    }
}

/// Refuses callers that are not members before their message is read, because tonic buffers a whole message before it
/// calls a handler.
impl Interceptor for Service {
    fn call(&mut self, request: Request<()>) -> Result<Request<()>, Status> {
        self.certified_name(&request.extensions().get::<PeerInfo>().cloned().unwrap_or_default())?;
        Ok(request)
    }
}

#[tonic::async_trait]
impl Peer for Service {
    type OpenStream = BoxStream<'static, Result<Frame, Status>>;

    async fn open(&self, request: Request<Streaming<Frame>>) -> Result<Response<Self::OpenStream>, Status> {
        let caller = request.extensions().get::<PeerInfo>().cloned().unwrap_or_default();
        let hello = request.metadata().get_bin(HELLO).and_then(|value| value.to_bytes().ok());
        let hello = hello.ok_or_else(|| Status::invalid_argument("the stream has no hello"));
        let (far, serving) = self.accept(hello, &caller)?;
        let FrameStream { outgoing: received, incoming: sending } = far;
        let refused = self.clone().refused(caller);
        tokio::spawn(async move {
            tokio::select! {
                () = pump(request.into_inner(), received) => {}
                () = refused => {}
            }
        });
        tokio::spawn(serving);
        Ok(Response::new(ReceiverStream::new(sending).map(|data| Ok(Frame { data })).boxed()))
    }

    async fn accepts_frames(&self, _: Request<Nothing>) -> Result<Response<Nothing>, Status> {
        Ok(Response::new(Nothing {}))
    }
}

#[cfg(test)]
mod tests {
    use zke_tree::{EnsembleId, MemberId};

    use super::*;

    /// A member of an earlier release. It returns each frame.
    struct OldReleasePeer;

    #[tonic::async_trait]
    impl Peer for OldReleasePeer {
        type OpenStream = BoxStream<'static, Result<Frame, Status>>;

        async fn open(
            &self,
            request: Request<Streaming<Frame>>,
        ) -> Result<Response<Self::OpenStream>, Status> {
            Ok(Response::new(request.into_inner().boxed()))
        }

        async fn accepts_frames(&self, _: Request<Nothing>) -> Result<Response<Nothing>, Status> {
            Err(Status::unimplemented("as for each call that a server does not know"))
        }
    }

    #[tokio::test]
    async fn members_of_an_earlier_release_get_their_streams_over_grpc() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let incoming = ReceiverStream::new(plain_incoming(listener, None));
        let server = Server::builder().add_service(PeerServer::new(OldReleasePeer));
        tokio::spawn(server.serve_with_incoming(incoming));
        let transport = SharedTransport(GrpcTransport::new(Security::Plain));
        let hello = Hello {
            kind: StreamKind::Append,
            ensemble: Some(EnsembleId([7; 16])),
            from: MemberId(1),
            from_name: "server.1".to_owned(),
            from_incarnation: 1,
            newest_apply_level: 1,
            to: Some(MemberId(2)),
        };
        let stream = transport.open(PeerNode { name: "server.2".to_owned(), address }, hello).await.unwrap();
        assert_eq!(stream.call(Bytes::from_static(b"frame")).await.unwrap(), "frame");
    }
}
