//! Reports that a cluster has the data of a deleted one, where pravega's operator would have started empty.

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt};
use zke_api::{NAME_LABEL, ZkEnsemble};

use super::deletion::DELETE_KEY;
use super::objects::{ZookeeperCluster, is_served};
use crate::error::Error;
use crate::kubernetes::pages;

/// The type of the condition, and the reason of the event.
pub const OLD_DATA: &str = "OldData";

/// Returns the message for a cluster whose ensemble or claims are older than itself.
pub async fn find(
    client: &Client,
    cluster: &ZookeeperCluster,
    ensemble: Option<&ZkEnsemble>,
) -> Result<Option<String>, Error> {
    let served = ensemble.filter(|it| is_served(it) && it.metadata.deletion_timestamp.is_none());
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
