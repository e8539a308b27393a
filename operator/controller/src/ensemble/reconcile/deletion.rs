//! Completes the deletion of a ZkEnsemble. It calls only the API server, and never a member.

use std::time::Duration;

use jiff::Timestamp;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::api::{ListParams, Patch};
use kube::runtime::controller::Action;
use kube::{Api, Client, ResourceExt};
use serde_json::{Value, json};
use zke_api::{ENSEMBLE_ID_ANNOTATION, INITIALIZED_ANNOTATION, NAME_LABEL, ZkEnsemble};

use crate::ensemble::claims::is_from_template;
use crate::error::Error;
use crate::kubernetes::apply::patch_params;
use crate::model::ensemble::Ensemble;
use crate::model::ownership::Ownership;
use crate::model::when_deleted;

/// The longest wait for missing claims. A StatefulSet creates them within seconds, or never if a quota refuses them.
const CLAIMS_WAIT_MAX: Duration = Duration::from_secs(10);
/// The pause during that wait. A watch reports a new claim, but not the end of the wait.
const WHILE_CLAIMS_ARE_MISSING: Duration = Duration::from_secs(1);

/// Makes the ensemble an owner of its claims if the spec asks for their deletion, and removes the finalizer.
pub async fn finalize(client: &Client, object: &ZkEnsemble) -> Result<Action, Error> {
    let policy = object.spec.storage.retention.when_deleted;
    if let Some(owner) = when_deleted::due_owner(client, object, policy).await? {
        let ensemble = Ensemble::resolve(object.clone());
        let sets: Api<StatefulSet> = Api::namespaced(client.clone(), &ensemble.names.namespace);
        let set = sets.get_opt(&ensemble.names.stateful_set()).await;
        let set = set.map_err(Error::kubernetes("reading the StatefulSet"))?;
        let replicas = set.and_then(|set| set.spec?.replicas).unwrap_or(0).unsigned_abs();
        let api: Api<PersistentVolumeClaim> = Api::namespaced(client.clone(), &ensemble.names.namespace);
        let named = ListParams::default().labels(&format!("{NAME_LABEL}={}", ensemble.names.name));
        let mut claims = api.list(&named).await.map_err(Error::kubernetes("listing the claims"))?.items;
        let deleted =
            object.metadata.deletion_timestamp.as_ref().map_or(Timestamp::UNIX_EPOCH, |time| time.0);
        let waited = Timestamp::now().duration_since(deleted).unsigned_abs();
        if awaits_claims(&ensemble, replicas, &claims, waited) {
            return Ok(Action::requeue(WHILE_CLAIMS_ARE_MISSING));
        }
        claims.retain(|claim| is_own(&ensemble, claim));
        for claim in &claims {
            let Some(patch) = with_owner(claim, &owner) else { continue };
            let name = claim.name_any();
            let patched = api.patch(&name, &patch_params(), &Patch::Merge(patch)).await;
            patched
                .map_err(Error::kubernetes(format!("setting the owner of PersistentVolumeClaim {name}")))?;
            tracing::info!(claim = name, "the claim will be deleted with its ensemble");
        }
    }
    when_deleted::release(client, object).await.map(|_| Action::await_change())
}

/// Whether a StatefulSet with these replicas may still create a claim, which would get no owner.
fn awaits_claims(
    ensemble: &Ensemble,
    replicas: u32,
    claims: &[PersistentVolumeClaim],
    waited: Duration,
) -> bool {
    let exists = |ordinal: u32| claims.iter().any(|claim| claim.name_any() == ensemble.names.claim(ordinal));
    waited < CLAIMS_WAIT_MAX && !(0..replicas).all(exists)
}

/// Returns the merge patch that adds the owner. `None` if the claim has it.
fn with_owner(claim: &PersistentVolumeClaim, owner: &OwnerReference) -> Option<Value> {
    let known = claim.owner_references();
    if known.iter().any(|known| known.uid == owner.uid) {
        return None;
    }
    let owners: Vec<_> = known.iter().chain([owner]).collect();
    Some(json!({"metadata": {
        "uid": claim.uid(),
        "resourceVersion": claim.resource_version(),
        "ownerReferences": owners,
    }}))
}

/// Whether this is the claim of a member. A claim with the data of an earlier ensemble is not, unless this ensemble has
/// continued with that data. An unmarked claim may hold such data too, if no StatefulSet has created it or its volume
/// existed before.
fn is_own(ensemble: &Ensemble, claim: &PersistentVolumeClaim) -> bool {
    let has = |mark: &str| claim.annotations().contains_key(mark);
    let is_new = is_from_template(claim) && !has(ENSEMBLE_ID_ANNOTATION) && !has(INITIALIZED_ANNOTATION);
    ensemble.names.claim_ordinal(&claim.name_any()).is_some()
        && ensemble.ownership(&claim.metadata, None) == Ownership::Ours
        && (ensemble.has_marked(claim) || is_new)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ensemble::claims::CREATED_FOR_ANNOTATION;

    fn ensemble() -> Ensemble {
        let manifest = "{apiVersion: zkensemble.dev/v1alpha1, kind: ZkEnsemble, metadata: {name: shop, uid: u}, \
                        spec: {replicas: 3, storage: {size: 5Gi, retention: {whenDeleted: Delete}}}}";
        Ensemble::resolve(crate::tests::from_yaml(manifest).unwrap())
    }

    #[test]
    fn the_deletion_waits_a_limited_time_for_claims_that_are_not_created_yet() {
        let ensemble = ensemble();
        let claims = [0, 2].map(|ordinal| PersistentVolumeClaim {
            metadata: ensemble.metadata(ensemble.names.claim(ordinal)),
            ..PersistentVolumeClaim::default()
        });
        assert!(!awaits_claims(&ensemble, 1, &claims, Duration::ZERO));
        assert!(awaits_claims(&ensemble, 2, &claims, Duration::ZERO));
        assert!(!awaits_claims(&ensemble, 2, &claims, CLAIMS_WAIT_MAX));
    }

    #[test]
    fn a_claim_of_an_earlier_ensemble_is_not_deleted_with_an_ensemble_that_never_used_it() {
        let mut ensemble = ensemble();
        let mut claim = PersistentVolumeClaim::default();
        claim.metadata.name = Some(ensemble.names.claim(0));
        claim.spec = Some(crate::tests::from_yaml("{storageClassName: fast}").unwrap());
        assert!(!is_own(&ensemble, &claim), "it does not have the labels");
        claim.metadata.labels = Some(ensemble.names.labels());
        assert!(!is_own(&ensemble, &claim), "a user has created it, perhaps from a snapshot");
        claim.annotations_mut().insert(CREATED_FOR_ANNOTATION.to_owned(), "/5Gi/".to_owned());
        assert!(is_own(&ensemble, &claim));
        claim.spec = Some(crate::tests::from_yaml("{storageClassName: fast, volumeName: v}").unwrap());
        assert!(!is_own(&ensemble, &claim), "its volume existed before, and may hold data");
        claim
            .annotations_mut()
            .insert("volume.kubernetes.io/storage-provisioner".to_owned(), "csi".to_owned());
        assert!(is_own(&ensemble, &claim));
        claim.annotations_mut().insert(INITIALIZED_ANNOTATION.to_owned(), "true".to_owned());
        assert!(!is_own(&ensemble, &claim), "a user has removed only the id of the earlier ensemble");
        claim.annotations_mut().insert(ENSEMBLE_ID_ANNOTATION.to_owned(), "earlier".to_owned());
        assert!(!is_own(&ensemble, &claim));
        ensemble.status.ensemble_id = Some("earlier".to_owned());
        assert!(is_own(&ensemble, &claim));
        claim.metadata.name = Some("copy".to_owned());
        assert!(!is_own(&ensemble, &claim));
    }
}
