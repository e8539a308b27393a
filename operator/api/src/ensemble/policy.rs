//! The policies for restarting and replacing members.

use kube::KubeSchema;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Serialize};

use crate::backups::schedule::{CRON, IS_CRON, time_zone};
use crate::schema::duration;
use crate::{Destination, Duration};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct UpdatePolicy {
    /// With Manual, healthy members restart only after the annotation zkensemble.dev/restartedAt has changed.
    #[serde(default, rename = "type")]
    pub type_: PolicyType,

    /// Time windows in which healthy members may restart. When empty, they may restart at any time. A change of the
    /// annotation zkensemble.dev/restartedAt also restarts them outside the windows.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8))]
    pub maintenance_windows: Vec<MaintenanceWindow>,

    /// Period in which an upgrade to a version with a higher apply level can be reverted. It starts when all members
    /// run the new version.
    #[serde(default = "finalize_after")]
    pub finalize_after: Duration,

    /// Minimum number of seconds for which an updated member must be ready before the next member is restarted.
    #[serde(default = "min_ready_seconds")]
    #[schemars(range(min = 0, max = 3_600))]
    pub min_ready_seconds: u32,

    /// Policy for applying the pod template of a new operator release, which may have different probes, defaults or
    /// server settings.
    #[serde(default)]
    pub operator_template: OperatorTemplate,

    /// With VersionChange, the members keep their version until a backup has succeeded. Defaults to Never.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot_before: Option<SnapshotBefore>,

    /// Destination of the backup before an upgrade. Defaults to that of a ZkBackupSchedule of this ensemble.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot_destination: Option<Destination>,
}

impl Default for UpdatePolicy {
    fn default() -> Self {
        Self {
            type_: PolicyType::default(),
            maintenance_windows: Vec::new(),
            finalize_after: finalize_after(),
            min_ready_seconds: min_ready_seconds(),
            operator_template: OperatorTemplate::default(),
            snapshot_before: None,
            snapshot_destination: None,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum SnapshotBefore {
    Never,
    VersionChange,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum OperatorTemplate {
    /// The template is applied with the next change of this ZkEnsemble that restarts members. An operator upgrade alone
    /// restarts no member.
    #[default]
    OnUpdate,
    /// The template is applied immediately. An operator upgrade may restart all members, one at a time.
    Immediate,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum PolicyType {
    #[default]
    Automatic,
    Manual,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct MaintenanceWindow {
    /// Start of the window in cron format, as in a CronJob: "0 3 * * 6" is Saturday at 03:00.
    #[schemars(length(min = 1, max = 120))]
    #[x_kube(validation = Rule::new(CRON).message(IS_CRON))]
    pub schedule: String,

    /// Length of the window, from 5m to 168h.
    #[schemars(schema_with = "window_schema")]
    pub duration: Duration,

    /// IANA name of the time zone in which the schedule is read, for example Europe/Berlin.
    #[serde(default = "time_zone")]
    #[schemars(length(min = 1, max = 64))]
    pub time_zone: String,
}

/// Policy for giving a new volume to a member that has lost its disk or its node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ReplacePolicy {
    /// With Manual, a member that has lost its disk or node is replaced only after its claim has the annotation
    /// zkensemble.dev/replace=true.
    #[serde(default, rename = "type")]
    pub type_: PolicyType,

    /// Time for which a node may be NotReady before its member is replaced. At least 10s. A lost disk is replaced after
    /// two minutes.
    #[serde(default = "node_lost_after")]
    #[schemars(schema_with = "node_lost_schema")]
    pub node_lost_after: Duration,
}

impl Default for ReplacePolicy {
    fn default() -> Self {
        Self { type_: PolicyType::default(), node_lost_after: node_lost_after() }
    }
}

/// The operator checks a waiting update once a minute, so it could miss a much shorter window.
fn window_schema(_: &mut SchemaGenerator) -> Schema {
    duration::schema_between("5m", "168h", "the duration of a window must be from 5m to 168h, for example 2h")
}

fn node_lost_schema(_: &mut SchemaGenerator) -> Schema {
    duration::schema_between("10s", "99999h", "nodeLostAfter must be at least 10s, for example 30m")
}

const fn finalize_after() -> Duration {
    Duration::from_ms(60 * 60_000)
}

const fn node_lost_after() -> Duration {
    Duration::from_ms(30 * 60_000)
}

const fn min_ready_seconds() -> u32 {
    10
}
