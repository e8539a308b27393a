//! Reconciles ZkRecoveries. This controller only checks the consent and writes the status. The reconciler of the
//! ensemble takes the steps, while a ZkRecovery for its present id is `Running`.

mod status;

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::future::join_all;
use jiff::Timestamp;
use kube::api::{ListParams, PostParams};
use kube::core::DeserializeGuard;
use kube::runtime::controller::{Action, Config};
use kube::runtime::events::EventType;
use kube::{Api, Client, ResourceExt};
use zke_api::{RecoveryPhase, ZkEnsemble, ZkRecovery, condition};
use zke_plan::Consent;

use crate::ensemble::Ensemble;
use crate::error::{Error, catch_panic};
use crate::events::{event, publish};
use crate::reconcile::Context;
use crate::run::CONCURRENCY;
use crate::{malformed, watches};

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
    let next = status::next(recovery, ensemble.as_ref(), Timestamp::now());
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

fn after_error(object: Arc<Guarded>, error: &Error, context: Arc<Context>) -> Action {
    context.metrics.errors.with_label_values(&[error.reason()]).inc();
    tracing::warn!(
        recovery = object.name_any(),
        error = error.chain(),
        "the reconciliation failed; retrying later"
    );
    Action::requeue(WHILE_OPEN)
}
