//! Builds the StatefulSet: one pod and one claim for each member.
//!
//! It is `Parallel`, because members wait for each other and must all start. It is `OnDelete`, because only the
//! operator decides when a pod is replaced.

use k8s_openapi::api::apps::v1::{
    StatefulSet, StatefulSetOrdinals, StatefulSetPersistentVolumeClaimRetentionPolicy, StatefulSetSpec,
    StatefulSetUpdateStrategy,
};
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::ResourceExt;
use zke_api::TEMPLATE_ANNOTATION;

use crate::ensemble::claims::{CLAIMS_ANNOTATION, claim_settings, claim_template};
use crate::ensemble::observe::Observation;
use crate::ensemble::plan::template::WantedTemplate;
use crate::model::ensemble::Ensemble;
use crate::pod::pod_template::selector;

const ROLLOUT_ANNOTATION: &str = "kubectl.kubernetes.io/restartedAt";

/// Builds the StatefulSet. `live` is the set in the cluster. Its claim templates are kept, because they cannot change.
pub fn stateful_set(
    ensemble: &Ensemble,
    template: &WantedTemplate,
    replicas: u32,
    live: Option<&StatefulSet>,
) -> StatefulSet {
    let kept = live.and_then(|set| set.spec.as_ref()).and_then(|spec| spec.volume_claim_templates.as_ref());
    let claims = kept.map_or_else(
        || vec![claim_template(ensemble)],
        |templates| templates.iter().map(without_status).collect(),
    );
    let mut metadata = ensemble.metadata(ensemble.names.stateful_set());
    let asked = match live {
        Some(set) => set.annotations().get(CLAIMS_ANNOTATION).cloned(),
        None => Some(claim_settings(ensemble)),
    };
    let annotations = asked.map(|asked| (CLAIMS_ANNOTATION.to_owned(), asked)).into_iter();
    let mark = (TEMPLATE_ANNOTATION.to_owned(), template.mark.clone());
    metadata.annotations.get_or_insert_default().extend(annotations.chain([mark]));
    // An apply keeps a field that only another client has set. Other sets do not get the field, because an apply runs
    // all webhooks, and a cluster can have this feature disabled before Kubernetes 1.31.
    let ordinals = live.and_then(|set| set.spec.as_ref()?.ordinals.as_ref());
    StatefulSet {
        metadata,
        spec: Some(StatefulSetSpec {
            replicas: Some(i32::try_from(replicas).unwrap_or(i32::MAX)),
            ordinals: ordinals.map(|_| StatefulSetOrdinals { start: Some(0) }),
            service_name: Some(ensemble.names.headless_service()),
            selector: selector(ensemble),
            pod_management_policy: Some("Parallel".to_owned()),
            update_strategy: Some(StatefulSetUpdateStrategy {
                type_: Some("OnDelete".to_owned()),
                ..StatefulSetUpdateStrategy::default()
            }),
            persistent_volume_claim_retention_policy: Some(StatefulSetPersistentVolumeClaimRetentionPolicy {
                // A user may delete the StatefulSet, and it is created again on the same volumes: see
                // `crate::model::when_deleted`.
                when_deleted: Some("Retain".to_owned()),
                // Only the operator deletes claims of members, because only it knows the membership.
                when_scaled: Some("Retain".to_owned()),
            }),
            volume_claim_templates: Some(claims),
            template: template.pods.clone(),
            ..StatefulSetSpec::default()
        }),
        ..StatefulSet::default()
    }
}

/// Builds the StatefulSet to apply next. It keeps the annotation of `kubectl rollout restart`: from the live set, or
/// from the pods if the set is created again. Without it, all members would restart.
pub fn next(
    ensemble: &Ensemble,
    template: &WantedTemplate,
    replicas: u32,
    observation: &Observation,
) -> StatefulSet {
    let mut set = stateful_set(ensemble, template, replicas, observation.stateful_set.as_ref());
    let restarted_at =
        |metadata: &ObjectMeta| metadata.annotations.as_ref()?.get(ROLLOUT_ANNOTATION).cloned();
    let kept = match &observation.stateful_set {
        Some(live) => live.spec.as_ref().and_then(|spec| restarted_at(spec.template.metadata.as_ref()?)),
        None => observation.pods.values().filter_map(|pod| restarted_at(&pod.metadata)).max(),
    };
    if let Some((spec, time)) = set.spec.as_mut().zip(kept) {
        let annotations = spec.template.metadata.get_or_insert_default().annotations.get_or_insert_default();
        annotations.entry(ROLLOUT_ANNOTATION.to_owned()).or_insert(time);
    }
    set
}

fn without_status(template: &PersistentVolumeClaim) -> PersistentVolumeClaim {
    PersistentVolumeClaim { status: None, ..template.clone() }
}
