//! The network between members: streams of frames that start with a hello.
//!
//! The trait [`Transport`] has two implementations: sockets with mutual TLS ([`super::grpc`]), and the simulated
//! network of the tests. All communication between members uses it.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use futures::future::BoxFuture;
use openraft::AsyncRuntime;
use tokio::sync::mpsc;
pub use zke_admin::roles::StreamKind;
use zke_storage::StorageError;
use zke_tree::{ApplyLevelTooNew, EnsembleId, MemberId, Origin};

use crate::transport::grpc::Location;
use crate::transport::key::Key;
use crate::types::PeerNode;
use crate::types::codec::{DecodeError, Decoder, put_blob, put_ensemble};

/// Maximum number of queued frames in one direction of a stream. A frame has at most about 1 MiB, because
/// replication requests are cut by size. A blocked stream therefore holds at most 64 MiB, and then the sender
/// waits.
const FRAMES_QUEUED_MAX: usize = 64;
/// The same for the pieces of a snapshot. Their queues are usually full, beside a tree that may have filled the memory,
/// and the window of HTTP/2 already keeps the network busy.
const PIECES_QUEUED_MAX: usize = 4;
/// Time limit for the other end to end its side of a stream after the last frame.
pub(crate) const END_DEADLINE: Duration = Duration::from_secs(1);

/// The cause and the remedy if another member lacks a frame that every supported release sends.
// For 0.6.0: it is the oldest supported release.
pub(crate) const TOO_OLD: &str = "it runs a version of zkd before 0.6.0. Update all servers to 0.6.0 first, or stop all \
    of them and start them with this version. See docs/tasks/upgrade.md#from-an-older-release";

/// The version of the frames after a hello of this kind. A member refuses only streams with an unknown version. Members
/// of two releases can therefore vote and replicate even if another kind of stream has changed. Only that kind is
/// unavailable until the older member is updated.
fn version(kind: StreamKind) -> u8 {
    match kind {
        // Version 1 had no offsets, and always sent the whole file.
        StreamKind::Snapshot => 2,
        _ => 1,
    }
}

/// Sender, receiver and purpose of a stream. The receiver checks all of them before it reads a frame.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hello {
    pub kind: StreamKind,
    /// The sender's ensemble. `None` only in a [`StreamKind::Probe`].
    pub ensemble: Option<EnsembleId>,
    pub from: MemberId,
    pub from_name: String,
    /// A counter that rises with each start of the sender's process.
    pub from_incarnation: u64,
    /// The highest apply level that the sender supports.
    pub newest_apply_level: u32,
    /// The member that must receive the stream. `None` only in a probe.
    pub to: Option<MemberId>,
    /// The sender's key. `None` with mutual TLS.
    pub key: Option<Key>,
}

impl Hello {
    /// The process that has sent this hello.
    pub(crate) fn origin(&self) -> Origin {
        Origin { member: self.from, incarnation: self.from_incarnation }
    }

    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        out.put_u8(version(self.kind));
        let kind = StreamKind::ALL.iter().position(|kind| *kind == self.kind).expect("ALL has every kind");
        out.put_u8(kind as u8);
        put_ensemble(&mut out, self.ensemble);
        out.put_u64(self.from.0);
        put_blob(&mut out, self.from_name.as_bytes());
        out.put_u64(self.from_incarnation);
        out.put_u64(self.to.map_or(0, |id| id.0));
        out.put_u32(self.newest_apply_level);
        self.key.iter().for_each(|key| out.put_slice(&key.0));
        out.freeze()
    }

    pub fn decode(bytes: Bytes) -> Result<Hello, DecodeError> {
        let wrong = || DecodeError { what: "hello" };
        let mut decoder = Decoder::new(bytes, "hello");
        let hello_version = decoder.u8()?;
        let kind = *StreamKind::ALL.get(usize::from(decoder.u8()?)).ok_or_else(wrong)?;
        if hello_version != version(kind) {
            return Err(DecodeError { what: "the hello of another protocol version" });
        }
        let ensemble = decoder.ensemble()?;
        let hello = Hello {
            kind,
            ensemble,
            from: MemberId(decoder.u64()?),
            from_name: decoder.string()?,
            from_incarnation: decoder.u64()?,
            to: Some(MemberId(decoder.u64()?)).filter(|id| id.0 != 0),
            newest_apply_level: decoder.u32()?,
            key: if decoder.is_at_end() { None } else { Some(Key(decoder.array()?)) },
        };
        decoder.end()?;
        let complete = hello.from.0 != 0
            && (kind == StreamKind::Probe || hello.ensemble.is_some() && hello.to.is_some());
        if complete { Ok(hello) } else { Err(wrong()) }
    }
}

/// The reason why a stream from another member was closed at once.
#[derive(Debug, thiserror::Error)]
pub enum Refusal {
    #[error(
        "no server that the receiver lists and reaches has the caller's key: list the servers of the ensemble in the \
         receiver's file, and check that it can connect to them"
    )]
    Stranger,
    #[error("the caller belongs to another ensemble")]
    WrongEnsemble,
    #[error("the caller expects a member id that this disk does not have")]
    NotMe,
    #[error("the caller's member id was retired: its disk has to be replaced under a new id")]
    Retired,
    #[error("the caller's name differs from the name recorded for its member id")]
    WrongPod,
    #[error("the caller's certificate names another member")]
    WrongCertificate,
    #[error("the caller's member id is not in the receiver's membership")]
    NotAMember,
    #[error("the caller uses the identity of another member")]
    WrongName,
    #[error("the caller runs a version that is too old for this ensemble: {0}")]
    TooOld(#[source] ApplyLevelTooNew),
    #[error("this disk is blank and waits for a Bootstrap or Join call")]
    Blank,
    #[error("a swap is under way, and this server is not ready to join yet")]
    Swapping,
    #[error("the history of this member conflicts with the leader's: keep its disk, and read its log")]
    HistoryConflict,
    #[error("cannot record the ensemble id on this disk")]
    Storage(#[source] StorageError),
}

impl Refusal {
    /// Returns the refusal that has caused an error, if there is one.
    pub(crate) fn of(error: &io::Error) -> Option<&Refusal> {
        error.get_ref()?.downcast_ref()
    }
}

impl From<Refusal> for io::Error {
    fn from(refusal: Refusal) -> io::Error {
        io::Error::new(io::ErrorKind::PermissionDenied, refusal)
    }
}

/// One end of an open stream. Dropping `outgoing` signals to the other end that there are no more frames.
pub struct FrameStream {
    pub outgoing: mpsc::Sender<Bytes>,
    pub incoming: mpsc::Receiver<Bytes>,
}

impl FrameStream {
    /// Creates both ends of a stream within this process.
    pub fn pair() -> (FrameStream, FrameStream) {
        FrameStream::with_queues(FRAMES_QUEUED_MAX)
    }

    /// Like [`pair`](Self::pair), with queues that suit this kind of stream.
    pub(crate) fn pair_for(kind: StreamKind) -> (FrameStream, FrameStream) {
        FrameStream::with_queues(if kind == StreamKind::Snapshot {
            PIECES_QUEUED_MAX
        } else {
            FRAMES_QUEUED_MAX
        })
    }

    fn with_queues(frames: usize) -> (FrameStream, FrameStream) {
        let (here_out, there_in) = mpsc::channel(frames);
        let (there_out, here_in) = mpsc::channel(frames);
        (
            FrameStream { outgoing: here_out, incoming: here_in },
            FrameStream { outgoing: there_out, incoming: there_in },
        )
    }

    /// Sends the only request of a stream and waits for the only answer.
    pub async fn call(mut self, request: Bytes) -> io::Result<Bytes> {
        self.outgoing.send(request).await.map_err(|_| closed())?;
        drop(self.outgoing);
        self.incoming.recv().await.ok_or_else(closed)
    }

    /// Sends the last frame of a stream, and keeps the stream until the other end has ended its side. A stream that is
    /// dropped earlier is reset, and the reset can arrive before the frame.
    pub(crate) async fn send_last<R: AsyncRuntime>(self, frame: Bytes) {
        let FrameStream { outgoing, mut incoming } = self;
        // If sending fails, the other end has already timed out.
        let _ = outgoing.send(frame).await;
        drop(outgoing);
        let _ = R::timeout(END_DEADLINE, async { while incoming.recv().await.is_some() {} }).await;
    }
}

pub(crate) fn closed() -> io::Error {
    io::Error::new(io::ErrorKind::ConnectionReset, "the other member closed the stream")
}

/// Opens streams to other members.
pub trait Transport: Send + Sync + 'static {
    /// Opens a stream and sends the hello. If the other member has a certificate, it must contain the name
    /// `to.name`. A member that refuses the hello closes the stream.
    ///
    /// The error has the kind `ConnectionRefused` if, and only if, every address that was tried has refused the connection.
    fn open(&self, to: PeerNode, hello: Hello) -> BoxFuture<'static, io::Result<FrameStream>>;

    /// Announces all other members, so that their names can be resolved before a stream is needed. Called regularly.
    /// Never blocks.
    fn prepare(&self, _members: Vec<PeerNode>) {}

    /// Whether one of the announced members has this address, as far as their names were resolved. Never blocks.
    fn is_member_at(&self, _address: IpAddr) -> bool {
        false
    }

    /// Where this process serves the other members, if it has a port for them.
    fn location(&self) -> Option<&Location> {
        None
    }

    /// Records that the member that is configured at `address` has connected from `source`. Never blocks.
    fn learn(&self, _address: &str, _source: SocketAddr) {}

    /// The IP address that is tried first for `address`, if that has a host name. Never blocks.
    fn socket_of(&self, _address: &str) -> Option<SocketAddr> {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hello_survives_its_encoding_and_an_incomplete_one_is_refused() {
        let hello = Hello {
            kind: StreamKind::Link,
            ensemble: Some(EnsembleId([7; 16])),
            from: MemberId(1),
            from_name: "prod-0".into(),
            from_incarnation: 4,
            newest_apply_level: 7,
            to: Some(MemberId(2)),
            key: Some(Key([171; 32])),
        };
        assert!(!format!("{hello:?}").contains("171"));
        assert_eq!(Hello::decode(hello.encode()).expect("own encoding"), hello);
        assert!(Hello::decode(Hello { ensemble: None, ..hello.clone() }.encode()).is_err());
        assert!(Hello::decode(Hello { to: None, ..hello.clone() }.encode()).is_err());
        let probe = Hello { kind: StreamKind::Probe, ensemble: None, to: None, key: None, ..hello };
        assert_eq!(Hello::decode(probe.encode()).expect("own encoding"), probe);
        assert!(Hello::decode(Bytes::from_static(b"\x02")).is_err());
    }

    #[test]
    fn a_hello_of_version_1_is_refused_only_for_snapshot_streams() {
        let other_version = |kind| {
            let (from_name, ensemble) = ("prod-0".to_owned(), Some(EnsembleId([7; 16])));
            let to = Some(MemberId(2));
            let (from, from_incarnation, newest_apply_level) = (MemberId(1), 4, 1);
            let hello = Hello {
                kind,
                ensemble,
                from,
                from_name,
                from_incarnation,
                newest_apply_level,
                to,
                key: None,
            };
            let mut bytes = BytesMut::from(&hello.encode()[..]);
            bytes[0] = 1;
            Hello::decode(bytes.freeze())
        };
        for kind in StreamKind::ALL {
            assert_eq!(other_version(kind).is_err(), kind == StreamKind::Snapshot, "{kind:?}");
        }
    }
}
