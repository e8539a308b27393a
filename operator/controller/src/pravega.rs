//! Serves the ZookeeperClusters of pravega's operator, with `--pravega`: each gets a ZkEnsemble of its name.
//!
//! While pravega's servers exist, nothing is created. Their claims are never changed. A withdrawn deletion is applied
//! first, in every state.

mod deletion;
mod objects;
mod observe;
mod old_data;
mod status;
#[cfg(test)]
mod tests;
mod translate;
mod volumes;
mod warnings;

use std::sync::Arc;
use std::time::{Duration, Instant};

use jiff::Timestamp;
use kube::api::{Patch, PatchParams};
use kube::core::DeserializeGuard;
use kube::runtime::controller::Action;
use kube::runtime::events::EventType;
use kube::runtime::reflector::ObjectRef;
use kube::{Api, Client, ResourceExt};
use serde_json::{Value, json};
use zke_api::ZkEnsemble;

use self::deletion::Deletion;
use self::objects::{CLAIM_PREFIX, FIELD_MANAGER, SERVES_LABEL, ZookeeperCluster, is_served};
use self::observe::Found;
use crate::error::Error;
use crate::kubernetes::apply::patch_params;
use crate::kubernetes::events::{event, publish};
use crate::model::ensemble::Ensemble;
use crate::model::ownership;
use crate::runtime::driver::{self, Reconciler};
use crate::runtime::per_object::PerObject;
use crate::runtime::{Context, watches};

/// The pause after a write was refused because the ZkEnsemble had changed since it was read.
const AFTER_CONFLICT: Duration = Duration::from_secs(1);
/// The pause between checks for the end of the old servers. Clients wait from then on.
const WHILE_OLD_SERVERS_EXIST: Duration = Duration::from_secs(5);
/// The pause after which a deleted Service is created again.
const IDLE: Duration = Duration::from_secs(300);

/// Reconciles the clusters of these namespaces until the future is dropped. A single `None` means all namespaces.
pub async fn watch(namespaces: &[Option<&str>], context: &Arc<Context>) {
    let controllers = namespaces.iter().map(|namespace| {
        let ensembles = watches::changes::<ZkEnsemble>(&context.watches, *namespace, SERVES_LABEL);
        watches::controller::<DeserializeGuard<ZookeeperCluster>>(&context.watches, *namespace)
            .watches_stream(ensembles, |ensemble| {
                Some(ObjectRef::new(&ensemble.name_any()).within(&ensemble.namespace()?))
            })
    });
    driver::run(Clusters::default(), controllers.collect(), context).await;
}

#[derive(Default)]
struct Clusters {
    warnings: PerObject<warnings::Sent>,
}

impl Reconciler for Clusters {
    type Kind = ZookeeperCluster;

    async fn reconcile(&self, context: &Context, cluster: &ZookeeperCluster) -> Result<Action, Error> {
        let client = &context.client;
        let mut ensemble = observe::ensemble(client, cluster).await?;
        let deletion = deletion::decide(cluster, ensemble.as_ref());
        let withdrawn = withdraw(client, &deletion, ensemble.as_mut()).await;
        if cluster.metadata.deletion_timestamp.is_some() {
            return withdrawn.map(|()| Action::await_change());
        }
        let found = observe::read(client, cluster, ensemble.as_ref()).await?;
        let bootstrap = match &found {
            Found::Nothing => Ok(None),
            Found::OldServers(object) => {
                let note = format!(
                    "zkensemble leaves this cluster alone while {object} exists: see docs/tasks/pravega.md"
                );
                publish(&context.recorder, cluster, vec![event(EventType::Normal, "OldServersExist", note)])
                    .await;
                return withdrawn.map(|()| Action::requeue(WHILE_OLD_SERVERS_EXIST));
            }
            Found::Ensemble(ensemble) => Ok(ensemble.spec.bootstrap.clone()),
            Found::OldClaims(ordinals) => translate::bootstrap(cluster, ordinals),
            Found::OutdatedClaims => Err(Error::Spec(format!(
                "nothing is started, because the claims {CLAIM_PREFIX}-{}-N are from an earlier move, and lack what the old \
                 servers have written since then: delete them, so that {}N is imported again",
                cluster.name_any(),
                cluster.old_claim_prefix()
            ))),
        };
        let served = ensemble.as_ref().filter(|it| is_served(it));
        let mut translation = translate::spec(cluster, served, &found);
        let applied = async {
            withdrawn?;
            if ensemble.is_some() && served.is_none() {
                // The user has taken it over. Its status is still reported.
                return Ok(());
            }
            let mut wanted = objects::ensemble(cluster, translation.accepted()?, bootstrap?, served);
            deletion.add_to(&mut wanted);
            apply(client, cluster, wanted).await
        };
        let applied = applied.await;
        if matches!(&applied, Err(error @ Error::Kubernetes { .. }) if error.is_transient()) {
            return Ok(Action::requeue(AFTER_CONFLICT));
        }
        translation.ignored.extend(deletion.ignored);
        self.report(context, cluster, ensemble, &translation, applied.as_ref().err()).await?;
        applied.map(|()| Action::requeue(IDLE))
    }

    fn log_failure(name: &str, error: &Error) {
        tracing::warn!(
            zookeeper_cluster = name,
            error = error.chain(),
            "the reconciliation failed; retrying later"
        );
    }
}

impl Clusters {
    /// Sends the warnings, and writes the status.
    async fn report(
        &self,
        context: &Context,
        cluster: &ZookeeperCluster,
        ensemble: Option<ZkEnsemble>,
        translation: &translate::Translation,
        error: Option<&Error>,
    ) -> Result<(), Error> {
        let old_data = old_data::find(&context.client, cluster, ensemble.as_ref()).await?;
        let ensemble = ensemble.map(Ensemble::resolve);
        let mut present = warnings::of_refusals(error, &translation.refused, ensemble.as_ref());
        present.extend(warnings::of_old_data(cluster, old_data.as_deref()));
        let uid = cluster.uid().unwrap_or_default();
        for warning in self.warnings.of(&uid, |sent| sent.due(present, Instant::now())) {
            warnings::send(&context.recorder, cluster, &warning).await;
        }
        let next =
            status::next(cluster, ensemble.as_ref(), &translation.ignored, old_data, error, Timestamp::now());
        if next == cluster.status {
            return Ok(());
        }
        let api: Api<ZookeeperCluster> =
            Api::namespaced(context.client.clone(), &cluster.namespace().unwrap_or_default());
        let patch = Patch::Merge(json!({"status": next}));
        let written = api.patch_status(&cluster.name_any(), &patch_params(), &patch).await;
        written.map(drop).map_err(Error::kubernetes("writing the status"))
    }
}

/// Removes the deletions that are no longer wished, and updates `ensemble`.
async fn withdraw(
    client: &Client,
    deletion: &Deletion,
    ensemble: Option<&mut ZkEnsemble>,
) -> Result<(), Error> {
    let Some(ensemble) = ensemble else { return Ok(()) };
    let Some(patch) = deletion.withdrawal(ensemble) else { return Ok(()) };
    let api: Api<ZkEnsemble> = Api::namespaced(client.clone(), &ensemble.namespace().unwrap_or_default());
    let params = PatchParams { field_manager: Some(FIELD_MANAGER.to_owned()), ..PatchParams::default() };
    let patched = api.patch(&ensemble.name_any(), &params, &Patch::Merge(patch)).await;
    *ensemble =
        patched.map_err(Error::kubernetes("withdrawing the deletion of the ZkEnsemble or its claims"))?;
    Ok(())
}

async fn apply(client: &Client, cluster: &ZookeeperCluster, wanted: Value) -> Result<(), Error> {
    let api: Api<ZkEnsemble> = Api::namespaced(client.clone(), &cluster.namespace().unwrap_or_default());
    let applied = api
        .patch(&cluster.name_any(), &PatchParams::apply(FIELD_MANAGER).force(), &Patch::Apply(wanted))
        .await;
    let ensemble = Ensemble::resolve(applied.map_err(Error::kubernetes("applying the ZkEnsemble"))?);
    ownership::apply(client, &ensemble, &objects::admin_service(&ensemble)).await.map(drop)
}
