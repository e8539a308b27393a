//! Opens the ports for clients.
//!
//! A port that a followed ZooKeeper may use is never bound before this member has applied the take-over. That it is free
//! means nothing, because ZooKeeper may be restarting.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use futures::future::join_all;
use tokio::net::{TcpListener, TcpSocket, lookup_host};
use tokio::time::{sleep, timeout};
use zke_consensus::{MemberHandle, Serving};
use zke_net::listener::Socket;

use crate::config::{Config, Ensemble, Host, Listen};
use crate::daemon::Daemon;
use crate::follow::members;
use crate::ports::accept::PortProtocol;
use crate::sockets::bind;

/// Pause before a port is tried again.
const BIND_RETRY: Duration = Duration::from_secs(1);
/// Time limit for resolving the name of an old server. The start waits for it.
const LOOKUP_LIMIT: Duration = Duration::from_secs(3);

/// Returns the configured ports. Those that are left to ZooKeeper open by themselves after the take-over.
pub(crate) async fn open(daemon: &Arc<Daemon>) -> Result<Vec<(Socket, PortProtocol)>> {
    let config = &daemon.config;
    let plain = match (config.security.requires_tls, config.security.unified) {
        (true, _) => PortProtocol::Tls,
        (false, true) => PortProtocol::Unified,
        (false, false) => PortProtocol::Plain,
    };
    let (old_ports, secure) = (old_ports_here(config).await, &config.security.secure_clients);
    // `zke.follow` names only one port of a server, which may have a second one.
    let shares_a_port = config.clients.iter().chain(secure).any(|listen| old_ports.contains(&listen.port));
    let wanted =
        [(&config.clients, plain, shares_a_port), (secure, PortProtocol::Tls, !old_ports.is_empty())];
    let mut ports = Vec::new();
    for (listen, protocol, is_shared) in wanted {
        let Some(listen) = listen else { continue };
        let failure = || format!("cannot listen for clients on {listen}");
        let socket = if is_shared {
            // A wrong address must not show only when ZooKeeper is stopped.
            bind(&Listen { port: 0, ..listen.clone() }).await.with_context(failure)?;
            Socket::Opening(Box::pin(ClosedPort::new(daemon, listen.clone()).open_after_take_over()))
        } else {
            let socket = bind(listen).await.with_context(failure)?;
            tracing::info!(address = %listen, entrance = ?protocol, "waiting for clients");
            Socket::Open(socket)
        };
        ports.push((socket, protocol));
    }
    Ok(ports)
}

/// A port that is listed in [`Daemon::closed_ports`] until this value is dropped.
pub(super) struct ClosedPort {
    daemon: Arc<Daemon>,
    address: Listen,
}

impl ClosedPort {
    pub fn new(daemon: &Arc<Daemon>, address: Listen) -> Self {
        daemon.closed_ports.lock().insert(address.port, None);
        Self { daemon: Arc::clone(daemon), address }
    }

    /// Tries until the port is free. Meanwhile, the log and the status show the problem with this advice.
    pub async fn open(self, advice: &'static str) -> TcpListener {
        let address = &self.address;
        loop {
            let problem = match bind(address).await {
                Ok(socket) => {
                    tracing::info!(%address, "waiting for clients");
                    return socket;
                }
                Err(error) => format!(
                    "cannot listen for clients on {address}: {error}; trying again every second. {advice}"
                ),
            };
            let before =
                self.daemon.closed_ports.lock().insert(address.port, Some(problem.clone())).flatten();
            if before.as_ref() != Some(&problem) {
                tracing::error!("{problem}");
                members::publish(&self.daemon);
            }
            sleep(BIND_RETRY).await;
        }
    }

    async fn open_after_take_over(self) -> TcpListener {
        let member = &self.daemon.clients.member;
        if !has_taken_over(member) {
            tracing::info!(address = %self.address, "this port for clients is left to ZooKeeper until the take-over");
            member.serving().until(|serving| (serving == Serving::Yes).then_some(())).await;
        }
        // An ensemble that serves without a take-over has never followed. The process ends with an error then.
        if !has_taken_over(member) {
            return pending().await;
        }
        self.open("Stop the program that uses this port, which may be ZooKeeper").await
    }
}

impl Drop for ClosedPort {
    fn drop(&mut self) {
        self.daemon.closed_ports.lock().remove(&self.address.port);
        members::publish(&self.daemon);
    }
}

fn has_taken_over(member: &MemberHandle) -> bool {
    member.follow().is_some_and(|follow| !follow.is_active())
}

/// Returns the client ports of the followed servers that may run on this machine.
async fn old_ports_here(config: &Config) -> Vec<u16> {
    let own_host = match &config.ensemble {
        // A pod has its own network, and the name of an old pod has no address while it restarts.
        Ensemble::Managed(_) => return Vec::new(),
        Ensemble::Standalone => None,
        // With NAT, this host is not an address of the machine.
        Ensemble::ZooCfg { my_id, servers, .. } => {
            servers.iter().find(|server| server.id == *my_id).map(|own| &own.peer.host)
        }
    };
    let old = config.follow.iter().flat_map(|followed| &followed.servers).map(|server| &server.clients);
    let here = old
        .map(async |old| (Some(&old.host) == own_host || may_be_here(&old.host).await).then_some(old.port));
    join_all(here).await.into_iter().flatten().collect()
}

/// Whether the host has an address of this machine, or none that is known now.
async fn may_be_here(host: &Host) -> bool {
    let Ok(Ok(mut addresses)) = timeout(LOOKUP_LIMIT, lookup_host((host.as_str(), 0))).await else {
        return true;
    };
    addresses.any(|address| {
        let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() };
        socket.and_then(|socket| socket.bind(address)).is_ok()
    })
}
