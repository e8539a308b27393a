//! Finds out whether a listed server that does not answer as a member is really absent.
//!
//! Only the hosts of the `server.N` lines are contacted, only while this server has no quorum, and only `srvr` is sent.

use std::io;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;
use zke_consensus::{Occupant, PeerNode};

use crate::config::{Config, Ensemble, Host, Server};

/// Time limit for a connection, and again for an answer. It allows one lost packet.
const LIMIT: Duration = Duration::from_millis(1_500);
/// The time for which a connection must stay open. A proxy accepts connections for an absent server, and then closes
/// them. The time is short, because ZooKeeper's election port serves one new connection at a time.
const HOLD: Duration = Duration::from_millis(300);
/// Maximum size of the answer to `srvr`, which has about 300 bytes.
pub const SRVR_BYTES_MAX: u64 = 4_096;

/// The servers in this server's file.
pub(crate) struct Neighbours {
    servers: Vec<Server>,
    /// This server's port for clients. A server whose line names none usually has the same.
    client_port: Option<u16>,
    /// Whether this server follows ZooKeeper, which may run on the same machines.
    follows: bool,
}

impl Neighbours {
    pub(crate) fn of(config: &Config) -> Neighbours {
        let servers = match &config.ensemble {
            Ensemble::ZooCfg { servers, .. } => servers.clone(),
            Ensemble::Standalone | Ensemble::Managed(_) => Vec::new(),
        };
        Neighbours {
            servers,
            client_port: config.clients.as_ref().map(|listen| listen.port),
            follows: config.follow.is_some(),
        }
    }

    /// Returns what runs at the address of a server, or `None` if it is absent.
    pub(crate) async fn occupant(&self, node: PeerNode) -> Option<Occupant> {
        let server = self.servers.iter().find(|server| PeerNode::of(server).name == node.name)?;
        let host = &server.peer.host;
        // A file that was written for zkd may repeat a port for members as the unused election port.
        let is_shared = self.servers.iter().any(|other| other.peer.port == server.election_port);
        let client_port = server.clients.as_ref().map(|listen| listen.port).or(self.client_port);
        let (elects, mode, listens) = tokio::join!(
            async { !is_shared && stays_open(host, server.election_port).await },
            async { srvr(host, client_port?).await.ok().filter(|answer| answer.contains("\nMode: ")) },
            stays_open(host, server.peer.port),
        );
        match (elects, mode, listens) {
            (true, ..) if !self.follows => Some(Occupant::ZooKeeper),
            (_, Some(answer), _) if !self.follows || answer.contains("zkd") => Some(Occupant::Serving),
            _ => listens.then_some(Occupant::Silent),
        }
    }
}

/// Whether certainly no program runs in the place of a server: its host refuses all ports, or has no address. Either could
/// also be a fault of this server's network, so its `own` host must have an address.
pub(crate) async fn is_down(server: &Server, own: &Host) -> bool {
    let host = &server.peer.host;
    match tokio::join!(has_address(own), has_address(host)) {
        (Some(true), Some(true)) => {}
        found => return found == (Some(true), Some(false)),
    }
    let client_port = server.clients.as_ref().map(|listen| listen.port);
    for port in [server.peer.port, server.election_port].into_iter().chain(client_port) {
        if !connect(host, port).await.is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused) {
            return false;
        }
    }
    true
}

/// Returns `None` if DNS does not answer in time.
async fn has_address(host: &Host) -> Option<bool> {
    timeout(LIMIT, lookup_host((host.as_str(), 0))).await.ok().map(|found| found.is_ok())
}

async fn connect(host: &Host, port: u16) -> io::Result<TcpStream> {
    timeout(LIMIT, TcpStream::connect((host.as_str(), port))).await?
}

async fn stays_open(host: &Host, port: u16) -> bool {
    let Ok(mut connection) = connect(host, port).await else { return false };
    timeout(HOLD, tokio::io::copy(&mut connection, &mut tokio::io::sink())).await.is_err()
}

async fn srvr(host: &Host, port: u16) -> io::Result<String> {
    let mut connection = connect(host, port).await?;
    connection.write_all(b"srvr").await?;
    let mut answer = String::new();
    timeout(LIMIT, connection.take(SRVR_BYTES_MAX).read_to_string(&mut answer)).await??;
    Ok(answer)
}
