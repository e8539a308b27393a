//! Derives the claim template from `spec.storage`, and compares the claims of members with that spec. Pure.

use std::collections::BTreeMap;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{
    PersistentVolumeClaim, PersistentVolumeClaimSpec, VolumeResourceRequirements,
};
use kube::ResourceExt;
use kube::api::ObjectMeta;
use zke_admin::v1::{DiskState, StatusResponse};
use zke_api::{
    ENSEMBLE_ID_ANNOTATION, FORMER_IDS_ANNOTATION, HISTORY_CONFLICT_ANNOTATION, INITIALIZED_ANNOTATION,
    Quantity, REPLACE_ANNOTATION, Storage,
};

use crate::model::ensemble::Ensemble;
use crate::model::names::INSTANCE_LABEL;
use crate::text::digest;

/// Annotation on a claim: the class, size and attributes that the spec asked for at its creation. A claim that a
/// webhook has changed would otherwise be replaced again and again.
pub const CREATED_FOR_ANNOTATION: &str = "zkensemble.dev/created-for";
/// Annotation on the StatefulSet: the claim settings in the spec at its creation. The claim templates cannot show them,
/// because a webhook may have changed them.
pub const CLAIMS_ANNOTATION: &str = "zkensemble.dev/claims";

/// The most ids in [`FORMER_IDS_ANNOTATION`]: less than 4 KiB, and enough for two years of weekly restores.
const FORMER_IDS_MAX: usize = 104;

/// Returns the ids in [`FORMER_IDS_ANNOTATION`].
pub fn former_ids(claim: &PersistentVolumeClaim) -> impl Iterator<Item = &str> {
    claim.annotations().get(FORMER_IDS_ANNOTATION).into_iter().flat_map(|ids| ids.split(','))
}

/// Returns the value of [`FORMER_IDS_ANNOTATION`] for a claim that gets a new mark. The status has these ids too, but
/// only the claims outlive the ZkEnsemble.
pub fn next_former_ids(ensemble: &Ensemble, claim: &PersistentVolumeClaim) -> Option<String> {
    let mark = claim.annotations().get(ENSEMBLE_ID_ANNOTATION);
    let replaced = ensemble.former_ids().find(|id| Some(*id) == mark).map(String::as_str);
    let ids: Vec<_> = replaced.into_iter().chain(former_ids(claim)).take(FORMER_IDS_MAX).collect();
    (!ids.is_empty()).then(|| ids.join(","))
}

/// Whether the history on a claim's volume conflicts with the leader's. The annotation counts unless the member answers
/// and can read its volume.
pub fn has_history_conflict(claim: &PersistentVolumeClaim, answer: Option<&StatusResponse>) -> bool {
    match answer {
        Some(answer) if !matches!(answer.disk_state(), DiskState::Corrupt | DiskState::Unspecified) => {
            answer.history_conflict
        }
        _ => claim.annotations().contains_key(HISTORY_CONFLICT_ANNOTATION),
    }
}

/// Returns the value of [`CREATED_FOR_ANNOTATION`].
pub fn created_for(storage: &Storage) -> String {
    let name = |name: &Option<String>| name.clone().unwrap_or_default();
    format!(
        "{}/{}/{}",
        name(&storage.storage_class_name),
        storage.size.0,
        name(&storage.volume_attributes_class_name)
    ) + &choice_of_volumes(storage)
}

/// Returns the end of both annotations. It is empty unless the spec asks for prepared volumes.
fn choice_of_volumes(storage: &Storage) -> String {
    let is_prepared = storage.selector.is_some() || storage.storage_class_name.as_deref() == Some("");
    if is_prepared {
        format!("/{}/{}", storage.storage_class_name.is_some(), digest(&storage.selector))
    } else {
        String::new()
    }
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

/// Whether the claim's member has served clients.
pub fn is_initialized(claim: &PersistentVolumeClaim) -> bool {
    claim.annotations().get(INITIALIZED_ANNOTATION).is_some_and(|value| value == "true")
}

/// Returns the volumes with data that Kubernetes may delete with their pods, unless a majority of the members has other ones.
pub fn threatened_volumes(claims: &BTreeMap<u32, PersistentVolumeClaim>, replicas: u32) -> Vec<(u32, &str)> {
    let with_data = claims.range(..replicas).filter(|(_, claim)| is_initialized(claim));
    let volumes = with_data.filter_map(|(ordinal, claim)| Some((*ordinal, volume_name(claim)?)));
    let (marked, safe): (Vec<_>, Vec<_>) =
        volumes.partition(|(ordinal, _)| claims[ordinal].metadata.deletion_timestamp.is_some());
    if 2 * safe.len() > replicas as usize { Vec::new() } else { marked }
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

pub fn request(claim: &PersistentVolumeClaim) -> Option<Quantity> {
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
    // The selector of the spec describes spare volumes. Any other may name a restored one.
    let asked = claim.annotations().get(CREATED_FOR_ANNOTATION);
    let is_selected =
        spec.selector.is_some() && !asked.is_some_and(|asked| asked.ends_with(&digest(&spec.selector)));
    let is_chosen = spec.data_source.is_some() || spec.data_source_ref.is_some() || is_selected;
    !is_chosen && (spec.volume_name.is_none() || is_provisioned(claim))
}

/// Whether the claim settings of the spec have changed since the set was created.
pub fn has_outdated_claims(ensemble: &Ensemble, set: &StatefulSet) -> bool {
    if let Some(asked) = set.annotations().get(CLAIMS_ANNOTATION) {
        return *asked != claim_settings(ensemble);
    }
    // Release 0.1 did not write the annotation.
    let settings = |claim: &PersistentVolumeClaim| {
        let spec = claim.spec.clone().unwrap_or_default();
        (requested_bytes(claim), spec.storage_class_name, spec.volume_attributes_class_name, spec.selector)
    };
    let template = set.spec.as_ref().and_then(|spec| spec.volume_claim_templates.as_ref()?.first());
    template.is_some_and(|template| settings(template) != settings(&claim_template(ensemble)))
}

/// Returns the prefix in the name of a claim, if the claim has data of an ensemble of this name.
pub fn retained_prefix(ensemble: &Ensemble, claim: &PersistentVolumeClaim) -> Option<String> {
    let name =
        claim.metadata.name.as_ref().filter(|_| claim.annotations().contains_key(ENSEMBLE_ID_ANNOTATION))?;
    Some(name.rsplit_once('-')?.0.strip_suffix(&ensemble.names.name)?.strip_suffix('-')?.to_owned())
}

pub fn claim_settings(ensemble: &Ensemble) -> String {
    let storage = &ensemble.spec.storage;
    let metadata = &storage.claim_metadata;
    let asked = (&storage.size, &storage.storage_class_name, &metadata.labels, &metadata.annotations);
    // Without attributes, the text is the same as in earlier releases.
    let attributes = storage.volume_attributes_class_name.as_deref().unwrap_or_default();
    serde_json::to_string(&asked).expect("a spec is plain data") + attributes + &choice_of_volumes(storage)
}

/// Builds the claim that the StatefulSet would create for a member.
pub fn claim_of(ensemble: &Ensemble, ordinal: u32) -> PersistentVolumeClaim {
    let mut claim = claim_template(ensemble);
    claim.metadata.name = Some(ensemble.names.claim(ordinal));
    claim.labels_mut().extend(ensemble.names.selector());
    claim
}

pub fn claim_template(ensemble: &Ensemble) -> PersistentVolumeClaim {
    let storage = &ensemble.spec.storage;
    let mut labels = storage.claim_metadata.labels.clone();
    labels.extend(ensemble.names.labels());
    labels.remove(INSTANCE_LABEL);
    let mut annotations = storage.claim_metadata.annotations.clone();
    annotations.insert(CREATED_FOR_ANNOTATION.to_owned(), created_for(storage));
    PersistentVolumeClaim {
        metadata: ObjectMeta {
            name: Some(storage.claim_prefix.clone()),
            labels: Some(labels),
            annotations: Some(annotations),
            ..ObjectMeta::default()
        },
        spec: Some(PersistentVolumeClaimSpec {
            access_modes: Some(vec!["ReadWriteOnce".to_owned()]),
            storage_class_name: storage.storage_class_name.clone(),
            selector: storage.selector.clone(),
            volume_attributes_class_name: storage.volume_attributes_class_name.clone(),
            resources: Some(VolumeResourceRequirements {
                requests: Some([("storage".to_owned(), (&storage.size).into())].into()),
                ..VolumeResourceRequirements::default()
            }),
            ..PersistentVolumeClaimSpec::default()
        }),
        ..PersistentVolumeClaim::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_claim_that_the_operator_did_not_create_is_not_trusted() {
        let claim = crate::tests::from_yaml(
            "{spec: {storageClassName: gp3, volumeName: theirs}, status: {phase: Pending}}",
        )
        .unwrap();
        assert!(!is_outdated(
            &crate::tests::from_yaml("{size: 1Gi, storageClassName: fast}").unwrap(),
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
                &crate::tests::from_yaml(storage).unwrap(),
                &crate::tests::from_yaml(&claim).unwrap(),
            );
            assert_eq!(found, expected, "{storage} {claim}");
        }
    }

    #[test]
    fn only_a_volume_that_was_created_for_the_claim_is_known_to_be_empty() {
        let set = crate::tests::from_yaml("{metadata: {creationTimestamp: '2026-06-01T08:00:00Z'}}").unwrap();
        let is_empty = |annotations: &str, spec: &str| {
            let manifest = format!(
                "{{metadata: {{creationTimestamp: '2026-06-01T09:00:00Z', annotations: {{{annotations}}}}}, spec: {spec}}}"
            );
            is_created_empty(&crate::tests::from_yaml(&manifest).unwrap(), Some(&set))
        };
        assert!(is_empty("", "{}"));
        assert!(is_empty(&format!("{PROVISIONER_ANNOTATION}: csi.example.com"), "{volumeName: v}"));
        // A user keeps the volume of a lost claim, and sets its `claimRef` to the next claim.
        assert!(!is_empty("", "{volumeName: v}"));
        assert!(!is_empty("", "{selector: {matchLabels: {disk: old}}}"));
    }
}
