//! The JSON between `zke` and a member of an ensemble that follows Apache ZooKeeper.

use std::fmt;

use serde::de::value::{Error, StrDeserializer};
use serde::{Deserialize, Serialize};

/// The path for a [`FollowRequest`] on the HTTP port of a pod.
pub const HTTP_PATH: &str = "/zke-follow";
/// Maximum size of a request: the largest transaction, in Base64.
pub const REQUEST_BYTES_MAX: usize = 24 << 20;

/// The progress of a move. In JSON, it is the name of the variant.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    Copying,
    Following,
    Disconnected,
    TakingOver,
    Aborted,
    TakenOver,
    /// A phase of another version, with its name.
    #[serde(untagged)]
    Unknown(String),
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct FollowStatus {
    pub phase: Phase,
    /// `None` while no transactions arrive.
    pub lag_ms: Option<u64>,
    pub equal_transactions: u64,
    /// One sentence about the equality of both trees.
    pub proof: String,
    /// The zxid of the first confirmed difference.
    pub first_difference: Option<String>,
    pub is_comparing: bool,
    pub problem: Option<String>,
    /// What zkd would refuse after the move.
    pub warnings: Vec<String>,
}

/// Each request can be repeated, and is answered with a [`FollowAnswer`].
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum FollowRequest {
    Status,
    /// Finds the old servers that still accept connections.
    Probe,
    Compare,
    Prepare,
    /// Adds transactions of a [`Tail`].
    Append {
        attempt: u64,
        transactions: Vec<String>,
    },
    /// Refused while an old server accepts connections.
    TakeOver {
        attempt: u64,
        zxid: i64,
        epoch: u32,
    },
    /// Succeeds only with a committed outcome: an abort, or an earlier take-over.
    Abort,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct FollowAnswer {
    pub status: FollowStatus,
    pub zxid: i64,
    pub attempt: u64,
    /// Why the copy cannot replace ZooKeeper now.
    pub obstacle: Option<String>,
    /// The host and the client port of each old server, from the settings of the member.
    pub servers: Vec<(String, u16)>,
    /// The configuration that ZooKeeper's leader has sent.
    pub configuration: String,
    /// The result of a probe.
    pub running: Vec<String>,
}

/// The output of `zkd tail`: the end of one old server's log.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Tail {
    /// The content of `myid`.
    pub server: i64,
    pub accepted_epoch: i64,
    /// The position with which the server would enter an election.
    pub epoch: i64,
    pub zxid: i64,
    pub after: i64,
    /// The transactions from there on, in Base64. `None` if the log does not continue at that zxid.
    pub transactions: Option<Vec<String>>,
}

impl FollowStatus {
    /// Whether ZooKeeper still owns the data.
    pub fn is_active(&self) -> bool {
        self.phase != Phase::TakenOver
    }
}

impl Default for Phase {
    fn default() -> Self {
        Self::Unknown(String::new())
    }
}

impl From<&str> for Phase {
    fn from(name: &str) -> Self {
        Self::deserialize(StrDeserializer::<Error>::new(name))
            .expect("each text is a known or an unknown phase")
    }
}

impl fmt::Display for Phase {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(formatter)
    }
}
