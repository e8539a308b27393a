//! A listener with a limit on open connections. At the limit, a new connection evicts the oldest connection of the
//! network that has the most.
//!
//! So idle connections need no timeout, and cannot block a probe or a person. A flood evicts its own connections, and
//! not the probe whose failure would restart the pod. Below the limit, no connection is closed.

use std::future::Future as _;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::serve::Listener;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};
use zke_admin::handshakes::{Handshake, Handshakes};

/// The open connections. Callers never authenticate, so each connection counts as an unfinished handshake.
type Open = Arc<Mutex<Handshakes<CancellationToken>>>;

pub struct Bounded {
    socket: TcpListener,
    open: Open,
}

impl Bounded {
    pub fn new(socket: TcpListener, connections_max: usize) -> Self {
        Self { socket, open: Arc::new(Mutex::new(Handshakes::new(connections_max))) }
    }
}

impl Listener for Bounded {
    type Io = Connection;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Connection, SocketAddr) {
        // Logs and retries errors of the system.
        let (stream, peer) = Listener::accept(&mut self.socket).await;
        let closed = CancellationToken::new();
        let (place, oldest) = self.open.lock().begin(peer.ip(), closed.clone());
        if let Some(oldest) = oldest {
            oldest.cancel();
        }
        let (closed, open) = (Box::pin(closed.cancelled_owned()), Arc::clone(&self.open));
        (Connection { stream, closed, open, place }, peer)
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }
}

/// A stream that fails as soon as it is evicted.
pub struct Connection {
    stream: TcpStream,
    closed: Pin<Box<WaitForCancellationFutureOwned>>,
    open: Open,
    place: Handshake,
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.open.lock().end(self.place);
    }
}

impl Connection {
    /// Returns the stream, or an error if it was evicted. An eviction also wakes a task that waits for the stream.
    fn stream(&mut self, cx: &mut Context<'_>) -> io::Result<Pin<&mut TcpStream>> {
        match self.closed.as_mut().poll(cx) {
            Poll::Ready(()) => Err(io::ErrorKind::ConnectionAborted.into()),
            Poll::Pending => Ok(Pin::new(&mut self.stream)),
        }
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.stream(cx)?.poll_read(cx, buf)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.stream(cx)?.poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream(cx)?.poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use axum::Router;
    use axum::routing::get;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpSocket;

    use super::*;

    async fn ask(stream: &mut TcpStream) -> String {
        stream.write_all(b"GET / HTTP/1.1\r\nHost: a\r\n\r\n").await.expect("it is open");
        let mut answer = vec![0; 4_096];
        let len = stream.read(&mut answer).await.expect("it is open");
        String::from_utf8_lossy(&answer[..len]).into_owned()
    }

    #[tokio::test]
    async fn one_too_many_closes_the_oldest_of_the_address_that_has_the_most() {
        let socket = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = socket.local_addr().expect("bound");
        let router = Router::new().route("/", get(|| async { "here" }));
        let server = tokio::spawn(async move { axum::serve(Bounded::new(socket, 3), router).await });

        let probe = TcpSocket::new_v4().expect("a socket");
        probe.bind(([127, 0, 0, 2], 0).into()).expect("an address of loopback");
        let mut probe = probe.connect(address).await.expect("accepted");
        assert!(ask(&mut probe).await.ends_with("here"));
        let mut silent = TcpStream::connect(address).await.expect("accepted");
        let mut second = TcpStream::connect(address).await.expect("accepted");
        assert!(ask(&mut second).await.ends_with("here"));
        let mut third = TcpStream::connect(address).await.expect("accepted");
        assert!(ask(&mut third).await.ends_with("here"));
        assert!(ask(&mut probe).await.ends_with("here"));
        // The server has closed the connection: the read returns the end of the stream, or a reset.
        assert_eq!(silent.read(&mut [0; 8]).await.unwrap_or(0), 0);
        assert!(ask(&mut second).await.ends_with("here"));
        server.abort();
    }
}
