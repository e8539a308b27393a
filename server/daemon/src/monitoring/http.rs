//! HTTP: probes, metrics, ZooKeeper's admin commands, and the console.
//!
//! Except for the console, requests change only monitoring counters and the trace mask. An error is never fatal: a port
//! that is in use causes a warning, so that three servers can run on one host.

mod answers;
mod commands;
mod console;
mod insight;
mod port;

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::{get, options};
use zke_consensus::{MemberStatus, Serving};

use crate::config::{Ensemble, Role, Server};
use crate::daemon::Daemon;
use crate::monitoring::figures::{self, ByNamespace};
use crate::monitoring::view;

pub(crate) use port::HttpPort;

/// Time limit for locking the state. A thread that holds the lock for longer is stuck: a batch takes about 1 ms.
const LIVE_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the routes of probes, metrics and admin commands.
pub fn admin(daemon: Arc<Daemon>) -> Router {
    let router: Router<Arc<Daemon>> = Router::new()
        // HAProxy's default health check sends `OPTIONS /`.
        .route("/", options(|| async { StatusCode::OK }))
        .route("/livez", get(livez))
        .route("/readyz", get(readyz))
        .merge(commands::routes(&daemon.config.admin_url));
    router.with_state(Arc::clone(&daemon)).merge(metrics(daemon))
}

/// Returns the route `/metrics` alone.
pub fn metrics(daemon: Arc<Daemon>) -> Router {
    Router::new().route("/metrics", get(metrics_text)).with_state(daemon)
}

type Answer = (StatusCode, String);

/// Reports whether the process runs, and neither Raft's thread nor the apply thread is stuck.
async fn livez(State(daemon): State<Arc<Daemon>>) -> Answer {
    if daemon.clients.member.is_blocked() {
        let reason =
            "the thread that talks to the other members has not run for longer than syncLimit allows\n";
        return (StatusCode::SERVICE_UNAVAILABLE, reason.to_owned());
    }
    let answered = tokio::task::spawn_blocking(move || {
        daemon.clients.member.state().try_read_for(LIVE_TIMEOUT).is_some()
    });
    match answered.await {
        Ok(true) => (StatusCode::OK, "ok\n".to_owned()),
        _ => (StatusCode::SERVICE_UNAVAILABLE, "the thread that applies the log is stuck\n".to_owned()),
    }
}

/// Reports whether this member has its vote, serves clients, and completes writes. The chart has its own rules.
async fn readyz(State(daemon): State<Arc<Daemon>>) -> Answer {
    match unready(&daemon).await.or_else(|| daemon.port_problem()) {
        None => (StatusCode::OK, "ok\n".to_owned()),
        Some(reason) => (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")),
    }
}

/// Returns why this member is not ready; `None` if it is.
async fn unready(daemon: &Daemon) -> Option<String> {
    if daemon.clients.leaving.is_cancelled() {
        return Some("this process is stopping".to_owned());
    }
    let status = daemon.clients.member.status();
    let problem = member_problem(daemon, &status).await;
    match &daemon.in_chart {
        Some(pod) => pod.probe(&daemon.clients.member, &status, problem),
        None => problem,
    }
}

/// Returns why this member does not serve, lacks its vote, or does not complete writes.
async fn member_problem(daemon: &Daemon, status: &MemberStatus) -> Option<String> {
    if let Serving::No(reason) = status.serving
        && !status.serving.is_ready()
    {
        return daemon.clients.member.swap().and_then(|swap| swap.problem()).or(Some(reason.to_string()));
    }
    if !status.is_voter() && needs_vote(daemon).await {
        return Some("this member has no vote yet".to_owned());
    }
    status.stalled.map(|reason| reason.to_string())
}

/// Whether this member is meant to vote. Under the operator, every member is.
async fn needs_vote(daemon: &Daemon) -> bool {
    match (&daemon.in_chart, &daemon.config.ensemble) {
        (Some(pod), _) => pod.needs_vote(),
        (None, Ensemble::ZooCfg { my_id, .. }) => {
            let is_own_observer = |server: &Server| server.id == *my_id && server.role == Role::Observer;
            !daemon
                .clients
                .member
                .configuration()
                .await
                .1
                .is_some_and(|all| all.servers().any(is_own_observer))
        }
        (None, Ensemble::Standalone | Ensemble::Managed(_)) => true,
    }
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
    if is_allowed { figures::shown_by_namespace(daemon) } else { Vec::new() }
}
