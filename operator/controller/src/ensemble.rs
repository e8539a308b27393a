//! Reconciles ZkEnsembles.
//!
//! Data flows one way: [`observe`], [`plan`], [`build`], [`act`], [`status`]. A stage imports only earlier stages.
//! [`reconcile`] calls them, and decides the order of all writes.

mod act;
pub mod build;
mod claims;
mod earlier_releases;
mod initial_data;
pub mod observe;
pub mod plan;
pub mod reconcile;
pub mod status;

use std::sync::Arc;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::{ConfigMap, PersistentVolumeClaim, Pod, Service};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::ResourceExt;
use kube::core::DeserializeGuard;
use kube::runtime::controller::Controller;
use kube::runtime::reflector::ObjectRef;
use zke_api::{NAME_LABEL, ZkBackupSchedule, ZkRecovery, ZkRestore, ZkUser};

use crate::ensemble::act::network_policies;
use crate::ensemble::build::network_policy::OperatorPods;
use crate::ensemble::reconcile::{Ensembles, Guarded};
use crate::ensemble::status::certificate_expiry::CertificateExpiry;
use crate::ensemble::status::metrics::GAUGES;
use crate::kubernetes::{FIELD_MANAGER, MANAGED_BY_LABEL};
use crate::runtime::watches::{self, Watches, changes};
use crate::runtime::{Context, driver};

/// Reconciles the ensembles of these namespaces until the future is dropped. A single `None` means all namespaces.
pub async fn watch(namespaces: &[Option<&str>], context: &Arc<Context>, mut ensembles: Ensembles) {
    let changed: Vec<_> = namespaces
        .iter()
        .map(|namespace| ensembles.backups.follow(&context.watches.client, *namespace))
        .collect();
    let controllers: Vec<_> = namespaces
        .iter()
        .map(|namespace| controller(&context.watches, *namespace, ensembles.pods.clone()))
        .collect();
    let _gauges = context.metrics.watch(GAUGES, controllers.iter().map(Controller::store).collect());
    let stores = controllers.iter().map(Controller::store).collect();
    let registered = CertificateExpiry::new(stores).and_then(|expiry| context.metrics.register(expiry));
    if let Err(error) = &registered {
        tracing::error!(%error, "cannot register the metric for certificate expiry; it is not exported");
    }
    // `changed` contains the ensembles whose backups have changed, for each of the namespaces.
    let controllers = controllers
        .into_iter()
        .zip(changed)
        .map(|(controller, changed)| {
            controller.reconcile_on(ensembles.leadership.moves()).reconcile_on(changed)
        })
        .collect();
    driver::run(ensembles, controllers, context).await;
}

/// A change of any object of an ensemble triggers its reconciliation. Decisions never use objects from the watches.
fn controller(client: &Watches, namespace: Option<&str>, operator: OperatorPods) -> Controller<Guarded> {
    let ours = format!("{MANAGED_BY_LABEL}={FIELD_MANAGER}");
    let controller = watches::controller::<Guarded>(client, namespace);
    let ensembles = controller.store();
    controller
        .owns_stream(changes::<StatefulSet>(client, namespace, &ours))
        .owns_stream(changes::<Service>(client, namespace, &ours))
        .owns_stream(changes::<ConfigMap>(client, namespace, &ours))
        .owns_stream(changes::<PodDisruptionBudget>(client, namespace, &ours))
        .owns_stream(changes::<Job>(client, namespace, &ours))
        .watches_stream(watches::objects(client, namespace, ""), |recovery: DeserializeGuard<ZkRecovery>| {
            let recovery = recovery.0.ok()?;
            Some(ObjectRef::new(&recovery.spec.ensemble_ref.name).within(&recovery.namespace()?))
        })
        .watches_stream(watches::objects(client, namespace, ""), |restore: DeserializeGuard<ZkRestore>| {
            let restore = restore.0.ok()?;
            Some(ObjectRef::new(&restore.spec.ensemble_ref.name).within(&restore.namespace()?))
        })
        .watches_stream(
            watches::objects(client, namespace, ""),
            |schedule: DeserializeGuard<ZkBackupSchedule>| {
                let schedule = schedule.0.ok()?;
                Some(ObjectRef::new(&schedule.spec.ensemble_ref.name).within(&schedule.namespace()?))
            },
        )
        .watches_stream(changes::<NetworkPolicy>(client, namespace, ""), move |policy| {
            let mut concerned = ensembles.state();
            concerned.retain(|ensemble| network_policies::concerns(&policy, ensemble.as_ref(), &operator));
            concerned.into_iter().map(|ensemble| ObjectRef::from_obj(ensemble.as_ref()))
        })
        .watches_stream(watches::objects(client, namespace, ""), |user: DeserializeGuard<ZkUser>| {
            let user = user.0.ok()?;
            Some(ObjectRef::new(&user.spec.ensemble_ref.name).within(&user.namespace()?))
        })
        .watches_stream(changes::<Pod>(client, namespace, &ours), ensemble_of)
        .watches_stream(changes::<PersistentVolumeClaim>(client, namespace, &ours), ensemble_of)
}

fn ensemble_of<K: ResourceExt>(object: K) -> Option<ObjectRef<Guarded>> {
    let name = object.labels().get(NAME_LABEL)?;
    Some(ObjectRef::new(name).within(&object.namespace()?))
}
