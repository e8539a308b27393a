//! Finds the pods of clients, as far as the user may list pods. A failure only leaves a pod unknown.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use futures::{StreamExt as _, stream};
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;

use super::Target;

/// The time for which a name is used again. Each search makes the API server examine all pods.
const KEPT_FOR: Duration = Duration::from_secs(30);
const SEARCHES_AT_ONCE: usize = 8;

/// The names of the pods at some addresses, as `namespace/name`.
#[derive(Default)]
pub struct PodNames(BTreeMap<String, (Instant, Option<String>)>);

impl PodNames {
    pub async fn update(&mut self, target: &Target<'_>, addresses: impl Iterator<Item = &String>) {
        self.0.retain(|_, (found, _)| found.elapsed() < KEPT_FOR);
        let new =
            addresses.filter(|address| address.parse::<IpAddr>().is_ok() && !self.0.contains_key(*address));
        let searches = stream::iter(new).map(async |address| {
            let pods = search(target, &format!("status.podIP={address}")).await;
            let name =
                pods.first().map(|pod| format!("{}/{}", pod.namespace().unwrap_or_default(), pod.name_any()));
            (address.clone(), (Instant::now(), name))
        });
        let found: Vec<_> = searches.buffer_unordered(SEARCHES_AT_ONCE).collect().await;
        self.0.extend(found);
    }

    pub fn get(&self, address: &str) -> Option<String> {
        self.0.get(address)?.1.clone()
    }
}

/// Returns the addresses of the pods with this name, which may begin with `namespace/`.
pub async fn addresses_of(target: &Target<'_>, name: &str) -> Vec<String> {
    let fields = match name.split_once('/') {
        Some((namespace, name)) => format!("metadata.namespace={namespace},metadata.name={name}"),
        None => format!("metadata.name={name}"),
    };
    let addresses = search(target, &fields).await.into_iter().filter_map(|pod| pod.status?.pod_ips);
    addresses.flatten().map(|address| address.ip).collect()
}

/// Leaves out the pods whose address may belong to others: those that have ended, and those in the network of their node.
async fn search(target: &Target<'_>, fields: &str) -> Vec<Pod> {
    let Some(cluster) = target.deployment.cluster() else {
        return Vec::new();
    };
    let fields = format!("{fields},status.phase!=Succeeded,status.phase!=Failed");
    let mut pods = cluster.search_pods(&fields).await.unwrap_or_default();
    pods.retain(|pod| pod.spec.as_ref().is_some_and(|spec| spec.host_network != Some(true)));
    pods
}
