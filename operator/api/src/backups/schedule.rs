//! ZkBackupSchedule: regular backups, and how many of them are kept.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{CustomResource, KubeSchema};
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Serialize};

use crate::backups::backup::deadline_seconds;
use crate::schema::duration;
use crate::{
    BackupSource, DeletionPolicy, Destination, Duration, EnsembleRef, LogArchive, LogStatus, RetentionPolicy,
};

pub(crate) const CRON: &str =
    "self.matches('^ *(@(hourly|daily|midnight|weekly|monthly|yearly|annually)|[^ @]+( +[^ ]+){4}) *$')";
pub(crate) const IS_CRON: &str = "schedule must have five fields, as in \"0 3 * * *\", or be @hourly, @daily, @weekly, @monthly or @yearly";

/// Backs up an ensemble on a cron schedule, one backup at a time, and deletes old backups according to the retention
/// settings.
#[derive(CustomResource, Clone, Debug, PartialEq, Serialize, Deserialize, KubeSchema)]
#[kube(
    group = "zkensemble.dev",
    version = "v1alpha1",
    kind = "ZkBackupSchedule",
    plural = "zkbackupschedules",
    shortname = "zkbs",
    namespaced,
    status = "ZkBackupScheduleStatus",
    derive = "PartialEq",
    doc = "Creates backups on a schedule, one at a time, and deletes old ones.",
    validation = Rule::new("size(self.metadata.name) <= 40 && self.metadata.name.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')")
        .message("metadata.name becomes part of its backups' names: use at most 40 lower-case letters, digits and '-'"),
    validation = Rule::new("!self.spec.immediate || oldSelf.spec.immediate || !has(self.status) || !has(self.status.settledTime)")
        .message("immediate is for new schedules, and this one has begun: create a ZkBackup to back up now"),
    validation = Rule::new("!has(self.spec.log) || !has(self.spec.template.destination.persistentVolumeClaim)")
        .message("the log is only archived to buckets: set template.destination.s3, azure or gcs, or remove log"),
    validation = Rule::new("!has(self.spec.log) || has(self.spec.template.destination.encryption)")
        .message("the log holds passwords of sessions and deleted data, so it must be encrypted: set template.destination.encryption"),
    printcolumn(name = "Schedule", type_ = "string", json_path = ".spec.schedule"),
    printcolumn(name = "Suspend", type_ = "boolean", json_path = ".spec.suspend"),
    printcolumn(name = "Active", type_ = "string", json_path = ".status.active.name"),
    printcolumn(name = "Last success", type_ = "date", json_path = ".status.lastSuccessfulTime"),
    printcolumn(name = "Next", type_ = "string", json_path = ".status.nextScheduleTime"),
    printcolumn(name = "Reason", type_ = "string", json_path = ".status.conditions[?(@.type=='Ready')].reason"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    printcolumn(name = "Ensemble", type_ = "string", json_path = ".spec.ensembleRef.name", priority = 1),
    printcolumn(name = "Time zone", type_ = "string", json_path = ".spec.timeZone", priority = 1),
    printcolumn(
        name = "Failing",
        type_ = "string",
        json_path = ".status.conditions[?(@.type=='Failing')].message",
        priority = 1
    ),
    printcolumn(name = "Log", type_ = "string", json_path = ".status.conditions[?(@.type=='LogArchived')].reason", priority = 1)
)]
#[serde(rename_all = "camelCase")]
pub struct ZkBackupScheduleSpec {
    #[x_kube(validation = Rule::new("self == oldSelf")
        .message("ensembleRef cannot change: create another ZkBackupSchedule"))]
    pub ensemble_ref: EnsembleRef,

    /// Minute, hour, day of the month, month, day of the week, as in a CronJob; or @hourly, @daily, @weekly, @monthly.
    #[schemars(length(min = 1, max = 120))]
    #[x_kube(validation = Rule::new(CRON).message(IS_CRON))]
    pub schedule: String,

    /// IANA name of the time zone in which the schedule is read, for example Europe/Berlin.
    #[serde(default = "time_zone")]
    #[schemars(length(min = 1, max = 64))]
    pub time_zone: String,

    /// If true, no backups are created, and the log is not archived. Runs that were scheduled during the suspension are skipped.
    #[serde(default)]
    pub suspend: bool,

    /// Create the first backup immediately. Can only be set when the schedule is created.
    #[serde(default)]
    pub immediate: bool,

    /// Deadline in seconds for starting a backup after its scheduled time. A run that cannot start in time counts as
    /// missed. When absent, there is no deadline.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 10, max = 604_800))]
    pub starting_deadline_seconds: Option<u32>,

    #[serde(default)]
    pub retention: BackupRetention,

    pub template: BackupTemplate,

    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verify: Option<Verify>,

    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log: Option<LogArchive>,
}

/// Regular verification of the newest successful backup. A Job loads its tree, as a restore would, and replays the
/// archived log. The condition Verified has the result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Verify {
    /// Time from the end of one verification to the start of the next. At least 10s.
    #[serde(default = "verify_interval")]
    #[schemars(schema_with = "verify_interval_schema")]
    pub interval: Duration,
}

/// The last verification that has ended.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Verification {
    /// Name of the ZkBackup.
    pub backup: String,

    /// Time at which the result was recorded.
    pub completion_time: Time,

    /// Seconds for reading the archive and loading its tree, rounded up. Absent after a failure.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seconds: Option<u32>,

    /// Number of nodes in the tree. Absent after a failure.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub nodes: Option<u64>,
}

/// The last listing of the destination. A Job makes it after each successful backup, and at least once a day.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Survey {
    /// Time at which the Job was created.
    pub time: Time,
    /// Digest of the destination, its Secrets and the ID of the ensemble. After a change, the destination is listed again.
    pub revision: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub found: Option<FoundBackups>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rebuild: Option<crate::RebuildCheck>,
}

/// The backups at the destination. Absent if the listing has failed: the condition UnmanagedBackups then says why.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
pub struct FoundBackups {
    /// Number of backups that the retention of this schedule does not cover.
    pub unmanaged: u64,
    /// Their total size.
    pub unmanaged_bytes: u64,
    /// Paths of the newest of them, relative to the destination.
    pub newest_unmanaged: Vec<String>,
    /// Number of them that belong to an ensemble with another namespace or name.
    pub of_other_ensembles: u64,
    /// Number of them that are damaged, cannot be read or have no manifest.
    pub unreadable: u64,
    /// Number of backups with the namespace and the name of the ensemble that are older than the ensemble.
    pub earlier: u64,
    /// Path of the newest of those, except safety backups.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub newest_earlier: Option<String>,
}

/// Retention of the backups of this schedule. keepLast and keepWithin apply only to successful backups; when neither is
/// set, all successful backups are kept. The newest successful backup of each ensembleID is always kept, except by
/// whenDeleted: Delete. After a change of keepLast, keepWithin, schedule or timeZone, the earlier values also keep
/// backups, until 72 hours after they have first prevented a deletion.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct BackupRetention {
    /// Minimum number of the newest successful backups to keep.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1_000))]
    pub keep_last: Option<u32>,

    /// Keep every successful backup that is not older than this duration, for example 168h.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "keep_within_schema")]
    pub keep_within: Option<Duration>,

    /// Number of the newest failed backups to keep. The last backup is always kept.
    #[serde(default = "failed_history_limit")]
    #[schemars(range(min = 0, max = 100))]
    pub failed_history_limit: u32,

    /// Whether the backups are retained or deleted when this schedule is deleted. Retained backups must be deleted
    /// manually.
    #[serde(default)]
    pub when_deleted: RetentionPolicy,
}

impl Default for BackupRetention {
    fn default() -> Self {
        Self {
            keep_last: None,
            keep_within: None,
            failed_history_limit: failed_history_limit(),
            when_deleted: RetentionPolicy::Retain,
        }
    }
}

/// Template for the ZkBackups that this schedule creates.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct BackupTemplate {
    pub destination: Destination,

    /// Time limit for each backup in seconds, including the time it waits. The backup fails when the limit is exceeded.
    #[serde(default = "deadline_seconds")]
    #[schemars(range(min = 10, max = 86_400))]
    pub deadline_seconds: u32,

    /// Whether the archive file is retained or deleted when its ZkBackup is deleted. Retain is also applied to the
    /// existing backups, Delete only to new ones.
    #[serde(default = "delete")]
    pub deletion_policy: DeletionPolicy,

    /// The member that creates the archive.
    #[serde(default)]
    pub source: BackupSource,
}

/// Past and upcoming runs of the schedule.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct ZkBackupScheduleStatus {
    /// The generation of the spec that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,

    /// Latest scheduled time for which a backup was created.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_schedule_time: Option<Time>,

    /// Latest scheduled time for which a backup could not start before the deadline.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_missed_time: Option<Time>,

    /// Time up to which all scheduled runs are settled: created, missed, or skipped during a suspension.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub settled_time: Option<Time>,

    /// Completion time of the newest successful backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_successful_time: Option<Time>,

    /// Name of the newest successful backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_successful_backup: Option<String>,

    /// Next scheduled time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_schedule_time: Option<Time>,

    /// The backup that is pending or running.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub active: Option<ActiveBackup>,

    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_verification: Option<Verification>,

    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub destination: Option<Survey>,

    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log: Option<LogStatus>,

    /// The present settings for the retention, and up to seven earlier ones. A backup is deleted
    /// only if none of them keeps it. Remove this field to apply a change at once.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = RetentionRule::COUNT_MAX))]
    pub retention_rules: Vec<RetentionRule>,

    /// Conditions that describe the current state of the schedule.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ActiveBackup {
    /// Name of the ZkBackup.
    pub name: String,
}

/// The fields of a spec that decide which successful backups are kept.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RetentionRule {
    /// The value of spec.schedule.
    #[schemars(length(max = 120))]
    pub schedule: String,

    /// The value of spec.timeZone.
    #[schemars(length(max = 64))]
    pub time_zone: String,

    /// The value of spec.template.destination.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub destination: Option<Destination>,

    /// The value of spec.retention.keepLast.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keep_last: Option<u32>,

    /// The value of spec.retention.keepWithin.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keep_within: Option<Duration>,

    /// Time at which these settings were replaced. Absent for the present settings.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaced_time: Option<Time>,

    /// Time at which replaced settings stop keeping backups. Absent until they prevent a deletion.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<Time>,
}

impl RetentionRule {
    /// The maximum number of rules in a status. Each costs one pass over the backups.
    pub const COUNT_MAX: usize = 8;
}

fn keep_within_schema(_: &mut SchemaGenerator) -> Schema {
    let message =
        "keepWithin must be at least 1s, for example 168h; leave it out to keep backups whatever their age";
    duration::schema_between("1s", "99999h", message)
}

fn verify_interval_schema(_: &mut SchemaGenerator) -> Schema {
    duration::schema_between("10s", "99999h", "verify.interval must be at least 10s, for example 1d")
}

const fn verify_interval() -> Duration {
    Duration::from_ms(24 * 60 * 60_000)
}

pub(crate) fn time_zone() -> String {
    "UTC".to_owned()
}

const fn failed_history_limit() -> u32 {
    3
}

const fn delete() -> DeletionPolicy {
    DeletionPolicy::Delete
}
