//! Computes the corrections for the claims that earlier releases created. Pure.

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::ResourceExt;
use serde_json::{Map, Value, json};

use crate::ensemble::claims::{CREATED_FOR_ANNOTATION, created_for, has_outdated_claims};
use crate::ensemble::observe::Observation;
use crate::model::ensemble::Ensemble;
use crate::model::names::INSTANCE_LABEL;
use crate::model::ownership::is_owned;

/// Returns the merge patch for a claim whose owners or labels could lead to its deletion.
///
/// Argo CD deletes objects that have the name of its application in the label `app.kubernetes.io/instance`, have no
/// owner and are not in Git. Claims of earlier releases have this label.
pub fn claim_correction(ensemble: &Ensemble, claim: &PersistentVolumeClaim) -> Option<Value> {
    let mut metadata = Map::new();
    if let Some(owners) = claim_owners(ensemble, claim) {
        metadata.insert("ownerReferences".to_owned(), json!(owners));
    }
    if claim.labels().get(INSTANCE_LABEL) == Some(&ensemble.names.name) {
        metadata.insert("labels".to_owned(), json!({INSTANCE_LABEL: null}));
    }
    if metadata.is_empty() {
        return None;
    }
    metadata.insert("uid".to_owned(), json!(claim.uid()));
    metadata.insert("resourceVersion".to_owned(), json!(claim.resource_version()));
    Some(json!({"metadata": metadata}))
}

/// Returns the owners that a claim should have, if they differ from the present ones. Earlier releases made the
/// ZkEnsemble an owner for `whenDeleted: Delete`. That reference is removed even while the ensemble is suspended.
fn claim_owners(ensemble: &Ensemble, claim: &PersistentVolumeClaim) -> Option<Vec<OwnerReference>> {
    let others = claim.owner_references().iter().filter(|owner| owner.uid != ensemble.uid);
    is_owned(ensemble, Some(claim)).then(|| others.cloned().collect())
}

/// Annotates a claim of an earlier release with the class that its StatefulSet was created for. An upgrade of the
/// operator therefore replaces no member, whatever class the claim has.
pub fn stamp(ensemble: &Ensemble, observation: &Observation, claim: &PersistentVolumeClaim) -> Option<Value> {
    let set = observation
        .stateful_set
        .as_ref()
        .filter(|_| !claim.annotations().contains_key(CREATED_FOR_ANNOTATION))?;
    let mut storage = ensemble.spec.storage.clone();
    if has_outdated_claims(ensemble, set) {
        let template = set.spec.as_ref()?.volume_claim_templates.as_ref()?.first()?;
        storage.storage_class_name.clone_from(&template.spec.as_ref()?.storage_class_name);
    }
    Some(
        json!({"metadata": {"uid": claim.uid(), "annotations": {CREATED_FOR_ANNOTATION: created_for(&storage)}}}),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ensemble_owns_no_claim_even_with_retention_policy_delete() {
        let manifest = "{apiVersion: zkensemble.dev/v1alpha1, kind: ZkEnsemble, metadata: {name: shop, uid: u}, \
                        spec: {replicas: 3, storage: {size: 5Gi, retention: {whenDeleted: Delete}}}}";
        let ensemble = Ensemble::resolve(crate::tests::from_yaml(manifest).unwrap());
        let mut claim = PersistentVolumeClaim::default();
        assert_eq!(claim_owners(&ensemble, &claim), None);
        claim.metadata.owner_references = ensemble.metadata(String::new()).owner_references;
        assert_eq!(claim_owners(&ensemble, &claim), Some(Vec::new()));
    }

    #[test]
    fn no_claim_keeps_the_label_by_which_argo_cd_deletes_it() {
        let manifest = "{apiVersion: zkensemble.dev/v1alpha1, kind: ZkEnsemble, metadata: {name: shop, uid: u}, \
                        spec: {replicas: 3, storage: {size: 5Gi}}}";
        let ensemble = Ensemble::resolve(crate::tests::from_yaml(manifest).unwrap());
        let claim = |instance: &str| {
            let manifest = format!("{{metadata: {{labels: {{{INSTANCE_LABEL}: {instance}}}}}}}");
            crate::tests::from_yaml::<PersistentVolumeClaim>(&manifest).unwrap()
        };
        let patch = claim_correction(&ensemble, &claim("shop")).unwrap();
        assert_eq!(patch["metadata"]["labels"], json!({INSTANCE_LABEL: null}));
        assert_eq!(claim_correction(&ensemble, &claim("set-by-a-person")), None);
    }
}
