//! The web console: pages about the ensemble, its tree and its sessions, rendered by the member itself.
//!
//! The path of a request: `gate` refuses other hosts and other websites, `context` finds the identities of the login,
//! and one of the `pages` reads the state with them. A change goes through a real client connection (`client`).
//!
//! The console never shows or changes a node that a client with the same credentials could not. It holds locks that
//! clients need only while it copies a bounded amount of data, never while it sorts, searches or renders.

mod acl_text;
mod chart;
mod client;
mod confirmations;
mod context;
mod data;
mod gate;
mod history;
mod layout;
mod logins;
mod members;
mod pages;
mod paging;
mod problem;
mod text;
mod walk;

pub use gate::is_local_request;

use std::net::Ipv4Addr;
use std::sync::Arc;

use axum::Router;
use axum::http::StatusCode;
use axum::middleware::from_fn;
use axum::routing::any;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::sleep;
pub use zke_config::ConsoleMode as Mode;
use zke_front::clients::Clients;
use zke_net::work_limiter::WorkLimiter;

use confirmations::Confirmations;
use history::{History, Sample};
use logins::Logins;

/// The number of large forms that are processed at a time. Each takes some megabytes, and people rarely send one.
const LARGE_FORMS_MAX: usize = 2;
const OFF: &str = "The console is switched off. To use it, set zke.console=read in zoo.cfg, or server.console: Read in \
                   the ZkEnsemble.\n";

pub struct Settings {
    pub mode: Mode,
    /// The `namespace/name` of the ZkEnsemble, if the operator manages this member.
    pub ensemble: Option<String>,
    /// Whether every client must show a certificate. A browser cannot, so it sees no nodes and no sessions.
    pub needs_certificate: bool,
}

pub struct Console {
    clients: Arc<Clients>,
    settings: Settings,
    logins: Mutex<Logins>,
    confirmations: Mutex<Confirmations>,
    history: Mutex<History>,
    render_queue: WorkLimiter,
    large_forms: Arc<Semaphore>,
    /// One permit for callers that lack a required login, so that they cannot delay the forms of others.
    large_form_without_login: Arc<Semaphore>,
}

impl Console {
    pub fn new(clients: Arc<Clients>, settings: Settings) -> Arc<Self> {
        let render_queue = WorkLimiter::for_pages();
        Arc::new(Self {
            clients,
            settings,
            logins: Mutex::default(),
            confirmations: Mutex::default(),
            history: Mutex::default(),
            render_queue,
            large_forms: Arc::new(Semaphore::new(LARGE_FORMS_MAX)),
            large_form_without_login: Arc::new(Semaphore::new(1)),
        })
    }

    /// Returns the routes at `/console`. They need the caller's address as axum's `ConnectInfo<SocketAddr>`.
    pub fn routes(self: &Arc<Self>) -> Router {
        if self.settings.mode == Mode::Off {
            return Router::new().nest_service("/console", any((StatusCode::NOT_FOUND, OFF)));
        }
        pages::routes().route_layer(from_fn(gate::guard)).with_state(Arc::clone(self))
    }

    /// Collects the figures for the charts and ends revoked logins, as long as it is polled. Returns at once if the
    /// console is off.
    pub async fn run(&self) {
        if self.settings.mode != Mode::Off {
            tokio::join!(self.record_history(), self.end_revoked_logins());
        }
    }

    /// Checks the logins whose browsers send no request, because their user may be added again before the next one.
    async fn end_revoked_logins(&self) {
        loop {
            sleep(logins::CHECK_INTERVAL).await;
            let tokens = self.logins.lock().tokens();
            for token in tokens {
                context::prove(self, token, Ipv4Addr::LOCALHOST.into());
            }
        }
    }

    async fn record_history(&self) {
        loop {
            if let Some(sample) = Sample::take(&self.clients) {
                self.history.lock().push(sample);
            }
            sleep(history::INTERVAL).await;
        }
    }
}
