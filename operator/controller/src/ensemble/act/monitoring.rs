//! Keeps the PodMonitor of an ensemble in line with the spec, and reports it in the condition Monitored.
//!
//! A failure stops no operation and does not change Ready, because members do not need Prometheus. PodMonitors are not
//! watched, because their kind may not exist: the next round repairs a deleted one.

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{Api, Client, Resource};
use zke_api::condition::{self, condition};

use crate::ensemble::build::pod_monitor::{PodMonitor, pod_monitor};
use crate::error::{Error, Kind};
use crate::kubernetes::apply::delete;
use crate::model::ensemble::Ensemble;
use crate::model::ownership::{Ownership, apply};
use crate::text::shortened;

const KIND_MISSING: &str = "the cluster does not have the kind PodMonitor: install the Prometheus operator, or set spec.monitoring.podMonitor.enabled to false";

/// Creates, changes or deletes the PodMonitor. Makes no call for an ensemble that neither has nor needs one.
pub async fn follow(client: &Client, ensemble: &Ensemble, conditions: &mut Vec<Condition>, now: Timestamp) {
    let is_enabled = ensemble.spec.monitoring.pod_monitor.enabled;
    let is_reported = conditions.iter().any(|known| known.type_ == condition::MONITORED);
    if ensemble.spec.suspend || !is_enabled && !is_reported {
        return;
    }
    let outcome = match is_enabled {
        true => apply(client, ensemble, &pod_monitor(ensemble)).await.map(drop),
        false => remove(client, ensemble).await,
    };
    // Reason `PodMonitorApplied`: The PodMonitor exists.
    // Reason `PodMonitorKindMissing`: The spec asks for a PodMonitor, but the Prometheus operator is not installed.
    let (reason, message) = match &outcome {
        Ok(()) if !is_enabled => return condition::clear(conditions, condition::MONITORED),
        Ok(()) => ("PodMonitorApplied", "a PodMonitor selects the members".to_owned()),
        Err(error) if is_not_found(error) => ("PodMonitorKindMissing", KIND_MISSING.to_owned()),
        Err(error) if error.kind() == Kind::Temporary && is_reported => {
            return tracing::info!(
                ensemble = ensemble.names.name,
                error = error.chain(),
                "cannot reconcile the PodMonitor; retrying later"
            );
        }
        Err(error) => (error.reason(), shortened(&error.chain())),
    };
    let generation = Some(ensemble.generation);
    let said = condition(condition::MONITORED, outcome.is_ok(), reason, message, generation, Time(now));
    condition::set(conditions, said);
}

async fn remove(client: &Client, ensemble: &Ensemble) -> Result<(), Error> {
    let api: Api<PodMonitor> = Api::namespaced(client.clone(), &ensemble.names.namespace);
    match api.get(&ensemble.names.pod_monitor()).await.map_err(Error::kubernetes("reading the PodMonitor")) {
        Ok(found) if ensemble.ownership(found.meta(), None) == Ownership::Ours => {
            delete(client, &found, "deleting the PodMonitor").await
        }
        Err(error) if !is_not_found(&error) => Err(error),
        _ => Ok(()),
    }
}

/// Whether the error is a 404. The answer for a missing kind is plain text, so only its status code can be used.
fn is_not_found(error: &Error) -> bool {
    matches!(error, Error::Kubernetes { source, .. } if matches!(&**source, kube::Error::Api(status) if status.code == 404))
}
