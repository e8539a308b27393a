//! ZkRestore: puts the data of a backup back into an existing ensemble, either the whole tree or one subtree.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::backups::log_archive;
use crate::ensemble::bootstrap::backup_name_rule;
use crate::recovery::min_wait;
use crate::schema::name;
use crate::{Destination, Duration, EnsembleRef, Replayed, Restore, StoredArchive};

/// Replaces the data of an existing ensemble with a backup, or puts one subtree back. It runs once.
#[derive(CustomResource, Clone, Debug, PartialEq, Serialize, Deserialize, KubeSchema)]
#[kube(
    group = "zkensemble.dev",
    version = "v1alpha1",
    kind = "ZkRestore",
    plural = "zkrestores",
    shortname = "zkr",
    namespaced,
    status = "ZkRestoreStatus",
    derive = "PartialEq",
    doc = "Replaces the data of an existing ensemble with a backup, or puts one subtree back. It runs once.",
    validation = Rule::new(format!("size(self.metadata.name) <= 63 && self.metadata.name.matches('{}')", name::PATTERN))
        .message("metadata.name becomes a label and part of a Job's name: use at most 63 lower-case letters, digits and '-'"),
    validation = Rule::new(format!("has(self.spec.path) || !({} || {})", is_true("overwrite"), is_true("dryRun")))
        .message("overwrite and dryRun apply only to a subtree: set path. Without path, the whole tree is replaced"),
    validation = Rule::new(format!("!has(self.spec.path) || !(has(self.spec.safetyBackup) || {})", is_true("acceptDataLoss")))
        .message("safetyBackup and acceptDataLoss apply only to the whole tree: remove them, or remove path"),
    validation = Rule::new(format!("has(self.spec.path) || has(self.spec.backupRef) || has(self.spec.until) && !has(self.spec.s3) && !has(self.spec.azure) && !has(self.spec.gcs) || has(self.spec.safetyBackup) || {} || {}", is_true("acceptDataLoss"), is_true("skipSafetyBackup")))
        .message("the present data is backed up before it is replaced: set safetyBackup.destination, or skipSafetyBackup"),
    validation = Rule::new(format!("!{} || !(has(self.spec.path) || has(self.spec.safetyBackup))", is_true("skipSafetyBackup")))
        .message("skipSafetyBackup omits the backup before a restore of the whole tree: remove it, or remove path and safetyBackup"),
    validation = Rule::new(fixed_fields_are_unchanged())
        .message("only safetyBackup, skipSafetyBackup, acceptDataLoss and minWait can change, and confirmEnsembleID can be added: create another ZkRestore"),
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase"),
    printcolumn(name = "Reason", type_ = "string", json_path = ".status.conditions[?(@.type=='Ready')].reason"),
    printcolumn(name = "Ensemble", type_ = "string", json_path = ".spec.ensembleRef.name"),
    printcolumn(name = "Path", type_ = "string", json_path = ".spec.path"),
    printcolumn(name = "Safety-Backup", type_ = "string", json_path = ".status.safetyBackup"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    printcolumn(
        name = "Message",
        type_ = "string",
        json_path = ".status.conditions[?(@.type=='Ready')].message",
        priority = 1
    )
)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("[has(self.backupRef), has(self.persistentVolumeClaim), has(self.s3), has(self.azure), has(self.gcs)].filter(given, given).size() in (has(self.until) ? [0, 1] : [1])")
        .message("restore from one source: set one of backupRef, persistentVolumeClaim, s3, azure and gcs, or only until"),
    validation = Rule::new("!has(self.until) || self.until != 'backup'")
        .message("a ZkRestore restores exactly the backup that it names: name a backup, and remove until"),
    validation = backup_name_rule(),
    validation = log_archive::bucket_rule("has(self.persistentVolumeClaim)"),
    validation = log_archive::checksum_rule(),
)]
pub struct ZkRestoreSpec {
    pub ensemble_ref: EnsembleRef,

    /// The status.ensembleID of the ZkEnsemble. A restore of the whole tree changes that id, so it never runs twice;
    /// while this field is absent, it only checks the archive. Optional for a subtree.
    #[serde(default, rename = "confirmEnsembleID", skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 32))]
    pub confirm_ensemble_id: Option<String>,

    #[serde(flatten)]
    pub source: Restore,

    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub safety_backup: Option<SafetyBackup>,

    /// Replaces the present data without a safety backup, so the restore cannot be undone. An ensemble without a
    /// majority still needs acceptDataLoss.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skip_safety_backup: bool,

    /// Allows a restore without a safety backup if the ensemble has lost its majority.
    #[serde(default)]
    pub accept_data_loss: bool,

    /// Minimum time for which an ensemble without a majority must have been unavailable before it is restored. It does not
    /// apply if all lost members answer with blank disks.
    #[serde(default = "min_wait")]
    pub min_wait: Duration,

    /// Restores only this node and its descendants, while the ensemble continues to serve clients.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 4_096))]
    #[x_kube(validation = Rule::new("self.matches('^(/|(/[^/]+)+)$')")
        .message("path must be the path of a node, such as /orders, without a '/' at its end"))]
    pub path: Option<String>,

    /// With path: also gives existing nodes the data and the ACL of the backup. By default, only missing nodes are
    /// created.
    #[serde(default)]
    pub overwrite: bool,

    /// With path: changes nothing, and reports in status.subtree what would be restored.
    #[serde(default)]
    pub dry_run: bool,
}

/// The backup of the present data, made after the members have stopped serving. With backupRef, it defaults to the
/// destination of that backup, and with only until, to that of the schedule.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SafetyBackup {
    pub destination: Destination,
}

/// Progress and result of the restore.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct ZkRestoreStatus {
    /// The generation of the spec that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,

    /// Summary of the state, for display only. Automation should use the conditions.
    #[serde(default)]
    pub phase: RestorePhase,

    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replayed: Option<Replayed>,

    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checked: Option<CheckedArchive>,

    /// Name of the ZkBackup with the data from before the restore. Set after that backup has succeeded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub safety_backup: Option<String>,

    /// The new ID of the ensemble. After it is set, the restore continues even if this ZkRestore is deleted.
    #[serde(default, rename = "ensembleID", skip_serializing_if = "Option::is_none")]
    pub ensemble_id: Option<String>,

    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subtree: Option<RestoredSubtree>,

    /// Conditions that describe the current state of the restore.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum RestorePhase {
    #[default]
    Pending,
    Running,
    Succeeded,
    Failed,
    Rejected,
}

impl RestorePhase {
    /// Whether the phase is final, so that the ZkRestore never acts again.
    pub const fn is_final(self) -> bool {
        !matches!(self, Self::Pending | Self::Running)
    }
}

/// An archive that was read completely, and that fits the volumes of the members.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct CheckedArchive {
    pub archive: StoredArchive,
    /// Name of the archive's ZkBackup, if the spec names one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<String>,
    /// The image that has read the archive.
    pub image: String,
    /// Time of the check.
    pub time: Time,
}

/// The result of the restore of a subtree.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
pub struct RestoredSubtree {
    /// Number of missing nodes that were created.
    pub created: u64,
    /// Number of existing nodes that were overwritten.
    pub overwritten: u64,
    /// Number of nodes in the backup's subtree that were not restored.
    pub skipped: u64,
    /// True if an earlier run had already finished this restore.
    pub already_done: bool,
    /// True if nothing was changed, and the numbers say what a restore would do.
    pub dry_run: bool,
    /// The first of the paths. For a dry run, the log of the Job has all of them.
    pub paths: Vec<String>,
    /// Number of existing nodes that were skipped although their data or ACL differ. spec.overwrite replaces them.
    /// Absent if the server is of 0.2.0, which does not compare them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub differing: Option<u64>,
    /// The first paths of these nodes. The log of the Job has all of them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub differing_paths: Vec<String>,
}

/// The ensemble's record of a restore of its whole tree. It outlives the ZkRestore.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RestoreRecord {
    /// Name of the ZkRestore.
    pub name: String,
    /// Uid of the ZkRestore.
    pub uid: String,
    /// Digest of the name and the source of the ZkRestore. It identifies an object that was created again.
    pub token: String,
    /// Time at which this attempt began.
    pub time: Time,
    /// ID of the ensemble before this attempt.
    #[serde(rename = "previousEnsembleID")]
    pub previous_ensemble_id: String,
    /// The new ID of the ensemble. No disk is changed before it is set.
    #[serde(default, rename = "ensembleID", skip_serializing_if = "Option::is_none")]
    pub ensemble_id: Option<String>,
    /// True if the previous ensemble had lost its majority, so that it could be neither stopped nor backed up.
    #[serde(default)]
    pub majority_lost: bool,
    /// Name of the ZkBackup with the data from before the restore.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub safety_backup: Option<String>,
    /// The reason why the restore was given up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
}

/// The data that a restore in place writes to the members' disks.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Restoring {
    pub source: CheckedArchive,
    /// The highest epoch or term that clients may have seen. The restored ensemble begins above it.
    pub epoch_above: u64,
}

fn is_true(field: &str) -> String {
    format!("(has(self.spec.{field}) && self.spec.{field})")
}

fn fixed_fields_are_unchanged() -> String {
    let stays = |field: &str| {
        format!(
            "(!has(oldSelf.spec.{field}) || has(self.spec.{field}) && self.spec.{field} == oldSelf.spec.{field})"
        )
    };
    let fixed = [
        "ensembleRef",
        "backupRef",
        "persistentVolumeClaim",
        "s3",
        "azure",
        "gcs",
        "encryption",
        "until",
        "path",
        "overwrite",
        "dryRun",
    ];
    let fixed =
        fixed.map(|field| format!("has(self.spec.{field}) == has(oldSelf.spec.{field}) && {}", stays(field)));
    format!("{} && {}", fixed.join(" && "), stays("confirmEnsembleID"))
}
