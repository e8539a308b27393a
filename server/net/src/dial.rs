//! Opens connections to a member, with TLS (see [`crate::tls`]) or without.

use std::io;
use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use hyper_util::rt::TokioIo;
use rustix::net::sockopt;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tonic::transport::{Channel, Endpoint};

use crate::tls::HANDSHAKE_TIMEOUT;

/// The idle time before a connection is probed, and the time limit for the reply. A machine that
/// has failed sends no reset, so only this probe ends connections to it.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(2);
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(3);
/// A connection without HTTP/2 ends if the other machine does not respond for this long, in
/// milliseconds.
#[cfg(target_os = "linux")]
const SILENCE_MS_MAX: u32 = 5_000;
/// The silence after which a new connection is tried beside the old one. TCP itself doubles its pause after each lost
/// packet, so it can stay silent for seconds after the network has recovered.
pub const REDIAL_INTERVAL: Duration = Duration::from_millis(500);

/// Connects to `socket`, with another attempt after each [`REDIAL_INTERVAL`].
///
/// # Errors
/// If an attempt fails, or there is no reply within 5 s.
pub async fn connect_socket(socket: SocketAddr) -> io::Result<TcpStream> {
    let connect = async {
        let mut attempts = FuturesUnordered::new();
        loop {
            attempts.push(TcpStream::connect(socket));
            if let Ok(Some(connected)) = tokio::time::timeout(REDIAL_INTERVAL, attempts.next()).await {
                return connected;
            }
        }
    };
    let tcp = within_deadline(connect).await?;
    tcp.set_nodelay(true)?;
    Ok(tcp)
}

/// Starts HTTP/2 on a connection. The channel never reconnects: its calls fail after the connection is lost.
///
/// # Errors
/// If the connection fails.
pub async fn channel_on<S>(connection: S) -> io::Result<Channel>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let mut connection = Some(TokioIo::new(connection));
    let once = tower::service_fn(move |_: http::Uri| {
        std::future::ready(connection.take().ok_or_else(|| io::Error::from(io::ErrorKind::NotConnected)))
    });
    endpoint().connect_with_connector(once).await.map_err(io::Error::other)
}

/// Chooses between the errors at two addresses of one member. A server's denial is the most useful one. `ConnectionRefused`
/// means that the member does not run, so it is returned only if both errors have this kind.
pub fn more_telling(earlier: Option<io::Error>, later: io::Error) -> io::Error {
    let rank = |error: &io::Error| match error.kind() {
        io::ErrorKind::ConnectionRefused => 0,
        io::ErrorKind::PermissionDenied => 2,
        _ => 1,
    };
    earlier.filter(|earlier| rank(earlier) > rank(&later)).unwrap_or(later)
}

/// Enables TCP keepalive, so that the connection closes after the other machine fails. A failed machine sends no reset.
///
/// # Errors
/// If the system refuses the options.
pub fn probe_when_idle(socket: impl AsFd) -> io::Result<()> {
    sockopt::set_socket_keepalive(&socket, true)?;
    sockopt::set_tcp_keepidle(&socket, KEEP_ALIVE_INTERVAL)?;
    sockopt::set_tcp_keepintvl(&socket, KEEP_ALIVE_INTERVAL)?;
    // Other systems close the connection after their default number of probes.
    #[cfg(target_os = "linux")]
    sockopt::set_tcp_user_timeout(&socket, SILENCE_MS_MAX)?;
    Ok(())
}

/// The largest HTTP/2 frame that an endpoint accepts. The default of 16 KiB costs a snapshot four times as many writes.
pub const HTTP2_FRAME_BYTES: u32 = 64 << 10;

/// The settings of all connections to members.
pub(crate) fn endpoint() -> Endpoint {
    // This URI is only used for HTTP's :authority. The connector has the real address.
    Endpoint::from_static("http://zkd")
        .tcp_nodelay(true)
        .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
        .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
        .keep_alive_while_idle(true)
        // Snapshots and batches of entries need large windows. With the default of 64 KiB, each would wait for several
        // round trips.
        .initial_stream_window_size(4 << 20)
        .initial_connection_window_size(8 << 20)
        .max_frame_size(HTTP2_FRAME_BYTES)
}

/// Connects to `address`. An IPv6 address is in brackets, and may have a zone, which only the
/// system's resolver can read.
pub(crate) async fn tcp(address: &str) -> io::Result<TcpStream> {
    let tcp = TcpStream::connect(host_and_port(address)?).await?;
    tcp.set_nodelay(true)?;
    Ok(tcp)
}

/// Splits `address` into its host, without brackets, and its port.
pub(crate) fn host_and_port(address: &str) -> io::Result<(&str, u16)> {
    let parts = address.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?)));
    let (host, port) = parts.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidInput, "not host:port"))?;
    let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
    Ok((bare.unwrap_or(host), port))
}

pub(crate) async fn within_deadline<T>(step: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    tokio::time::timeout(HANDSHAKE_TIMEOUT, step).await.unwrap_or_else(|_| {
        Err(io::Error::new(io::ErrorKind::TimedOut, "the connection was not established within 5 s"))
    })
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn ipv6_addresses_may_have_a_zone() {
        let Ok(listener) = TcpListener::bind("[::1]:0").await else { return };
        let port = listener.local_addr().expect("it is bound").port();
        // The resolver accepts the name of a network interface only in link-local addresses, but its
        // number in all. Loopback is always number 1.
        for host in ["[::1]", "[::1%1]"] {
            tcp(&format!("{host}:{port}")).await.expect(host);
        }
        for wrong in ["", "::1", "zk", "zk:", "zk:x"] {
            assert!(tcp(wrong).await.is_err(), "{wrong}");
        }
    }
}
