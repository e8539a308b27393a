//! Builds a pod as the StatefulSet's controller does, for a dry run.

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaimVolumeSource, Pod, Volume};
use kube::api::ObjectMeta;
use kube::{Resource, ResourceExt};

pub fn member_pod(set: &StatefulSet, ordinal: u32) -> Pod {
    let (name, of_set) = (format!("{}-{ordinal}", set.name_any()), set.spec.clone().unwrap_or_default());
    let mut metadata = ObjectMeta {
        name: Some(name.clone()),
        generate_name: Some(format!("{}-", set.name_any())),
        namespace: set.namespace(),
        owner_references: set.controller_owner_ref(&()).map(|owner| vec![owner]),
        ..of_set.template.metadata.unwrap_or_default()
    };
    let revision = set.status.as_ref().and_then(|status| status.update_revision.clone());
    metadata.labels.get_or_insert_default().extend([
        ("statefulset.kubernetes.io/pod-name".to_owned(), name.clone()),
        ("apps.kubernetes.io/pod-index".to_owned(), ordinal.to_string()),
        ("controller-revision-hash".to_owned(), revision.unwrap_or_default()),
    ]);
    let claims = of_set.volume_claim_templates.iter().flatten().map(|claim| Volume {
        name: claim.name_any(),
        persistent_volume_claim: Some(PersistentVolumeClaimVolumeSource {
            claim_name: format!("{}-{name}", claim.name_any()),
            read_only: None,
        }),
        ..Volume::default()
    });
    let mut spec = of_set.template.spec.unwrap_or_default();
    let mut volumes: Vec<_> = claims.collect();
    let mut others = spec.volumes.take().unwrap_or_default();
    others.retain(|other| volumes.iter().all(|claim| claim.name != other.name));
    volumes.extend(others);
    (spec.volumes, spec.hostname, spec.subdomain) = (Some(volumes), Some(name), of_set.service_name);
    Pod { metadata, spec: Some(spec), status: None }
}
