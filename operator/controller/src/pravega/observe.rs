//! Finds out who runs a cluster, and whether it has data from pravega's servers.

use std::collections::BTreeSet;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt};
use zke_api::{NAME_LABEL, ZkEnsemble};

use super::objects::{CLAIM_PREFIX, ZookeeperCluster};
use crate::error::Error;
use crate::kubernetes::pages;

pub enum Found<'a> {
    /// The kind and the name of an object of the old servers.
    OldServers(String),
    Ensemble(&'a ZkEnsemble),
    /// Nothing runs, and there are no claims.
    Nothing,
    /// Nothing runs, but there are claims. These are the ordinals of those of the old servers.
    OldClaims(BTreeSet<u64>),
    /// Nothing runs. An earlier move has left claims, and the old servers have run since then.
    OutdatedClaims,
}

pub async fn ensemble(client: &Client, cluster: &ZookeeperCluster) -> Result<Option<ZkEnsemble>, Error> {
    let api = Api::<ZkEnsemble>::namespaced(client.clone(), &cluster.namespace().unwrap_or_default());
    api.get_opt(&cluster.name_any()).await.map_err(Error::kubernetes("reading the ZkEnsemble"))
}

pub async fn read<'a>(
    client: &Client,
    cluster: &ZookeeperCluster,
    ensemble: Option<&'a ZkEnsemble>,
) -> Result<Found<'a>, Error> {
    let (name, namespace) = (cluster.name_any(), cluster.namespace().unwrap_or_default());
    let set = Api::<StatefulSet>::namespaced(client.clone(), &namespace).get_opt(&name).await;
    if set
        .map_err(Error::kubernetes("reading the StatefulSet"))?
        .is_some_and(|set| !set.labels().contains_key(NAME_LABEL))
    {
        return Ok(Found::OldServers(format!("StatefulSet {name}")));
    }
    if let Some(ensemble) = ensemble {
        return Ok(Found::Ensemble(ensemble));
    }
    let old = ListParams::default().labels(&format!("app={name},kind=ZookeeperMember,!{NAME_LABEL}"));
    let pods = pages::list(&Api::<Pod>::namespaced(client.clone(), &namespace), &old, |_| true).await;
    if let Some(pod) = pods.map_err(Error::kubernetes("listing the pods"))?.first() {
        return Ok(Found::OldServers(format!("pod {}", pod.name_any())));
    }
    // A StatefulSet finds its claims by name, so a restored claim may lack the labels.
    let prefixes = [cluster.old_claim_prefix(), format!("{CLAIM_PREFIX}-{name}-")];
    let ordinal = |claim: &PersistentVolumeClaim, prefix: &str| {
        claim.name_any().strip_prefix(prefix)?.parse::<u64>().ok()
    };
    let claims = pages::list(&Api::namespaced(client.clone(), &namespace), &ListParams::default(), |claim| {
        prefixes.iter().any(|prefix| ordinal(claim, prefix).is_some())
    })
    .await
    .map_err(Error::kubernetes("listing the claims"))?;
    let [old, own]: [BTreeSet<_>; 2] =
        prefixes.map(|prefix| claims.iter().filter_map(|claim| ordinal(claim, &prefix)).collect());
    let is_outdated = !old.is_empty() && !own.is_empty() && cluster.last_ran_on_old_servers();
    if claims.is_empty() {
        return Ok(Found::Nothing);
    }
    Ok(if is_outdated { Found::OutdatedClaims } else { Found::OldClaims(old) })
}
