//! The reports of a member to `zke`, as JSON.
//!
//! The same questions are answered on the client port (as four-letter words), on the admin socket, and inside a pod on
//! the HTTP port. Missing fields get their defaults, so that `zke` and `zkd` of different releases work together.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::follow::FollowStatus;
use crate::leader_change::LeaderChange;
use crate::usage::{Sum, Usage};

/// The usual port on loopback for the console and, in a pod, for the questions over HTTP.
pub const CONSOLE_PORT: u16 = 12_180;
/// The header with which the HTTP port names the actual port of the console.
pub const PORT_HEADER: &str = "zke-console-port";
/// The prefix of the HTTP path of a question. The question's word follows it.
pub const HTTP_PREFIX: &str = "/zke/";
/// The header that an HTTP request must have. Browsers do not let a website send headers that begin with `Sec-`.
pub const HTTP_HEADER: &str = "sec-zke";
/// The prefix of the path that the super user reads to ask a question. No such znode exists. A delete of the question
/// about a session ends that session.
pub const ZNODE_PREFIX: &str = "/zookeeper/zke-admin/";
/// The number of hex digits of the session id in a question.
const SESSION_DIGITS: usize = 16;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InsightQuery {
    /// Answered with a [`Summary`].
    Summary,
    /// Answered with [`Sessions`].
    Sessions,
    /// Answered with a [`Load`], after measuring it.
    Load,
    /// Answered with the [`SessionDetails`] of this id, or with null.
    Session(u64),
}

impl InsightQuery {
    pub fn word(self) -> &'static str {
        match self {
            Self::Summary => "zkem",
            Self::Sessions => "zkes",
            Self::Load => "zkel",
            Self::Session(_) => "zked",
        }
    }

    /// Returns the number of bytes that follow a word.
    pub fn argument_bytes(word: &[u8]) -> usize {
        if word == Self::Session(0).word().as_bytes() { SESSION_DIGITS } else { 0 }
    }

    /// Parses a word with its argument.
    pub fn parse(text: &[u8]) -> Option<Self> {
        let id = text
            .last_chunk::<SESSION_DIGITS>()
            .and_then(|id| u64::from_str_radix(str::from_utf8(id).ok()?, 16).ok());
        let mut all = [Self::Summary, Self::Sessions, Self::Load].into_iter().chain(id.map(Self::Session));
        all.find(|one| one.to_string().as_bytes() == text)
    }
}

impl fmt::Display for InsightQuery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Session(id) => write!(f, "{}{id:0SESSION_DIGITS$x}", self.word()),
            _ => f.write_str(self.word()),
        }
    }
}

/// The state of one member. It names no node, client or session.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Summary {
    /// The pod, or `server.N`.
    pub name: String,
    /// `None` for a blank member, and for Apache ZooKeeper.
    pub ensemble_id: Option<String>,
    pub version: String,
    /// The member's role, as `Mode` in the answer to `srvr`.
    pub role: String,
    pub serving: bool,
    /// Whether the member would serve, if its ensemble did not follow ZooKeeper.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub following: bool,
    /// Whether the member would serve, if `zke restore` had not paused the clients.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub paused: bool,
    /// The reason why the member does not serve, or another problem.
    pub problem: Option<String>,
    /// Problems that make no request fail yet: little space, or a slow disk.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
    pub client_address: Option<String>,
    /// The port of the console on loopback, if it has one of its own.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub console_port: Option<u16>,
    pub uptime_ms: Option<u64>,
    /// A number that rises with each start of the process.
    pub incarnation: u64,
    pub term: u64,
    pub zxid: i64,
    pub nodes: u64,
    pub data_bytes: Option<u64>,
    /// The size of the tree in a snapshot, and in memory. Members before 0.6.0 report neither.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tree_bytes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tree_memory_bytes: Option<u64>,
    /// Members before 0.6.0 do not report it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub watch_memory: Option<WatchMemory>,
    /// The number of sessions in the whole ensemble.
    pub sessions: Option<u64>,
    /// The shortest timeout among these sessions. Only the chart's members report it, for a move to the operator.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shortest_session_ms: Option<u64>,
    pub connections: u64,
    /// The value for `expect_ticket` of the call `CloseConnections`.
    pub close_ticket: u32,
    /// The number of connections that `CloseConnections` has closed since the start.
    pub closed_on_request: u64,
    /// Whether the member answers [`InsightQuery::Session`] and the super user. Members before 0.5.0 do not.
    pub has_session_details: bool,
    /// The membership, including this member.
    pub peers: Vec<Peer>,
    pub leader_changes: Vec<LeaderChange>,
    /// Only for an ensemble that began as a follower of ZooKeeper.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub follow: Option<FollowStatus>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub swap: Option<SwapStage>,
}

/// The memory of one member's watches.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct WatchMemory {
    pub bytes: u64,
    /// What they can grow to. `None` without any limit.
    pub reachable_bytes: Option<u64>,
}

/// The stage of a member that does not serve because of a swap with ZooKeeper.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum SwapStage {
    /// Its tree is still empty, and ZooKeeper may serve on the other servers.
    Waiting,
    HandingBack,
    HandedBack,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Peer {
    pub name: String,
    pub votes: bool,
    /// The replication progress of this peer. Only the leader reports it.
    pub progress: Option<Progress>,
}

#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Progress {
    /// The number of committed log entries that the peer's disk lacks.
    pub lag_entries: u64,
    pub in_sync: bool,
    pub silent: bool,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Sessions {
    pub connected: Vec<Session>,
    pub ended: Vec<Ending>,
}

/// A session with a connection to this member.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Session {
    pub session: String,
    pub client: String,
    pub timeout_ms: u64,
    pub idle_ms: Option<u64>,
    pub requests: u64,
    pub queued: u64,
    pub ephemerals: Option<u64>,
}

/// One session of the ensemble. An optional list is `None` if the caller may not see it.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct SessionDetails {
    pub session: String,
    pub timeout_ms: u64,
    /// The member to which the client has connected last, if that is known.
    pub last_member: Option<String>,
    pub ephemerals: u64,
    pub ephemeral_paths: Option<Vec<String>>,
    /// The name of the session in the call `EndSession` of this process. Unlike the id, it may appear in objects of
    /// Kubernetes. An anonymous caller gets none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub handle: Option<String>,
    /// `None` unless the client is connected to this member.
    pub connection: Option<ConnectionDetails>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ConnectionDetails {
    pub client: String,
    pub tls: bool,
    pub users: Option<Vec<String>>,
    /// The start of the connection, since the Unix epoch.
    pub connected_ms: u64,
    pub requests: u64,
    pub queued: u64,
    pub max_latency_ms: u64,
    pub watches: u64,
    /// All watches, or a sample if there are very many.
    pub watched: Option<Vec<Watch>>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub struct Watch {
    pub path: String,
    pub kind: String,
}

/// A session or a connection that has ended, or a client that was refused.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Ending {
    /// The time of the event, since the Unix epoch.
    pub time_ms: u64,
    /// `Expired`, `Closed`, `Disconnected` or `Refused`.
    pub event: String,
    pub session: Option<String>,
    pub client: Option<String>,
    pub reason: String,
    pub verdict: String,
}

/// The requests of the clients of one member. All counts are per second.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Load {
    pub requests: u64,
    pub reads: Option<Operations>,
    pub writes: Option<Operations>,
    /// The flushes of the disk with the log.
    pub flushes: Option<Operations>,
    pub latency_ms: Option<f64>,
    pub queued: u64,
    /// The busiest paths. `None` if the caller may not see them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub paths: Option<Vec<BusyPath>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub clients: Option<Vec<BusyClient>>,
    /// The sum of all connections. It comes with the following lists, which members before 0.5.0 do not have.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub total: Option<Usage>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub users: Option<Vec<Sum>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub addresses: Option<Vec<Sum>>,
    /// Each row includes the subtrees below it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subtrees: Option<Vec<Sum>>,
}

#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Operations {
    pub count: u64,
    /// The mean latency. `None` without operations.
    pub latency_ms: Option<f64>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct BusyPath {
    pub path: String,
    pub reads: u64,
    pub writes: u64,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct BusyClient {
    pub client: String,
    pub session: String,
    #[serde(flatten)]
    pub usage: Usage,
}
