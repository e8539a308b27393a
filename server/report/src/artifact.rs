//! The description of an archive, in reports and in manifests.

use serde::{Deserialize, Serialize};

/// The description of an archive that was read from end to end.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Artifact {
    /// The path relative to the destination of a backup, or the location as the caller gave it.
    pub path: String,
    pub size_bytes: u64,
    /// The checksum of the stored bytes, in lower-case hex.
    pub sha256: String,
    pub format_version: u8,
    pub index: u64,
    pub term: u64,
    pub zxid: String,
    #[serde(rename = "ensembleID")]
    pub ensemble_id: String,
    #[serde(rename = "memberID")]
    pub member_id: String,
    pub server_version: String,
    /// The number of znodes, as `mntr` counts them. Only a backup of a server after 0.2.0 has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub znodes: Option<u64>,
    /// The memory that the tree used in the member. It is known if `znodes` is.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory_bytes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replayed: Option<Box<Replayed>>,
}

/// The moment in the result of a replay.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Replayed {
    /// The requested moment.
    pub until: String,
    /// A time at which the ensemble had this tree.
    pub time_ms: i64,
}
