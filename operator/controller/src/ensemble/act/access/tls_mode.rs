//! Reports the mode of TLS for clients that the members run with. Pure.

use zke_api::ZkEnsembleStatus;

use crate::ensemble::observe::{Observation, pod_state};
use crate::ensemble::plan::template::WantedTemplate;
use crate::kubernetes::pods::is_ready;
use crate::model::ensemble::Ensemble;
use crate::pod::access_settings::tls_mode;

/// Sets `status.access.tlsMode`. It changes when all pods have the same mode and one of them is ready. A pod that is
/// being deleted does not count, because a lost node can keep it indefinitely.
pub fn report(
    status: &mut ZkEnsembleStatus,
    ensemble: &Ensemble,
    observation: &Observation,
    template: &WantedTemplate,
) {
    let Some(access) = &mut status.access else { return };
    let mut pods = observation.pods.values().filter(|pod| pod.metadata.deletion_timestamp.is_none());
    let mut modes = pods.clone().map(|pod| tls_mode(&template.stored(&pod_state::revision(pod)?)?.zoo_cfg));
    let common =
        modes.next().flatten().filter(|first| modes.all(|mode| mode == Some(*first)) && pods.any(is_ready));
    access.tls_mode = common.or_else(|| ensemble.status.access.as_ref()?.tls_mode);
}
