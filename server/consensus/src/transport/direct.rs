//! Streams between members that have their own connection and do not use HTTP/2. They carry the messages of each write.
//!
//! One task moves the frames of a stream in both directions. With gRPC, three tasks and the bookkeeping of HTTP/2 did
//! this, and cost more than the write itself.
//!
//! The caller sends [`FRAMES`] and its hello. The other member answers with a gRPC status: one byte for the code, then
//! the message. After `Ok`, both sides send frames, as clients do: a length of four bytes, then the bytes. The side
//! that sent its last frame closes its half of the connection, and the other side ends the stream.

use std::io;
use std::pin::pin;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tonic::{Code, Status};
pub(crate) use zke_net::dial::probe_when_idle;
use zke_net::incoming::FRAMES;
use zke_wire::FrameDecoder;

use crate::transport::grpc::FRAME_BYTES_MAX;
use crate::transport::peer::{FrameStream, Hello, StreamKind};

/// Time limit for the other member's hello, or for its answer to a hello.
const GREETING_DEADLINE: Duration = Duration::from_secs(5);
/// Maximum size of a hello and of its answer. Both contain a name and some numbers, or a sentence.
const GREETING_BYTES_MAX: usize = 4 << 10;
/// The buffer space that is reserved for reading. Small frames arrive one by one, and large ones need only a few reads.
const READ_BYTES: usize = 64 << 10;
/// A read buffer with less free space than this is replaced. Log entries keep their buffers alive, so the buffer must
/// not be replaced for each small frame.
const READ_BYTES_MIN: usize = 1 << 10;
/// Waiting frames are collected up to this size for one write.
const WRITE_BYTES: usize = 64 << 10;
/// Maximum size of a write buffer that is kept for reuse.
const WRITE_KEEP_BYTES: usize = 256 << 10;
/// Time limit for the other side to close the connection after this side has sent its last frame. If this side closed
/// it earlier, the last frames might be lost.
const END_DEADLINE: Duration = Duration::from_secs(1);

/// Whether streams of this kind get a direct connection. This is true for long-lived streams.
pub(crate) fn is_direct(kind: StreamKind) -> bool {
    matches!(kind, StreamKind::Append | StreamKind::Link)
}

/// A connection whose hello has been sent or received.
pub(crate) struct Direct<S> {
    connection: S,
    /// The bytes that were read after the hello or its answer.
    buffer: BytesMut,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Direct<S> {
    /// Opens a stream on a new connection. The outer error means that the connection failed, and the inner one that the
    /// other member refused the stream.
    pub async fn open(mut connection: S, hello: &Hello) -> io::Result<Result<Direct<S>, Status>> {
        let mut greeting = BytesMut::from(&FRAMES[..]);
        put_frame(&mut greeting, &hello.encode());
        let mut buffer = BytesMut::new();
        let answer = in_time(async {
            connection.write_all(&greeting).await?;
            connection.flush().await?;
            read_greeting(&mut connection, &mut buffer).await
        })
        .await?;
        let (code, message) = answer.split_first().ok_or(io::ErrorKind::InvalidData)?;
        Ok(match Code::from_i32(i32::from(*code)) {
            Code::Ok => Ok(Direct { connection, buffer }),
            code => Err(Status::new(code, String::from_utf8_lossy(message))),
        })
    }

    /// Reads the hello on a connection that another member has opened, after [`FRAMES`].
    pub async fn accept(mut connection: S) -> io::Result<(Direct<S>, Bytes)> {
        let mut buffer = BytesMut::new();
        let hello = in_time(read_greeting(&mut connection, &mut buffer)).await?;
        Ok((Direct { connection, buffer }, hello))
    }

    /// Answers the hello. After a refusal, the caller must drop this connection.
    pub async fn answer(&mut self, refusal: Option<&Status>) -> io::Result<()> {
        let (code, message) = refusal.map_or((Code::Ok, ""), |status| (status.code(), status.message()));
        let mut answer = BytesMut::new();
        answer.put_u8(code as u8);
        answer.put_slice(message.as_bytes());
        let mut out = BytesMut::new();
        put_frame(&mut out, &answer);
        in_time(async {
            self.connection.write_all(&out).await?;
            self.connection.flush().await
        })
        .await
    }

    /// Moves frames between the connection and the queues of `far`, until one side sends its last frame or the
    /// connection fails.
    pub async fn carry(self, far: FrameStream) -> io::Result<()> {
        let FrameStream { outgoing: received, incoming: sending } = far;
        let (from, to) = tokio::io::split(self.connection);
        let mut reading = pin!(read(from, self.buffer, received));
        tokio::select! {
            ended = &mut reading => return ended,
            written = write(to, sending) => written?,
        }
        timeout(END_DEADLINE, reading).await.unwrap_or(Ok(()))
    }

    /// Like `carry`, for the member that opened the stream. When that member drops the stream, the connection is closed
    /// at once: queued frames are sent again on the next stream, and must not delay it.
    pub async fn carry_until_dropped(self, far: FrameStream) -> io::Result<()> {
        let received = far.outgoing.clone();
        tokio::select! {
            () = received.closed() => Ok(()),
            ended = self.carry(far) => ended,
        }
    }
}

/// Queues the frames from the other side until the last one. Discards them after the queue's receiver is dropped.
async fn read<S: AsyncRead>(
    mut from: ReadHalf<S>,
    mut buffer: BytesMut,
    received: mpsc::Sender<Bytes>,
) -> io::Result<()> {
    let frames = FrameDecoder::new(FRAME_BYTES_MAX);
    loop {
        while let Some(frame) = frames.next(&mut buffer).map_err(io::Error::other)? {
            // If sending fails, this member is already closing the stream.
            let _ = received.send(frame).await;
        }
        if buffer.capacity() - buffer.len() < READ_BYTES_MIN {
            buffer.reserve(READ_BYTES);
        }
        if from.read_buf(&mut buffer).await? == 0 {
            return Ok(());
        }
    }
}

/// Writes the frames of a queue until all its senders are dropped. Then closes this half of the connection.
async fn write<S: AsyncWrite>(mut to: WriteHalf<S>, mut sending: mpsc::Receiver<Bytes>) -> io::Result<()> {
    let mut out = BytesMut::new();
    while let Some(frame) = sending.recv().await {
        put_frame(&mut out, &frame);
        while out.len() < WRITE_BYTES
            && let Ok(frame) = sending.try_recv()
        {
            put_frame(&mut out, &frame);
        }
        to.write_all(&out).await?;
        // TLS buffers the bytes that the socket did not accept, until it is flushed.
        to.flush().await?;
        if out.capacity() > WRITE_KEEP_BYTES {
            out = BytesMut::new();
        }
        out.clear();
    }
    to.shutdown().await
}

fn put_frame(out: &mut BytesMut, frame: &[u8]) {
    out.reserve(size_of::<u32>() + frame.len());
    // The other side's frame limit is far below `u32::MAX`, so it refuses a saturated length.
    out.put_u32(u32::try_from(frame.len()).unwrap_or(u32::MAX));
    out.put_slice(frame);
}

async fn read_greeting(from: &mut (impl AsyncRead + Unpin), buffer: &mut BytesMut) -> io::Result<Bytes> {
    let frames = FrameDecoder::new(GREETING_BYTES_MAX);
    loop {
        if let Some(frame) = frames.next(buffer).map_err(io::Error::other)? {
            return Ok(frame);
        }
        if from.read_buf(buffer).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
}

async fn in_time<T>(step: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    timeout(GREETING_DEADLINE, step).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}

#[cfg(test)]
mod tests {
    use tokio::io::{DuplexStream, duplex};
    use zke_tree::{EnsembleId, MemberId};

    use super::*;

    fn hello() -> Hello {
        Hello {
            kind: StreamKind::Append,
            ensemble: Some(EnsembleId([7; 16])),
            from: MemberId(1),
            from_name: "prod-0".to_owned(),
            from_incarnation: 4,
            newest_apply_level: 7,
            to: Some(MemberId(2)),
            key: None,
        }
    }

    /// Opens a stream. The accepting side answers with `refusal`. Returns the end of the caller first.
    async fn open(refusal: Option<Status>) -> Result<(FrameStream, FrameStream), Status> {
        let (near, mut far) = duplex(1 << 10);
        let accepting = tokio::spawn(async move {
            let mut first = [0; FRAMES.len()];
            far.read_exact(&mut first).await.expect("the caller sends it");
            assert_eq!(&first, FRAMES);
            let (mut direct, received) = Direct::accept(far).await.expect("a greeting");
            assert_eq!(Hello::decode(received).expect("a hello"), hello());
            direct.answer(refusal.as_ref()).await.expect("the caller reads it");
            direct
        });
        let opened = Direct::open(near, &hello()).await.expect("the connection works");
        let accepted = accepting.await.expect("no panic");
        let (near, far) = FrameStream::pair();
        tokio::spawn(opened?.carry_until_dropped(far));
        Ok((near, serve(accepted)))
    }

    fn serve(direct: Direct<DuplexStream>) -> FrameStream {
        let (near, far) = FrameStream::pair();
        tokio::spawn(direct.carry(far));
        near
    }

    #[tokio::test]
    async fn frames_of_any_size_arrive_in_order_in_both_directions() {
        let (mut one, mut other) = open(None).await.expect("accepted");
        let frames: Vec<Bytes> =
            [0, 1, 3, 100, 70_000, 5, 1 << 20, 9].map(|len| Bytes::from(vec![len as u8; len])).into();
        let sent = frames.clone();
        let back = async {
            for frame in &sent {
                one.outgoing.send(frame.clone()).await.expect("open");
            }
            for frame in &sent {
                assert_eq!(one.incoming.recv().await.as_ref(), Some(frame));
            }
        };
        let forth = async {
            for frame in &frames {
                let received = other.incoming.recv().await.expect("open");
                assert_eq!(&received, frame);
                other.outgoing.send(received).await.expect("open");
            }
        };
        tokio::join!(back, forth);
    }

    #[tokio::test]
    async fn queued_frames_arrive_after_the_accepting_member_drops_the_stream() {
        let (mut other, one) = open(None).await.expect("accepted");
        // These frames exceed the connection's buffer, and the other side is still sending.
        for number in 0..50 {
            one.outgoing.send(Bytes::from(vec![number; 1_000])).await.expect("open");
            other.outgoing.send(Bytes::from(vec![number; 1_000])).await.expect("open");
        }
        drop(one);
        for number in 0..50 {
            assert_eq!(other.incoming.recv().await, Some(Bytes::from(vec![number; 1_000])));
        }
        assert_eq!(other.incoming.recv().await, None);
        other.outgoing.closed().await;
    }

    #[tokio::test]
    async fn queued_frames_are_not_sent_after_the_caller_drops_the_stream() {
        let (one, mut other) = open(None).await.expect("accepted");
        // The frames are not read yet. About half of them fit into the queue of the other side.
        for number in 0..120 {
            one.outgoing.send(Bytes::from(vec![number; 1_000])).await.expect("open");
        }
        drop(one);
        let mut received = 0;
        while other.incoming.recv().await.is_some() {
            received += 1;
        }
        assert!(received < 100, "{received} frames arrived");
    }

    #[tokio::test]
    async fn a_refusal_arrives_with_its_reason() {
        let refused = open(Some(Status::permission_denied("it was retired"))).await.map(drop);
        let status = refused.expect_err("refused");
        assert_eq!((status.code(), status.message()), (Code::PermissionDenied, "it was retired"));
    }
}
