//! Lets the other connections of a thread run while rustls reads from one client.
//!
//! rustls reads until it has enough data, and some records cost much more than their length: a key update of 27 bytes
//! takes 7 µs and contains no data. So the turns of a connection cannot be limited by its requests alone.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use zke_net::accepted::AcceptedSocket;
use zke_net::turn::end_turn;

/// The encrypted bytes after which the other clients of the thread get a turn: at most 4 ms of work. tokio alone would
/// allow 2 MiB.
const TURN_BYTES: usize = 16 << 10;

/// A socket whose reads pause after [`TURN_BYTES`]. Writes never pause.
pub struct PacedSocket {
    socket: AcceptedSocket,
    turn_bytes: usize,
    /// Completes after the other tasks of this thread have run. A single `Pending` would not end the turn:
    /// tokio-rustls ignores it if it has data, and the caller then reads again.
    pause: Option<BoxFuture<'static, ()>>,
}

impl PacedSocket {
    pub(super) fn new(socket: AcceptedSocket) -> Self {
        Self { socket, turn_bytes: 0, pause: None }
    }
}

impl AsyncRead for PacedSocket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if let Some(pause) = &mut self.pause {
            ready!(pause.as_mut().poll(cx));
            self.pause = None;
        }
        let before = buf.filled().len();
        ready!(Pin::new(&mut self.socket).poll_read(cx, buf))?;
        self.turn_bytes += buf.filled().len() - before;
        if self.turn_bytes >= TURN_BYTES {
            self.turn_bytes = 0;
            self.pause = Some(Box::pin(end_turn()));
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for PacedSocket {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}
