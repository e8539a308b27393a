//! Changes the size, the attributes and the owners of claims in place, and keeps their volumes.
//!
//! These changes take no member down and need no leader, so they also work when full volumes have stopped the ensemble.

use k8s_openapi::api::core::v1::{PersistentVolume, PersistentVolumeClaim};
use kube::api::Patch;
use kube::{Api, Client, ResourceExt};
use serde_json::{Value, json};
use zke_api::{HISTORY_CONFLICT_ANNOTATION, Quantity, Storage};

use crate::ensemble::claims::{
    capacity, has_history_conflict, may_be_replaced, requested_bytes, threatened_volumes,
};
use crate::ensemble::earlier_releases::{claim_correction, stamp};
use crate::ensemble::observe::Observation;
use crate::error::Error;
use crate::kubernetes::FIELD_MANAGER;
use crate::kubernetes::apply::patch_params;
use crate::kubernetes::finalizers::is_ending;
use crate::model::ensemble::Ensemble;

/// Requests the size and the attributes of the spec for each claim. A refusal for one claim does not delay the others.
pub async fn adjust(client: &Client, ensemble: &Ensemble, observation: &Observation) -> Result<(), Error> {
    let api: Api<PersistentVolumeClaim> = Api::namespaced(client.clone(), &ensemble.names.namespace);
    let storage = &ensemble.spec.storage;
    let mut result = Ok(());
    for claim in adjustable(ensemble, observation) {
        let Some(patch) = stamp(ensemble, observation, claim).or_else(|| adjustment(storage, claim)) else {
            continue;
        };
        let name = claim.name_any();
        let is_adjustment = patch.get("spec").is_some();
        result = result.and(match api.patch(&name, &patch_params(), &Patch::Merge(patch)).await {
            Ok(patched) if is_adjustment && adjustment(storage, &patched).is_some() => Err(Error::Spec(
                "this cluster ignores spec.storage.volumeAttributesClassName: remove the field, or use Kubernetes 1.34 or later".to_owned(),
            )),
            patched => patched.map(drop).map_err(Error::kubernetes(format!("applying spec.storage to PersistentVolumeClaim {name}"))),
        });
    }
    result
}

/// Applies [`lower_request`] to each claim, and returns the message of the first failure. A failure must not stall the
/// ensemble, because Kubernetes before 1.32 refuses every decrease by default.
pub async fn lower_requests(
    client: &Client,
    ensemble: &Ensemble,
    observation: &Observation,
) -> Option<String> {
    let api: Api<PersistentVolumeClaim> = Api::namespaced(client.clone(), &ensemble.names.namespace);
    let mut failure = None;
    for claim in adjustable(ensemble, observation) {
        let Some(patch) = lower_request(&ensemble.spec.storage, claim) else { continue };
        let name = claim.name_any();
        let patched = api.patch(&name, &patch_params(), &Patch::Merge(patch)).await;
        let error = patched.err().map(Error::kubernetes(format!("lowering the request of {name}")));
        failure = failure.or(error.filter(|error| !error.is_transient()));
    }
    failure.as_ref().map(Error::chain)
}

/// Returns the claims that the operator may change.
fn adjustable<'a>(ensemble: &Ensemble, observation: &'a Observation) -> Vec<&'a PersistentVolumeClaim> {
    observation
        .claims_in_use()
        .filter(|claim| ensemble.has_marked(*claim) && !ensemble.spec.suspend)
        .collect()
}

fn adjustment(storage: &Storage, claim: &PersistentVolumeClaim) -> Option<Value> {
    let size = capacity(claim).filter(|_| !may_be_replaced(storage, claim))?.as_u64();
    let mut spec = Value::Null;
    if size.max(requested_bytes(claim)) < storage.size.as_u64() {
        spec["resources"]["requests"]["storage"] = json!(storage.size);
    }
    let attributes = &storage.volume_attributes_class_name;
    if attributes.is_some() && claim.spec.as_ref()?.volume_attributes_class_name != *attributes {
        spec["volumeAttributesClassName"] = json!(attributes);
    }
    (!spec.is_null()).then(|| json!({"metadata": {"uid": claim.uid()}, "spec": spec}))
}

/// Returns the patch that lowers the operator's own request after `storage.size` was lowered. Kubernetes accepts only
/// a request above the size of the volume, so the lowest one is the next whole MiB.
fn lower_request(storage: &Storage, claim: &PersistentVolumeClaim) -> Option<Value> {
    let size = capacity(claim).filter(|_| !may_be_replaced(storage, claim))?.as_u64()?;
    let lowest = if size < storage.size.as_u64()? {
        storage.size.clone()
    } else {
        Quantity(format!("{}Mi", size / (1 << 20) + 1))
    };
    // The version protects a request that somebody else has made since the observation.
    (is_own_request(claim) && lowest.as_u64()? < requested_bytes(claim)?).then(|| {
        json!({
            "metadata": {"resourceVersion": claim.resource_version()},
            "spec": {"resources": {"requests": {"storage": lowest}}},
        })
    })
}

/// Whether the operator has set the requested size, and no other client, such as an autoresizer.
fn is_own_request(claim: &PersistentVolumeClaim) -> bool {
    let managers = claim.managed_fields().iter().filter_map(|entry| {
        entry.fields_v1.as_ref()?.0.pointer("/f:spec/f:resources/f:requests/f:storage")?;
        entry.manager.as_deref()
    });
    managers.eq([FIELD_MANAGER])
}

/// Makes sure that neither the garbage collector nor Argo CD deletes the claims.
pub async fn patch_claim_owners(
    client: &Client,
    ensemble: &Ensemble,
    observation: &Observation,
) -> Result<(), Error> {
    let api: Api<PersistentVolumeClaim> = Api::namespaced(client.clone(), &ensemble.names.namespace);
    let params = patch_params();
    for claim in observation.claims.values() {
        let Some(patch) = claim_correction(ensemble, claim) else { continue };
        let name = claim.name_any();
        match api.patch(&name, &params, &Patch::Merge(patch)).await {
            // The claim changed after it was read, for example because it was bound. The change triggers another
            // reconciliation.
            Err(kube::Error::Api(status)) if status.is_conflict() => {}
            patched => patched
                .map(drop)
                .map_err(Error::kubernetes(format!("removing the owner of PersistentVolumeClaim {name}")))?,
        }
    }
    Ok(())
}

/// Makes a volume outlive its claim.
pub async fn keep_volume(client: &Client, name: &str) -> Result<(), Error> {
    let patch = Patch::Merge(json!({"spec": {"persistentVolumeReclaimPolicy": "Retain"}}));
    let kept = Api::<PersistentVolume>::all(client.clone()).patch(name, &patch_params(), &patch).await;
    kept.map(drop).map_err(Error::kubernetes(format!(
        "setting the reclaim policy of PersistentVolume {name} to Retain"
    )))
}

/// Keeps the [`threatened_volumes`], and notes them for the status. A refusal for one does not delay the others.
pub async fn keep_threatened(
    client: &Client,
    ensemble: &Ensemble,
    observation: &mut Observation,
) -> Result<(), Error> {
    let mut due = threatened_volumes(&observation.claims, observation.replicas().unwrap_or(0));
    due.retain(|(ordinal, name)| {
        !observation.volumes.forbidden.contains(ordinal)
            && !ensemble.status.kept_volumes.iter().any(|kept| kept == name)
    });
    // The deletion of a namespace may reach the claims before the ensemble.
    if due.is_empty() || is_ending(client, &ensemble.names.namespace).await.unwrap_or(false) {
        return Ok(());
    }
    let mut result = Ok(());
    for (_, name) in due {
        let kept = keep_volume(client, name).await;
        result = result.and(kept.map(|()| observation.volumes.kept.push(name.to_owned())));
    }
    result
}

/// Keeps [`HISTORY_CONFLICT_ANNOTATION`] equal to the last answer of each member.
pub async fn mark_conflicts(
    client: &Client,
    ensemble: &Ensemble,
    observation: &Observation,
) -> Result<(), Error> {
    let api: Api<PersistentVolumeClaim> = Api::namespaced(client.clone(), &ensemble.names.namespace);
    for (ordinal, claim) in &observation.claims {
        let conflicts = has_history_conflict(claim, observation.answers.get(ordinal));
        if conflicts != has_history_conflict(claim, None) {
            let annotations = json!({HISTORY_CONFLICT_ANNOTATION: conflicts.then_some("true")});
            let patch = json!({"metadata": {"uid": claim.uid(), "annotations": annotations}});
            let name = claim.name_any();
            let patched = api.patch(&name, &patch_params(), &Patch::Merge(patch)).await;
            patched.map_err(Error::kubernetes(format!("annotating PersistentVolumeClaim {name}")))?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_operators_own_request_is_lowered_and_only_as_far_as_kubernetes_allows() {
        for (size, requested, manager, expected) in [
            ("300Mi", "20Gi", FIELD_MANAGER, Some("301Mi")),
            ("300Mi", "301Mi", FIELD_MANAGER, None),
            ("300Mi", "300Mi", FIELD_MANAGER, None),
            ("400Mi", "20Gi", FIELD_MANAGER, Some("400Mi")),
            ("20Gi", "20Gi", FIELD_MANAGER, None),
            ("300Mi", "20Gi", "autoresizer", None),
            ("400Mi", "20Gi", "autoresizer", None),
            ("30Gi", "20Gi", "autoresizer", Some("30Gi")),
        ] {
            let fields = json!({"f:spec": {"f:resources": {"f:requests": {"f:storage": {}}}}});
            let managers =
                json!([{"manager": manager, "fieldsV1": fields}, {"manager": FIELD_MANAGER, "fieldsV1": {}}]);
            let claim: PersistentVolumeClaim = serde_json::from_value(json!({
                "metadata": {"managedFields": managers},
                "spec": {"resources": {"requests": {"storage": requested}}},
                "status": {"capacity": {"storage": "300Mi"}},
            }))
            .unwrap();
            let storage: Storage = serde_json::from_value(json!({"size": size})).unwrap();
            let patch =
                adjustment(&storage, &claim).or_else(|| lower_request(&storage, &claim)).unwrap_or_default();
            let found = patch["spec"]["resources"]["requests"]["storage"].as_str();
            assert_eq!(found, expected, "{size} {requested} {manager}");
        }
    }
}
