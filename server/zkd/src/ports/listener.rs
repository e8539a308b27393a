//! Accepts clients.
//!
//! The caller owns the socket, so a test can bind any free port. `Clients::stop` ends the listener. A connection that
//! exceeds a limit is accepted and closed, as in ZooKeeper: its client then tries another server.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use socket2::{Domain, Protocol, Socket, Type};
use tokio::net::{TcpListener, lookup_host};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use zke_front::telemetry::refusal_log::Reason;
use zke_net::listener::{Admitted, Listener, Policy};
use zke_net::slots::{ConnectionSlot, NoSlot};

use crate::config::Listen;
use crate::daemon::Daemon;
use crate::ports::accept::{self, ConnectionResources, PortProtocol};
use crate::ports::workers::Workers;

/// The length of the kernel's accept queue. It is large because all clients of a failed member connect at once.
const BACKLOG: i32 = 4_096;
/// Pause before a port that `reconfig` has chosen is tried again.
const BIND_RETRY: Duration = Duration::from_secs(1);
/// The system's errors for `::` if IPv6 is switched off.
const NO_SUCH_FAMILY: i32 = rustix::io::Errno::AFNOSUPPORT.raw_os_error();
const NO_SUCH_ADDRESS: i32 = rustix::io::Errno::ADDRNOTAVAIL.raw_os_error();
/// Time limit for answering the requests that were read before the stop.
pub const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// Binds the configured address. As in Java, no host and `0.0.0.0` both mean every address of the machine, in IPv4 and
/// IPv6 if it has both.
///
/// # Errors
/// A system error: the name has no address here, or the port is in use.
pub async fn bind(listen: &Listen) -> io::Result<TcpListener> {
    let Some(host) = listen.host.as_ref().filter(|host| !host.is_unspecified()) else {
        let any = |ip: IpAddr| bind_address(SocketAddr::new(ip, listen.port));
        return any(Ipv6Addr::UNSPECIFIED.into()).or_else(|error| match error.raw_os_error() {
            Some(NO_SUCH_FAMILY | NO_SUCH_ADDRESS) => any(Ipv4Addr::UNSPECIFIED.into()),
            _ => Err(error),
        });
    };
    let found = lookup_host((host.as_str(), listen.port)).await?;
    bind_address(preferred(found).ok_or(io::ErrorKind::AddrNotAvailable)?)
}

/// Chooses among the addresses of a name: IPv4 first, as Java does. The system lists `::1` first for `localhost`, but
/// clients of `127.0.0.1` could not connect to that address.
pub(crate) fn preferred(found: impl Iterator<Item = SocketAddr>) -> Option<SocketAddr> {
    found.min_by_key(SocketAddr::is_ipv6)
}

/// Binds a socket for clients to exactly this address.
///
/// # Errors
/// The system's error, for example if the port is in use.
pub fn bind_address(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    // A restarted server can bind its port again, although connections of the previous process still linger.
    socket.set_reuse_address(true)?;
    if address.is_ipv6() {
        socket.set_only_v6(false)?;
    }
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    TcpListener::from_std(socket.into())
}

/// Serves clients on `socket` until `Clients::stop` is cancelled. Then accepts no more connections, answers the
/// requests that were read, and returns when all connections are closed, after [`DRAIN_TIMEOUT`] at the latest.
pub async fn run(socket: TcpListener, protocol: PortProtocol, daemon: Arc<Daemon>, workers: Arc<Workers>) {
    let clients = &daemon.clients;
    let mut connections = JoinSet::new();
    let mut listener = Listener::new(socket, ClientPolicy(&daemon));
    let mut address = daemon.client_address.subscribe();
    if *address.borrow() != daemon.config.clients {
        address.mark_changed();
    }
    loop {
        tokio::select! {
            biased;
            () = clients.stop.cancelled() => break,
            Some(ended) = connections.join_next() => report(ended),
            Ok(()) = address.changed(), if protocol != PortProtocol::Tls => {
                if let Some(address) = address.borrow_and_update().clone() {
                    listener.move_to(bind_when_free(address));
                }
            }
            admitted = listener.accept() => start(&mut connections, &daemon, &workers, protocol, admitted),
        }
    }
    drop(listener);
    clients.hub.drain();
    let drained = timeout(DRAIN_TIMEOUT, async {
        while let Some(ended) = connections.join_next().await {
            report(ended);
        }
    });
    if drained.await.is_err() {
        tracing::warn!(connections = connections.len(), "closing connections with unanswered requests");
        connections.shutdown().await;
    }
}

/// The policy of the ports for clients: they share their slots, and refusals are counted and logged.
struct ClientPolicy<'a>(&'a Daemon);

impl Policy for ClientPolicy<'_> {
    type Slot = ConnectionSlot;

    fn admit(&self, address: IpAddr) -> Result<ConnectionSlot, NoSlot> {
        self.0.slots.take(address)
    }

    fn report_refusal(&self, address: IpAddr, reason: NoSlot) {
        let reason = match reason {
            NoSlot::ConnectionsOfAddress { max } => Reason::ConnectionsOfAddress { max },
            NoSlot::Connections { max } => Reason::Connections { max },
            NoSlot::OpenFiles { connections, reserved } => Reason::OpenFiles { connections, reserved },
            NoSlot::Flood => Reason::Flood,
        };
        self.0.clients.stats.connections_rejected.add(1);
        self.0.clients.refusal_log.log(Some(address), &reason);
    }

    fn report_failure(&self, error: io::Error) {
        self.0.clients.refusal_log.log(None, &Reason::System(error));
    }
}

async fn bind_when_free(address: Listen) -> TcpListener {
    let mut bound = bind(&address).await;
    if let Err(error) = &bound {
        tracing::error!(
            %error,
            "cannot listen for clients on {address}: trying again every second. Free this port, or choose another one \
             with reconfig"
        );
    }
    loop {
        if let Ok(socket) = bound {
            tracing::info!(%address, "waiting for clients");
            return socket;
        }
        sleep(BIND_RETRY).await;
        bound = bind(&address).await;
    }
}

/// Starts the task of a connection on a worker thread.
fn start(
    connections: &mut JoinSet<()>,
    daemon: &Arc<Daemon>,
    workers: &Workers,
    protocol: PortProtocol,
    Admitted { stream, peer, slot }: Admitted<ConnectionSlot>,
) {
    let stream = match stream.into_std() {
        Ok(stream) => stream,
        Err(error) => {
            return tracing::debug!(%peer, %error, "closing a connection: cannot move it to a worker thread");
        }
    };
    let worker = workers.place();
    let resources = ConnectionResources { slot, worker: Arc::clone(&worker) };
    let connection = accept::serve(Arc::clone(daemon), stream, peer, protocol, resources);
    connections.spawn_on(connection, &worker.runtime);
}

fn report(ended: Result<(), tokio::task::JoinError>) {
    if let Err(error) = ended {
        tracing::error!(%error, "a connection was closed because its task failed");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Host;

    #[tokio::test]
    async fn ipv4_is_preferred_and_the_wildcard_address_binds_as_in_java() {
        let [v6, v4]: [SocketAddr; 2] = ["[::1]:1", "127.0.0.1:1"].map(|text| text.parse().unwrap());
        assert_eq!((preferred([v6, v4].into_iter()), preferred([v6].into_iter())), (Some(v4), Some(v6)));
        let bound = async |host| bind(&Listen { host, port: 0 }).await.unwrap().local_addr().unwrap().ip();
        assert_eq!(bound(Host::parse("0.0.0.0")).await, bound(None).await);
    }
}
