//! `/metrics`, `/livez` and `/readyz`.

use std::io;
use std::net::{Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::get;
use tokio::net::TcpListener;
use zke_net::work_limiter::WorkLimiter;

use crate::runtime::metrics::Metrics;

/// Whether this process can reach the API server. A replica that waits for the lease is ready too.
#[derive(Clone, Debug, Default)]
pub struct Readiness(Arc<AtomicBool>);

impl Readiness {
    pub fn set(&self, ready: bool) {
        self.0.store(ready, Ordering::Relaxed);
    }
}

/// Binds the port. `0.0.0.0` includes IPv6 if the machine has it, because the kubelet probes the first address of the
/// pod, which may be in either family.
pub async fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    if address.ip().is_unspecified()
        && let Ok(listener) =
            TcpListener::bind(SocketAddr::from((Ipv6Addr::UNSPECIFIED, address.port()))).await
    {
        return Ok(listener);
    }
    TcpListener::bind(address).await
}

pub fn router(metrics: Metrics, readiness: Readiness) -> Router {
    let readyz = async move || match readiness.0.load(Ordering::Relaxed) {
        true => (StatusCode::OK, "ok\n"),
        false => (StatusCode::SERVICE_UNAVAILABLE, "the API server has not answered yet\n"),
    };
    Router::new()
        .route("/metrics", get(metrics_page))
        .route("/livez", get(async || "ok\n"))
        .route("/readyz", get(readyz))
        .with_state((metrics, WorkLimiter::for_pages()))
}

async fn metrics_page(State((metrics, queue)): State<(Metrics, WorkLimiter)>) -> (StatusCode, String) {
    match queue.run(move || metrics.render()).await {
        Ok(Ok(text)) => (StatusCode::OK, text),
        Ok(Err(error)) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()),
        Err(busy) => (StatusCode::SERVICE_UNAVAILABLE, busy.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpStream;

    use super::*;

    #[tokio::test]
    async fn the_wildcard_address_accepts_probes_in_ipv4_and_ipv6() {
        let listener = bind("0.0.0.0:0".parse().unwrap()).await.unwrap();
        let bound = listener.local_addr().unwrap();
        TcpStream::connect(("127.0.0.1", bound.port())).await.unwrap();
        // The machine may have no IPv6.
        if TcpListener::bind("[::1]:0").await.is_ok() {
            assert!(bound.is_ipv6(), "{bound}");
            TcpStream::connect(("::1", bound.port())).await.unwrap();
        }
    }

    #[tokio::test]
    async fn another_address_is_bound_exactly() {
        let listener = bind("127.0.0.1:0".parse().unwrap()).await.unwrap();
        assert_eq!(listener.local_addr().unwrap().ip().to_string(), "127.0.0.1");
    }
}
