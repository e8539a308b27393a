//! Supports ensembles of release 0.1, whose status contains no templates. Their members keep the template that they
//! have.
//!
//! Release 0.1 marked the StatefulSet, and therefore also the ControllerRevisions of its controller, with a digest of
//! the whole template.

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::PodTemplateSpec;
use kube::ResourceExt;
use zke_api::{RESTARTED_AT_ANNOTATION, TEMPLATE_ANNOTATION, condition};

use crate::model::ensemble::Ensemble;
use crate::model::pod_ids::PodIds;
use crate::pod::{pod_template, zoo_cfg};
use crate::text::digest;

/// Returns the mark that release 0.1 gave to the template for the present spec.
pub fn mark(ensemble: &Ensemble, set: Option<&StatefulSet>) -> String {
    set.and_then(|set| written(ensemble, set)).unwrap_or_else(|| rendered(ensemble))
}

/// Returns the mark that release 0.1 wrote, if the status proves that it had processed the present spec: it applied the
/// template before it wrote the status. This also works if the template of that release can no longer be rendered.
fn written(ensemble: &Ensemble, set: &StatefulSet) -> Option<String> {
    let status = &ensemble.status;
    let seen = Some(ensemble.generation);
    let mut conditions = status.conditions.iter();
    // This condition is written only after an observation, not after a failure.
    let available = conditions.find(|condition| condition.type_ == condition::AVAILABLE)?;
    let template = &set.spec.as_ref()?.template;
    // A changed annotation does not change the generation.
    let annotations = template.metadata.as_ref()?.annotations.as_ref()?;
    let is_present = annotations.get(RESTARTED_AT_ANNOTATION) == ensemble.restarted_at.as_ref();
    if !status.templates.is_empty()
        || status.observed_generation != seen
        || available.observed_generation != seen
        || !is_present
    {
        return None;
    }
    match &status.rejected {
        Some(rejected) => Some(rejected.template.clone()),
        None => set.annotations().get(TEMPLATE_ANNOTATION).cloned(),
    }
}

/// Returns the mark that release 0.1 would write.
fn rendered(ensemble: &Ensemble) -> String {
    match &ensemble.spec.pod_template {
        // Release 0.1 had no `podTemplate`, so none of its templates matches.
        Some(overlay) => digest(overlay),
        None => digest(&pods(ensemble)),
    }
}

/// Returns the template of release 0.1.
pub fn pods(ensemble: &Ensemble) -> PodTemplateSpec {
    let mut pods = pod_template::template(ensemble, &zoo_cfg::render(ensemble));
    let annotations = pods.metadata.get_or_insert_default().annotations.get_or_insert_default();
    annotations.retain(|key, _| !pod_template::UNMESHED_PORTS_ANNOTATIONS.contains(&key.as_str()));
    let mut context = PodIds::OF_IMAGE.security_context();
    context.fs_group_change_policy = Some("OnRootMismatch".to_owned());
    pods.spec.get_or_insert_default().security_context = Some(context);
    for container in pods.spec.iter_mut().flat_map(|spec| &mut spec.containers) {
        // Release 0.1 had no default requests.
        container.resources = Some(pod_template::requested_resources(&ensemble.spec.resources));
        // Its probe did not depend on `tickTime`.
        if let Some(probe) = &mut container.liveness_probe {
            probe.failure_threshold = Some(3);
        }
    }
    pods
}
