//! The conditions of our kinds, in the form that kstatus, Flux, Argo CD and `kubectl wait` understand.
//!
//! The doc comments of a ZkEnsemble's conditions are their rows in docs/reference/conditions.md. Those of other kinds
//! begin with "On a".

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};

/// The spec is fully applied: every member votes, is in sync and accepts clients.
pub const READY: &str = "Ready";
/// There is a leader, and a quorum accepts clients. `Unknown` if the operator cannot check this.
pub const AVAILABLE: &str = "Available";
/// The operator is changing the ensemble to match its spec. Absent when false.
pub const RECONCILING: &str = "Reconciling";
/// The operator cannot continue without your help. Absent when false.
pub const STALLED: &str = "Stalled";
/// A quorum accepts clients, but some members do not. Absent when false.
pub const DEGRADED: &str = "Degraded";
/// The ensemble has accepted clients. This never becomes false again.
pub const INITIALIZED: &str = "Initialized";
/// No operation is running or waiting, and all voters are in sync. If false, the reason names the obstacle. Some
/// reasons, such as `UpdatePending`, do not delay scaling.
pub const CHANGE_ALLOWED: &str = "ChangeAllowed";
/// The last backup that ended was successful. Exists only after a backup of the ensemble has ended.
pub const BACKUP_HEALTHY: &str = "BackupHealthy";
/// The [PodMonitor](docs/tasks/monitor.md) matches the spec. Exists only if the spec enables the PodMonitor.
pub const MONITORED: &str = "Monitored";
/// The members use the current [users and certificates](docs/tasks/users.md). Exists only with `spec.auth` or client
/// TLS.
pub const ACCESS_READY: &str = "AccessReady";
/// A setting looks wrong, but the operator cannot be sure, and applies it. Absent when false.
pub const SETTING_IN_DOUBT: &str = "SettingInDoubt";
/// Another Helm release of the operator manages the same ensemble. Absent when false.
pub const OPERATOR_CONFLICT: &str = "OperatorConflict";
/// One node, or one zone of several, holds a majority of the members. Absent when false, and for a single member.
pub const MAJORITY_COLOCATED: &str = "MajorityColocated";
/// The tree has filled at least 80 % of its [share](docs/reference/sizing.md) of a member's memory or volume. Absent
/// when false.
pub const LOW_ON_SPACE: &str = "LowOnSpace";
/// [Disaster recovery](docs/tasks/restore-new.md#what-can-be-lost) from the present manifests would fail, or may
/// bring back less than the backups have. The ensemble stays `Ready`. Absent when false.
pub const REBUILD_AT_RISK: &str = "RebuildAtRisk";

/// On a schedule: its last backup failed, or a slot was missed, and no backup has succeeded since. Absent when false.
pub const FAILING: &str = "Failing";
/// On a schedule: some backups are kept only by the settings from before a recent change of the spec. Absent when false.
pub const DELETION_PENDING: &str = "DeletionPending";
/// On a schedule with `spec.verify`: the tree of the last verified backup could be loaded.
pub const VERIFIED: &str = "Verified";
/// On a schedule with `spec.log`: the moments up to a few minutes ago can be restored.
pub const LOG_ARCHIVED: &str = "LogArchived";
/// On a schedule: its destination has backups that it does not manage. Absent when false.
pub const UNMANAGED_BACKUPS: &str = "UnmanagedBackups";
/// On a schedule: its ensemble began without data, although the destination has backups of its name. Absent when false.
pub const STARTED_EMPTY: &str = "StartedEmpty";

/// On a backup that is being deleted: a restore still needs its file. Exists only if the deletion had to wait.
pub const IN_USE: &str = "InUse";

/// Sets or replaces the condition of this type. Its transition time changes only with its status.
pub fn set(conditions: &mut Vec<Condition>, mut condition: Condition) {
    match conditions.iter_mut().find(|known| known.type_ == condition.type_) {
        Some(known) => {
            if known.status == condition.status {
                condition.last_transition_time = known.last_transition_time.clone();
            }
            *known = condition;
        }
        None => conditions.push(condition),
    }
}

/// Removes the condition of this type, if there is one.
pub fn clear(conditions: &mut Vec<Condition>, type_: &str) {
    conditions.retain(|condition| condition.type_ != type_);
}

/// Whether the condition of this type exists and is true.
pub fn is_true(conditions: &[Condition], type_: &str) -> bool {
    conditions.iter().any(|condition| condition.type_ == type_ && condition.status == "True")
}

/// Creates a condition. `now` is its transition time.
pub fn condition(
    type_: &str,
    holds: bool,
    reason: &str,
    message: impl Into<String>,
    generation: Option<i64>,
    now: Time,
) -> Condition {
    Condition {
        type_: type_.to_owned(),
        status: if holds { "True" } else { "False" }.to_owned(),
        reason: reason.to_owned(),
        message: message.into(),
        observed_generation: generation,
        last_transition_time: now,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(second: i64, holds: bool, message: &str) -> Condition {
        let now = Time(k8s_openapi::jiff::Timestamp::from_second(second).unwrap());
        condition(READY, holds, "Reason", message, Some(1), now)
    }

    #[test]
    fn the_transition_time_changes_only_when_the_status_changes() {
        let mut conditions = Vec::new();
        set(&mut conditions, at(1, false, "first"));
        set(&mut conditions, at(2, false, "second"));
        assert_eq!(
            (conditions[0].message.as_str(), conditions[0].last_transition_time.0.as_second()),
            ("second", 1)
        );
        set(&mut conditions, at(3, true, "third"));
        assert_eq!(conditions[0].last_transition_time.0.as_second(), 3);
        assert!(is_true(&conditions, READY));
        clear(&mut conditions, READY);
        assert!(conditions.is_empty());
    }
}
