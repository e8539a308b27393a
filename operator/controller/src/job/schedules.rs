//! Finds the schedules of an ensemble.

use kube::api::ListParams;
use kube::core::DeserializeGuard;
use kube::{Api, Client, ResourceExt};
use zke_api::ZkBackupSchedule;

use crate::error::Error;
use crate::kubernetes::pages;

/// Returns the schedules that are not being deleted. The first one with `spec.log` archives the log: one that already does
/// keeps the task until it is suspended.
pub async fn of_ensemble(
    client: &Client,
    namespace: &str,
    ensemble: &str,
) -> Result<Vec<ZkBackupSchedule>, Error> {
    let api: Api<DeserializeGuard<ZkBackupSchedule>> = Api::namespaced(client.clone(), namespace);
    let is_own = |schedule: &DeserializeGuard<ZkBackupSchedule>| {
        schedule.0.as_ref().is_ok_and(|ZkBackupSchedule { metadata, spec, .. }| {
            spec.ensemble_ref.name == ensemble && metadata.deletion_timestamp.is_none()
        })
    };
    let found = pages::list(&api, &ListParams::default(), is_own).await;
    let found = found.map_err(Error::kubernetes("listing the schedules"))?;
    let mut schedules: Vec<_> = found.into_iter().filter_map(|schedule| schedule.0.ok()).collect();
    schedules.sort_by_cached_key(|schedule| {
        let is_new = schedule.status.as_ref().is_none_or(|status| status.log.is_none());
        (schedule.spec.suspend, is_new, schedule.creation_timestamp(), schedule.name_any())
    });
    Ok(schedules)
}

/// Returns the schedule that archives the log.
pub async fn with_log(
    client: &Client,
    namespace: &str,
    ensemble: &str,
) -> Result<Option<ZkBackupSchedule>, Error> {
    Ok(of_ensemble(client, namespace, ensemble)
        .await?
        .into_iter()
        .find(|schedule| schedule.spec.log.is_some()))
}
