//! Reports that a cluster has the data of a deleted one, where pravega's operator would have started empty.

use k8s_openapi::api::core::v1::{ObjectReference, PersistentVolumeClaim};
use kube::api::ListParams;
use kube::runtime::events::{EventType, Recorder};
use kube::{Api, Client, Resource as _, ResourceExt};
use zke_api::{NAME_LABEL, ZkEnsemble};

use super::objects::{DELETE_KEY, SERVES_LABEL, ZookeeperCluster};
use crate::error::Error;
use crate::kubernetes::events::{event, publish_at};
use crate::kubernetes::pages;

/// The type of the condition, and the reason of the event.
pub const OLD_DATA: &str = "OldData";

/// Returns the message for a cluster whose ensemble or claims are older than itself.
pub async fn find(
    client: &Client,
    cluster: &ZookeeperCluster,
    ensemble: Option<&ZkEnsemble>,
) -> Result<Option<String>, Error> {
    let served = ensemble
        .filter(|it| it.labels().contains_key(SERVES_LABEL) && it.metadata.deletion_timestamp.is_none());
    let Some(ensemble) = served.filter(|_| cluster.has_disposable_data()) else { return Ok(None) };
    let (name, namespace) = (cluster.name_any(), cluster.namespace().unwrap_or_default());
    let selector = format!("{NAME_LABEL}={name}");
    let api = Api::<PersistentVolumeClaim>::namespaced(client.clone(), &namespace);
    let claims = pages::list(&api, &ListParams::default().labels(&selector), |claim| {
        claim.metadata.deletion_timestamp.is_none()
    })
    .await;
    let claims = claims.map_err(Error::kubernetes("listing the claims"))?;
    let oldest =
        claims.iter().filter_map(ResourceExt::creation_timestamp).chain(ensemble.creation_timestamp()).min();
    Ok(oldest.filter(|oldest| Some(oldest) < cluster.metadata.creation_timestamp.as_ref()).map(|_| {
        format!(
            "this cluster has the old data of a deleted one, such as Solr's collections and security.json. To discard it, delete \
             the SolrCloud or this ZookeeperCluster, run `kubectl -n {namespace} delete --ignore-not-found zke {name}` and \
             `kubectl -n {namespace} delete pvc -l {selector}`, and install it again. With the label {DELETE_KEY}=true, \
             the data is deleted with its cluster"
        )
    }))
}

/// Publishes the message once for the cluster, and for its owners: the users of a SolrCloud look only at that.
pub async fn announce(recorder: &Recorder, cluster: &ZookeeperCluster, message: &str) {
    let mut conditions = cluster.status["conditions"].as_array().into_iter().flatten();
    if conditions.any(|it| it["type"] == OLD_DATA && it["status"] == "True") {
        return;
    }
    let owners = cluster.owner_references().iter().cloned().map(|owner| ObjectReference {
        api_version: Some(owner.api_version),
        kind: Some(owner.kind),
        name: Some(owner.name),
        uid: Some(owner.uid),
        namespace: cluster.namespace(),
        ..ObjectReference::default()
    });
    for object in Vec::from_iter(owners.chain([cluster.object_ref(&())])) {
        publish_at(recorder, &object, vec![event(EventType::Warning, OLD_DATA, message.to_owned())]).await;
    }
}
