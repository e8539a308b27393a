//! Reconciles ZkRecoveries. This controller only checks the consent and writes the status. The reconciler of the
//! ensemble takes the steps, while a ZkRecovery for its present id is `Running`.

mod status;

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::future::join_all;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{ListParams, PostParams};
use kube::core::DeserializeGuard;
use kube::runtime::controller::{Action, Config};
use kube::runtime::events::EventType;
use kube::{Api, Client, ResourceExt};
use zke_api::{NAME_LABEL, RecoveryPhase, ZkEnsemble, ZkRecovery, condition};
use zke_plan::Consent;

use crate::ensemble::Ensemble;
use crate::error::{Error, catch_panic};
use crate::events::{event, publish};
use crate::reconcile::Context;
use crate::run::CONCURRENCY;
use crate::status::diagnosis;
use crate::{malformed, pages, watches};

/// The pause until the ensemble is read again. A person waits for the result, and recoveries are rare.
const WHILE_OPEN: Duration = Duration::from_secs(3);

pub type Guarded = DeserializeGuard<ZkRecovery>;

/// Reconciles the recoveries of these namespaces until the future is dropped. A single `None` means all namespaces.
pub async fn watch(namespaces: &[Option<&str>], context: &Arc<Context>) {
    let runs = namespaces.iter().map(|namespace| {
        watches::controller(&context.watches, *namespace)
            .with_config(Config::default().concurrency(CONCURRENCY))
            .run(|object, context| catch_panic(reconcile(object, context)), after_error, context.clone())
            .for_each(async |_| {})
    });
    join_all(runs).await;
}

/// Returns the user's consent to recover this ensemble, from the oldest ZkRecovery. `None` if ZkRecoveries cannot be
/// listed.
pub async fn consent(client: &Client, ensemble: &Ensemble) -> Option<Consent> {
    let id = ensemble.status.ensemble_id.as_ref()?;
    // The id changes when a survivor is chosen. If the survivor fails too, the consent for the old id is still valid.
    let old_id = ensemble.status.operation.as_ref().and_then(|operation| operation.abandoned_id.as_ref());
    let api: Api<Guarded> = Api::namespaced(client.clone(), &ensemble.names.namespace);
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

async fn reconcile(object: Arc<Guarded>, context: Arc<Context>) -> Result<Action, Error> {
    let recovery = match &object.0 {
        Ok(recovery) => recovery,
        Err(invalid) => {
            malformed::report_error(&context, &object, &Error::Invalid(Box::new(invalid.clone()))).await;
            return Ok(Action::requeue(malformed::AGAIN));
        }
    };
    let namespace = recovery.namespace().unwrap_or_default();
    let ensembles: Api<ZkEnsemble> = Api::namespaced(context.client.clone(), &namespace);
    let ensemble = ensembles
        .get_opt(&recovery.spec.ensemble_ref.name)
        .await
        .map_err(Error::kubernetes("reading the ZkEnsemble"))?;
    // The pods only confirm this condition, so a failure to list them must not block a recovery during an outage.
    let is_available = |ensemble: &&ZkEnsemble| {
        ensemble
            .status
            .as_ref()
            .is_some_and(|status| condition::is_true(&status.conditions, condition::AVAILABLE))
    };
    let ready_pods = match ensemble.as_ref().filter(is_available) {
        Some(ensemble) => count_ready_pods(&context.client, &Ensemble::resolve(ensemble.clone())).await?,
        None => 0,
    };
    let next = status::next(recovery, ensemble.as_ref(), ready_pods, Timestamp::now());
    if recovery.status.as_ref() != Some(&next) {
        let api: Api<ZkRecovery> = Api::namespaced(context.client.clone(), &namespace);
        let changed = ZkRecovery { status: Some(next.clone()), ..recovery.clone() };
        let written = api.replace_status(&recovery.name_any(), &PostParams::default(), &changed).await;
        written.map_err(Error::kubernetes("writing the status"))?;
        let ready = next.conditions.iter().filter(|known| known.type_ == condition::READY);
        let news = ready.map(|ready| event(EventType::Normal, &ready.reason, ready.message.clone()));
        publish(&context.recorder, recovery, news.collect()).await;
    }
    Ok(if status::has_ended(&next) { Action::await_change() } else { Action::requeue(WHILE_OPEN) })
}

async fn count_ready_pods(client: &Client, ensemble: &Ensemble) -> Result<usize, Error> {
    let names = &ensemble.names;
    let pods: Api<Pod> = Api::namespaced(client.clone(), &names.namespace);
    let named = ListParams::default().labels(&format!("{NAME_LABEL}={}", names.name));
    let is_ready = |pod: &Pod| names.pod_ordinal(&pod.name_any()).is_some() && diagnosis::is_ready(pod);
    let ready = pages::list(&pods, &named, is_ready).await.map_err(Error::kubernetes("listing the pods"))?;
    Ok(ready.len())
}

fn after_error(object: Arc<Guarded>, error: &Error, context: Arc<Context>) -> Action {
    context.metrics.errors.with_label_values(&[error.reason()]).inc();
    tracing::warn!(
        recovery = object.name_any(),
        error = error.chain(),
        "the reconciliation failed; retrying later"
    );
    Action::requeue(WHILE_OPEN)
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;
    use crate::fake_api;

    #[tokio::test]
    async fn a_recovery_gets_a_status_although_the_pods_cannot_be_listed() {
        let metadata = json!({"name": "shop", "namespace": "retail", "uid": "u"});
        let shop = json!({"metadata": metadata, "spec": {"replicas": 3, "storage": {"size": "1Gi"}}, "status": {"ensembleID": "0a"}});
        let recovery = json!({"metadata": metadata, "spec": {"ensembleRef": {"name": "shop"}}});
        let (client, writes) = fake_api::recording_client(json!({"shop": shop, "status": recovery}));
        let context = Arc::new(fake_api::context(client).await);
        let _ = reconcile(Arc::new(from_value(recovery).unwrap()), context).await.unwrap();
        assert_eq!(writes.lock().unwrap()[0].1["status"]["phase"], "Pending");
    }

    #[tokio::test]
    async fn a_recovery_is_rejected_only_if_the_pods_confirm_the_availability() {
        let available =
            json!({"type": "Available", "status": "True", "lastTransitionTime": "2026-01-01T00:00:00Z"});
        let shop = json!({
            "metadata": {"name": "shop", "namespace": "retail", "uid": "u"},
            "spec": {"replicas": 3, "storage": {"size": "1Gi"}},
            "status": {"ensembleID": "0a", "replicas": 3, "conditions": [available]},
        });
        let recovery = json!({
            "metadata": {"name": "now", "namespace": "retail"},
            "spec": {"ensembleRef": {"name": "shop"}, "confirmEnsembleID": "0a", "acceptDataLoss": true},
        });
        let pod = |name: &str, ready: &str| json!({"metadata": {"name": name}, "status": {"conditions": [{"type": "Ready", "status": ready}]}});
        for (second_is_ready, phase) in [("True", "Rejected"), ("False", "Pending")] {
            let pods = [pod("shop-0", "True"), pod("shop-1", second_is_ready), pod("shop-debug", "True")];
            let (client, writes) =
                fake_api::recording_client(json!({"shop": shop, "pods": pods, "status": recovery}));
            let context = Arc::new(fake_api::context(client).await);
            let _ = reconcile(Arc::new(from_value(recovery.clone()).unwrap()), context).await.unwrap();
            assert_eq!(writes.lock().unwrap()[0].1["status"]["phase"], phase);
        }
    }
}
