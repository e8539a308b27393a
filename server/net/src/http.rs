//! The HTTP server for probes and metrics, in members and in the operator. Its callers are anonymous, so the memory that
//! they can use is limited.
//!
//! It speaks only HTTP/1, which has one request at a time on each connection. At the limit of connections, a new one
//! evicts the oldest connection of the network that has the most. So idle connections need no timeout, and a flood
//! evicts its own connections, not the probe whose failure would restart the pod.

mod unsent;

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{ConnectInfo, Request};
use axum::middleware::{map_request, map_response};
use axum::response::Response;
use axum::{Extension, Router};
use hyper::server::conn::http1;
use hyper_util::rt::TokioIo;
use hyper_util::server::graceful::GracefulShutdown;
use hyper_util::service::TowerToHyperService;
use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio::sync::Notify;
use tower::{Layer as _, Service as _};

use crate::accepted::AcceptedSocket;
use crate::listener::{Admitted, Listener};
use crate::slots::ConnectionSlots;
use crate::turn::end_turn;
pub use unsent::Unsent;

/// Probes, Prometheus and people need only a few connections. Most file descriptors must remain free for other uses.
pub const CONNECTIONS_MAX: usize = 128;
/// Maximum size of the headers of a request. Browsers send the cookies of all ports of `localhost`.
const HEADER_BYTES_MAX: usize = 64 << 10;
/// Time limit for finishing pending responses when the server stops.
const STOP_TIMEOUT: Duration = Duration::from_secs(1);

/// Routes that can be replaced while they are served, also for open connections.
#[derive(Clone, Default)]
pub struct Switch(Arc<Mutex<Router>>);

impl Switch {
    pub fn set(&self, routes: Router) {
        *self.0.lock() = routes;
    }

    /// Returns a router that passes each request to the current routes.
    pub fn router(&self) -> Router {
        let current = Arc::clone(&self.0);
        Router::new().fallback(move |request: Request| {
            let mut routes = current.lock().clone();
            routes.call(request)
        })
    }
}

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

async fn accept(socket: TcpListener, router: Router, connections: &GracefulShutdown) {
    let mut listener = Listener::new(socket, Arc::new(ConnectionSlots::with_capacity(CONNECTIONS_MAX)));
    let responses = Arc::new(Mutex::new(Unsent::default()));
    // hyper alone would handle many pipelined requests of one caller before the next probe is read.
    let router = router.layer(map_request(async |request: Request| {
        end_turn().await;
        request
    }));
    loop {
        let Admitted { stream, peer, slot } = listener.accept().await;
        let close = Arc::new(Notify::new());
        let count = {
            let (responses, close) = (Arc::clone(&responses), Arc::clone(&close));
            move |response: Response| {
                unsent::count(Arc::clone(&responses), peer.ip(), Arc::clone(&close), response)
            }
        };
        let counted = map_response::<_, ()>(count).layer(router.clone());
        let service = TowerToHyperService::new(Extension(ConnectInfo(peer)).layer(counted));
        let connection = http1::Builder::new()
            .max_buf_size(HEADER_BYTES_MAX)
            .serve_connection(TokioIo::new(AcceptedSocket::new(stream)), service);
        let connection = connections.watch(connection);
        tokio::spawn(async move {
            tokio::select! {
                biased;
                () = slot.closed() => {}
                () = close.notified() => {}
                _ = connection => {}
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use axum::routing::get;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::{TcpSocket, TcpStream};

    use super::*;

    const REQUEST: &[u8] = b"GET / HTTP/1.1\r\nHost: a\r\n\r\n";

    async fn start() -> SocketAddr {
        let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = socket.local_addr().unwrap();
        let router = Router::new().route("/", get(|| async { "here" }));
        let router = router.route("/large", get(|| async { vec![0_u8; unsent::TOTAL_MAX_BYTES / 2] }));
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

    /// The server shares the thread of this test, so it accepts the whole burst before it closes a connection.
    #[tokio::test]
    async fn a_caller_is_answered_right_after_a_burst_from_its_own_address() {
        let address = start().await;
        let mut earlier = Vec::new();
        for _ in 0..CONNECTIONS_MAX {
            earlier.push(TcpStream::connect(address).await.unwrap());
        }
        let mut burst: Vec<_> = (0..64).map(|_| std::net::TcpStream::connect(address).unwrap()).collect();
        let last = burst.pop().unwrap();
        last.set_nonblocking(true).unwrap();
        assert!(send(&mut TcpStream::from_std(last).unwrap(), REQUEST).await.ends_with("here"));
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
    async fn a_large_response_evicts_the_oldest_unread_one_at_the_limit() {
        let address = start().await;
        let mut callers = Vec::new();
        for _ in 0..3 {
            let socket = TcpSocket::new_v4().unwrap();
            // The kernel must not buffer the whole response.
            socket.set_recv_buffer_size(256 << 10).unwrap();
            let mut stream = socket.connect(address).await.unwrap();
            stream.write_all(b"GET /large HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n").await.unwrap();
            stream.read_u8().await.unwrap();
            callers.push(stream);
        }
        let mut is_complete = Vec::new();
        for mut stream in callers {
            let mut response = Vec::new();
            let _ = stream.read_to_end(&mut response).await;
            is_complete.push(response.len() > unsent::TOTAL_MAX_BYTES / 2);
        }
        assert_eq!(is_complete, [false, true, true]);
    }

    #[tokio::test]
    async fn other_tasks_run_between_the_pipelined_requests_of_one_caller() {
        let (turns, seen) = (Arc::new(Mutex::new(0)), Arc::new(Mutex::new(Vec::new())));
        let record = {
            let (turns, seen) = (Arc::clone(&turns), Arc::clone(&seen));
            async move || seen.lock().push(*turns.lock())
        };
        let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut stream = TcpStream::connect(socket.local_addr().unwrap()).await.unwrap();
        stream.write_all(&REQUEST.repeat(12)).await.unwrap();
        tokio::spawn(serve(socket, Router::new().route("/", get(record)), std::future::pending()));
        while seen.lock().len() < 12 {
            *turns.lock() += 1;
            tokio::task::yield_now().await;
        }
        // The order of the two tasks can change from one turn to the next.
        assert!(seen.lock().windows(3).all(|three| three[0] < three[2]), "{seen:?}");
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
