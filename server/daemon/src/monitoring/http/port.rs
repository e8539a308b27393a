//! The HTTP port through the life of a process. It is opened once, before the data is loaded, and then switches to the
//! routes of a running member or of a corrupt disk.
//!
//! A restore restarts the process inside its container, where no startup probe protects it from the liveness probe.

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::Router;
use axum::http::StatusCode;
use axum::routing::get;
use parking_lot::Mutex;
use tokio::task::{JoinError, JoinSet};
use tokio_util::sync::CancellationToken;
use tracing::field::display;
use zke_console::Mode;
use zke_net::http::Switch;
use zke_storage::RealDisk;

use super::{admin, console, insight, metrics};
use crate::config::Listen;
use crate::daemon::Daemon;
use crate::monitoring::metrics::health_text;
use crate::sockets;

/// The time without a read or a write after which a start counts as stuck. The operator's startup probe waits as long.
const IDLE_MAX: Duration = Duration::from_secs(600);

/// The port for probes. Its tasks end when it is dropped.
#[derive(Default)]
pub(crate) struct HttpPort {
    routes: Switch,
    is_open: bool,
    tasks: JoinSet<()>,
    stop: CancellationToken,
}

impl HttpPort {
    /// Opens the port for a process that loads its data from `disks`. It answers even while the caller blocks.
    pub(crate) async fn loading(
        listen: Option<&Listen>,
        disks: [RealDisk; 2],
    ) -> prometheus::Result<HttpPort> {
        let progress = Arc::new(Mutex::new(Progress { transfers: 0, since: Instant::now() }));
        let livez = move || {
            let transfers = disks.iter().map(RealDisk::transfers).sum();
            std::future::ready(match progress.lock().continues(transfers, Instant::now()) {
                true => (StatusCode::OK, "ok\n"),
                false => (
                    StatusCode::SERVICE_UNAVAILABLE,
                    "loading is stuck: nothing was read or written for ten minutes\n",
                ),
            })
        };
        let mut port = HttpPort::default();
        port.routes
            .set(unready("this member is loading its data", health_text(false)?).route("/livez", get(livez)));
        port.is_open = port.open(listen, port.routes.router()).await;
        Ok(port)
    }

    /// Answers for a disk that cannot be read. The process is alive, because a restart would not help.
    pub(crate) fn corrupt(&self, reason: &str, metrics: String) {
        self.routes.set(unready(reason, metrics).route("/livez", get(|| async { "ok\n" })));
    }

    /// Serves all routes, and opens the port of the console and the separate port for metrics, if there are such.
    pub(crate) async fn running(&mut self, daemon: &Arc<Daemon>) {
        let config = &daemon.config;
        let console_port = self.open_console(daemon).await;
        self.routes
            .set(admin(Arc::clone(daemon)).merge(console_port.map(console::signposts).unwrap_or_default()));
        let address = config.admin_http.as_ref().filter(|_| self.is_open).map(display);
        let console = console_port.filter(|_| config.console != Mode::Off);
        let console = console.map(|port| display(format!("http://localhost:{port}/console")));
        if address.is_some() || console.is_some() {
            tracing::info!(address, console, "serving HTTP");
        }
        self.open(config.metrics_http.as_ref(), metrics(Arc::clone(daemon))).await;
    }

    /// Returns the port if it has been opened.
    async fn open_console(&mut self, daemon: &Arc<Daemon>) -> Option<u16> {
        daemon.config.admin_http.as_ref()?;
        let bound = console::bind(daemon.config.console_port).await;
        let socket = bound
            .inspect_err(|error| tracing::warn!(%error, "cannot serve the console on 127.0.0.1"))
            .ok()?;
        let port = socket.local_addr().ok()?.port();
        let (console, stop) = (console::of(daemon), self.stop.clone());
        let routes = insight::routes().with_state(Arc::clone(daemon)).merge(console.routes());
        self.tasks.spawn(zke_net::http::serve(socket, routes, stop.clone().cancelled_owned()));
        self.tasks.spawn(async move {
            stop.run_until_cancelled(console.run()).await;
        });
        Some(*daemon.console_port.get_or_init(|| port))
    }

    /// Finishes the pending responses.
    pub(crate) async fn close(mut self) -> Result<(), JoinError> {
        self.stop.cancel();
        while self.tasks.join_next().await.transpose()?.is_some() {}
        Ok(())
    }

    /// Returns whether the port has been opened.
    async fn open(&mut self, listen: Option<&Listen>, router: Router) -> bool {
        let Some(listen) = listen else { return false };
        match sockets::bind(listen).await {
            Ok(socket) => {
                self.tasks.spawn(zke_net::http::serve(socket, router, self.stop.clone().cancelled_owned()));
                true
            }
            Err(error) => {
                tracing::warn!(port = listen.port, %error, "cannot serve HTTP: probes, metrics and admin commands are \
                     not available on this port");
                false
            }
        }
    }
}

/// Returns routes that answer scrapes, and refuse `/readyz` and all other requests with `reason`.
fn unready(reason: &str, metrics: String) -> Router {
    let refusal = (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n"));
    Router::new().route("/metrics", get(|| async { metrics })).fallback(|| async { refusal })
}

/// The number of reads and writes at the last probe, and when a probe first saw that number.
struct Progress {
    transfers: u64,
    since: Instant,
}

impl Progress {
    fn continues(&mut self, transfers: u64, now: Instant) -> bool {
        if transfers != self.transfers {
            *self = Progress { transfers, since: now };
        }
        now.duration_since(self.since) < IDLE_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loading_may_take_any_time_but_not_ten_minutes_without_the_disk() {
        let since = Instant::now();
        let mut progress = Progress { transfers: 0, since };
        let probes = [(9, 0), (18, 5), (27, 5), (28, 5), (29, 6)];
        let alive = probes.map(|(minute, transfers)| {
            progress.continues(transfers, since + Duration::from_secs(60 * minute))
        });
        assert_eq!(alive, [true, true, true, false, true]);
    }
}
