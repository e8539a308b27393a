//! `/metrics`, `/livez` and `/readyz`.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::get;
use tokio::net::TcpListener;
use zke_admin::render_queue::RenderQueue;

use crate::metrics::Metrics;

/// Whether this process can reach the API server. A replica that waits for the lease is ready too.
#[derive(Clone, Debug, Default)]
pub struct Readiness(Arc<AtomicBool>);

impl Readiness {
    pub fn set(&self, ready: bool) {
        self.0.store(ready, Ordering::Relaxed);
    }
}

pub async fn bind(address: SocketAddr) -> io::Result<TcpListener> {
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
        .with_state((metrics, RenderQueue::default()))
}

async fn metrics_page(State((metrics, queue)): State<(Metrics, RenderQueue)>) -> (StatusCode, String) {
    match queue.run(move || metrics.render()).await {
        Ok(Ok(text)) => (StatusCode::OK, text),
        Ok(Err(error)) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()),
        Err(busy) => (StatusCode::SERVICE_UNAVAILABLE, busy.to_string()),
    }
}
