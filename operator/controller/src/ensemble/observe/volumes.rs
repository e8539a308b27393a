//! Reads the objects outside of the namespace that a replacement depends on: volumes, nodes and the storage class.
//!
//! They are read only for members that do not answer or may be replaced. An operator with `watchNamespaces` may not
//! read them. A failed call never makes a node look lost.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::join_all;
use k8s_openapi::api::core::v1::{Node, PersistentVolume, PersistentVolumeClaim};
use k8s_openapi::api::storage::v1::StorageClass;
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt};
use zke_plan::NodeState;

use crate::ensemble::claims::{is_provisioned, may_be_replaced, volume_name};
use crate::ensemble::observe::Observation;
use crate::model::ensemble::Ensemble;

const HOSTNAME_LABEL: &str = "kubernetes.io/hostname";
const OUT_OF_SERVICE_TAINT: &str = "node.kubernetes.io/out-of-service";
/// Annotation on a claim: the node that the scheduler has selected for its volume.
const SELECTED_NODE_ANNOTATION: &str = "volume.kubernetes.io/selected-node";

#[derive(Debug, Default)]
pub struct Volumes {
    /// The state of each node that is not Ready and whose member does not answer.
    pub nodes: BTreeMap<u32, NodeState>,
    /// The members whose volume the operator may not read.
    pub forbidden: BTreeSet<u32>,
    pub class_missing: bool,
    /// The volumes in `status.keptVolumes` that were deleted.
    pub deleted: BTreeSet<String>,
    /// The volumes that this round has kept, because their claims are marked for deletion.
    pub kept: Vec<String>,
}

/// The key by which a node is looked up.
#[derive(Debug, PartialEq, Eq)]
enum NodeKey<'a> {
    Name(&'a str),
    Hostname(&'a str),
}

impl Volumes {
    pub async fn read(client: &Client, ensemble: &Ensemble, observation: &Observation) -> Self {
        let (api, storage) = (&Api::<PersistentVolume>::all(client.clone()), &ensemble.spec.storage);
        let is_silent = |ordinal: &u32| {
            Some(*ordinal) < observation.replicas() && !observation.answers.contains_key(ordinal)
        };
        let claims = observation
            .claims
            .iter()
            .filter(|(ordinal, claim)| is_silent(ordinal) || may_be_replaced(storage, claim));
        let members = claims.clone().map(|(ordinal, claim)| async move {
            let volume = api.get(volume_name(claim)?).await;
            let node = match &volume {
                Ok(volume) if is_silent(ordinal) => {
                    let of_pod =
                        observation.pods.get(ordinal).and_then(|pod| pod.spec.as_ref()?.node_name.as_deref());
                    read_node(client, bound_node(volume, claim), of_pod).await
                }
                _ => None,
            };
            Some((*ordinal, node, matches!(volume, Err(kube::Error::Api(status)) if status.code == 403)))
        });
        let deleted = ensemble.status.kept_volumes.iter().map(|name| async move {
            matches!(api.get_metadata_opt(name).await, Ok(None)).then(|| name.clone())
        });
        let has_static_volume = |class: &String| {
            let mut bound = observation
                .claims
                .values()
                .filter(|claim| volume_name(claim).is_some() && !is_provisioned(claim));
            bound.any(|claim| {
                claim.spec.as_ref().is_some_and(|spec| spec.storage_class_name.as_ref() == Some(class))
            })
        };
        // Volumes that were created by hand may have a class without a StorageClass object.
        let needed_class = storage
            .storage_class_name
            .as_ref()
            .filter(|class| !class.is_empty() && claims.count() > 0 && !has_static_volume(class));
        let class_missing = match needed_class {
            Some(class) => {
                matches!(Api::<StorageClass>::all(client.clone()).get_metadata_opt(class).await, Ok(None))
            }
            None => false,
        };
        let (members, deleted) = tokio::join!(join_all(members), join_all(deleted));
        let members = members.iter().flatten();
        Self {
            nodes: members.clone().filter_map(|(ordinal, node, _)| Some((*ordinal, (*node)?))).collect(),
            forbidden: members
                .filter_map(|(ordinal, _, is_forbidden)| is_forbidden.then_some(*ordinal))
                .collect(),
            class_missing,
            deleted: deleted.into_iter().flatten().collect(),
            kept: Vec::new(),
        }
    }
}

async fn read_node(
    client: &Client,
    of_volume: Option<NodeKey<'_>>,
    of_pod: Option<&str>,
) -> Option<NodeState> {
    let is_bound = of_volume.is_some();
    let params = match of_pod.map(NodeKey::Name).or(of_volume)? {
        NodeKey::Name(name) => ListParams::default().fields(&format!("metadata.name={name}")),
        NodeKey::Hostname(name) => ListParams::default().labels(&format!("{HOSTNAME_LABEL}={name}")),
    };
    let nodes = Api::<Node>::all(client.clone()).list(&params).await.ok()?;
    // Kubernetes moves a pod whose volume is not bound to the lost node.
    state(nodes.items.first()).filter(|state| is_bound || *state != NodeState::Gone)
}

/// Returns the only node on which a volume can be used. `None` also for the volume of a zone, which outlives its nodes.
fn bound_node<'a>(volume: &'a PersistentVolume, claim: &PersistentVolumeClaim) -> Option<NodeKey<'a>> {
    let required = volume.spec.as_ref()?.node_affinity.as_ref()?.required.as_ref()?;
    let [term] = required.node_selector_terms.as_slice() else { return None };
    let rules = term.match_expressions.iter().chain(&term.match_fields).flatten();
    rules.filter(|rule| rule.operator == "In").find_map(|rule| {
        match (rule.key.as_str(), rule.values.as_deref()?) {
            (HOSTNAME_LABEL, [name]) => Some(NodeKey::Hostname(name)),
            ("metadata.name", [name]) => Some(NodeKey::Name(name)),
            // Drivers for local disks have labels of their own, with the name of the node.
            (_, [name]) if claim.annotations().get(SELECTED_NODE_ANNOTATION) == Some(name) => {
                Some(NodeKey::Name(name))
            }
            _ => None,
        }
    })
}

/// Returns the state of a node. `None` if the node is Ready.
fn state(node: Option<&Node>) -> Option<NodeState> {
    let Some(Node { spec, status, .. }) = node else { return Some(NodeState::Gone) };
    let spec = spec.as_ref()?;
    if spec.taints.iter().flatten().any(|taint| taint.key == OUT_OF_SERVICE_TAINT) {
        return Some(NodeState::Gone);
    }
    let conditions = status.as_ref()?.conditions.as_ref()?;
    conditions.iter().find(|condition| condition.type_ == "Ready" && condition.status != "True")?;
    Some(if spec.unschedulable == Some(true) { NodeState::Cordoned } else { NodeState::NotReady })
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn the_volume_of_a_zone_is_bound_to_no_node() {
        let claim =
            from_value(json!({"metadata": {"annotations": {SELECTED_NODE_ANNOTATION: "rack-7"}}})).unwrap();
        for (key, values, expected) in [
            (HOSTNAME_LABEL, json!(["host"]), Some(NodeKey::Hostname("host"))),
            (HOSTNAME_LABEL, json!(["host", "mirror"]), None),
            ("topology.topolvm.io/node", json!(["rack-7"]), Some(NodeKey::Name("rack-7"))),
            ("topology.kubernetes.io/zone", json!(["west"]), None),
        ] {
            let terms = json!([{"matchExpressions": [{"key": key, "operator": "In", "values": values}]}]);
            let volume =
                from_value(json!({"spec": {"nodeAffinity": {"required": {"nodeSelectorTerms": terms}}}}))
                    .unwrap();
            assert_eq!(bound_node(&volume, &claim), expected, "{key} {values}");
        }
    }

    #[test]
    fn a_node_counts_as_gone_only_if_deleted_or_tainted_out_of_service() {
        assert_eq!(state(None), Some(NodeState::Gone));
        for (spec, ready, expected) in [
            (json!({"unschedulable": true}), "True", None),
            (json!({"unschedulable": true}), "Unknown", Some(NodeState::Cordoned)),
            (json!({}), "False", Some(NodeState::NotReady)),
            (
                json!({"taints": [{"key": OUT_OF_SERVICE_TAINT, "effect": "NoExecute"}]}),
                "Unknown",
                Some(NodeState::Gone),
            ),
        ] {
            let node = json!({"spec": spec, "status": {"conditions": [{"type": "Ready", "status": ready}]}});
            assert_eq!(state(Some(&from_value(node).unwrap())), expected, "{spec} {ready}");
        }
    }
}
