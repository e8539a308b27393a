//! Finds out whether a listed server that does not answer as a member is really absent.
//!
//! Only the hosts of the `server.N` lines are contacted, only while this disk is blank, and only `srvr` is sent.

use std::io;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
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
