//! Converts an observation into the input of the plan. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use jiff::Timestamp;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::ResourceExt;
use zke_admin::v1::{self, LeaderStatusResponse, StatusResponse};
use zke_api::{
    ENSEMBLE_ID_ANNOTATION, RESTARTED_AT_ANNOTATION, RESTORED_FROM_ANNOTATION, TEMPLATE_ANNOTATION,
};
use zke_plan::{Budget, Claim, Disk, DiskState, EnsembleId, Leader, Log, MemberId, Observed, Revision};

use crate::ensemble::claims::{self, has_outdated_claims};
use crate::ensemble::initial_data::chart::Move;
use crate::ensemble::observe::Observation;
use crate::ensemble::observe::pod_state::{self, PodClocks};
use crate::ensemble::plan::template::WantedTemplate;
use crate::ensemble::plan::upgrade::due_apply_level;
use crate::model::ensemble::Ensemble;

impl Observation {
    /// Returns the input for the plan, without the ages of faults.
    pub fn observed(
        &self,
        ensemble: &Ensemble,
        template: &WantedTemplate,
        fresh_ensemble_id: EnsembleId,
        clocks: &PodClocks,
        (now, wall_clock): (Instant, Timestamp),
    ) -> Observed {
        let status = &ensemble.status;
        let min_ready = Duration::from_secs(ensemble.spec.update_policy.min_ready_seconds.into());
        let deadline = Duration::from_secs(ensemble.spec.progress_deadline_seconds.into());
        let update_revision = self.update_revision(template);
        let seen_pod = |ordinal: u32, pod: &Pod| zke_plan::Pod {
            uid: pod.uid().unwrap_or_default(),
            // After a revert in the middle of a resize, the pod has the right template but not that template's CPU and
            // memory.
            revision: pod_state::revision(pod)
                .filter(|own| !pod_state::is_resizing(pod) || Some(own) != update_revision.as_ref()),
            state: clocks.seen(ordinal, pod, min_ready, now),
            resize: self.resizes.get(&ordinal).copied().unwrap_or_default(),
            restart_asked: ensemble
                .restarted_at
                .as_ref()
                .is_some_and(|at| Some(at) != pod.annotations().get(RESTARTED_AT_ANNOTATION)),
        };
        Observed {
            ensemble_id: status.ensemble_id.as_ref().and_then(|id| id.parse().ok()),
            initialized: ensemble.is_initialized(),
            replicas: status.replicas,
            config_index: status.config_index.unwrap_or(0),
            fresh_ensemble_id,
            stateful_set: self.unbounded_replicas(),
            outdated_set: self.outdated_set(ensemble),
            claims: self
                .claims
                .iter()
                .map(|(ordinal, claim)| (*ordinal, self.observed_claim(ensemble, *ordinal, claim)))
                .collect(),
            foreign_claims: self.taken.keys().copied().collect(),
            disks: self
                .answers
                .iter()
                .filter_map(|(ordinal, answer)| Some((*ordinal, observed_disk(answer)?)))
                .collect(),
            full_memory: self
                .answers
                .iter()
                .filter(|(_, answer)| answer.low_on_space && answer.short_of() == v1::Medium::Memory)
                .map(|(ordinal, _)| *ordinal)
                .collect(),
            leader: self.leader.as_ref().and_then(|(_, answer)| observed_leader(ensemble, answer)),
            budget: self.observed_budget(),
            pods: self.pods.iter().map(|(ordinal, pod)| (*ordinal, seen_pod(*ordinal, pod))).collect(),
            late: clocks.late(deadline, now).collect(),
            update_revision,
            put_back: template.rejection(status).is_some(),
            refusal: self.refusal.as_ref().map(|(refusal, _)| *refusal),
            search: self.restoration.latest.state,
            own_backups: self.restoration.own_backups,
            archive_check: self.restoration.check,
            restore: self.in_place.job.unwrap_or(self.restoration.restore),
            import_unconfirmed: self.restoration.unconfirmed.is_some(),
            nodes: self.volumes.nodes.clone(),
            fault_ages: BTreeMap::new(),
            class_missing: self.volumes.class_missing,
            due_apply_level: due_apply_level(ensemble, self, wall_clock),
            too_old: self.too_old.clone(),
            logs: self
                .answers
                .iter()
                .filter_map(|(ordinal, answer)| Some((*ordinal, observed_log(answer)?)))
                .collect(),
            former_ids: self.former_ids(ensemble).filter_map(|id| id.parse().ok()).collect(),
            in_place: zke_plan::InPlace {
                has_ready_member: self.answers.values().any(|answer| answer.ready),
                ..self.in_place.observed(ensemble, wall_clock)
            },
            consent: self.consent,
            chart: self.restoration.chart.as_ref().map(Move::observed),
        }
    }

    /// Returns the revision of the template for new pods. `None` until the set has the wanted template and its
    /// controller has observed it.
    pub fn update_revision(&self, template: &WantedTemplate) -> Option<Revision> {
        let set = self.stateful_set.as_ref()?;
        let status = set.status.as_ref()?;
        let revision = status.update_revision.clone().map(Revision)?;
        // A template that was read from the revision of the pods has another mark.
        let carried = set.annotations().get(TEMPLATE_ANNOTATION) == Some(&template.mark)
            || template.pod_revision.as_ref() == Some(&revision);
        let noticed = status.observed_generation >= set.metadata.generation;
        (carried && noticed).then_some(revision)
    }

    /// Returns the ids that the ensemble had before its recoveries and restores, from its status and its claims.
    pub fn former_ids<'a>(&'a self, ensemble: &'a Ensemble) -> impl Iterator<Item = &'a str> {
        let ours = self.claims.values().filter(|claim| ensemble.has_marked(*claim));
        // A user can return to the data of a former id, by removing the marks from the claims.
        let noted = ours
            .flat_map(claims::former_ids)
            .filter(|id| Some(*id) != ensemble.status.ensemble_id.as_deref());
        ensemble.former_ids().map(String::as_str).chain(noted)
    }

    fn outdated_set(&self, ensemble: &Ensemble) -> Option<String> {
        self.stateful_set
            .as_ref()
            .filter(|set| has_outdated_claims(ensemble, set) && !self.is_next_set_refused)?
            .uid()
    }

    fn observed_claim(&self, ensemble: &Ensemble, ordinal: u32, claim: &PersistentVolumeClaim) -> Claim {
        let annotations = claim.annotations();
        let restored_from = annotations.get(RESTORED_FROM_ANNOTATION);
        let source = self.restoration.source.as_ref();
        Claim {
            uid: claim.uid().unwrap_or_default(),
            ensemble_id: annotations.get(ENSEMBLE_ID_ANNOTATION).and_then(|id| id.parse().ok()),
            initialized: claims::is_initialized(claim),
            leaving: claim.metadata.deletion_timestamp.is_some(),
            restored: source.zip(restored_from).is_some_and(|(source, mark)| source.is_of(mark)),
            created_empty: claims::is_created_empty(claim, self.stateful_set.as_ref()),
            from_template: claims::is_from_template(claim),
            changing: claims::is_changing(&ensemble.spec.storage, claim),
            // The present StatefulSet would create another outdated claim.
            outdated: claims::is_outdated(&ensemble.spec.storage, claim) && !self.is_next_set_refused,
            replace_asked: claims::is_replace_requested(claim),
            history_conflict: claims::has_history_conflict(claim, self.answers.get(&ordinal)),
            restored_copy: self.answers.get(&ordinal).is_some_and(|answer| answer.restored_copy),
            lost: claims::is_lost(claim),
            volume_forbidden: self.volumes.forbidden.contains(&ordinal),
        }
    }

    fn observed_budget(&self) -> Budget {
        let Some(budget) = &self.budget else { return Budget { min_available: None, in_force: true } };
        let wanted = budget.spec.as_ref().and_then(|spec| spec.min_available.as_ref());
        Budget {
            min_available: match wanted {
                Some(IntOrString::Int(value)) => u32::try_from(*value).ok(),
                // A user has changed the budget. The plan gets an impossible value, so it sets the budget again.
                _ => Some(u32::MAX),
            },
            in_force: budget.status.as_ref().and_then(|status| status.observed_generation)
                >= budget.metadata.generation,
        }
    }
}

fn observed_disk(answer: &StatusResponse) -> Option<Disk> {
    let state = match answer.disk_state() {
        v1::DiskState::Blank => DiskState::Blank,
        v1::DiskState::Joining => DiskState::Joining,
        v1::DiskState::Member => DiskState::Member,
        v1::DiskState::Retired => DiskState::Retired,
        v1::DiskState::Corrupt => DiskState::Corrupt,
        // The member has not read its disk yet, or its version is newer than ours.
        v1::DiskState::Unspecified => return None,
    };
    let ensemble_id = match answer.ensemble_id.as_str() {
        "" => None,
        text => Some(text.parse().ok()?),
    };
    Some(Disk { state, ensemble_id, member_id: MemberId(answer.member_id) })
}

/// Returns the leader's view. `None` if any part cannot be parsed, because an incomplete membership would be
/// misleading.
fn observed_leader(ensemble: &Ensemble, answer: &LeaderStatusResponse) -> Option<Leader> {
    let status = answer.status.as_ref()?;
    if ensemble.status.ensemble_id.as_deref() != Some(status.ensemble_id.as_str()) {
        return None;
    }
    let progress = |id| answer.progress.iter().find(|progress| progress.member_id == id);
    // In a move, clients wait and nothing is written, so a member need not show for five seconds that it keeps up.
    let is_moving = ensemble.moves_from().is_some() && !status.serving;
    let mut members = BTreeMap::new();
    for member in &status.members {
        let ordinal = ensemble.names.pod_ordinal(&member.pod)?;
        let in_sync = progress(member.member_id).is_some_and(|progress| {
            progress.in_sync || is_moving && !progress.silent && progress.matched_index >= status.commit_index
        });
        let matched_index = progress(member.member_id).map_or(0, |progress| progress.matched_index);
        let moved = member.peer_address != ensemble.names.peer_address(&member.pod);
        let silent = progress(member.member_id).is_some_and(|progress| progress.silent);
        members.insert(
            MemberId(member.member_id),
            zke_plan::Member { ordinal, matched_index, in_sync, moved, silent },
        );
    }
    Some(Leader {
        member_id: MemberId(status.member_id),
        term: status.term,
        config_index: status.config_index,
        commit_index: status.commit_index,
        serving: status.serving,
        members,
        voter_sets: voter_sets(status),
        retired: answer.retired_member_ids.iter().copied().map(MemberId).collect(),
    })
}

/// Returns the end of the member's log. `None` if the member has not reported it.
fn observed_log(answer: &StatusResponse) -> Option<Log> {
    let (term, index) = (answer.last_log_term, answer.last_log_index);
    (term > 0).then(|| Log { term, index, voter_sets: voter_sets(answer) })
}

fn voter_sets(answer: &StatusResponse) -> Vec<BTreeSet<MemberId>> {
    answer.voter_sets.iter().map(|set| set.member_ids.iter().copied().map(MemberId).collect()).collect()
}
