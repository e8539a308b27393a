//! HTTP: probes, metrics, ZooKeeper's admin commands, and the console.
//!
//! Except for the console, requests change only monitoring counters and the trace mask. An error is never fatal: a port
//! that is in use causes a warning, so that three servers can run on one host.

mod answers;
mod commands;
mod console;
mod insight;

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::{get, options};
use tokio_util::sync::CancellationToken;
use zke_consensus::Serving;
use zke_front::clients::Clients;

use crate::config::Listen;
use crate::daemon::Daemon;
use crate::monitoring::figures::{self, ByNamespace};
use crate::monitoring::view;
use crate::sockets;

/// Time limit for locking the state. A thread that holds the lock for longer is stuck: a batch takes about 1 ms.
const LIVE_TIMEOUT: Duration = Duration::from_secs(5);

/// Serves on the configured addresses until `stop` is cancelled.
pub async fn run(daemon: Arc<Daemon>, stop: CancellationToken) {
    let config = &daemon.config;
    let console = console::of(&daemon);
    tokio::join!(
        stop.run_until_cancelled(console.record_history()),
        serve(config.admin_http.as_ref(), admin(Arc::clone(&daemon)).merge(console.routes()), &stop),
        serve(config.metrics_http.as_ref(), metrics(Arc::clone(&daemon)), &stop),
    );
}

/// Returns the routes of probes, metrics and admin commands.
pub fn admin(daemon: Arc<Daemon>) -> Router {
    let router: Router<Arc<Daemon>> = Router::new()
        // HAProxy's default health check sends `OPTIONS /`.
        .route("/", options(|| async { StatusCode::OK }))
        .route("/livez", get(livez))
        .route("/readyz", get(readyz))
        .merge(insight::routes())
        .merge(commands::routes(&daemon.config.admin_url));
    router.with_state(Arc::clone(&daemon)).merge(metrics(daemon))
}

/// Returns the route `/metrics` alone.
pub fn metrics(daemon: Arc<Daemon>) -> Router {
    Router::new().route("/metrics", get(metrics_text)).with_state(daemon)
}

/// Answers probes and scrapes for a process whose disk cannot be read: it is alive, because a restart would not help,
/// and never ready. Runs until the process ends.
pub async fn serve_corrupt(listen: Option<&Listen>, reason: String, metrics: String) {
    let unready = (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n"));
    let router = Router::new()
        .route("/livez", get(|| async { "ok\n" }))
        .route("/readyz", get(|| async { unready }))
        .route("/metrics", get(|| async { metrics }));
    serve(listen, router, &CancellationToken::new()).await;
    std::future::pending().await
}

async fn serve(listen: Option<&Listen>, router: Router, stop: &CancellationToken) {
    let Some(listen) = listen else { return };
    match sockets::bind(listen).await {
        Ok(socket) => zke_net::http::serve(socket, router, stop.cancelled()).await,
        Err(error) => {
            tracing::warn!(port = listen.port, %error, "cannot serve HTTP: probes, metrics and admin commands are \
                 not available on this port");
        }
    }
}

type Answer = (StatusCode, String);

/// Reports whether the process runs and its apply thread is not stuck.
async fn livez(State(daemon): State<Arc<Daemon>>) -> Answer {
    let answered = tokio::task::spawn_blocking(move || {
        daemon.clients.member.state().try_read_for(LIVE_TIMEOUT).is_some()
    });
    match answered.await {
        Ok(true) => (StatusCode::OK, "ok\n".to_owned()),
        _ => (StatusCode::SERVICE_UNAVAILABLE, "the thread that applies the log is stuck\n".to_owned()),
    }
}

/// Reports whether this member has a vote, serves clients, and completes writes.
async fn readyz(State(daemon): State<Arc<Daemon>>) -> Answer {
    match unready(&daemon.clients) {
        None => (StatusCode::OK, "ok\n".to_owned()),
        Some(reason) => (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")),
    }
}

/// Returns why this member is not ready; `None` if it is.
pub fn unready(clients: &Clients) -> Option<String> {
    let status = clients.member.status();
    if clients.stop.is_cancelled() {
        return Some("this process is stopping".to_owned());
    }
    if let Serving::No(reason) = status.serving
        && !status.serving.is_ready()
    {
        return Some(reason.to_string());
    }
    if !status.is_voter() {
        return Some("this member has no vote yet".to_owned());
    }
    status.stalled.map(|reason| reason.to_string())
}

async fn metrics_text(State(daemon): State<Arc<Daemon>>) -> Answer {
    let view = view::server(&daemon).await;
    match daemon
        .render(move |daemon| crate::monitoring::metrics::text(daemon, &view, by_namespace(daemon)))
        .await
    {
        Ok(Ok(text)) => (StatusCode::OK, text),
        Ok(Err(error)) => (StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n")),
        Err(busy) => (StatusCode::SERVICE_UNAVAILABLE, format!("{busy}\n")),
    }
}

/// Returns the figures for each top-level node, but only if the four-letter word `mntr` is allowed, because HTTP
/// callers are anonymous.
fn by_namespace(daemon: &Daemon) -> Vec<ByNamespace> {
    let is_allowed = daemon.allows_word("mntr");
    if is_allowed { figures::by_namespace(&daemon.clients.stats).into() } else { Vec::new() }
}
