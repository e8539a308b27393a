//! Decides what is deleted with a ZookeeperCluster: the owner of its ensemble, and both retention policies. Pure.
//!
//! A deletion needs a present wish. A withdrawal therefore has its own patch, which no other field can hold up, and
//! which never adds a deletion.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::{Resource, ResourceExt};
use serde_json::{Map, Value, json};
use zke_api::{RetentionPolicy, ZkEnsemble};

use super::objects::{FIELD_MANAGER, ZookeeperCluster, is_served};

/// Annotation or label on a ZookeeperCluster; Solr's operator can set only labels. Without it, nothing is deleted with
/// that object, because uninstalling pravega's chart deletes all of them.
pub const DELETE_KEY: &str = "zkensemble.dev/delete-with-cluster";
/// The entry of `FieldsIgnored` for a label that Solr's operator has left behind.
const LEFTOVER_LABEL: &str =
    "the label zkensemble.dev/delete-with-cluster (it counts only if the SolrCloud has it)";
/// The fields of `storage.retention`.
const POLICIES: [&str; 2] = ["whenDeleted", "whenScaled"];

pub struct Deletion {
    /// The cluster, if the ensemble is deleted with it.
    owner: Option<OwnerReference>,
    /// The wanted value of each of the [`POLICIES`]. `None` if the user sets it on the ZkEnsemble.
    policies: [Option<RetentionPolicy>; 2],
    /// The entries for `FieldsIgnored`.
    pub ignored: Vec<String>,
}

pub fn decide(cluster: &ZookeeperCluster, existing: Option<&ZkEnsemble>) -> Deletion {
    if existing.is_some_and(|ensemble| !is_served(ensemble)) {
        return Deletion { owner: None, policies: [None; 2], ignored: Vec::new() };
    }
    let is_leftover = has_leftover_label(cluster);
    let label = cluster.labels().get(DELETE_KEY).filter(|_| !is_leftover);
    let is_wished = cluster.annotations().get(DELETE_KEY).or(label).is_some_and(|value| value == "true");
    let policies = POLICIES.map(|field| match is_wished {
        true if cluster.has_disposable_data() => Some(RetentionPolicy::Delete),
        false if existing.is_some_and(|ensemble| is_set_by_user(ensemble, field)) => None,
        _ => Some(RetentionPolicy::Retain),
    });
    let mut ignored = Vec::from_iter(is_leftover.then(|| LEFTOVER_LABEL.to_owned()));
    if cluster.has_disposable_data() && !is_wished {
        let field = if cluster.is_ephemeral() { "storageType" } else { "persistence.reclaimPolicy" };
        ignored.push(format!("{field} (claims are kept without the label or annotation {DELETE_KEY})"));
    }
    Deletion { owner: cluster.owner_ref(&()).filter(|_| is_wished), policies, ignored }
}

impl Deletion {
    /// Adds the wished deletions to the manifest of the ZkEnsemble. `Retain` is the default.
    pub fn add_to(&self, manifest: &mut Value) {
        if let Some(owner) = &self.owner {
            manifest["metadata"]["ownerReferences"] = json!([owner]);
        }
        for field in self.fields_with(RetentionPolicy::Delete) {
            manifest["spec"]["storage"]["retention"][field] = json!(RetentionPolicy::Delete);
        }
    }

    /// Returns the merge patch that removes the deletions that are no longer wished. `None` if there are none.
    pub fn withdrawal(&self, ensemble: &ZkEnsemble) -> Option<Value> {
        let present = json!(ensemble.spec.storage.retention);
        let retained: Map<_, _> = self
            .fields_with(RetentionPolicy::Retain)
            .map(|field| (field.to_owned(), json!(RetentionPolicy::Retain)))
            .filter(|(field, policy)| present[field] != *policy)
            .collect();
        let is_cluster = |owner: &OwnerReference| {
            owner.kind == ZookeeperCluster::kind(&()) && owner.name == ensemble.name_any()
        };
        let (withdrawn, kept): (Vec<_>, Vec<_>) =
            ensemble.owner_references().iter().partition(|owner| self.owner.is_none() && is_cluster(owner));
        if withdrawn.is_empty() && retained.is_empty() {
            return None;
        }
        let mut patch =
            json!({"metadata": {"uid": ensemble.uid(), "resourceVersion": ensemble.resource_version()}});
        if !withdrawn.is_empty() {
            patch["metadata"]["ownerReferences"] = json!(kept);
        }
        if !retained.is_empty() {
            patch["spec"]["storage"]["retention"] = json!(retained);
        }
        Some(patch)
    }

    fn fields_with(&self, wanted: RetentionPolicy) -> impl Iterator<Item = &'static str> {
        POLICIES
            .into_iter()
            .zip(self.policies)
            .filter(move |(_, it)| *it == Some(wanted))
            .map(|(field, _)| field)
    }
}

/// Whether the cluster has the label, but its SolrCloud does not. Solr's operator removes a label only from
/// `spec.labels`. The status keeps this finding, because `--cascade=orphan` removes the SolrCloud from the owners.
fn has_leftover_label(cluster: &ZookeeperCluster) -> bool {
    let is_of_solr = cluster.owner_references().iter().any(|owner| owner.kind == "SolrCloud");
    cluster.labels().get(DELETE_KEY).is_some_and(|value| value == "true")
        && cluster.spec["labels"][DELETE_KEY] != "true"
        && (is_of_solr || cluster.lists_as_ignored(LEFTOVER_LABEL))
}

/// Whether only others have set this policy. If its origin is unknown, it counts as ours.
fn is_set_by_user(ensemble: &ZkEnsemble, field: &str) -> bool {
    let pointer = format!("/f:spec/f:storage/f:retention/f:{field}");
    let entries = ensemble.managed_fields().iter();
    let managers: Vec<_> = entries
        .filter(|entry| entry.fields_v1.as_ref().is_some_and(|fields| fields.0.pointer(&pointer).is_some()))
        .map(|entry| entry.manager.as_deref())
        .collect();
    !managers.is_empty() && !managers.contains(&Some(FIELD_MANAGER))
}

#[cfg(test)]
mod tests;
