//! Reads the consent to a recovery from the ZkRecoveries of an ensemble.

use kube::api::ListParams;
use kube::core::DeserializeGuard;
use kube::{Api, Client, ResourceExt};
use zke_api::{RecoveryPhase, ZkRecovery};
use zke_plan::Consent;

use crate::model::ensemble::Ensemble;

/// Returns the user's consent to recover this ensemble, from the oldest ZkRecovery. `None` if ZkRecoveries cannot be
/// listed.
pub async fn consent(client: &Client, ensemble: &Ensemble) -> Option<Consent> {
    let id = ensemble.status.ensemble_id.as_ref()?;
    // The id changes when a survivor is chosen. If the survivor fails too, the consent for the old id is still valid.
    let old_id = ensemble.status.operation.as_ref().and_then(|operation| operation.abandoned_id.as_ref());
    let api: Api<DeserializeGuard<ZkRecovery>> = Api::namespaced(client.clone(), &ensemble.names.namespace);
    let listed = api.list(&ListParams::default()).await.ok()?;
    let running = listed.into_iter().filter_map(|recovery| recovery.0.ok()).filter(
        |ZkRecovery { metadata, spec, status }| {
            let status = status.as_ref().filter(|status| status.observed_generation == metadata.generation);
            status.is_some_and(|status| status.phase == RecoveryPhase::Running)
                && metadata.deletion_timestamp.is_none()
                && spec.ensemble_ref.name == ensemble.names.name
                && spec
                    .confirm_ensemble_id
                    .as_ref()
                    .is_some_and(|confirmed| confirmed == id || Some(confirmed) == old_id)
        },
    );
    let survivor = match running.min_by_key(ResourceExt::creation_timestamp)?.spec.survivor {
        Some(pod) => Some(ensemble.names.pod_ordinal(&pod)?),
        None => None,
    };
    Some(Consent { survivor })
}
