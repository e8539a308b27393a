//! Gives the name of each old pod the address of the new members' Service. Many connection strings list these names,
//! and Curator adopts them by itself.
//!
//! CoreDNS reads EndpointSlices, and kube-dns reads Endpoints. Kubernetes leaves the Endpoints of a Service alone only
//! if it has no selector.

use std::ops::ControlFlow::{Break, Continue};

use anyhow::Result;
use k8s_openapi::api::core::v1::{Endpoints, Service};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::api::DynamicObject;
use serde_json::{Value, from_value, json};
use zke_admin::follow::FollowAnswer;

use crate::exit::Exit;
use crate::operate::PollResult;
use crate::reach::CLIENT_PORT;
use crate::reach::cluster::{Effect, Managed, name_of};

const SERVICE_LABEL: &str = "kubernetes.io/service-name";
const MANAGER_LABEL: &str = "endpointslice.kubernetes.io/managed-by";

/// Writes the records for the names of `pods` under the `headless` Service.
pub async fn point(
    managed: &Managed,
    headless: &Value,
    pods: &[String],
    address: &str,
    effect: Effect,
) -> Result<()> {
    let (cluster, name) = (&managed.cluster, name_of(headless));
    let labelled = |object| {
        let mut object: DynamicObject = from_value(object)?;
        managed.inherited().add_to(&mut object.metadata);
        anyhow::Ok(json!(object))
    };
    cluster.apply::<EndpointSlice>(&labelled(slice(headless, pods, address))?, effect).await?;
    cluster.patch::<Service>(name, json!({"spec": {"selector": null}}), effect).await?;
    let endpoints = labelled(endpoints(name, pods, address))?;
    // An apply would conflict with the fields that Kubernetes has written.
    match cluster.patch::<Endpoints>(name, endpoints.clone(), effect).await {
        Err(error) if Exit::of(&error) == Exit::NotFound => {
            cluster.apply::<Endpoints>(&endpoints, effect).await?
        }
        patched => patched?,
    }
    // Kubernetes neither updates nor deletes its slices from now on, and they may still list an old pod.
    let outdated = format!("{SERVICE_LABEL}={name},{MANAGER_LABEL}=endpointslice-controller.k8s.io");
    for slice in cluster.list::<EndpointSlice>(&outdated).await? {
        cluster.delete_existing::<EndpointSlice>(name_of(&slice), effect).await?;
    }
    Ok(())
}

/// Waits until a member resolves the followed hosts under these Services to `address`, and to no other.
pub fn are_resolved(state: &FollowAnswer, services: &[String], address: &str) -> PollResult<()> {
    let is_moved = |host: &str| services.iter().any(|service| host.split('.').nth(1) == Some(service));
    let wrong = state.addresses.iter().find(|(host, found)| {
        is_moved(host) && (found.is_empty() || found.iter().any(|one| address.parse() != Ok(*one)))
    });
    Ok(wrong
        .map_or(Break(()), |(host, _)| Continue(format!("waiting until DNS resolves {host} to {address}"))))
}

fn slice(headless: &Value, pods: &[String], address: &str) -> Value {
    let name = name_of(headless);
    json!({
        "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice",
        "metadata": {
            "name": format!("{name}-take-over"),
            "labels": {SERVICE_LABEL: name, MANAGER_LABEL: "zkensemble.dev"},
            "ownerReferences": [{"apiVersion": "v1", "kind": "Service", "name": name, "uid": headless["metadata"]["uid"]}],
        },
        "addressType": if address.contains(':') { "IPv6" } else { "IPv4" },
        "endpoints": Vec::from_iter(pods.iter().map(|pod| json!({"hostname": pod, "addresses": [address], "conditions": {"ready": true}}))),
        "ports": [{"name": "client", "port": CLIENT_PORT}],
    })
}

fn endpoints(name: &str, pods: &[String], address: &str) -> Value {
    let named = |pod| json!({"hostname": pod, "ip": address});
    json!({
        "apiVersion": "v1", "kind": "Endpoints",
        "metadata": {"name": name, "labels": {"endpointslice.kubernetes.io/skip-mirror": "true"}},
        "subsets": [{"addresses": Vec::from_iter(pods.iter().map(named)), "ports": [{"name": "client", "port": CLIENT_PORT}]}],
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_moved_name_must_have_only_the_new_address() {
        let is_resolved = |found: Value| {
            let state = from_value(json!({"addresses": {"zk-0.all.shop": found, "zk-1.other": []}})).unwrap();
            are_resolved(&state, &["all".to_owned()], "10.0.0.1").unwrap().is_break()
        };
        assert_eq!(
            [json!([]), json!(["10.0.0.1", "10.0.0.2"]), json!(["10.0.0.1"])].map(is_resolved),
            [false, false, true]
        );
    }
}
