//! Serves the ZookeeperClusters of pravega's operator, with `--pravega`: each gets a ZkEnsemble of its name.
//!
//! While pravega's servers exist, nothing is written except an event. Their claims are never changed.

mod objects;
mod observe;
mod old_data;
mod status;
#[cfg(test)]
mod tests;
mod translate;

use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use kube::api::{Patch, PatchParams};
use kube::core::DeserializeGuard;
use kube::runtime::controller::Action;
use kube::runtime::events::EventType;
use kube::runtime::reflector::ObjectRef;
use kube::{Api, Client, ResourceExt};
use serde_json::{Value, json};
use zke_api::ZkEnsemble;

use self::objects::{CLAIM_PREFIX, SERVES_LABEL, ZookeeperCluster};
use self::observe::Found;
use crate::error::Error;
use crate::kubernetes::apply::patch_params;
use crate::kubernetes::events::{event, publish};
use crate::model::ensemble::Ensemble;
use crate::model::ownership;
use crate::runtime::driver::{self, Reconciler};
use crate::runtime::{Context, watches};

/// A manager of its own, so that an apply keeps the ensemble's finalizer, and the fields that users have added.
const FIELD_MANAGER: &str = "zke-pravega";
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
    driver::run(Clusters, controllers.collect(), context).await;
}

struct Clusters;

impl Reconciler for Clusters {
    type Kind = ZookeeperCluster;

    async fn reconcile(&self, context: &Context, cluster: &ZookeeperCluster) -> Result<Action, Error> {
        if cluster.metadata.deletion_timestamp.is_some() {
            return Ok(Action::await_change());
        }
        let client = &context.client;
        let (ensemble, bootstrap) = match observe::read(client, cluster).await? {
            Found::OldServers(object) => {
                let note = format!(
                    "zkensemble leaves this cluster alone while {object} exists: see docs/tasks/pravega.md"
                );
                publish(&context.recorder, cluster, vec![event(EventType::Normal, "OldServersExist", note)])
                    .await;
                return Ok(Action::requeue(WHILE_OLD_SERVERS_EXIST));
            }
            Found::Ensemble(ensemble) => {
                let bootstrap = ensemble.spec.bootstrap.clone();
                (Some(*ensemble), Ok(bootstrap))
            }
            Found::OldClaims(ordinals) => (None, translate::bootstrap(cluster, &ordinals)),
            Found::OutdatedClaims => {
                let problem = format!(
                    "nothing is started, because the claims {CLAIM_PREFIX}-{}-N are from an earlier move, and lack what the old \
                     servers have written since then: delete them, so that {}N is imported again",
                    cluster.name_any(),
                    cluster.old_claim_prefix()
                );
                (None, Err(Error::Spec(problem)))
            }
        };
        let translation = translate::spec(cluster);
        let applied = match &ensemble {
            // The user has taken it over. Its status is still reported.
            Some(ensemble) if !ensemble.labels().contains_key(SERVES_LABEL) => Ok(()),
            _ => {
                async {
                    let wanted =
                        objects::ensemble(cluster, translation.accepted()?, bootstrap?, ensemble.as_ref());
                    apply(client, cluster, wanted).await
                }
                .await
            }
        };
        let old_data = old_data::find(client, cluster, ensemble.as_ref()).await?;
        if let Some(message) = &old_data {
            old_data::announce(&context.recorder, cluster, message).await;
        }
        let ensemble = ensemble.map(Ensemble::resolve);
        let next = status::next(
            cluster,
            ensemble.as_ref(),
            &translation.ignored,
            old_data,
            applied.as_ref().err(),
            Timestamp::now(),
        );
        if next != cluster.status {
            let api: Api<ZookeeperCluster> =
                Api::namespaced(client.clone(), &cluster.namespace().unwrap_or_default());
            let written = api
                .patch_status(&cluster.name_any(), &patch_params(), &Patch::Merge(json!({"status": next})))
                .await;
            written.map_err(Error::kubernetes("writing the status"))?;
        }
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

async fn apply(client: &Client, cluster: &ZookeeperCluster, wanted: Value) -> Result<(), Error> {
    let api: Api<ZkEnsemble> = Api::namespaced(client.clone(), &cluster.namespace().unwrap_or_default());
    let applied = api
        .patch(&cluster.name_any(), &PatchParams::apply(FIELD_MANAGER).force(), &Patch::Apply(wanted))
        .await;
    let ensemble = Ensemble::resolve(applied.map_err(Error::kubernetes("applying the ZkEnsemble"))?);
    ownership::apply(client, &ensemble, &objects::admin_service(&ensemble)).await.map(drop)
}
