//! The figures of this server at one moment, for the four-letter words, the admin commands and `/metrics`.
//!
//! Long lists (of every client, watch or session) are in [`lists`], and are only made on request.

pub mod lists;

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use rustix::process::{Resource, getrlimit};
use tokio::time::timeout;
use zke_consensus::{MemberStatus, Role};
use zke_wire::Zxid;

use crate::config::Ensemble;
use crate::daemon::Daemon;
use crate::daemon::cached_stats::{Files, LeaderView};

/// Time limit for the leader to confirm its leadership and report the progress of the other members. After it, the
/// answer omits the progress.
const PROGRESS_TIMEOUT: Duration = Duration::from_millis(200);

/// The figures of a serving member at one moment.
#[derive(Debug, Clone, PartialEq)]
pub struct ServerView {
    pub mode: Mode,
    pub latency: LatencyMs,
    /// Messages from and to clients since the start or the last reset.
    pub received: u64,
    pub sent: u64,
    /// Connections with a session, or about to get one.
    pub connections: u64,
    /// Requests that were read and not answered yet.
    pub outstanding: u64,
    pub uptime_ms: u64,
    pub zxid: Zxid,
    pub node_count: u64,
    pub watch_count: u64,
    pub ephemerals_count: u64,
    /// Bytes of paths and data.
    pub approximate_data_size: u64,
    /// Sessions of the whole ensemble.
    pub global_sessions: u64,
    /// Number of voters; `None` for a standalone server.
    pub quorum_size: Option<u64>,
    pub pending_syncs: u64,
    /// Differences between the members' states, found while this member was the leader.
    pub disagreements: u64,
    pub open_files: u64,
    pub max_open_files: u64,
    pub data_dir_bytes: u64,
    pub log_dir_bytes: u64,
}

/// Latency of requests, from the last byte read to the answer, since the start or the last reset.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct LatencyMs {
    pub min: u64,
    pub avg: f64,
    pub max: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    Leader(LeaderView),
    Follower,
    Observer,
    Standalone,
    /// The member has no quorum, and serves only clients that ask for read-only mode.
    ReadOnly,
}

/// One connection of a client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientView {
    pub address: SocketAddr,
    pub encrypted: bool,
    /// Requests read and not answered yet.
    pub queued: u64,
    pub received: u64,
    pub sent: u64,
    pub session: Option<SessionView>,
}

/// The session of a connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SessionView {
    pub id: i64,
    pub timeout_ms: i32,
    pub activity: zke_front::telemetry::activity::Activity,
}

impl Mode {
    /// Returns the name of this mode, as monitoring tools expect it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Leader(_) => "leader",
            Self::Follower => "follower",
            Self::Observer => "observer",
            Self::Standalone => "standalone",
            Self::ReadOnly => "read-only",
        }
    }

    /// The state of a member of an ensemble, in ZooKeeper's words.
    pub fn peer_state(self) -> Option<&'static str> {
        match self {
            Self::Leader(_) => Some("leading - broadcast"),
            Self::Follower => Some("following - broadcast"),
            Self::Observer => Some("observing - broadcast"),
            Self::Standalone | Self::ReadOnly => None,
        }
    }
}

/// Collects the figures.
pub async fn server(daemon: &Daemon) -> ServerView {
    let clients = &daemon.clients;
    let status = clients.member.status();
    let mode = mode(daemon, &status).await;
    let alone = matches!(daemon.config.ensemble, Ensemble::Standalone);
    let latency = clients.stats.latency();
    let watch_count = clients.hub.watches.lock().watches() as u64;
    // These system calls may be slow. Make them before locking the state, because writes wait for that lock.
    let files = daemon.findings.files.get(async {
        let dirs = [daemon.config.data_dir.clone(), daemon.config.log_dir.clone()];
        let [data_dir_bytes, log_dir_bytes] = daemon.findings.dir_sizes.measure(dirs).await;
        Files { open: crate::process::open_files::count(), data_dir_bytes, log_dir_bytes }
    });
    let Files { open: open_files, data_dir_bytes, log_dir_bytes } = files.await;
    let state = clients.member.state().read();
    ServerView {
        mode,
        latency: LatencyMs { min: latency.min_ms(), avg: latency.avg_ms(), max: latency.max_ms() },
        received: clients.stats.received.get(),
        sent: clients.stats.sent.get(),
        connections: clients.hub.connection_count() as u64,
        outstanding: clients.stats.outstanding.get(),
        uptime_ms: millis(clients.stats.uptime()),
        zxid: state.last_zxid(),
        node_count: state.node_count() as u64,
        watch_count,
        ephemerals_count: state.ephemerals_count() as u64,
        approximate_data_size: state.approximate_data_size(),
        global_sessions: state.session_count() as u64,
        quorum_size: (!alone).then(|| voters(&status)),
        pending_syncs: clients.pending_syncs() as u64,
        disagreements: status.disagreements,
        open_files,
        max_open_files: getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX),
        data_dir_bytes,
        log_dir_bytes,
    }
}

async fn mode(daemon: &Daemon, status: &MemberStatus) -> Mode {
    if daemon.clients.hub.is_read_only() {
        return Mode::ReadOnly;
    }
    if matches!(daemon.config.ensemble, Ensemble::Standalone) {
        return Mode::Standalone;
    }
    match status.role {
        Role::Leader => Mode::Leader(daemon.findings.leader.get(leader(daemon, status)).await),
        Role::Follower | Role::Candidate => Mode::Follower,
        Role::Learner => Mode::Observer,
    }
}

async fn leader(daemon: &Daemon, status: &MemberStatus) -> LeaderView {
    let progress = match timeout(PROGRESS_TIMEOUT, daemon.clients.member.progress()).await {
        Ok(Ok(progress)) => progress,
        _ => Default::default(),
    };
    let own = status.identity.member;
    let others = || progress.iter().filter(|(id, _)| **id != own);
    let is_voter = |id| status.voter_sets.iter().flatten().any(|voter| voter == id);
    let synced = || others().filter(|(_, progress)| progress.keeps_up);
    LeaderView {
        learners: others().filter(|(_, progress)| !progress.is_silent).count() as u64,
        synced_followers: synced().filter(|(id, _)| is_voter(*id)).count() as u64,
        synced_observers: synced().filter(|(id, _)| !is_voter(*id)).count() as u64,
        uptime_ms: millis(daemon.leading_for(status.term, Instant::now())),
    }
}

fn voters(status: &MemberStatus) -> u64 {
    let mut ids: Vec<_> = status.voter_sets.iter().flatten().collect();
    ids.sort_unstable();
    ids.dedup();
    ids.len() as u64
}

pub(crate) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
