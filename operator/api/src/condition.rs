//! The conditions of our kinds, in the form that kstatus, Flux, Argo CD and `kubectl wait` understand.
//!
//! `Reconciling`, `Stalled`, `Degraded`, `Failing`, `DeletionPending`, `OperatorConflict`, `MajorityColocated`,
//! `LowOnSpace` and `RebuildAtRisk` exist only while they are true. The others stay when they are false.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};

/// The present generation is fully applied: every member is a voter, in sync and accepts clients.
pub const READY: &str = "Ready";
/// There is a leader, and a quorum accepts clients.
pub const AVAILABLE: &str = "Available";
/// The operator works towards the spec.
pub const RECONCILING: &str = "Reconciling";
/// The operator cannot continue without help; the message says what to do.
pub const STALLED: &str = "Stalled";
/// A quorum serves, but some members do not accept clients.
pub const DEGRADED: &str = "Degraded";
/// The ensemble has accepted clients. This never becomes false again.
pub const INITIALIZED: &str = "Initialized";
/// The membership can be changed now. If false, the reason names the obstacle.
pub const CHANGE_ALLOWED: &str = "ChangeAllowed";
/// The last backup that ended was successful. Exists only after a backup of the ensemble has ended.
pub const BACKUP_HEALTHY: &str = "BackupHealthy";
/// The PodMonitor matches the spec. Exists only if the spec enables the PodMonitor.
pub const MONITORED: &str = "Monitored";
/// The members use the users and certificates that the spec names. Exists only with `spec.auth` or client TLS.
pub const ACCESS_READY: &str = "AccessReady";
/// The rules of the operator's version refuse a setting that the members may accept. Absent when false.
pub const SETTING_IN_DOUBT: &str = "SettingInDoubt";
/// Another release of the operator manages the same ensemble.
pub const OPERATOR_CONFLICT: &str = "OperatorConflict";
/// One node, or one zone of several, holds a majority of the members.
pub const MAJORITY_COLOCATED: &str = "MajorityColocated";
/// The tree has filled, or nearly filled, its share of the memory or the volume of a member.
pub const LOW_ON_SPACE: &str = "LowOnSpace";
/// A rebuild from the present manifests would fail, or may bring back less than the backups have.
pub const REBUILD_AT_RISK: &str = "RebuildAtRisk";

/// On a schedule: its last backup failed, or a slot was missed, and no backup has succeeded since.
pub const FAILING: &str = "Failing";
/// On a schedule: some backups are kept only by the settings from before a recent change of the spec.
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
