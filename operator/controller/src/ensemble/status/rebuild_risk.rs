//! Warns of a rebuild that would fail, or would bring back less than the backups have. Pure.

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt;
use zke_api::condition::{self, condition};
use zke_api::{RecoveryPoint, RecoveryState, ZkBackupSchedule, ZkEnsembleStatus};

use crate::model::ensemble::Ensemble;
use crate::model::rebuild::{NO_BACKUP, is_same_place};

/// Sets the condition. The status already has the recovery point.
pub(super) fn report(
    status: &mut ZkEnsembleStatus,
    ensemble: &Ensemble,
    schedules: &[ZkBackupSchedule],
    now: Timestamp,
) {
    let type_ = condition::REBUILD_AT_RISK;
    match status.recovery_point.as_ref().and_then(failure).or_else(|| mismatch(ensemble, schedules)) {
        Some((reason, message)) => {
            condition::set(
                &mut status.conditions,
                condition(type_, true, reason, message, Some(ensemble.generation), Time(now)),
            );
        }
        None => condition::clear(&mut status.conditions, type_),
    }
}

fn failure(point: &RecoveryPoint) -> Option<(&'static str, String)> {
    match point.reason.as_deref()? {
        // Reason `ArchiveIncomplete`: The last writes before the hibernation are missing in the archived log. Keep the
        // volumes.
        RecoveryPoint::INCOMPLETE => Some((
            "ArchiveIncomplete",
            "the last writes before the hibernation are not in the archived log, so only the volumes have \
             them. Do not delete the PVCs. To archive these writes, set spec.hibernate to false until the \
             ZkBackupSchedule has LogArchived=True"
                .to_owned(),
        )),
        // The first backup of a new schedule may not be due yet.
        NO_BACKUP => None,
        // Reason `RebuildWouldFail`: Your present manifests and Secrets
        // [would not bring the data back](docs/tasks/restore-new.md#if-it-does-not-work) after the loss of the
        // cluster. If you have changed the encryption key, make a new backup.
        reason => (point.state == RecoveryState::Failing)
            .then(|| ("RebuildWouldFail", format!("a rebuild would fail: {reason}: {}", point.message))),
    }
}

fn mismatch(ensemble: &Ensemble, schedules: &[ZkBackupSchedule]) -> Option<(&'static str, String)> {
    let (named, first) = (&ensemble.latest()?.destination, schedules.first()?);
    let has_place = |schedule: &&ZkBackupSchedule| is_same_place(&schedule.spec.template.destination, named);
    let archiving = schedules.iter().find(|schedule| schedule.spec.log.is_some());
    let schedule = archiving.or(schedules.iter().find(has_place)).unwrap_or(first);
    let (name, own) = (schedule.name_any(), &schedule.spec.template.destination);
    if !has_place(&schedule) {
        let message = format!(
            "spec.bootstrap.restore.latest names {}, but ZkBackupSchedule {name} writes to another \
             destination, {}. If you had to create this ensemble again from its backups, it could get old \
             data. Name the same destination in both",
            named.address(),
            own.address()
        );
        // Reason `OtherDestination`: `spec.bootstrap.restore.latest` names another destination than the backup
        // schedule.
        Some(("OtherDestination", message))
    } else {
        let message = format!(
            "spec.bootstrap.restore.latest names another encryption key (age) than ZkBackupSchedule {name}. \
             You can create this ensemble again from its backups only if the key in spec.bootstrap decrypts \
             them. Name the same Secret in both, unless the schedule has only the public key"
        );
        // Reason `OtherKey`: `spec.bootstrap.restore.latest` names another encryption key than the backup schedule.
        (own.encryption != named.encryption).then_some(("OtherKey", message))
    }
}
