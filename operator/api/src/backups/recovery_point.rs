//! What a rebuild of an ensemble would bring back.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The newest moment that the present manifests and Secrets would bring back if the cluster were lost. Without
/// spec.bootstrap.restore, it describes a manual restore. Absent if the ensemble has no backups and no schedule.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RecoveryPoint {
    pub state: RecoveryState,
    /// All writes before this time would come back. Set if the state is Known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time: Option<Time>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<RecoverySource>,
    /// The cause of a failure or a doubt in one word. After a hibernation, ArchiveComplete or ArchiveIncomplete.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The place of the data, or the cause as a sentence.
    pub message: String,
    /// The failures of the ensemble's schedules.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// Time at which this was written. A later `time` alone is written at most once a minute.
    pub observed_time: Time,
}

impl RecoveryPoint {
    /// The reason of a known point that has the last write of a hibernated ensemble.
    pub const COMPLETE: &str = "ArchiveComplete";
    /// The reason of a known point that is before that write.
    pub const INCOMPLETE: &str = "ArchiveIncomplete";
}

/// Whether the result of a rebuild is known, or it would fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum RecoveryState {
    Known,
    Failing,
    Unknown,
}

/// Whether the data ends with a backup, or with the archived log after it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum RecoverySource {
    Backup,
    Log,
}

/// What a new ensemble would have got from the destination, at the time of the listing.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RebuildCheck {
    /// Digest of the settings and the Secrets that were tried.
    pub revision: String,
    pub backup: RebuildFinding,
    pub log: RebuildFinding,
}

/// The result with the latest backup alone, or with the archived log. It has either a time or a reason.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RebuildFinding {
    /// The restored moment.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time: Option<Time>,
    /// The last write at that moment.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub zxid: Option<String>,
    /// ID of the chain with which the replay ends.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub chain: Option<String>,
    /// The cause of the failure in one word.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The path of the backup, or the description of the failure.
    pub message: String,
}
