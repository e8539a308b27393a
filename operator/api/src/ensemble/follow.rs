//! The live ZooKeeper that a new ensemble follows.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::SecretRef;

/// A running Apache ZooKeeper 3.6 to 3.9, of which the ensemble keeps a proven copy. No client is accepted before
/// `zke take-over`. A change of these fields restarts the members.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Follow {
    /// All ZooKeeper servers, each as `HOST[:CLIENT_PORT[:QUORUM_PORT]]`. The usual ports are 2181 and 2888.
    #[schemars(
        length(min = 1, max = 31),
        inner(length(max = 265), pattern(r"^([-A-Za-z0-9._]+|\[[0-9A-Fa-f:]+\])(:[1-9][0-9]{0,4}){0,2}$"))
    )]
    pub servers: Vec<String>,

    /// For servers with sslQuorum.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<FollowTls>,

    /// For servers with quorum.auth.enableSasl: a user of DIGEST-MD5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub login: Option<FollowLogin>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct FollowTls {
    /// Secret with the keys `tls.crt`, `tls.key` and `ca.crt`. The servers must trust this certificate.
    pub secret_ref: SecretRef,

    /// Accept certificates of servers that do not name their hosts.
    #[serde(default)]
    pub skip_hostname_verification: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct FollowLogin {
    /// The user in the section QuorumLearner of the servers' JAAS file.
    #[schemars(length(max = 256), pattern("^[-A-Za-z0-9._@]+$"))]
    pub user: String,

    /// Secret with the key `password`.
    pub password_secret_ref: SecretRef,
}

/// State of the move from a followed ZooKeeper. `zke status` has the current figures, and the paths of nodes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct FollowStatus {
    /// Copying, Following, Disconnected, TakingOver, Aborted or TakenOver.
    pub phase: String,

    /// Age of ZooKeeper's last transactions at their arrival, in milliseconds. Absent while none can arrive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lag_ms: Option<u64>,

    /// Number of transactions after which both trees had the same digest.
    pub equal_transactions: u64,

    /// One sentence about the equality of both trees.
    pub proof: String,

    /// The zxid of the first confirmed difference. With it, a take-over is refused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_difference: Option<String>,

    /// Why ZooKeeper cannot be followed. After the take-over: which old servers run again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,

    /// What zkd would refuse after the move.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,

    /// When these values last changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub updated_at: Option<Time>,
}
