//! Opens connections to a member, with TLS (see [`crate::tls`]) or without.

use std::io;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::time::Duration;

use hyper_util::rt::TokioIo;
use rustix::net::sockopt;
use tokio::net::TcpStream;
use tonic::transport::{Channel, Endpoint, Error};

use crate::resolver::Resolver;
use crate::tls::HANDSHAKE_TIMEOUT;

/// The idle time before a connection is probed, and the time limit for the reply. A machine that
/// has failed sends no reset, so only this probe ends connections to it.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(2);
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(3);
/// A connection without HTTP/2 ends if the other machine does not respond for this long, in
/// milliseconds.
#[cfg(target_os = "linux")]
const SILENCE_MS_MAX: u32 = 5_000;

/// Connects to `address` (host:port) without TLS. After a lost connection, the channel resolves the
/// name and connects again.
///
/// # Errors
/// If there is no reply within 5 s.
pub async fn connect_plain(address: &str, resolver: Arc<Resolver>) -> Result<Channel, Error> {
    let target = address.to_owned();
    let dial = tower::service_fn(move |_: http::Uri| {
        let (target, resolver) = (target.clone(), resolver.clone());
        async move { dial_plain(&target, &resolver).await.map(TokioIo::new) }
    });
    endpoint().connect_with_connector(dial).await
}

/// Connects to `address` (host:port) without TLS and without HTTP/2.
///
/// # Errors
/// If there is no reply within 5 s.
pub async fn dial_plain(address: &str, resolver: &Resolver) -> io::Result<TcpStream> {
    within_deadline(tcp(address, resolver)).await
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
pub(crate) async fn tcp(address: &str, resolver: &Resolver) -> io::Result<TcpStream> {
    let tcp = resolver.connect(address).await?;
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
            tcp(&format!("{host}:{port}"), &Resolver::default()).await.expect(host);
        }
        for wrong in ["", "::1", "zk", "zk:", "zk:x"] {
            assert!(tcp(wrong, &Resolver::default()).await.is_err(), "{wrong}");
        }
    }
}
