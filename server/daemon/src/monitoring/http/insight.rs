//! Serves the queries of `zke` in a pod, where they arrive through a forwarded port.
//!
//! Kubernetes has checked that the person may forward ports of this pod. Outside a pod, loopback proves nothing,
//! because every user of the machine can connect from there.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::{ConnectInfo, Path, State};
use axum::http::{HeaderMap, StatusCode};
use axum::routing::{get, post};
use tonic::Code;
use zke_admin::follow::{HTTP_PATH, REQUEST_BYTES_MAX};
use zke_admin::insight::{HTTP_HEADER, HTTP_PREFIX, InsightQuery};

use crate::config::Ensemble;
use crate::daemon::Daemon;
use crate::follow::requests;
use crate::monitoring::insight::{self, Caller};

pub fn routes() -> Router<Arc<Daemon>> {
    Router::new().route(&format!("{HTTP_PREFIX}{{word}}"), get(answer)).route(HTTP_PATH, post(follow))
}

async fn answer(
    State(daemon): State<Arc<Daemon>>,
    ConnectInfo(peer): ConnectInfo<SocketAddr>,
    Path(word): Path<String>,
    headers: HeaderMap,
) -> Result<String, StatusCode> {
    if !is_forwarded(&daemon, peer, &headers) {
        return Err(StatusCode::FORBIDDEN);
    }
    let question = InsightQuery::parse(word.as_bytes()).ok_or(StatusCode::NOT_FOUND)?;
    Ok(insight::answer(&daemon, question, Caller::Forwarder).await)
}

async fn follow(
    State(daemon): State<Arc<Daemon>>,
    ConnectInfo(peer): ConnectInfo<SocketAddr>,
    headers: HeaderMap,
    body: Body,
) -> Result<String, (StatusCode, String)> {
    if !is_forwarded(&daemon, peer, &headers) {
        return Err((StatusCode::FORBIDDEN, String::new()));
    }
    let body =
        to_bytes(body, REQUEST_BYTES_MAX).await.map_err(|error| (StatusCode::CONFLICT, error.to_string()))?;
    requests::answer(&daemon, &String::from_utf8_lossy(&body)).await.map_err(|status| {
        let is_refused = status.code() == Code::FailedPrecondition;
        (
            if is_refused { StatusCode::CONFLICT } else { StatusCode::SERVICE_UNAVAILABLE },
            status.message().to_owned(),
        )
    })
}

fn is_forwarded(daemon: &Daemon, peer: SocketAddr, headers: &HeaderMap) -> bool {
    (matches!(daemon.config.ensemble, Ensemble::Managed(_)) || daemon.config.is_in_chart)
        && zke_console::is_local_request(peer.ip(), headers)
        && headers.contains_key(HTTP_HEADER)
}
