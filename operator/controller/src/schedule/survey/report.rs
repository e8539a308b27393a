//! Writes the result of a survey to the status of its schedule. Pure. A result stays until there is another one.

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::ResourceExt as _;
use zke_api::condition::{self, STARTED_EMPTY, UNMANAGED_BACKUPS, condition};
use zke_api::{FoundBackups, Survey, ZkBackupSchedule, ZkBackupScheduleStatus, ZkEnsembleStatus};

use super::State;
use crate::text::pluralize;

impl State {
    pub fn report(
        &self,
        schedule: &ZkBackupSchedule,
        ensemble: &ZkEnsembleStatus,
        status: &mut ZkBackupScheduleStatus,
        now: Timestamp,
    ) {
        let (conditions, generation) = (&mut status.conditions, schedule.metadata.generation);
        let holds = |type_, reason: &str, message: String| {
            condition(type_, true, reason, message, generation, Time(now))
        };
        match self {
            Self::Ended(_, Err(failure)) => {
                let message = format!("cannot list the backups at the destination: {}", failure.message);
                let said = holds(UNMANAGED_BACKUPS, &failure.reason, message);
                condition::set(conditions, Condition { status: "Unknown".to_owned(), ..said });
            }
            Self::Ended(survey, Ok(periods)) if let Some(found) = &survey.found => {
                status.log.iter_mut().for_each(|log| log.periods.clone_from(periods));
                for (type_, count, reason, message) in [
                    (UNMANAGED_BACKUPS, found.unmanaged, "NotInRetention", unmanaged(schedule, found)),
                    (STARTED_EMPTY, found.earlier, "EarlierBackupsExist", started_empty(schedule, found)),
                ] {
                    match count {
                        0 => condition::clear(conditions, type_),
                        _ => condition::set(conditions, holds(type_, reason, message)),
                    }
                }
            }
            _ => {}
        }
        if !ensemble.started_empty() {
            condition::clear(conditions, STARTED_EMPTY);
        }
        for known in
            conditions.iter_mut().filter(|known| [UNMANAGED_BACKUPS, STARTED_EMPTY].contains(&&*known.type_))
        {
            known.observed_generation = generation;
        }
        if let Self::Ended(survey, _) = self {
            status.destination = Some(Survey::clone(survey));
        }
    }
}

fn unmanaged(schedule: &ZkBackupSchedule, found: &FoundBackups) -> String {
    let (name, address) = (schedule.name_any(), schedule.spec.template.destination.address());
    let backups = pluralize(found.unmanaged as usize, "backup");
    let mut message = format!("{address} has {backups} that this schedule does not manage and never deletes");
    message.extend(found.newest_unmanaged.first().map(|path| format!("; the newest is {path}")));
    for (count, what) in
        [(found.of_other_ensembles, "with another name"), (found.unreadable, "damaged or unreadable")]
    {
        message.extend((count > 0).then(|| format!("; {what}: {count}")));
    }
    format!(
        "{message}. List them with zke backups --schedule {name}, and delete old ones with zke prune --schedule {name}"
    )
}

fn started_empty(schedule: &ZkBackupSchedule, found: &FoundBackups) -> String {
    let (name, address) = (&schedule.spec.ensemble_ref.name, schedule.spec.template.destination.address());
    let newest = found
        .newest_earlier
        .as_ref()
        .map(|path| format!(" The newest is {address}/{path}."))
        .unwrap_or_default();
    format!(
        "ZkEnsemble {name} started empty, but the destination has {} of an earlier ensemble with this \
         name.{newest} To get that data back, use zke restore URL --in-place. Do not use --latest, which may \
         choose a backup of the empty ensemble. To start from the backups next time, set \
         spec.bootstrap.restore.latest",
        pluralize(found.earlier as usize, "backup")
    )
}
