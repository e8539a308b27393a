//! The port on loopback for the console and for the queries of `zke`. It is separate from the HTTP port, so that a proxy in
//! front of that one publishes no data.

use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;

use axum::Router;
use axum::http::StatusCode;
use axum::routing::any;
use tokio::net::TcpListener;
use zke_admin::follow::HTTP_PATH;
use zke_admin::insight::{CONSOLE_PORT, HTTP_PREFIX, PORT_HEADER};
use zke_console::{Console, Settings};

use crate::config::Ensemble;
use crate::daemon::Daemon;

pub fn of(daemon: &Daemon) -> Arc<Console> {
    let config = &daemon.config;
    let settings = Settings {
        mode: config.console,
        ensemble: match &config.ensemble {
            Ensemble::Managed(managed) => Some(format!("{}/{}", managed.namespace, managed.ensemble)),
            Ensemble::Standalone | Ensemble::ZooCfg { .. } => None,
        },
        needs_certificate: config.security.requires_certificate(config.clients.is_some()),
    };
    Console::new(Arc::clone(&daemon.clients), settings)
}

/// Binds the `wanted` port, or a free one if it is taken.
pub async fn bind(wanted: Option<u16>) -> io::Result<TcpListener> {
    match TcpListener::bind((Ipv4Addr::LOCALHOST, wanted.unwrap_or(CONSOLE_PORT))).await {
        Ok(socket) => Ok(socket),
        Err(_) => TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await,
    }
}

/// Returns the routes of the HTTP port that point to the console's `port`.
pub fn signposts(port: u16) -> Router {
    let for_people = format!(
        "The console has its own port. On this server's machine, open http://localhost:{port}/console. From elsewhere, use \
         `kubectl zke console`, or a tunnel such as `ssh -L {port}:localhost:{port} HOST`.\n"
    );
    // For 0.6.0: its `zke` prints the text of this status.
    let for_zke = (
        StatusCode::SERVICE_UNAVAILABLE,
        [(PORT_HEADER, port.to_string())],
        "this zkd answers zke on another port: update zke\n",
    );
    Router::new()
        .nest_service("/console", any((StatusCode::NOT_FOUND, for_people)))
        .route(&format!("{HTTP_PREFIX}{{word}}"), any(for_zke.clone()))
        .route(HTTP_PATH, any(for_zke))
}
