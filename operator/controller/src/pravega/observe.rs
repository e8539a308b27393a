//! Finds out who runs a cluster, and whether it has data from pravega's servers.

use std::collections::BTreeSet;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt};
use zke_api::{NAME_LABEL, ZkEnsemble};

use super::objects::ZookeeperCluster;
use crate::error::Error;
use crate::kubernetes::pages;

pub enum Found {
    /// The kind and the name of an object of the old servers.
    OldServers(String),
    Ensemble(Box<ZkEnsemble>),
    /// Nothing runs. These are the ordinals of the old claims, if there are any.
    OldClaims(BTreeSet<u64>),
}

pub async fn read(client: &Client, cluster: &ZookeeperCluster) -> Result<Found, Error> {
    let (name, namespace) = (cluster.name_any(), cluster.namespace().unwrap_or_default());
    let set = Api::<StatefulSet>::namespaced(client.clone(), &namespace).get_opt(&name).await;
    if set
        .map_err(Error::kubernetes("reading the StatefulSet"))?
        .is_some_and(|set| !set.labels().contains_key(NAME_LABEL))
    {
        return Ok(Found::OldServers(format!("StatefulSet {name}")));
    }
    let ensemble = Api::<ZkEnsemble>::namespaced(client.clone(), &namespace).get_opt(&name).await;
    if let Some(ensemble) = ensemble.map_err(Error::kubernetes("reading the ZkEnsemble"))? {
        return Ok(Found::Ensemble(Box::new(ensemble)));
    }
    let old = ListParams::default().labels(&format!("app={name},kind=ZookeeperMember,!{NAME_LABEL}"));
    let pods = pages::list(&Api::<Pod>::namespaced(client.clone(), &namespace), &old, |_| true).await;
    if let Some(pod) = pods.map_err(Error::kubernetes("listing the pods"))?.first() {
        return Ok(Found::OldServers(format!("pod {}", pod.name_any())));
    }
    // A StatefulSet finds its claims by name, so a restored claim may lack the labels.
    let prefix = cluster.old_claim_prefix();
    let ordinal = |claim: &PersistentVolumeClaim| claim.name_any().strip_prefix(&prefix)?.parse::<u64>().ok();
    let claims = pages::list(&Api::namespaced(client.clone(), &namespace), &ListParams::default(), |claim| {
        ordinal(claim).is_some()
    })
    .await;
    Ok(Found::OldClaims(
        claims.map_err(Error::kubernetes("listing the claims"))?.iter().filter_map(ordinal).collect(),
    ))
}
