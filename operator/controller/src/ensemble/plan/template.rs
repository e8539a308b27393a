//! Chooses the pod template of the StatefulSet.
//!
//! The template is latched (recorded in the status). While the spec asks for the same pods, they are created from the
//! template that was rendered first, even after an upgrade of the operator that would render another one. A new
//! operator release therefore restarts no member, unless the spec has `updatePolicy.operatorTemplate: Immediate`. If a
//! new template fails, the last good one is restored.
//!
//! Every template in use is kept in a ControllerRevision of the ensemble, because those of the StatefulSet are deleted
//! with it.

mod revisions;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::PodTemplateSpec;
use kube::ResourceExt;
use zke_api::{
    OperatorTemplate, RESTARTED_AT_ANNOTATION, RejectedTemplate, TEMPLATE_ANNOTATION, TemplateStatus,
    ZkEnsembleStatus,
};
use zke_plan::Revision;

pub use revisions::Revisions;

use crate::ensemble::observe::{Observation, pod_state};
use crate::kubernetes::pods::is_ready;
use crate::model::ensemble::Ensemble;
use crate::model::names::Names;
use crate::pod::{Template, spec_digest};
use crate::text::digest;

#[derive(Clone, Debug)]
pub struct WantedTemplate {
    pub pods: PodTemplateSpec,
    /// The name of the ControllerRevision that stores the wanted template. An annotation on the StatefulSet contains
    /// this name, and so identifies the StatefulSet's template.
    pub mark: String,
    /// The revision label of the pods that are created from the template, if it is known.
    pub pod_revision: Option<Revision>,
    /// The ControllerRevision of the template for the present spec, even if that is not the wanted template.
    pub rendered: String,
    /// The template for the present spec, followed by those that pods still have or that may be restored.
    pub in_use: Vec<StoredTemplate>,
    /// The template for the present spec has failed, and there is no other one that could be restored.
    has_no_other: bool,
    /// `spec.progressDeadlineSeconds`.
    deadline_s: u32,
}

/// A template with its entry in the status.
#[derive(Clone, Debug)]
pub struct StoredTemplate {
    pub status: TemplateStatus,
    pub template: Template,
}

/// Returns the ensemble from which the pods are rendered.
///
/// Flux removes the annotation `restartedAt` soon after a user has set it. If all members have restarted by then, the
/// removal must not restart them again, so the annotation that all pods have is kept. If some have not restarted, the
/// removal stops the restart. If there is no pod, for example because a user has deleted the StatefulSet, the
/// annotation in the latched template counts.
pub fn effective_ensemble(ensemble: &Ensemble, observation: &Observation, revisions: &Revisions) -> Ensemble {
    let mut ensemble = ensemble.clone();
    if ensemble.restarted_at.is_some() {
        return ensemble;
    }
    let pods = observation.pods.values().map(|pod| pod.annotations().get(RESTARTED_AT_ANNOTATION).cloned());
    let mut restarts: BTreeSet<_> = pods.collect();
    if restarts.is_empty() {
        restarts.extend(revisions.latched(&ensemble).map(|latched| restarted_at(&latched.pods)));
    }
    if restarts.len() == 1 {
        ensemble.restarted_at = restarts.pop_first().flatten();
    }
    ensemble
}

pub fn restarted_at(pods: &PodTemplateSpec) -> Option<String> {
    pods.metadata.as_ref()?.annotations.as_ref()?.get(RESTARTED_AT_ANNOTATION).cloned()
}

impl WantedTemplate {
    /// Chooses the template. `rendered` is the template of this operator release for the spec.
    pub fn choose(
        ensemble: &Ensemble,
        rendered: Template,
        revisions: &Revisions,
        observation: &Observation,
    ) -> Self {
        let names = &ensemble.names;
        let used = used_revisions(ensemble, observation);
        let mut in_use = stored_templates(ensemble, revisions, &used);
        let rendered = StoredTemplate::new(names, rendered, None);
        let earlier = spec_digest::digest_with_live_settings(ensemble);
        let latched = match ensemble.spec.update_policy.operator_template {
            OperatorTemplate::Immediate => {
                in_use.iter().position(|kept| kept.status.revision == rendered.status.revision)
            }
            OperatorTemplate::OnUpdate => {
                let digests = [&rendered.template.spec_digest, &earlier];
                let failed = ensemble.status.rejected.as_ref().map(|rejected| &rejected.template);
                let same = in_use
                    .iter()
                    .enumerate()
                    .filter(|(_, kept)| digests.contains(&&kept.template.spec_digest));
                // Two stored templates can match the same spec if the newer one was applied through `Immediate`. If the
                // newer one has failed, `OnUpdate` uses the older one.
                same.min_by_key(|(_, kept)| Some(&kept.status.revision) == failed)
                    .map(|(position, _)| position)
            }
        };
        let own = latched.map_or(rendered, |position| in_use.remove(position));
        in_use.retain(|kept| !kept.is_same_as(&own) && used.iter().any(|revision| kept.is(revision)));
        in_use.insert(0, own);
        let deadline_s = ensemble.spec.progress_deadline_seconds;
        let mut wanted = Self::of(in_use, 0, deadline_s);
        let Some(rejected) = wanted.rejection(&ensemble.status) else { return wanted };
        let good = (1..wanted.in_use.len()).find(|kept| wanted.in_use[*kept].is(&rejected.good_revision));
        match good {
            Some(good) => Self::of(wanted.in_use, good, deadline_s),
            None => {
                wanted.has_no_other = true;
                wanted
            }
        }
    }

    fn of(in_use: Vec<StoredTemplate>, wanted: usize, deadline_s: u32) -> Self {
        let StoredTemplate { status, template } = &in_use[wanted];
        Self {
            pods: template.pods.clone(),
            mark: status.revision.clone(),
            pod_revision: status.pod_revision.clone().map(Revision),
            rendered: in_use[0].status.revision.clone(),
            in_use,
            has_no_other: false,
            deadline_s,
        }
    }

    /// Returns the template that this release renders for a new ensemble.
    #[cfg(test)]
    pub fn of_spec(ensemble: &Ensemble) -> Self {
        let rendered = StoredTemplate::new(&ensemble.names, Template::try_render(ensemble).unwrap(), None);
        let deadline_s = ensemble.spec.progress_deadline_seconds;
        Self::of(vec![rendered], 0, deadline_s)
    }

    /// Returns the template of the pods with this revision.
    pub fn of_revision(&self, revision: &Revision) -> Option<&PodTemplateSpec> {
        self.stored(revision).map(|template| &template.pods)
    }

    pub fn stored(&self, revision: &Revision) -> Option<&Template> {
        self.in_use.iter().find(|kept| kept.is(&revision.0)).map(|kept| &kept.template)
    }

    /// Returns the template to want instead of this one while its pods are refused: that of most ready pods, else the
    /// last good one, else that of the StatefulSet. `None` if this one already replaces a failed template.
    pub fn earlier(&self, ensemble: &Ensemble, observation: &Observation) -> Option<Self> {
        let ready = observation.pods.values().filter(|pod| is_ready(pod)).filter_map(pod_state::revision);
        let good = ensemble.status.operation.as_ref().and_then(|operation| operation.good_revision.as_ref());
        let of_set = observation.stateful_set.as_ref()?.annotations().get(TEMPLATE_ANNOTATION);
        let others = self.in_use.iter().enumerate().skip(1).filter(|_| self.mark == self.rendered);
        let (position, _) = others.max_by_key(|(_, kept)| {
            let uses = ready.clone().filter(|revision| kept.is(&revision.0)).count();
            (uses, [good, of_set].map(|revision| revision.is_some_and(|revision| kept.is(revision))))
        })?;
        let earlier = Self::of(self.in_use.clone(), position, self.deadline_s);
        Some(Self { has_no_other: self.has_no_other, ..earlier })
    }

    /// Returns the record of a failed update to the spec's template. `None` if the update to another template failed,
    /// or if the spec now has a longer progress deadline than the failed update had.
    pub fn rejection<'a>(&self, status: &'a ZkEnsembleStatus) -> Option<&'a RejectedTemplate> {
        let rejected = status.rejected.as_ref().filter(|rejected| rejected.template == self.rendered)?;
        let has_more_time = rejected.progress_deadline_seconds.is_some_and(|tried| tried < self.deadline_s);
        (!has_more_time && !self.has_no_other).then_some(rejected)
    }

    /// Writes the templates in use to the status, and removes the rejection of a template that the spec no longer asks
    /// for. `pod_revision` is the name that the StatefulSet's controller has for the wanted template.
    pub fn latch(&self, status: &mut ZkEnsembleStatus, pod_revision: Option<Revision>) {
        let pod_revision = pod_revision.map(|revision| revision.0);
        status.rejected = self.rejection(status).cloned().map(|rejected| RejectedTemplate {
            good_revision: pod_revision
                .clone()
                .filter(|_| self.mark != self.rendered)
                .unwrap_or(rejected.good_revision),
            // An earlier release did not write this value.
            progress_deadline_seconds: rejected.progress_deadline_seconds.or(Some(self.deadline_s)),
            ..rejected
        });
        status.templates = self.in_use.iter().map(|kept| kept.status.clone()).collect();
        let wanted = status.templates.iter_mut().find(|template| template.revision == self.mark);
        if let Some((wanted, pod_revision)) = wanted.zip(pod_revision) {
            wanted.pod_revision = Some(pod_revision);
        }
    }
}

impl StoredTemplate {
    fn new(names: &Names, template: Template, pod_revision: Option<String>) -> Self {
        let revision = names.template(&digest(&template));
        let spec_digest = template.spec_digest.clone();
        Self { status: TemplateStatus { revision, spec_digest, pod_revision }, template }
    }

    /// Whether the named ControllerRevision stores this template. The revision may be ours or the StatefulSet
    /// controller's.
    fn is(&self, revision: &str) -> bool {
        self.status.revision == revision || self.status.pod_revision.as_deref() == Some(revision)
    }

    fn is_same_as(&self, other: &Self) -> bool {
        self.is(&other.status.revision)
            || other.status.pod_revision.as_ref().is_some_and(|pods| self.is(pods))
    }
}

/// Returns the templates in the status, and those in `used` that are missing there, because the last status may not
/// have been written.
fn stored_templates(
    ensemble: &Ensemble,
    revisions: &Revisions,
    used: &BTreeSet<String>,
) -> Vec<StoredTemplate> {
    let mut known: Vec<StoredTemplate> = Vec::new();
    for status in &ensemble.status.templates {
        // An edited status can name one large template many times.
        let is_new = |revision: &str| !known.iter().any(|kept| kept.is(revision));
        if !is_new(&status.revision) {
            continue;
        }
        // A user may have deleted our ControllerRevision.
        let of_pods = || {
            let revision = status.pod_revision.as_deref().filter(|revision| is_new(revision))?;
            let StoredTemplate { template, .. } = revisions.find(&ensemble.names, revision)?;
            Some(Template { spec_digest: status.spec_digest.clone(), ..template })
        };
        if let Some(template) = revisions.kept(&status.revision).or_else(of_pods) {
            known.push(StoredTemplate { status: status.clone(), template });
        }
    }
    for revision in used {
        if known.iter().any(|kept| kept.is(revision)) {
            continue;
        }
        let Some(kept) = revisions.find(&ensemble.names, revision) else { continue };
        match known.iter_mut().find(|known| known.status.revision == kept.status.revision) {
            Some(known) if known.status.pod_revision.is_none() => *known = kept,
            Some(_) => {}
            None => known.push(kept),
        }
    }
    known
}

/// Returns the ControllerRevisions of the templates of present and future pods, and of the one that an update may
/// restore. Their number exceeds the number of pods by at most four.
fn used_revisions(ensemble: &Ensemble, observation: &Observation) -> BTreeSet<String> {
    let status = &ensemble.status;
    let pods = observation.pods.values().filter_map(pod_state::revision).map(|revision| revision.0);
    let set = observation.stateful_set.as_ref();
    let next = set.and_then(|set| set.status.as_ref()?.update_revision.clone());
    // The set's controller may not have observed this template yet.
    let carried = set.and_then(|set| set.annotations().get(TEMPLATE_ANNOTATION).cloned());
    let update = status.operation.as_ref().and_then(|operation| operation.good_revision.clone());
    let put_back = status.rejected.as_ref().map(|rejected| rejected.good_revision.clone());
    pods.chain(next).chain(carried).chain(update).chain(put_back).collect()
}
