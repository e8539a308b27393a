//! Reconciles ZkRecoveries. This controller only checks the consent and writes the status. The reconciler of the
//! ensemble takes the steps, while a ZkRecovery for its present id is `Running`.

mod status;

use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{ListParams, PostParams};
use kube::runtime::controller::Action;
use kube::runtime::events::EventType;
use kube::{Api, Client, ResourceExt};
use zke_api::{NAME_LABEL, ZkEnsemble, ZkRecovery, condition};

use crate::error::Error;
use crate::kubernetes::events::{event, publish};
use crate::kubernetes::{pages, pods};
use crate::model::ensemble::Ensemble;
use crate::runtime::driver::{self, Reconciler};
use crate::runtime::{Context, watches};

/// The pause until the ensemble is read again. A person waits for the result, and recoveries are rare.
const WHILE_OPEN: Duration = Duration::from_secs(3);

/// Reconciles the recoveries of these namespaces until the future is dropped. A single `None` means all namespaces.
pub async fn watch(namespaces: &[Option<&str>], context: &Arc<Context>) {
    let controllers = namespaces.iter().map(|namespace| watches::controller(&context.watches, *namespace));
    driver::run(Recoveries, controllers.collect(), context).await;
}

struct Recoveries;

impl Reconciler for Recoveries {
    type Kind = ZkRecovery;

    const AFTER_ERROR: Duration = WHILE_OPEN;
    const IS_MALFORMED_A_FAILURE: bool = false;

    async fn reconcile(&self, context: &Context, recovery: &ZkRecovery) -> Result<Action, Error> {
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

    fn log_failure(name: &str, error: &Error) {
        tracing::warn!(recovery = name, error = error.chain(), "the reconciliation failed; retrying later");
    }
}

async fn count_ready_pods(client: &Client, ensemble: &Ensemble) -> Result<usize, Error> {
    let names = &ensemble.names;
    let pods: Api<Pod> = Api::namespaced(client.clone(), &names.namespace);
    let named = ListParams::default().labels(&format!("{NAME_LABEL}={}", names.name));
    let is_ready = |pod: &Pod| names.pod_ordinal(&pod.name_any()).is_some() && pods::is_serving(pod);
    let ready = pages::list(&pods, &named, is_ready).await.map_err(Error::kubernetes("listing the pods"))?;
    Ok(ready.len())
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;
    use crate::kubernetes::fake_api;
    use crate::runtime::fake_context;

    #[tokio::test]
    async fn a_recovery_gets_a_status_although_the_pods_cannot_be_listed() {
        let metadata = json!({"name": "shop", "namespace": "retail", "uid": "u"});
        let shop = json!({"metadata": metadata, "spec": {"replicas": 3, "storage": {"size": "1Gi"}}, "status": {"ensembleID": "0a"}});
        let recovery = json!({"metadata": metadata, "spec": {"ensembleRef": {"name": "shop"}}});
        let (client, writes) = fake_api::recording_client(json!({"shop": shop, "status": recovery}));
        let context = fake_context(client).await;
        let _ = driver::reconcile(&Recoveries, &context, &from_value(recovery).unwrap()).await.unwrap();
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
            let context = fake_context(client).await;
            let _ = driver::reconcile(&Recoveries, &context, &from_value(recovery.clone()).unwrap())
                .await
                .unwrap();
            assert_eq!(writes.lock().unwrap()[0].1["status"]["phase"], phase);
        }
    }
}
