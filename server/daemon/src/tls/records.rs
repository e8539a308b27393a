//! Sends each message of a session in TLS records of its own, as ZooKeeper does.
//!
//! The C client and kazoo read one message, and then wait for their socket. A second message in the same record would
//! stay in OpenSSL's buffer until more data arrives or the client's timeout ends.

use std::io::{self, Write as _};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_rustls::server::TlsStream;

use super::PacedSocket;

/// The number of messages that are encrypted at a time. rustls sends this many records with one system call.
const MESSAGES_MAX: usize = 64;
/// The size of the length with which each message begins.
const PREFIX_BYTES: usize = 4;

/// A stream whose records never contain parts of two messages. The last bytes are sent only by a flush.
pub struct MessageRecords<'s> {
    stream: &'s mut TlsStream<PacedSocket>,
    position: Position,
}

impl<'s> MessageRecords<'s> {
    pub fn new(stream: &'s mut TlsStream<PacedSocket>) -> Self {
        Self { stream, position: Position::default() }
    }

    fn stream(&mut self) -> Pin<&mut TlsStream<PacedSocket>> {
        Pin::new(self.stream)
    }
}

impl AsyncWrite for MessageRecords<'_> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        ready!(self.stream().poll_flush(cx))?;
        let mut rest = buf;
        for _ in 0..MESSAGES_MAX {
            let (message, _) = self.position.after(rest);
            // Each write to rustls begins a record. It accepts fewer bytes when its buffer is full.
            let written = self.stream.get_mut().1.writer().write(message)?;
            (_, self.position) = self.position.after(&message[..written]);
            rest = &rest[written..];
            if rest.is_empty() || written < message.len() {
                break;
            }
        }
        Poll::Ready(Ok(buf.len() - rest.len()))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream().poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream().poll_shutdown(cx)
    }
}

impl AsyncRead for MessageRecords<'_> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.stream().poll_read(cx, buf)
    }
}

/// A place in a message. Long messages are written in parts.
#[derive(Clone, Copy, Default)]
struct Position {
    offset: usize,
    /// The length after the prefix, as far as the prefix is before `offset`.
    body_bytes: usize,
}

impl Position {
    /// Returns the part of `bytes` that belongs to this message, and the position after that part.
    fn after(self, bytes: &[u8]) -> (&[u8], Self) {
        let prefix = bytes.iter().take(PREFIX_BYTES.saturating_sub(self.offset));
        let body_bytes = prefix.fold(self.body_bytes, |length, byte| length << 8 | usize::from(*byte));
        match bytes.get(..PREFIX_BYTES + body_bytes - self.offset) {
            Some(last_part) => (last_part, Self::default()),
            None => (bytes, Self { offset: self.offset + bytes.len(), body_bytes }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ends_of_messages_are_found_wherever_the_bytes_are_split() {
        let message = |len: u32| [&len.to_be_bytes()[..], &vec![1; len as usize]].concat();
        let bytes = [16, 0, 300, 1].map(message).concat();
        for chunk_bytes in 1..=bytes.len() {
            let (mut position, mut written, mut ends) = (Position::default(), 0, Vec::new());
            for mut chunk in bytes.chunks(chunk_bytes) {
                while !chunk.is_empty() {
                    let (part, next) = position.after(chunk);
                    (position, chunk, written) = (next, &chunk[part.len()..], written + part.len());
                    ends.extend((position.offset == 0).then_some(written));
                }
            }
            assert_eq!(ends, [20, 24, 328, 333], "{chunk_bytes}");
        }
    }
}
