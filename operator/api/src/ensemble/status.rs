//! The status of an ensemble, as the operator reports it. Only its reconciler writes it, always as a whole and guarded
//! by resourceVersion.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{LogEnd, Recovered, RestoreRecord, Restoring, TlsStatus};

/// Most recently observed state of the ensemble, and the operation in progress.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct ZkEnsembleStatus {
    /// The generation of the spec that the operator processed most recently.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,

    /// Summary of the state, for display only. Automation should use the conditions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub phase: Option<String>,

    /// ID of the ensemble, as 32 hex digits. It is stored on every disk. A recovery or a restore in place assigns a new ID.
    #[serde(default, rename = "ensembleID", skip_serializing_if = "Option::is_none")]
    pub ensemble_id: Option<String>,

    /// Label selector of the pods, for the scale subresource.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub selector: Option<String>,

    /// Number of members at the end of the last finished operation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replicas: Option<u32>,

    /// Number of voters that accept clients.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ready_replicas: Option<u32>,

    /// Number of members with a vote.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub voters: Option<u32>,

    /// Pod of the leader.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<String>,

    /// Raft term of the leader.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub term: Option<u64>,

    /// The leader's last committed log entry when this status was written.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub commit_index: Option<u64>,

    /// Log index of the membership at the end of the last operation. The operator ignores reports of an older
    /// membership.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub config_index: Option<u64>,

    /// Highest zxid that was ever observed. A restore must use a higher epoch than this zxid has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_zxid: Option<String>,

    /// Version that every member runs. Absent while members run different versions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub current_version: Option<String>,

    /// Version that every member should run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target_version: Option<String>,

    /// Target version at the last time that the ensemble fully matched the spec. It is used while spec.version is
    /// absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub settled_version: Option<String>,

    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restored_image: Option<crate::RestoredImage>,

    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<crate::Origin>,

    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub follow: Option<crate::FollowStatus>,

    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stopped_chart: Option<crate::StoppedChart>,

    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub default_image: Option<crate::DefaultImage>,

    /// Apply level in use: the version of the rules by which members execute writes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub apply_level: Option<u32>,

    /// An upgrade that all members run, and that can still be reverted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub upgrade: Option<UpgradeStatus>,

    /// Major and minor version that created the ensemble or last raised its apply level. Older versions are refused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub oldest_version: Option<String>,

    /// The last value of spec.storage.size that all volumes have reached. A later increase can be reverted to this
    /// value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub storage_size: Option<String>,

    /// Endpoints for client connections.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub endpoints: Option<Endpoints>,

    /// Pod templates in use. The first one belongs to the current spec. The others are still used by pods, or are
    /// needed to roll back a failed update.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["revision".into()]))]
    pub templates: Vec<TemplateStatus>,

    /// A pod template that failed on the first member. The last working template is used instead until the spec
    /// changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rejected: Option<RejectedTemplate>,

    /// State of the certificates that members use between each other.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<TlsStatus>,

    /// State of the users and certificates for clients.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access: Option<crate::AccessStatus>,

    /// The newest successful backup that still exists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<LastBackup>,

    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery_point: Option<crate::RecoveryPoint>,

    /// The operation in progress. Only one runs at a time, and it is recorded here before it changes anything.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<OperationStatus>,

    /// The state of each member.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".into()]))]
    pub members: Vec<MemberStatus>,

    /// Claims of this ensemble that no member uses. You can keep or delete them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub orphaned_claims: Vec<String>,

    /// The PersistentVolumes saved from deletion, the last 32 at most. Delete them when you no longer need them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub kept_volumes: Vec<String>,

    /// Recoveries from a lost majority, the last 32 at most.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub recoveries: Vec<Recovered>,

    /// Attempts to restore the whole tree in place, the last 32 at most.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub restores: Vec<RestoreRecord>,

    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restoring: Option<Restoring>,

    /// Conditions that describe the current state of the ensemble.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct UpgradeStatus {
    /// The new version.
    pub version: String,
    /// The apply level that every member supports.
    pub apply_level: u32,
    /// Time at which the last member was updated.
    pub since: Time,
    /// Time at which the apply level will be raised. The previous version cannot run after that.
    pub revertible_until: Time,
}

/// Summary of a successful backup.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct LastBackup {
    /// Completion time of the backup.
    pub last_success_time: Time,
    /// Name of the ZkBackup.
    pub last_backup: String,
    /// The backup contains all writes up to this zxid.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zxid: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Endpoints {
    /// host:port of the client Service.
    pub client: String,
    /// ConfigMap with the connection string.
    pub config_map: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub external: Option<crate::ExternalEndpoint>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct OperationStatus {
    /// Bootstrap, Adopt, ScaleUp, ScaleDown, Update, Hibernate, Wake, Replace, Recover, PrepareRestore or Restore.
    #[serde(rename = "type")]
    pub type_: String,
    /// Target number of members.
    pub replicas: u32,
    /// Generation of the spec that triggered the operation.
    pub spec_generation: i64,
    /// Current or most recent step.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub step: Option<String>,
    /// Pod, claim or other object that the step acts on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target: Option<String>,
    /// Preconditions of the step. If the observed state differs, the step does nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expect: Option<Expectation>,
    /// ID of the disk that was chosen to start the ensemble, as 16 hex digits. It never changes for a given ensembleID.
    #[serde(default, rename = "seedMemberID", skip_serializing_if = "Option::is_none")]
    pub seed_member_id: Option<String>,
    /// An ensembleID that was abandoned before any client was served, or that lost its majority. Claim annotations with
    /// this ID may be overwritten.
    #[serde(default, rename = "abandonedID", skip_serializing_if = "Option::is_none")]
    pub abandoned_id: Option<String>,
    /// ControllerRevision that members ran before an Update, Hibernate or Wake. It is restored if the new template
    /// fails.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub good_revision: Option<String>,
    /// The member that an Update is restarting. The next member is restarted only after this one has rejoined.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub removal: Option<RemovalStatus>,
    /// Time at which the operation started.
    pub started_at: Time,
    /// Time after which the operation is reported as stalled.
    pub deadline: Time,
    /// Number of attempts of the current step.
    #[serde(default)]
    pub attempts: u32,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RemovalStatus {
    /// Name of the pod.
    pub pod: String,
    /// UID of the removed pod. The replacement pod has a different UID.
    #[serde(rename = "podUID")]
    pub pod_uid: String,
    /// Id of the member's disk, 16 hex digits.
    #[serde(rename = "memberID")]
    pub member_id: String,
    /// Commit index of the leader when the pod was removed. The disk of the replacement pod must contain this entry.
    pub log_index: u64,
}

/// A pod template and its `zoo.cfg`, stored in a ControllerRevision of this ZkEnsemble.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TemplateStatus {
    /// Name of the ControllerRevision.
    pub revision: String,
    /// Digest of the spec fields that affect the pods. The template is used as long as this digest is unchanged.
    pub spec_digest: String,
    /// Label `controller-revision-hash` of the pods created from this template. Absent until the template has been
    /// applied to the StatefulSet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_revision: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RejectedTemplate {
    /// Name of the failed ControllerRevision, as listed in `templates`. A different template ends the rejection.
    pub template: String,
    /// The ControllerRevision of the template that failed.
    pub revision: String,
    /// The ControllerRevision that is used instead of the failed one.
    pub good_revision: String,
    /// Description of the problem with the pod that was created from the template.
    pub message: String,
    /// Value of spec.progressDeadlineSeconds when the template failed. If that field is increased, the template is
    /// tried again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progress_deadline_seconds: Option<u32>,
    /// Time at which the template failed.
    pub since: Time,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Expectation {
    /// Id of the member's disk, 16 hex digits.
    #[serde(default, rename = "memberID", skip_serializing_if = "Option::is_none")]
    pub member_id: Option<String>,
    /// Log index of the membership.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub config_index: Option<u64>,
    /// Uid of the member's claim.
    #[serde(default, rename = "claimUID", skip_serializing_if = "Option::is_none")]
    pub claim_uid: Option<String>,
    /// Uid of the member's pod.
    #[serde(default, rename = "podUID", skip_serializing_if = "Option::is_none")]
    pub pod_uid: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct MemberStatus {
    /// Name of the member's pod.
    pub name: String,
    /// ID of the member, as 16 hex digits. It is generated once for each disk.
    #[serde(default, rename = "memberID", skip_serializing_if = "Option::is_none")]
    pub member_id: Option<String>,
    pub role: MemberRole,
    pub state: MemberState,
    /// Uid of the member's pod.
    #[serde(default, rename = "podUID", skip_serializing_if = "Option::is_none")]
    pub pod_uid: Option<String>,
    /// Uid of the member's claim.
    #[serde(default, rename = "pvcUID", skip_serializing_if = "Option::is_none")]
    pub pvc_uid: Option<String>,
    /// Version that the member runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// Digest of the configuration that the member uses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub config_hash: Option<String>,
    /// Number of log entries by which the member lags the leader's commit index.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lag_entries: Option<u64>,
    /// Last entry in the member's log. Shown while there is no leader.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log: Option<LogEnd>,
    /// True if the member's history conflicts with another member's. A recovery then prefers another member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history_conflict: Option<bool>,
    /// True if the tree is too large for the memory or volume of a member. Backups then prefer another member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub low_on_space: Option<bool>,
    /// Reason why the member does not accept clients.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

/// Role of the member in the ensemble's membership.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum MemberRole {
    Voter,
    Learner,
    /// Not in the membership.
    Outside,
    /// The membership is not known right now.
    Unknown,
}

/// State of the member's disk and process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum MemberState {
    InSync,
    CatchingUp,
    Joining,
    Blank,
    Retired,
    Corrupt,
    /// The member's admin API did not answer.
    Unreachable,
}
