//! Makes Kubernetes retry the creation of missing pods.
//!
//! After a refusal, for example by a quota, the StatefulSet's controller waits up to 17 minutes. Any change of the
//! StatefulSet ends that wait.

use std::time::Duration;

use jiff::Timestamp;
use k8s_openapi::api::apps::v1::StatefulSet;
use kube::api::{Patch, PatchParams};
use kube::{Api, Client, ResourceExt};
use serde_json::json;

use crate::ensemble::observe::Observation;
use crate::model::ensemble::Ensemble;

const RETRIED_ANNOTATION: &str = "zkensemble.dev/retried-at";
/// A change by the operator's usual manager would make the events about the refusal look outdated.
const RETRY_MANAGER: &str = "zke-retry";
/// Leaves a member enough time to start within a minute after the cause is removed.
const INTERVAL: Duration = Duration::from_secs(15);

/// Changes an annotation if a retry is due. `waited` is the age of the plan's decision. Returns the pause until the
/// next call, or `None` if no pod is missing.
pub async fn retry(
    client: &Client,
    ensemble: &Ensemble,
    observation: &Observation,
    waited: Duration,
    now: Timestamp,
) -> Option<Duration> {
    if ensemble.spec.suspend || observation.ordinals_without_pod().is_empty() {
        return None;
    }
    let set = observation.stateful_set.as_ref()?;
    let last = set.annotations().get(RETRIED_ANNOTATION).and_then(|time| time.parse().ok());
    let waited = last.map_or(waited, |last| now.duration_since(last).unsigned_abs().min(waited));
    if waited < INTERVAL {
        return Some(INTERVAL - waited);
    }
    let api: Api<StatefulSet> = Api::namespaced(client.clone(), &ensemble.names.namespace);
    let patch = json!({"metadata": {"uid": set.uid(), "annotations": {RETRIED_ANNOTATION: now.to_string()}}});
    if let Err(error) =
        api.patch_metadata(&set.name_any(), &PatchParams::apply(RETRY_MANAGER), &Patch::Merge(patch)).await
    {
        tracing::debug!(ensemble = ensemble.names.name, %error, "cannot make Kubernetes retry the missing pods");
    }
    Some(INTERVAL)
}
