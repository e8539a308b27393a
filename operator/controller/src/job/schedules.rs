//! Finds the one schedule that archives the log of an ensemble.

use kube::api::ListParams;
use kube::core::DeserializeGuard;
use kube::{Api, Client, ResourceExt};
use zke_api::ZkBackupSchedule;

use crate::error::Error;
use crate::kubernetes::pages;

/// Returns the schedule with `spec.log`. Of several, one that already archives keeps the task until it is suspended.
pub async fn with_log(
    client: &Client,
    namespace: &str,
    ensemble: &str,
) -> Result<Option<ZkBackupSchedule>, Error> {
    let api: Api<DeserializeGuard<ZkBackupSchedule>> = Api::namespaced(client.clone(), namespace);
    let asks = |schedule: &DeserializeGuard<ZkBackupSchedule>| {
        schedule.0.as_ref().is_ok_and(|ZkBackupSchedule { metadata, spec, .. }| {
            spec.log.is_some() && spec.ensemble_ref.name == ensemble && metadata.deletion_timestamp.is_none()
        })
    };
    let found = pages::list(&api, &ListParams::default(), asks).await;
    let found = found.map_err(Error::kubernetes("listing the schedules"))?;
    Ok(found.into_iter().filter_map(|schedule| schedule.0.ok()).min_by_key(|schedule| {
        let is_new = schedule.status.as_ref().is_none_or(|status| status.log.is_none());
        (schedule.spec.suspend, is_new, schedule.creation_timestamp(), schedule.name_any())
    }))
}
