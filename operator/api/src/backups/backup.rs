//! ZkBackup: one consistent snapshot of an ensemble, on a claim or in a bucket. Only its deletion policy can change.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::schema::name;
use crate::{Destination, Quantity};

/// A consistent snapshot of an ensemble, written to a claim or a bucket and read back.
#[derive(CustomResource, Clone, Debug, PartialEq, Serialize, Deserialize, KubeSchema)]
#[kube(
    group = "zkensemble.dev",
    version = "v1alpha1",
    kind = "ZkBackup",
    plural = "zkbackups",
    shortname = "zkb",
    namespaced,
    status = "ZkBackupStatus",
    derive = "PartialEq",
    doc = "A consistent snapshot of an ensemble, written to a claim or a bucket and read back.",
    validation = Rule::new("size(self.metadata.name) <= 55 && self.metadata.name.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')")
        .message("metadata.name becomes part of a Job's name: use at most 55 lower-case letters, digits and '-'"),
    validation = Rule::new("self.spec.ensembleRef == oldSelf.spec.ensembleRef && self.spec.destination == oldSelf.spec.destination && self.spec.deadlineSeconds == oldSelf.spec.deadlineSeconds && self.spec.source == oldSelf.spec.source")
        .message("the spec of a ZkBackup cannot change, except for deletionPolicy: create another ZkBackup"),
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase"),
    printcolumn(name = "Ensemble", type_ = "string", json_path = ".spec.ensembleRef.name"),
    printcolumn(name = "Zxid", type_ = "string", json_path = ".status.artifact.zxid"),
    printcolumn(name = "Size", type_ = "integer", json_path = ".status.artifact.sizeBytes"),
    printcolumn(name = "Completed", type_ = "string", json_path = ".status.completionTime"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    printcolumn(name = "Sha256", type_ = "string", json_path = ".status.artifact.sha256", priority = 1),
    printcolumn(name = "Path", type_ = "string", json_path = ".status.artifact.path", priority = 1),
    printcolumn(
        name = "Message",
        type_ = "string",
        json_path = ".status.conditions[?(@.type=='Ready')].message",
        priority = 1
    )
)]
#[serde(rename_all = "camelCase")]
pub struct ZkBackupSpec {
    pub ensemble_ref: EnsembleRef,

    pub destination: Destination,

    /// Time limit for the backup in seconds, including the time it waits. The backup fails when the limit is exceeded.
    #[serde(default = "deadline_seconds")]
    #[schemars(range(min = 10, max = 86_400))]
    pub deadline_seconds: u32,

    /// Whether the archive file is retained or deleted when this ZkBackup is deleted. Can be changed.
    #[serde(default)]
    pub deletion_policy: DeletionPolicy,

    /// The member that creates the archive.
    #[serde(default)]
    pub source: BackupSource,
}

impl ZkBackupSpec {
    /// Returns a spec with all defaults. Its archive is retained.
    pub fn new(ensemble: &str, destination: Destination) -> Self {
        Self {
            ensemble_ref: EnsembleRef { name: ensemble.to_owned() },
            destination,
            deadline_seconds: deadline_seconds(),
            deletion_policy: DeletionPolicy::default(),
            source: BackupSource::default(),
        }
    }
}

/// A ZkEnsemble in the same namespace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct EnsembleRef {
    /// Name of the ZkEnsemble.
    #[schemars(schema_with = "name::of_ensemble")]
    pub name: String,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum DeletionPolicy {
    /// The archive file is kept.
    #[default]
    Retain,
    /// The archive file is deleted with the ZkBackup.
    Delete,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum BackupSource {
    /// A follower that is in sync; the leader when there is none.
    #[default]
    PreferFollower,
}

/// Progress and result of the backup.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct ZkBackupStatus {
    /// The generation of the spec that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,

    /// Summary of the state, for display only. Automation should use the conditions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub phase: Option<BackupPhase>,

    /// Name of the Job that creates the archive. If this Job is deleted before it finishes, the backup fails.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job: Option<String>,

    /// The pod from which the snapshot is taken.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub member: Option<String>,

    /// ID of the ensemble when the Job started, as 32 hex digits.
    #[serde(default, rename = "ensembleID", skip_serializing_if = "Option::is_none")]
    pub ensemble_id: Option<String>,

    /// Image of the backup Job. The Job that later deletes the file uses it if the ensemble has no leader.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image: Option<String>,

    /// The `jobResources` of the ensemble when the Job started. The Job that later deletes the file uses them if the
    /// ensemble no longer exists.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 3))]
    pub job_resources: BTreeMap<String, Quantity>,

    /// The user and the groups of the backup Job. The Job that later deletes the file uses them too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job_user: Option<JobUser>,

    /// Name, namespace and spec of the ensemble as JSON, without values that may be secret. The archive has them too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ensemble_spec: Option<String>,

    /// Time at which the Job started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start_time: Option<Time>,

    /// Time at which the backup succeeded or failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub completion_time: Option<Time>,

    /// The archive file. Set after the file was read back and its checksum was verified.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub artifact: Option<Artifact>,

    /// Conditions that describe the current state of the backup.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum BackupPhase {
    /// The Job has not started. The condition Ready gives the reason.
    Pending,
    Running,
    Succeeded,
    Failed,
}

impl BackupPhase {
    /// Whether the phase is final, so that the backup does not change any more.
    pub const fn is_final(self) -> bool {
        matches!(self, Self::Succeeded | Self::Failed)
    }
}

/// The user and the groups of a Job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct JobUser {
    /// ID of the user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run_as_user: Option<i64>,
    /// ID of the primary group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run_as_group: Option<i64>,
    /// IDs of the other groups, including the `fsGroup`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<i64>,
}

/// A snapshot archive.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Artifact {
    /// Path of the file, relative to the destination.
    pub path: String,
    /// Size of the file.
    pub size_bytes: u64,
    /// SHA-256 checksum of the whole file, as 64 hex digits.
    pub sha256: String,
    /// Version of the archive's format.
    pub format_version: u32,
    /// Index of the last log entry in the archive.
    pub index: u64,
    /// Raft term of the last log entry in the archive.
    pub term: u64,
    /// Zxid of the last write in the archive.
    pub zxid: String,
    /// ID of the ensemble that was backed up.
    #[serde(rename = "ensembleID")]
    pub ensemble_id: String,
    /// ID of the disk from which the snapshot was taken, as 16 hex digits.
    #[serde(rename = "memberID")]
    pub member_id: String,
    /// Version of the member that created the archive.
    pub server_version: String,
    /// Number of znodes. Servers up to 0.2.0 do not report it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub znodes: Option<u64>,
    /// Memory that the tree used in the member. Servers up to 0.2.0 do not report it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory_bytes: Option<u64>,
}

pub(crate) const fn deadline_seconds() -> u32 {
    3600
}
