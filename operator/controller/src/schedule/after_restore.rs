//! Decides on the extra backup after a restore, a recovery, or the begin of a chain of the log. Pure.
//!
//! Until that backup exists, the latest one at the destination holds the tree that the user has rejected, and no replay
//! can use the chain. Nothing is recorded: the backup is due as long as the schedule has none of the present data.

use jiff::{SignedDuration, Timestamp};
use kube::ResourceExt as _;
use zke_api::{BackupPhase, OriginSource, ZkBackup, ZkBackupSchedule, ZkEnsembleStatus, condition};

use crate::schedule::observe::Observation;

/// The time between two attempts. Each has its own retries, so a failure usually needs the user.
const AFTER_FAILURE: SignedDuration = SignedDuration::from_mins(15);

/// Returns the earliest time for the extra backup, if one is needed and can be made.
pub fn due(schedule: &ZkBackupSchedule, observation: &Observation) -> Option<Timestamp> {
    let ensemble = &observation.ensemble;
    let chain = observation.log.chain().map(|chain| chain.since.0);
    let since = replaced(ensemble).max(observation.subtree_restored).max(chain)?;
    let is_covered = observation.backups.iter().filter_map(|backup| backup.status.as_ref()).any(|status| {
        status.phase == Some(BackupPhase::Succeeded)
            && status.ensemble_id == ensemble.ensemble_id
            && status.start_time.as_ref().is_some_and(|start| start.0 >= since)
    });
    let is_stopped = schedule.spec.suspend || observation.hibernates || observation.missing.is_some();
    if is_covered || is_stopped || !serves(ensemble) || observation.active().is_some() {
        return None;
    }
    let has_failed =
        |backup: &&ZkBackup| backup.status.as_ref().and_then(|it| it.phase) == Some(BackupPhase::Failed);
    let attempts =
        observation.backups.iter().filter(has_failed).filter_map(|backup| backup.creation_timestamp());
    let again = attempts.filter(|created| created.0 >= since).map(|created| created.0 + AFTER_FAILURE);
    // The name of a backup has no seconds, so each minute has room for one.
    let settled = schedule.status.as_ref().and_then(|status| status.settled_time.as_ref());
    let free = settled.and_then(|time| Timestamp::from_second((time.0.as_second() / 60 + 1) * 60).ok());
    again.chain(free).chain([since]).max()
}

/// Whether a change of the ensemble is a reason to reconcile its schedule.
pub fn may_be_due(schedule: &ZkBackupSchedule, ensemble: &ZkEnsembleStatus) -> bool {
    let success = schedule.status.as_ref().and_then(|status| status.last_successful_time.as_ref());
    !schedule.spec.suspend && serves(ensemble) && replaced(ensemble) > success.map(|time| time.0)
}

/// Returns the time at which the whole tree was last restored or recovered.
fn replaced(ensemble: &ZkEnsembleStatus) -> Option<Timestamp> {
    let origin = ensemble.origin.iter().filter(|origin| origin.source == OriginSource::Backup);
    let restores = ensemble.restores.iter().filter(|restore| restore.ensemble_id.is_some());
    let recoveries = ensemble.recoveries.iter().map(|recovery| recovery.time.0);
    origin.map(|origin| origin.time.0).chain(restores.map(|restore| restore.time.0)).chain(recoveries).max()
}

fn serves(ensemble: &ZkEnsembleStatus) -> bool {
    condition::is_true(&ensemble.conditions, condition::AVAILABLE)
}
