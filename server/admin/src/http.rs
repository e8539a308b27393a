//! The HTTP server for probes and metrics, in members and in the operator. Its callers are anonymous, so the memory that
//! they can use is limited.
//!
//! It speaks only HTTP/1, which has one request at a time on each connection. At the limit of connections, a new one
//! evicts the oldest connection of the network that has the most. So idle connections need no timeout, and a flood
//! evicts its own connections, not the probe whose failure would restart the pod.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::ConnectInfo;
use axum::serve::Listener;
use axum::{Extension, Router};
use hyper::server::conn::http1;
use hyper_util::rt::TokioIo;
use hyper_util::server::graceful::GracefulShutdown;
use hyper_util::service::TowerToHyperService;
use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio::sync::oneshot;
use tower::Layer as _;

use crate::handshakes::Handshakes;

/// Probes, Prometheus and people need only a few connections. Most file descriptors must remain free for other uses.
const CONNECTIONS_MAX: usize = 128;
/// Maximum size of the headers of a request. Browsers send the cookies of all ports of `localhost`.
const HEADER_BYTES_MAX: usize = 64 << 10;
/// Time limit for finishing pending responses when the server stops.
const STOP_TIMEOUT: Duration = Duration::from_secs(1);

/// Serves until `stop` completes. Routes get the caller's address as `ConnectInfo<SocketAddr>`.
pub async fn serve(socket: TcpListener, router: Router, stop: impl Future<Output = ()>) {
    let connections = GracefulShutdown::new();
    tokio::select! {
        () = accept(socket, router, &connections) => {}
        () = stop => {}
    }
    // A caller that does not read its response must not delay the end of the process.
    let _ = tokio::time::timeout(STOP_TIMEOUT, connections.shutdown()).await;
}

async fn accept(mut socket: TcpListener, router: Router, connections: &GracefulShutdown) {
    // Callers never authenticate, so each connection counts as an unfinished handshake.
    let open = Arc::new(Mutex::new(Handshakes::new(CONNECTIONS_MAX)));
    loop {
        // `accept` retries after operating system errors.
        let (stream, peer): (_, SocketAddr) = Listener::accept(&mut socket).await;
        let service = TowerToHyperService::new(Extension(ConnectInfo(peer)).layer(router.clone()));
        let connection = http1::Builder::new()
            .max_buf_size(HEADER_BYTES_MAX)
            .serve_connection(TokioIo::new(stream), service);
        let connection = connections.watch(connection);
        // Dropping the sender evicts a connection.
        let (sender, evicted) = oneshot::channel::<()>();
        let (place, _oldest) = open.lock().begin(peer.ip(), sender);
        let open = Arc::clone(&open);
        tokio::spawn(async move {
            tokio::select! {
                _ = connection => drop(open.lock().end(place)),
                _ = evicted => {}
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use axum::routing::get;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::{TcpSocket, TcpStream};

    use super::*;

    const REQUEST: &[u8] = b"GET / HTTP/1.1\r\nHost: a\r\n\r\n";

    async fn start() -> SocketAddr {
        let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = socket.local_addr().unwrap();
        let router = Router::new().route("/", get(|| async { "here" }));
        tokio::spawn(serve(socket, router, std::future::pending()));
        address
    }

    /// Returns the first bytes of the response. They are empty if the server has closed the connection.
    async fn send(stream: &mut TcpStream, request: &[u8]) -> String {
        let _ = stream.write_all(request).await;
        let mut response = vec![0; 4_096];
        let read = tokio::time::timeout(Duration::from_secs(30), stream.read(&mut response)).await;
        let len = read.expect("the server responds or closes the connection").unwrap_or(0);
        String::from_utf8_lossy(&response[..len]).into_owned()
    }

    #[tokio::test]
    async fn exceeding_the_limit_closes_the_oldest_connection_of_the_address_with_the_most() {
        let address = start().await;
        let probe = TcpSocket::new_v4().unwrap();
        probe.bind(([127, 0, 0, 2], 0).into()).unwrap();
        let mut probe = probe.connect(address).await.unwrap();
        let mut flood = Vec::new();
        for _ in 0..CONNECTIONS_MAX {
            let mut stream = TcpStream::connect(address).await.unwrap();
            assert!(send(&mut stream, REQUEST).await.ends_with("here"));
            flood.push(stream);
        }
        assert_eq!(send(&mut flood[0], b"").await, "");
        assert!(send(&mut flood[1], REQUEST).await.ends_with("here"));
        assert!(send(&mut probe, REQUEST).await.ends_with("here"));
    }

    #[tokio::test]
    async fn http_2_and_endless_headers_are_refused() {
        let address = start().await;
        let preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
        let endless = [&b"GET / HTTP/1.1\r\nX: "[..], &[b'x'; 2 * HEADER_BYTES_MAX]].concat();
        for request in [preface, endless] {
            let response = send(&mut TcpStream::connect(address).await.unwrap(), &request).await;
            assert!(response.is_empty() || response.starts_with("HTTP/1.1 4"), "{response:?}");
        }
    }
}
