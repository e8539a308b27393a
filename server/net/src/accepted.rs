//! An accepted socket that leaves no unsent data in the kernel.
//!
//! The kernel keeps the data of a closed socket for minutes if the peer does not read. No limit on connections counts such
//! sockets, but the memory limit of the container does.

use std::io::{self, IoSlice};
use std::ops::{Deref, DerefMut};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use rustix::net::sockopt;
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::TcpStream;

/// The kernel's send buffer, for which it allocates twice this size. Enough for 100 MB/s within a data centre, and for
/// 2 MB/s with a delay of 50 ms. The default grows to 4 MiB, which also delays the detection of slow clients.
const SEND_BUFFER_BYTES: usize = 128 << 10;
/// The send buffer of a closing socket. It limits the data that a peer can leave in the kernel by not acknowledging it.
#[cfg(target_os = "linux")]
const CLOSING_BUFFER_BYTES: usize = 8 << 10;
/// The time for which the kernel repeats the last packets of a closed socket, in milliseconds: five times in a data centre.
#[cfg(target_os = "linux")]
const RETRANSMIT_MS_MAX: u32 = 7_000;

/// A shutdown of this socket waits until all data is sent. Dropping it earlier resets the connection.
#[derive(Debug)]
pub struct AcceptedSocket(TcpStream);

impl AcceptedSocket {
    pub fn new(stream: TcpStream) -> Self {
        // Replies are sent without delay, because they are small and callers wait for them.
        let limited =
            sockopt::set_socket_send_buffer_size(&stream, SEND_BUFFER_BYTES).map_err(io::Error::from);
        if let Err(error) = limited.and(stream.set_nodelay(true)) {
            tracing::debug!(%error, "cannot set SO_SNDBUF or TCP_NODELAY");
        }
        Self(stream)
    }

    /// Whether the kernel has unsent data, or much unacknowledged data. From now on, the socket is writable only without both.
    #[cfg(target_os = "linux")]
    fn has_unsent(&self) -> bool {
        use rustix::event::{PollFd, PollFlags, Timespec, poll};

        socket2::SockRef::from(&self.0).set_tcp_notsent_lowat(1).is_ok()
            && sockopt::set_socket_send_buffer_size(&self.0, CLOSING_BUFFER_BYTES).is_ok()
            && poll(&mut [PollFd::new(&self.0, PollFlags::OUT)], Some(&Timespec::default())) == Ok(0)
    }

    /// Other systems are only for development, so the kernel's own limits are enough.
    #[cfg(not(target_os = "linux"))]
    fn has_unsent(&self) -> bool {
        false
    }
}

#[cfg(target_os = "linux")]
impl Drop for AcceptedSocket {
    fn drop(&mut self) {
        // After an error, the kernel's own limits apply.
        let _ = match self.has_unsent() {
            true => sockopt::set_socket_linger(&self.0, Some(std::time::Duration::ZERO)),
            false => sockopt::set_tcp_user_timeout(&self.0, RETRANSMIT_MS_MAX),
        };
    }
}

impl Deref for AcceptedSocket {
    type Target = TcpStream;

    fn deref(&self) -> &TcpStream {
        &self.0
    }
}

impl DerefMut for AcceptedSocket {
    fn deref_mut(&mut self) -> &mut TcpStream {
        &mut self.0
    }
}

impl AsyncRead for AcceptedSocket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buf)
    }
}

impl AsyncWrite for AcceptedSocket {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.0.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    /// Waits before the shutdown, because the socket is always writable after it.
    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let all_sent = || if self.has_unsent() { Err(io::ErrorKind::WouldBlock.into()) } else { Ok(()) };
        while self.0.try_io(Interest::WRITABLE, all_sent).is_err() {
            ready!(self.0.poll_write_ready(cx))?;
        }
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use futures::FutureExt as _;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::{TcpListener, TcpSocket};

    use super::*;

    /// More than the receive buffer of the caller, and less than the send buffer.
    const LONG: usize = 50_000;

    async fn with_reply(bytes: usize) -> (AcceptedSocket, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let caller = TcpSocket::new_v4().unwrap();
        caller.set_recv_buffer_size(8_192).unwrap();
        let mut caller = caller.connect(listener.local_addr().unwrap()).await.unwrap();
        caller.shutdown().await.unwrap();
        let mut socket = AcceptedSocket::new(listener.accept().await.unwrap().0);
        socket.write_all(&vec![0; bytes]).await.unwrap();
        (socket, caller)
    }

    async fn received(mut caller: TcpStream) -> Option<usize> {
        caller.read_to_end(&mut Vec::new()).await.ok()
    }

    #[tokio::test]
    async fn a_dropped_socket_is_reset_only_if_it_has_unsent_data() {
        for (bytes, expected) in [(100, Some(100)), (LONG, None)] {
            let (socket, caller) = with_reply(bytes).await;
            drop(socket);
            assert_eq!(received(caller).await, expected);
        }
    }

    #[tokio::test]
    #[ignore = "filters packets, as root: cargo xtask test --only tools"]
    async fn a_shutdown_waits_for_a_caller_that_does_not_acknowledge() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let caller = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let mut socket = AcceptedSocket::new(listener.accept().await.unwrap().0);
        let drop_all_packets = socket2::SockFilter::new(0x06, 0, 0, 0);
        socket2::SockRef::from(&caller).attach_filter(&[drop_all_packets]).unwrap();
        socket.write_all(&[0; 2 * CLOSING_BUFFER_BYTES]).await.unwrap();
        assert!(socket.shutdown().now_or_never().is_none());
    }

    #[tokio::test]
    async fn a_shutdown_waits_for_a_caller_that_reads_late() {
        let (mut socket, caller) = with_reply(LONG).await;
        assert!(socket.shutdown().now_or_never().is_none());
        let ((), bytes) = tokio::join!(async move { socket.shutdown().await.unwrap() }, received(caller));
        assert_eq!(bytes, Some(LONG));
    }
}
