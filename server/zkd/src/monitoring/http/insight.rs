//! Serves the queries of `zke` in a pod, where they arrive through a forwarded port.
//!
//! Kubernetes has checked that the person may forward ports of this pod. Without an operator, loopback proves nothing,
//! because every user of the machine can connect from there.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use axum::extract::{ConnectInfo, Path, State};
use axum::http::{HeaderMap, StatusCode};
use axum::routing::get;
use zke_admin::insight::{HTTP_HEADER, HTTP_PREFIX, InsightQuery};

use crate::config::Ensemble;
use crate::daemon::Daemon;
use crate::monitoring::insight::{self, Caller};

pub fn routes() -> Router<Arc<Daemon>> {
    Router::new().route(&format!("{HTTP_PREFIX}{{word}}"), get(answer))
}

async fn answer(
    State(daemon): State<Arc<Daemon>>,
    ConnectInfo(peer): ConnectInfo<SocketAddr>,
    Path(word): Path<String>,
    headers: HeaderMap,
) -> Result<String, StatusCode> {
    let is_forwarded = matches!(daemon.config.ensemble, Ensemble::Managed(_))
        && zke_console::is_local_request(peer.ip(), &headers)
        && headers.contains_key(HTTP_HEADER);
    if !is_forwarded {
        return Err(StatusCode::FORBIDDEN);
    }
    let question = InsightQuery::of_word(word.as_bytes()).ok_or(StatusCode::NOT_FOUND)?;
    Ok(insight::answer(&daemon, question, Caller::Administrator).await)
}
