//! Observes the place from which the ensemble would be rebuilt: its schedules, and the Secrets that a rebuild would use.

use kube::{Client, ResourceExt};
use zke_api::{BackupPhase, Destination, RESTORE_LABEL, ZkBackup, ZkBackupSchedule};

use crate::error::Error;
use crate::job::destination::{self, Keys};
use crate::job::outcome::JobFailure;
use crate::job::schedules;
use crate::model::ensemble::Ensemble;

#[derive(Default)]
pub struct Rebuild {
    /// In the order of [`schedules::of_ensemble`].
    pub schedules: Vec<ZkBackupSchedule>,
    /// The newest successful backup of the present ensemble id, except safety backups.
    pub last_backup: Option<ZkBackup>,
    /// The destination of `bootstrap.restore.latest`, or else the best one for a manual restore, with its Secrets or the
    /// missing one. `None` if there are no backups.
    pub source: Option<(Destination, Result<Keys, JobFailure>)>,
}

impl Rebuild {
    /// Returns `None` if nothing can be said now. A failure must not stop the reconciliation.
    pub async fn read(client: &Client, ensemble: &Ensemble, backups: Option<&[ZkBackup]>) -> Option<Self> {
        if !ensemble.is_initialized() {
            return None;
        }
        let read = Self::try_read(client, ensemble, backups.unwrap_or_default()).await;
        let failed =
            |error: &Error| tracing::debug!(error = error.chain(), "cannot determine the recovery point");
        read.inspect_err(failed).ok().filter(|seen| backups.is_some() || !seen.schedules.is_empty())
    }

    async fn try_read(client: &Client, ensemble: &Ensemble, backups: &[ZkBackup]) -> Result<Self, Error> {
        let names = &ensemble.names;
        let schedules = schedules::of_ensemble(client, &names.namespace, &names.name).await?;
        let started = |backup: &ZkBackup| {
            let status = backup.status.as_ref().filter(|it| it.phase == Some(BackupPhase::Succeeded))?;
            let counts = status.ensemble_id == ensemble.status.ensemble_id
                && !backup.labels().contains_key(RESTORE_LABEL);
            status.start_time.clone().filter(|_| counts)
        };
        let last_backup =
            backups.iter().filter(|it| started(it).is_some()).max_by_key(|it| started(it)).cloned();
        let newest = || {
            schedules
                .iter()
                .max_by_key(|it| it.status.as_ref().and_then(|it| it.last_successful_time.clone()))
        };
        let best = schedules.iter().find(|schedule| schedule.spec.log.is_some()).or_else(newest);
        let own = best
            .map(|it| &it.spec.template.destination)
            .or(last_backup.as_ref().map(|it| &it.spec.destination));
        let source = match own.map(|own| ensemble.latest().map_or(own, |latest| &latest.destination)) {
            Some(place) => Some((place.clone(), destination::keys(client, &names.namespace, place).await?)),
            None => None,
        };
        Ok(Self { schedules, last_backup, source })
    }
}
