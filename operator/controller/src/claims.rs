//! Compares the claims of members with `spec.storage`, and changes their size and attributes in place.
//!
//! These changes take no member down and need no leader, so they also work when full volumes have stopped the ensemble.

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::api::{ObjectMeta, Patch};
use kube::{Api, Client, ResourceExt};
use serde_json::{Value, json};
use zke_api::{Quantity, REPLACE_ANNOTATION, Storage};

use crate::apply::patch_params;
use crate::build::stateful_set::has_outdated_claims;
use crate::ensemble::Ensemble;
use crate::error::Error;
use crate::names::FIELD_MANAGER;
use crate::observe::Observation;

/// Annotation on a claim: the class, size and attributes that the spec asked for at its creation. A claim that a
/// webhook has changed would otherwise be replaced again and again.
pub const CREATED_FOR_ANNOTATION: &str = "zkensemble.dev/created-for";

/// Returns the value of [`CREATED_FOR_ANNOTATION`].
pub fn created_for(storage: &Storage) -> String {
    let name = |name: &Option<String>| name.clone().unwrap_or_default();
    format!(
        "{}/{}/{}",
        name(&storage.storage_class_name),
        storage.size.0,
        name(&storage.volume_attributes_class_name)
    )
}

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

/// Annotates a claim of an earlier release with the class that its StatefulSet was created for. An upgrade of the
/// operator therefore replaces no member, whatever class the claim has.
fn stamp(ensemble: &Ensemble, observation: &Observation, claim: &PersistentVolumeClaim) -> Option<Value> {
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

/// Describes a request for more than the size of the claim's volume.
pub fn unmet_request(claim: &PersistentVolumeClaim) -> Option<String> {
    let (request, size) = (request(claim)?, capacity(claim)?);
    (request.as_u64()? > size.as_u64()?).then(|| {
        format!("PersistentVolumeClaim {} requests {} and has {}", claim.name_any(), request.0, size.0)
    })
}

/// Whether the volume does not have the size or the attributes of the spec yet.
pub fn is_changing(storage: &Storage, claim: &PersistentVolumeClaim) -> bool {
    let Some((size, status)) = capacity(claim).zip(claim.status.as_ref()) else { return false };
    let attributes = &storage.volume_attributes_class_name;
    size.as_u64() < storage.size.as_u64()
        || attributes.is_some() && status.current_volume_attributes_class_name != *attributes
}

/// Returns what Kubernetes reports about the change of a volume.
pub fn progress(claim: &PersistentVolumeClaim) -> Option<String> {
    let status = claim.status.as_ref()?;
    let condition = status.conditions.iter().flatten().max_by_key(|condition| condition.message.is_some());
    let said = condition.map(|condition| condition.message.as_ref().unwrap_or(&condition.type_).clone());
    let modification = status.modify_volume_status.as_ref().map(|modification| &modification.status);
    let said =
        said.or(modification.map(|state| format!("{state}: check that the VolumeAttributesClass exists")))?;
    Some(format!("{}: {said}", claim.name_any()))
}

/// Whether the claim must be replaced to match the spec. A claim without a volume cannot be changed at all.
pub fn is_outdated(storage: &Storage, claim: &PersistentVolumeClaim) -> bool {
    let Some((asked, spec)) = claim.annotations().get(CREATED_FOR_ANNOTATION).zip(claim.spec.as_ref()) else {
        return false;
    };
    let classes = [spec.storage_class_name.as_deref(), asked.split('/').next()];
    storage.storage_class_name.as_deref().is_some_and(|wanted| !classes.contains(&Some(wanted)))
        || spec.volume_name.is_none() && *asked != created_for(storage)
}

pub fn is_replace_requested(claim: &PersistentVolumeClaim) -> bool {
    claim.annotations().get(REPLACE_ANNOTATION).is_some_and(|value| value == "true")
}

pub fn is_lost(claim: &PersistentVolumeClaim) -> bool {
    phase(claim) == Some("Lost")
}

fn phase(claim: &PersistentVolumeClaim) -> Option<&str> {
    claim.status.as_ref()?.phase.as_deref()
}

/// Whether the claim's own state is a reason to replace it.
pub fn may_be_replaced(storage: &Storage, claim: &PersistentVolumeClaim) -> bool {
    is_replace_requested(claim) || is_outdated(storage, claim) || claim.metadata.deletion_timestamp.is_some()
}

/// The name of the claim's PersistentVolume, if the claim is bound. An unbound claim may name a volume of another
/// owner.
pub fn volume_name(claim: &PersistentVolumeClaim) -> Option<&str> {
    claim.spec.as_ref()?.volume_name.as_deref().filter(|_| phase(claim) == Some("Bound"))
}

/// The size of the claim's volume. `None` if there is none.
pub fn capacity(claim: &PersistentVolumeClaim) -> Option<Quantity> {
    Some(Quantity(claim.status.as_ref()?.capacity.as_ref()?.get("storage")?.0.clone()))
}

pub fn requested_bytes(claim: &PersistentVolumeClaim) -> Option<u64> {
    request(claim)?.as_u64()
}

fn request(claim: &PersistentVolumeClaim) -> Option<Quantity> {
    let requests = claim.spec.as_ref()?.resources.as_ref()?.requests.as_ref()?;
    Some(Quantity(requests.get("storage")?.0.clone()))
}

/// Kubernetes sets this annotation on a claim before it creates a new volume for it, but not if an existing volume
/// already fits.
const PROVISIONER_ANNOTATION: &str = "volume.kubernetes.io/storage-provisioner";

/// Whether a StorageClass has created the claim's volume.
pub fn is_provisioned(claim: &PersistentVolumeClaim) -> bool {
    claim.annotations().contains_key(PROVISIONER_ANNOTATION)
}

/// Whether the claim has no volume yet, or has a volume that was created for it after this StatefulSet was created. A
/// volume that existed before, or that is filled from another volume, may hold data.
pub fn is_created_empty(claim: &PersistentVolumeClaim, set: Option<&StatefulSet>) -> bool {
    let created_at = |metadata: &ObjectMeta| metadata.creation_timestamp.as_ref().map(|time| time.0);
    let is_new = set.is_some_and(|set| created_at(&claim.metadata) >= created_at(&set.metadata));
    let is_unbound = claim.spec.as_ref().is_some_and(|spec| spec.volume_name.is_none());
    began_empty(claim) && (is_unbound || is_new)
}

/// Whether any StatefulSet has created the claim with an empty volume. Such a claim is marked before it gets data. A
/// claim that was created by hand, or has lost its annotations, may hold data without marks.
pub fn is_from_template(claim: &PersistentVolumeClaim) -> bool {
    claim.annotations().contains_key(CREATED_FOR_ANNOTATION) && began_empty(claim)
}

/// Whether the claim has no volume yet, or has a volume that was created empty for it, at any time.
fn began_empty(claim: &PersistentVolumeClaim) -> bool {
    let Some(spec) = &claim.spec else { return false };
    let is_chosen = spec.data_source.is_some() || spec.data_source_ref.is_some() || spec.selector.is_some();
    !is_chosen && (spec.volume_name.is_none() || is_provisioned(claim))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_claim_that_the_operator_did_not_create_is_not_trusted() {
        let claim = serde_saphyr::from_str(
            "{spec: {storageClassName: gp3, volumeName: theirs}, status: {phase: Pending}}",
        )
        .unwrap();
        assert!(!is_outdated(
            &serde_saphyr::from_str("{size: 1Gi, storageClassName: fast}").unwrap(),
            &claim
        ));
        assert_eq!(volume_name(&claim), None);
    }

    #[test]
    fn a_claim_is_outdated_once_and_not_because_a_webhook_changed_it() {
        for (storage, created_for, spec, expected) in [
            (
                "{size: 1Gi, storageClassName: fast}",
                "slow/1Gi/",
                "{storageClassName: slow, volumeName: v}",
                true,
            ),
            (
                "{size: 1Gi, storageClassName: fast}",
                "fast/1Gi/",
                "{storageClassName: other, volumeName: v}",
                false,
            ),
            (
                "{size: 2Gi, storageClassName: slow}",
                "/1Gi/",
                "{storageClassName: slow, volumeName: v}",
                false,
            ),
            ("{size: 1Gi}", "slow/1Gi/", "{storageClassName: slow, volumeName: v}", false),
            ("{size: 1Gi}", "slwo/1Gi/", "{storageClassName: slwo}", true),
            ("{size: 1Gi}", "/1Ti/", "{}", true),
        ] {
            let claim = format!(
                "{{metadata: {{annotations: {{{CREATED_FOR_ANNOTATION}: {created_for}}}}}, spec: {spec}}}"
            );
            let found = is_outdated(
                &serde_saphyr::from_str(storage).unwrap(),
                &serde_saphyr::from_str(&claim).unwrap(),
            );
            assert_eq!(found, expected, "{storage} {claim}");
        }
    }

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

    #[test]
    fn only_a_volume_that_was_created_for_the_claim_is_known_to_be_empty() {
        let set = serde_saphyr::from_str("{metadata: {creationTimestamp: '2026-06-01T08:00:00Z'}}").unwrap();
        let is_empty = |annotations: &str, spec: &str| {
            let manifest = format!(
                "{{metadata: {{creationTimestamp: '2026-06-01T09:00:00Z', annotations: {{{annotations}}}}}, spec: {spec}}}"
            );
            is_created_empty(&serde_saphyr::from_str(&manifest).unwrap(), Some(&set))
        };
        assert!(is_empty("", "{}"));
        assert!(is_empty(&format!("{PROVISIONER_ANNOTATION}: csi.example.com"), "{volumeName: v}"));
        // A user keeps the volume of a lost claim, and sets its `claimRef` to the next claim.
        assert!(!is_empty("", "{volumeName: v}"));
        assert!(!is_empty("", "{selector: {matchLabels: {disk: old}}}"));
    }
}
