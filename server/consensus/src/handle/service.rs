//! Accepts the streams of other members. The caller's certificate is checked before any of its messages is read.
//!
//! An accepted stream also shows where its sender is, which DNS may report only later.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::future::join_all;
use futures::stream::BoxStream;
use openraft_rt_tokio::TokioRuntime;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::MetadataMap;
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Server;
use tonic::transport::server::Connected as _;
use tonic::{Request, Response, Status, Streaming};
use zke_net::dial::HTTP2_FRAME_BYTES;
use zke_net::incoming::{
    Connection, MemberAddresses, only_pods, plain_incoming, private_incoming, tls_incoming,
};
use zke_net::tls::{PeerInfo, TlsError};
use zke_tree::MemberId;

use crate::handle::MemberHandle;
use crate::recognition::Caller;
use crate::transport::direct::Direct;
use crate::transport::grpc::v1::peer_server::{Peer, PeerServer};
use crate::transport::grpc::v1::{Frame, Nothing};
use crate::transport::grpc::{
    Credentials, FRAME_BYTES_MAX, HELLO, Location, Security, location, pump, to_status,
};
use crate::transport::peer::{FrameStream, Hello, StreamKind, Transport as _};
use crate::types::PeerNode;

/// Maximum number of streams per connection. A member has one link, and at most one vote and one snapshot for
/// each other member.
const STREAMS_MAX: u32 = 64;
/// Maximum number of accepted connections without HTTP/2 that wait for a task. They normally get one at once.
const FRAMES_READY_MAX: usize = 16;
/// The pause between two attempts to show a member the address of this one.
const INTRODUCTION_INTERVAL: Duration = Duration::from_secs(1);
/// The time after the start at which these attempts end. The caches of DNS have usually expired by then.
const INTRODUCTION_DEADLINE: Duration = Duration::from_secs(60);

/// Serves other members on `listener` until the future is dropped.
pub async fn serve_members(
    listener: TcpListener,
    security: Security,
    member: MemberHandle<TokioRuntime>,
) -> Result<(), tonic::transport::Error> {
    let credentials = match &security {
        Security::Plain | Security::PrivateNetworks | Security::Stores(_) => None,
        Security::Tls(credentials) => Some(credentials.clone()),
    };
    let addresses = member.parts.addresses.clone();
    let members: MemberAddresses = Box::new(move |address| addresses.is_member_at(address));
    let mut introduction = JoinSet::new();
    introduction.spawn(timeout(INTRODUCTION_DEADLINE, introduce(member.clone())));
    let service = Service { member, credentials };
    let direct = service.clone();
    let service = PeerServer::new(service).max_decoding_message_size(FRAME_BYTES_MAX);
    let server = Server::builder()
        .initial_stream_window_size(4 << 20)
        .initial_connection_window_size(8 << 20)
        .max_frame_size(HTTP2_FRAME_BYTES)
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
            let callers = tls
                .callers
                .map(|check| check(Box::new(move || parts.addresses.hosts(&parts.core.membership()))));
            let config = move || (tls.accepting)().map_err(TlsError::Accept);
            let incoming =
                tls_incoming(listener, config, callers, Some(members), Some(direct.serve_direct()));
            server.serve_with_incoming(ReceiverStream::new(incoming)).await
        }
        Security::Tls(credentials) => {
            let identities = credentials.identities.clone();
            let callers = Some(only_pods(move |uri| identities.pod(uri).is_some()));
            let config = move || credentials.server();
            let incoming =
                tls_incoming(listener, config, callers, Some(members), Some(direct.serve_direct()));
            server.serve_with_incoming(ReceiverStream::new(incoming)).await
        }
    }
}

/// Opens one stream to each other member, so that it learns the IP address of this process. A follower would otherwise
/// call another one only in an election, and an observer never.
async fn introduce(member: MemberHandle<TokioRuntime>) {
    let (core, addresses) = (&member.parts.core, &member.parts.addresses);
    if !addresses.location().is_some_and(Location::has_host_name) {
        return;
    }
    let call = |id: MemberId, node: PeerNode| async move {
        while let Ok(hello) = core.member.hello(StreamKind::Survey, id)
            && addresses.open(node.clone(), hello).await.is_err()
        {
            sleep(INTRODUCTION_INTERVAL).await;
        }
    };
    let others = member.members().await.into_iter().filter(|(id, _)| *id != core.member.id());
    let calls: Vec<_> = others.map(|(id, node)| call(id, node)).collect();
    join_all(calls).await;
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
        let name = caller.uri.as_deref().and_then(|uri| credentials.identities.pod(uri));
        let name = name.ok_or_else(|| Status::permission_denied("this port is for members"))?;
        if credentials.refuses(caller.issue) {
            // Do not return `PermissionDenied`: a member that used its previous certificate must reconnect with its
            // current one.
            return Err(Status::unauthenticated(format!(
                "the certificate of {name} is outdated (issue number {}): that member must connect again \
                 with its new certificate from the Secret <ensemble>-peer-tls",
                caller.issue
            )));
        }
        if credentials.distrusts(caller) {
            return Err(Status::unauthenticated(format!(
                "the CA that signed the certificate of {name} was replaced: that member must connect again \
                 with a certificate of the new CA"
            )));
        }
        Ok(Some(name.to_owned()))
    }

    /// Checks a stream that another member opens. Returns the network side of its frame queues, and the task that
    /// serves it.
    async fn accept(
        &self,
        hello: Result<Bytes, Status>,
        caller: &PeerInfo,
        metadata: &MetadataMap,
    ) -> Result<(FrameStream, impl Future<Output = ()> + Send + use<>), Status> {
        if let Some(credentials) = &self.credentials {
            credentials.refresh().await;
        }
        let name = self.certified_name(caller)?;
        let hello = Hello::decode(hello?).map_err(|error| Status::invalid_argument(error.to_string()))?;
        let (near, far) = FrameStream::pair_for(hello.kind);
        let serving = self
            .member
            .accept(hello.clone(), name.as_deref(), near)
            .await
            .map_err(|refusal| to_status(&refusal))?;
        // A probe is accepted from every server, also of another ensemble, so it cannot move a member.
        let is_member =
            || self.member.parts.core.membership().nodes().any(|(_, node)| node.name == hello.from_name);
        if let Some(source) = caller.source.filter(|_| hello.kind != StreamKind::Probe || !is_member())
            && self.member.parts.acceptor.recognition.known(&hello) != Caller::Stranger
        {
            self.learn(&hello.from_name, metadata, source);
        }
        Ok((far, serving))
    }

    /// Records the source of an accepted stream, if its sender is configured at an address of the member `name`.
    fn learn(&self, name: &str, metadata: &MetadataMap, source: SocketAddr) {
        let Some(address) = location::of_caller(metadata, source) else { return };
        let (core, addresses) = (&self.member.parts.core, &self.member.parts.addresses);
        // The transport learns only about names that it has been told, and the last check may be older than this member.
        let places = addresses.record(core.membership(), core.member.id());
        if places.iter().any(|place| place.name == name && place.address == address) {
            addresses.learn(address, source);
        }
    }

    /// Completes when the certificate with which a stream was opened is no longer accepted.
    async fn refused(self, caller: PeerInfo) {
        match self.credentials {
            Some(credentials) => credentials.refused(&caller).await,
            None => std::future::pending().await,
        }
        tracing::info!(member = ?caller.uri, "closing a stream from another member: its certificate was \
                                              replaced, so that member must connect again with the new one");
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
        let (far, serving) = match self.accept(Ok(hello), &caller, &MetadataMap::new()).await {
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

/// Refuses a replaced certificate before its message is read, because tonic buffers a whole message before it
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
        let (far, serving) = self.accept(hello, &caller, request.metadata()).await?;
        let FrameStream { outgoing: received, incoming: sending } = far;
        let refused = self.clone().refused(caller);
        tokio::spawn(async move {
            tokio::select! {
                () = pump(request.into_inner(), received) => {}
                () = refused => {}
            }
        });
        tokio::spawn(serving);
        let mut response = Response::new(ReceiverStream::new(sending).map(|data| Ok(Frame { data })).boxed());
        if let Some(location) = self.member.parts.addresses.location() {
            location.add_to_answer(response.metadata_mut());
        }
        Ok(response)
    }

    // For 0.6.0: it asks this before it sends frames.
    async fn accepts_frames(&self, _: Request<Nothing>) -> Result<Response<Nothing>, Status> {
        Ok(Response::new(Nothing {}))
    }
}
