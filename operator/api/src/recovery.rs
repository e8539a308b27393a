//! ZkRecovery: the consent to continue with the data of one member after the majority was lost.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{Duration, EnsembleRef};

/// Recovers an ensemble whose majority is lost permanently. All sessions end, and the last writes may be lost.
#[derive(CustomResource, Clone, Debug, PartialEq, Serialize, Deserialize, KubeSchema)]
#[kube(
    group = "zkensemble.dev",
    version = "v1alpha1",
    kind = "ZkRecovery",
    plural = "zkrecoveries",
    shortname = "zkrec",
    namespaced,
    status = "ZkRecoveryStatus",
    derive = "PartialEq",
    doc = "Recovers an ensemble whose majority is lost permanently. All sessions end, and the last writes may be lost.",
    validation = Rule::new("!has(self.status) || !has(self.status.result) || self.spec == oldSelf.spec")
        .message("this recovery has been carried out and cannot change: create another ZkRecovery"),
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase"),
    printcolumn(name = "Reason", type_ = "string", json_path = ".status.conditions[?(@.type=='Ready')].reason"),
    printcolumn(name = "Ensemble", type_ = "string", json_path = ".spec.ensembleRef.name"),
    printcolumn(name = "Survivor", type_ = "string", json_path = ".status.result.survivor"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp")
)]
#[serde(rename_all = "camelCase")]
pub struct ZkRecoverySpec {
    #[x_kube(validation = Rule::new("self == oldSelf").message("ensembleRef cannot change: create another ZkRecovery"))]
    pub ensemble_ref: EnsembleRef,

    /// The status.ensembleID of the ZkEnsemble. A recovery changes that id, so one consent is never used twice.
    #[serde(default, rename = "confirmEnsembleID", skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 32))]
    pub confirm_ensemble_id: Option<String>,

    /// Confirms that data may be lost. While false, nothing is changed and the status only lists the candidates.
    #[serde(default)]
    pub accept_data_loss: bool,

    /// Name of the pod whose data is kept. Defaults to the pod with the newest log.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63))]
    pub survivor: Option<String>,

    /// Minimum time for which the ensemble must have been unavailable before it is recovered.
    #[serde(default = "min_wait")]
    pub min_wait: Duration,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct ZkRecoveryStatus {
    /// The generation of the spec that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,

    /// Summary of the state, for display only. Automation should use the conditions.
    #[serde(default)]
    pub phase: RecoveryPhase,

    /// Members that have data, sorted with the newest log first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub candidates: Vec<Candidate>,

    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub result: Option<Recovered>,

    /// Conditions that describe the current state of the recovery.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum RecoveryPhase {
    #[default]
    Pending,
    Running,
    Succeeded,
    Rejected,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Candidate {
    /// Pod of the member.
    pub member: String,
    pub log: LogEnd,
}

/// The last entry of a log. The one with the higher term is newer; in the same term, the one with the higher index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub struct LogEnd {
    /// Raft term of the entry.
    pub term: u64,
    /// Log index of the entry.
    pub index: u64,
}

/// The data that a recovery has kept.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Recovered {
    /// Time of the recovery.
    pub time: Time,
    /// ID of the ensemble before the recovery.
    #[serde(rename = "previousEnsembleID")]
    pub previous_ensemble_id: String,
    /// The pod whose data was kept.
    pub survivor: String,
    pub log: LogEnd,
    /// The number of later log entries that are known to have been committed. More may be lost.
    pub lost_entries: u64,
}

pub(crate) const fn min_wait() -> Duration {
    Duration::from_ms(10 * 60_000)
}
