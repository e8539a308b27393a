//! A whole server in this process: everything but the command line.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use tokio::task::JoinSet;
use zkd::access::Access;
use zkd::config::Arguments;
use zkd::daemon::Daemon;
use zkd::ports::accept::PortProtocol;
use zkd::ports::listener;
use zkd::process::workers::Workers;
use zkd::sockets;
use zke_consensus::Serving;
use zke_front::clients::Clients;
use zke_front::hub::Hub;
use zke_front::telemetry::stats::Stats;

use crate::client::ensemble;

pub struct Server {
    pub address: SocketAddr,
    /// Address for TLS only, if `secureClientPort` is set. The port is a free one, not the configured one.
    pub secure: Option<SocketAddr>,
    pub daemon: Arc<Daemon>,
    pub clients: Arc<Clients>,
    listeners: JoinSet<()>,
    runtime: Runtime,
    _data_dir: TempDir,
}

impl Server {
    pub fn start() -> Server {
        Server::start_with(&[])
    }

    /// Starts a server with these properties, as from the command line.
    pub fn start_with(properties: &[(&str, &str)]) -> Server {
        let data_dir = TempDir::new().unwrap();
        let own = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        let arguments = Arguments {
            config: None,
            data_dir: Some(data_dir.path().to_owned()),
            properties: properties.iter().map(own).collect(),
            pod_name: None,
        };
        let config = zkd::config::load(&arguments).unwrap().config;
        let runtime = Runtime::new().unwrap();
        let (daemon, listeners, address, secure) = runtime.block_on(async {
            let stats = Arc::new(Stats::default());
            let hub = Arc::new(Hub::new(
                Arc::clone(&stats),
                zkd::process::memory::accounts(config.client_options.limits),
            ));
            let ensemble = ensemble::standalone(&config, Arc::clone(&hub)).await;
            ensemble.serving().until(|serving| (serving == Serving::Yes).then_some(())).await;
            let access = Access::load(&config.security).unwrap();
            let plain = if config.security.unified { PortProtocol::Unified } else { PortProtocol::Plain };
            let has_tls = config.security.secure_clients.is_some();
            let daemon = Daemon::new(ensemble, hub, stats, config, access);
            let aside = Arc::clone(&daemon);
            tokio::spawn(async move { aside.run().await });
            while !daemon.clients.hub.is_serving() {
                tokio::task::yield_now().await;
            }
            let workers =
                Arc::new(Workers::start(|relay| Arc::clone(&daemon.clients).run_thread(relay)).unwrap());
            let mut listeners = JoinSet::new();
            let mut listen = |protocol| {
                let socket = sockets::bind_address(([127, 0, 0, 1], 0).into()).unwrap();
                let address = socket.local_addr().unwrap();
                listeners.spawn(listener::run(socket, protocol, Arc::clone(&daemon), Arc::clone(&workers)));
                address
            };
            let address = listen(plain);
            let secure = has_tls.then(|| listen(PortProtocol::Tls));
            (daemon, listeners, address, secure)
        });
        let clients = Arc::clone(&daemon.clients);
        Server { address, secure, daemon, clients, listeners, runtime, _data_dir: data_dir }
    }

    /// Serves `router` on a free port for as long as the server runs.
    pub fn serve_http(&self, router: Router) -> SocketAddr {
        self.runtime.block_on(async {
            let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let address = socket.local_addr().unwrap();
            tokio::spawn(zke_net::http::serve(socket, router, std::future::pending()));
            address
        })
    }

    /// Returns the value of one line of `/metrics`.
    pub fn metric(&self, name: &str) -> f64 {
        let address = self.serve_http(zkd::monitoring::http::admin(Arc::clone(&self.daemon)));
        let (_, text) = crate::fetch::get(address, "/metrics");
        let value = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        value.unwrap_or_else(|| panic!("{name} is missing in\n{text}")).parse().unwrap()
    }

    /// Returns the number of refusals because of a limit.
    pub fn refusals(&self, limit: &str) -> f64 {
        self.metric(&format!("zkd_limit_refusals{{limit=\"{limit}\"}}"))
    }

    /// Stops the server as SIGTERM does: returns when every connection is drained.
    pub fn stop(&mut self) {
        self.clients.stop.cancel();
        self.runtime.block_on(async {
            while let Some(ended) = self.listeners.join_next().await {
                ended.unwrap();
            }
        });
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.stop();
        self.runtime.block_on(self.clients.member.shutdown());
    }
}
