//! Finds out whether a listed server that does not answer as a member is really absent.
//!
//! Only the hosts of the `server.N` lines are contacted, and only while this server has no quorum. They get four-letter
//! words, and before a swap one request of a [stranger](strangers).

use std::io;
use std::time::{Duration, Instant};

use futures::future::join_all;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpStream, lookup_host};
use tokio::time::{sleep, timeout};
use zke_consensus::swap_verdict::RunningZooKeeper;
use zke_consensus::{Occupant, PeerNode};

use super::old_clients::OldClients;
use super::strangers;
use crate::config::{Config, Ensemble, Host, Listen, Role, Server, ServerId};

/// Time limit for a connection, and again for an answer. It allows one lost packet.
const LIMIT: Duration = Duration::from_millis(1_500);
/// The time for which a connection must stay open. A proxy accepts connections for an absent server, and then closes
/// them. The time is short, because ZooKeeper's election port serves one new connection at a time.
const HOLD: Duration = Duration::from_millis(300);
/// Maximum size of the answer to `srvr`, which has about 300 bytes.
pub const SRVR_BYTES_MAX: u64 = 4_096;

/// Maximum size of the answer to any word. That to `mntr` has about 30 kB.
const ANSWER_BYTES_MAX: u64 = 256 << 10;
/// Time limit for finding out that a server is no ZooKeeper, before a swap. DNS may have the address of a deleted pod,
/// and clients may be waiting.
const GLANCE: Duration = Duration::from_millis(600);
/// Time limit for each answer in a session, which ZooKeeper must commit. It still serves, so no client waits for this.
const SESSION_LIMIT: Duration = Duration::from_secs(5);
/// Time limit for an election among a majority of ZooKeeper's servers, which usually takes less than a second.
const ELECTION_LIMIT: Duration = Duration::from_secs(5);
/// The port for clients with TLS in Bitnami's chart, which does not allow `conf`.
const CHART_TLS_PORT: u16 = 3181;
/// The number of nodes that `srvr` reports for a new ZooKeeper.
const OWN_NODES: usize = 5;

/// The servers in this server's file.
pub(crate) struct Neighbours {
    servers: Vec<Server>,
    own: Option<ServerId>,
    /// This server's address for clients. A server whose line names no port usually has the same.
    clients: Option<Listen>,
    is_in_chart: bool,
    /// Whether this server follows ZooKeeper, which may run on the same machines.
    follows: bool,
}

impl Neighbours {
    pub(crate) fn of(config: &Config) -> Neighbours {
        let (own, servers) = match &config.ensemble {
            Ensemble::ZooCfg { my_id, servers, .. } => (Some(*my_id), servers.clone()),
            Ensemble::Standalone | Ensemble::Managed(_) => (None, Vec::new()),
        };
        Neighbours {
            servers,
            own,
            clients: config.clients.clone(),
            is_in_chart: config.is_in_chart,
            follows: config.follow.is_some(),
        }
    }

    /// Returns what runs at the address of a server, or `None` if it is absent.
    pub(crate) async fn occupant(&self, node: PeerNode) -> Option<Occupant> {
        let server = self.servers.iter().find(|server| PeerNode::of(server).name == node.name)?;
        let host = &server.peer.host;
        let (elects, mode, listens) =
            tokio::join!(self.elects(server), self.mode(server), stays_open(host, server.peer.port));
        match (elects, mode, listens) {
            (true, ..) if !self.follows => Some(Occupant::ZooKeeper),
            (_, Some(answer), _) if !self.follows || answer.contains("zkd") => Some(Occupant::Serving),
            _ => listens.then_some(Occupant::Silent),
        }
    }

    /// Whether another program answers at this server's own port for clients.
    pub(crate) async fn serves_here(&self) -> bool {
        let Some(Listen { host, port }) = &self.clients else { return false };
        let host = host.clone().filter(|host| !host.is_unspecified()).or_else(|| Host::parse("127.0.0.1"));
        async { say(&host?, *port, "srvr").await.ok() }.await.is_some_and(|answer| !answer.is_empty())
    }

    /// Asks the other participants. It reports less if ZooKeeper allows neither `mntr` nor `conf`.
    pub(crate) async fn running_zookeeper(&self) -> RunningZooKeeper {
        let voters = || self.servers.iter().filter(|server| server.role == Role::Participant);
        let look = async |server| {
            let (elects, mode) =
                tokio::join!(timeout(GLANCE, self.elects(server)), timeout(GLANCE, self.mode(server)));
            let elects = elects == Ok(true);
            // A busy ZooKeeper gets the whole time.
            let mode = if elects && mode.is_err() { self.mode(server).await } else { mode.ok().flatten() };
            (elects, mode.filter(|answer| !answer.contains("zkd")).map(|answer| (server, answer)))
        };
        let (others, begun) = (|| voters().filter(|server| Some(server.id) != self.own), Instant::now());
        let is_electing = async || {
            let answers = join_all(others().map(|server| self.ask(server, "srvr"))).await;
            answers.iter().flatten().any(|answer| answer.contains("not currently serving"))
        };
        // If this server was the leader, the others are about to elect a new one.
        let (server, mode, requires_login) = loop {
            let found = join_all(others().map(look)).await;
            let serves = 2 * found.iter().filter(|(elects, _)| *elects).count() > voters().count();
            let is_late = begun.elapsed() > ELECTION_LIMIT;
            match found.into_iter().find_map(|(_, serving)| serving) {
                Some((server, mode)) => match self.refuses_strangers(server).await {
                    None if serves && !is_late => {}
                    refuses => break (server, mode, refuses == Some(true)),
                },
                None if serves && !is_late && is_electing().await => {}
                None => return RunningZooKeeper { serves, ..RunningZooKeeper::default() },
            }
            sleep(HOLD).await;
        };
        let in_chart = async { self.is_in_chart && stays_open(&server.peer.host, CHART_TLS_PORT).await };
        let (figures, settings, in_chart) =
            tokio::join!(self.ask(server, "mntr"), self.ask(server, "conf"), in_chart);
        let text = [figures, settings, Some(mode.clone())].map(Option::unwrap_or_default).join("\n");
        let number = |key| text.lines().find_map(|line| line.strip_prefix(key)?.trim().parse::<usize>().ok());
        let lines = Some(text.matches(":participant").count()).filter(|lines| *lines > 0);
        RunningZooKeeper {
            serves: true,
            voters: lines.or(number("zk_quorum_size")).or(mode.contains("Mode: standalone").then_some(1)),
            has_tls: in_chart || number("secureClientPort=").is_some_and(|port| port > 0),
            requires_login,
            has_weights: lists_weights(&text),
            has_nodes: number("Node count:").is_some_and(|nodes| nodes > OWN_NODES),
        }
    }

    /// Returns the clients of each other server on which ZooKeeper runs.
    pub(super) async fn old_clients(&self) -> Vec<OldClients> {
        let look = async |server| {
            let answers = match self.mode(server).await {
                Some(mode) if mode.contains("zkd") => return None,
                Some(mode) => mode + &self.ask(server, "mntr").await.unwrap_or_default(),
                // Its port for clients may be unknown, or need TLS.
                None => self.elects(server).await.then(String::new)?,
            };
            Some(OldClients::of(&answers))
        };
        let others = self.servers.iter().filter(|server| Some(server.id) != self.own);
        join_all(others.map(look)).await.into_iter().flatten().collect()
    }

    async fn elects(&self, server: &Server) -> bool {
        // A file that was written for zkd may repeat a port for members as the unused election port.
        self.servers.iter().all(|other| other.peer.port != server.election_port) && elects(server).await
    }

    /// Returns the answer to `srvr`, if the server serves clients.
    async fn mode(&self, server: &Server) -> Option<String> {
        self.ask(server, "srvr").await.filter(|answer| answer.contains("\nMode: "))
    }

    async fn ask(&self, server: &Server, word: &str) -> Option<String> {
        say(&server.peer.host, self.client_port(server)?, word).await.ok()
    }

    /// Returns `None` if the server does not answer.
    async fn refuses_strangers(&self, server: &Server) -> Option<bool> {
        let stream = connect(&server.peer.host, self.client_port(server)?).await.ok()?.into_std().ok()?;
        let ask = move || {
            stream.set_nonblocking(false)?;
            stream.set_read_timeout(Some(SESSION_LIMIT))?;
            strangers::are_refused(stream)
        };
        tokio::task::spawn_blocking(ask).await.ok()?.ok()
    }

    fn client_port(&self, server: &Server) -> Option<u16> {
        server.clients.as_ref().or(self.clients.as_ref()).map(|listen| listen.port)
    }
}

/// Whether ZooKeeper's list of servers, from `conf` or `/zookeeper/config`, has groups or weights.
pub fn lists_weights(text: &str) -> bool {
    text.lines().any(|line| line.starts_with("group.") || line.starts_with("weight."))
}

/// Whether the election port of a server is open. zkd never listens there.
pub(crate) async fn elects(server: &Server) -> bool {
    stays_open(&server.peer.host, server.election_port).await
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

async fn say(host: &Host, port: u16, word: &str) -> io::Result<String> {
    let mut connection = connect(host, port).await?;
    connection.write_all(word.as_bytes()).await?;
    let mut answer = String::new();
    timeout(LIMIT, connection.take(ANSWER_BYTES_MAX).read_to_string(&mut answer)).await??;
    Ok(answer)
}
