//! Opens streams to other members.
//!
//! For every new connection, the address is resolved and the certificates are read again, because pods change
//! their addresses and certificates are renewed while the process runs. A failed connection is dropped, so
//! the next stream opens a new one. While DNS fails, the last address is used: see [`zke_net::resolver`].

use std::collections::{HashMap, HashSet};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::abortable;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::MetadataValue;
use tonic::transport::Channel;
use tonic::{Code, Request};
use zke_net::dial::{connect_plain, dial_plain};
use zke_net::resolver::Resolver;
use zke_net::tls::Target;

use super::credentials::PublicFiles;
use super::v1::peer_client::PeerClient;
use super::v1::{Frame, Nothing};
use super::{FRAME_BYTES_MAX, HELLO, Security, from_status, pump};
use crate::transport::direct::{self, Direct};
use crate::transport::peer::{FrameStream, Hello, StreamKind, Transport};
use crate::types::PeerNode;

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

    pub fn resolver(&self) -> Arc<Resolver> {
        self.resolver.clone()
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
        let (near, far) = FrameStream::pair_for(hello.kind);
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

    fn is_member_at(&self, address: IpAddr) -> bool {
        self.0.resolver.knows(address)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use futures::stream::BoxStream;
    use tokio::net::TcpListener;
    use tonic::transport::Server;
    use tonic::{Response, Status, Streaming};
    use zke_net::incoming::plain_incoming;
    use zke_tree::{EnsembleId, MemberId};

    use super::*;
    use crate::transport::grpc::v1::peer_server::{Peer, PeerServer};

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
