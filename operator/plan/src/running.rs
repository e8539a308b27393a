//! Chooses the next step of a running ensemble towards its spec.
//!
//! The operation is chosen again in every round, from the spec and the observed state. Several operations may be
//! needed, and each has a next step or a reason to wait. The latched operation continues while it has a step. Otherwise
//! the first one with a step begins. An operation that waits therefore never blocks the change that would end its wait.
//!
//! An urgent replacement that has a step precedes all others, because their steps may fail indefinitely.

use crate::converge::{finish, mark_as_used, scale};
use crate::decide::{kept_replicas, raise_replicas};
use crate::hibernate::wake;
use crate::leaderless::without_leader;
use crate::replace::Replacement;
use crate::template::{good_revision, roll_back};
use crate::update::{held_update, pending_removal, update};
use crate::{
    Decision, Desired, EnsembleId, Leader, Observed, Operation, OperationKind, PodState, Reason, Step,
    min_available,
};

/// An operation that the spec asks for, with its next step.
pub(crate) struct Candidate {
    pub kind: OperationKind,
    /// The number of members at the end of the operation.
    pub replicas: u32,
    pub next: Decision,
}

impl Candidate {
    fn has_step(&self) -> bool {
        matches!(self.next, Decision::Act(_))
    }

    /// Whether this is the latched operation, perhaps with another number of members than it began with.
    fn continues(&self, latched: Option<&Operation>) -> bool {
        let family = |kind: OperationKind| (kind.is_scaling(), kind == OperationKind::Replace);
        latched.is_some_and(|latched| family(latched.kind) == family(self.kind))
    }
}

/// The next step of an ensemble that has served clients.
pub(crate) fn run(
    observed: &Observed,
    desired: &Desired,
    latched: Option<&Operation>,
    ensemble_id: EnsembleId,
) -> Decision {
    if let Some(wake) = wake(latched) {
        return wake;
    }
    let leader = observed.leader();
    let replicas = leader.map_or_else(|| known_replicas(observed, latched), Leader::voting_replicas);
    if let Some(step) = raise_replicas(observed, replicas).or_else(|| roll_back(observed, latched)) {
        return step;
    }
    let Some(leader) = leader else {
        return Decision::Wait(without_leader(observed, replicas));
    };
    // A restore has ended, or its call to stop serving has arrived late.
    if !leader.serving {
        return Decision::Act(Step::SetServing);
    }
    let replacement = Replacement { observed, desired, latched, leader, ensemble_id };
    let verification = verify_template(observed, latched, leader);
    // The API server may refuse the template indefinitely. Replacements continue with the StatefulSet's current
    // template. Other operations can neither continue nor finish.
    if observed.update_revision.is_none() {
        let pending = Decision::Wait(Reason::TemplatePending);
        if observed.outdated_set.is_some() || verification.is_some() {
            return pending;
        }
        if latched.is_some_and(|latched| latched.kind != OperationKind::Replace) {
            let candidate = replacement.candidate().filter(Candidate::has_step);
            return candidate
                .map_or(pending, |candidate| take(candidate, observed, latched, leader, ensemble_id));
        }
    }
    if let Some(wait) = verification {
        return wait;
    }

    if let Some(uid) = &observed.outdated_set {
        return Decision::Act(Step::RecreateStatefulSet { uid: uid.clone() });
    }
    match (choose(&replacement), replacement.next()) {
        (step @ (Decision::Act(_) | Decision::Wait(Reason::BudgetPending)), _) => step,
        (
            cause @ Decision::Wait(Reason::ClaimsBeingDeleted { .. }),
            Some(Decision::Wait(Reason::NotInSync { .. })),
        ) => cause,
        // A member that has to be replaced is the cause of most other waits.
        (_, Some(cause @ Decision::Wait(_))) | (cause, _) => cause,
    }
}

/// Chooses among the operations that are needed.
fn choose(replacement: &Replacement<'_>) -> Decision {
    let Replacement { observed, desired, latched, leader, ensemble_id } = *replacement;
    let (replicas, is_whole) = (leader.voting_replicas(), !replacement.has_vacancy());
    let has_template = observed.update_revision.is_some();
    // The operations, in order of preference.
    let candidates = [
        update(observed, desired, latched, leader).filter(|_| has_template),
        replacement.candidate(),
        scale(observed, desired, latched, leader, ensemble_id).filter(|_| has_template && is_whole),
    ];
    let (mut candidates, others): (Vec<_>, Vec<_>) =
        candidates.into_iter().flatten().partition(|candidate| candidate.continues(latched));
    if candidates.is_empty()
        && is_whole
        && latched.is_some()
        && let Some(replicas) = leader.settled()
    {
        if let Some(rest) = cancelled_scale_up_cleanup(observed, desired, latched, replicas) {
            return Decision::Act(Step::Begin(Operation::new(rest, replicas, ensemble_id)));
        }
        return finish(observed, replicas, ensemble_id, leader);
    }
    let changes_voters = candidates.first().is_some_and(|candidate| candidate.kind != OperationKind::Update);
    let passing =
        candidates.first().is_some_and(|candidate| is_short_wait(observed, leader, &candidate.next));
    candidates.extend(others);
    let is_urgent =
        |candidate: &Candidate| candidate.kind == OperationKind::Replace && replacement.is_urgent();
    let urgent = candidates.iter().position(|candidate| candidate.has_step() && is_urgent(candidate));
    let acting = urgent.or_else(|| candidates.iter().position(Candidate::has_step)).filter(|_| !passing);
    let maintenance = if !changes_voters && is_whole {
        maintenance_step(observed, desired, leader)
    } else {
        // An existing budget may protect a change of voters that is still in flight.
        set_budget(observed, desired, leader).filter(|_| observed.budget.min_available.is_none())
    };
    if let Some(step) = maintenance.filter(|_| acting.is_none()) {
        return step;
    }
    let needs_help =
        |candidate: &&Candidate| matches!(&candidate.next, Decision::Wait(reason) if reason.needs_help());
    let help = candidates.iter().find(needs_help).map(|candidate| candidate.next.clone());
    match candidates.into_iter().nth(acting.unwrap_or(0)) {
        Some(candidate) if candidate.has_step() => take(candidate, observed, latched, leader, ensemble_id),
        Some(candidate) => {
            // The pod of this member must not be replaced, because its volume would be deleted with it.
            let members = leader.members.values().map(|member| member.ordinal + 1).fold(replicas, u32::max);
            let leaving = observed.claims_being_deleted(members).map(Decision::Wait);
            help.or(leaving).unwrap_or(candidate.next)
        }
        None => move_leader(observed, desired, leader)
            .unwrap_or_else(|| steady_state(observed, desired, leader, ensemble_id)),
    }
}

/// Moves the leadership on request. The move ends the term, so a request is never carried out twice.
fn move_leader(observed: &Observed, desired: &Desired, leader: &Leader) -> Option<Decision> {
    let (ordinal, term) = desired.move_leader.filter(|(_, term)| *term == leader.term)?;
    let to =
        leader.member_at(ordinal).filter(|to| *to != leader.member_id && observed.in_sync(leader, *to))?;
    Some(Decision::Act(Step::TransferLeadership { to, term }))
}

/// Returns the operation that cleans up after a scale-up that was cancelled during hibernation. It removes pods and
/// claims that never belonged to a member.
fn cancelled_scale_up_cleanup(
    observed: &Observed,
    desired: &Desired,
    latched: Option<&Operation>,
    replicas: u32,
) -> Option<OperationKind> {
    let wakes = latched.is_some_and(|latched| latched.kind == OperationKind::Wake);
    let has_more = observed.stateful_set.is_some_and(|pods| pods > replicas);
    let were_unused = observed.claims.range(replicas..).all(|(_, claim)| !claim.initialized);
    (wakes && desired.replicas == replicas && has_more && were_unused).then_some(OperationKind::ScaleDown)
}

/// Returns the number of members that may be needed to elect a leader.
pub(crate) fn known_replicas(observed: &Observed, latched: Option<&Operation>) -> u32 {
    let known = latched.map(|latched| latched.replicas).max(observed.replicas).unwrap_or(1);
    // An abandoned operation may have made other members voters. Only their claims show that.
    let present = observed.possible_pods();
    if (0..present).all(|ordinal| observed.late.contains(&ordinal)) {
        known.max(kept_replicas(observed))
    } else {
        known
    }
}

/// Whether this wait should end soon, so that no other operation should begin.
///
/// A new budget takes effect within moments. Any other wait may last until another operation acts: for example, new
/// members may find no node until the present ones run with the corrected template. The exception is a single voter:
/// updating it interrupts all clients, so new members first get time to join.
fn is_short_wait(observed: &Observed, leader: &Leader, next: &Decision) -> bool {
    match next {
        Decision::Wait(Reason::BudgetPending) => true,
        Decision::Wait(Reason::CatchingUp { ordinals } | Reason::PodsPending { ordinals }) => {
            let alone = leader.voter_sets.iter().all(|set| set.len() == 1);
            alone && ordinals.iter().all(|ordinal| !observed.late.contains(ordinal))
        }
        _ => false,
    }
}

/// Returns the next step of this operation, or the step that latches it if another one is latched.
fn take(
    candidate: Candidate,
    observed: &Observed,
    latched: Option<&Operation>,
    leader: &Leader,
    ensemble_id: EnsembleId,
) -> Decision {
    if latched.is_some_and(|latched| latched.kind == candidate.kind && latched.replicas == candidate.replicas)
    {
        return candidate.next;
    }
    Decision::Act(Step::Begin(Operation {
        good: good_revision(observed).or_else(|| latched?.good.clone()),
        removal: pending_removal(observed, latched, leader).cloned(),
        ..Operation::new(candidate.kind, candidate.replicas, ensemble_id)
    }))
}

/// Waits until a pod has become ready with the template used at wake-up, or until the deadline has passed. Members can
/// elect a leader earlier, but the previous template must stay latched so that it can be restored.
fn verify_template(observed: &Observed, latched: Option<&Operation>, leader: &Leader) -> Option<Decision> {
    let good = latched.filter(|latched| latched.kind == OperationKind::Wake)?.good.as_ref()?;
    let is_new = observed.update_revision.as_ref() != Some(good);
    let is_tried = observed.outdated(u32::MAX).next().is_none();
    let works = observed.pods.values().any(|pod| pod.state == PodState::Settled);
    let in_time = (0..leader.voting_replicas()).filter(|ordinal| !observed.late.contains(ordinal));
    let ordinals: Vec<_> = in_time.collect();
    (is_new && is_tried && !works && !ordinals.is_empty())
        .then_some(Decision::Wait(Reason::PodsPending { ordinals }))
}

/// Returns a step that the present members need, independent of the next operation.
fn maintenance_step(observed: &Observed, desired: &Desired, leader: &Leader) -> Option<Decision> {
    set_budget(observed, desired, leader).or_else(|| {
        let (from, to) = (observed.stateful_set, leader.settled()?);
        (from != Some(to)).then_some(Decision::Act(Step::SetReplicas { from, to }))
    })
}

/// Sets the budget to the value for the present voters.
pub(crate) fn set_budget(observed: &Observed, desired: &Desired, leader: &Leader) -> Option<Decision> {
    let min_available = min_available(&leader.voter_sets).filter(|_| desired.budget);
    (observed.budget.min_available != min_available)
        .then_some(Decision::Act(Step::SetBudget { min_available }))
}

/// Returns the result if the spec asks for no change: `Done` if all members are healthy.
fn steady_state(
    observed: &Observed,
    desired: &Desired,
    leader: &Leader,
    ensemble_id: EnsembleId,
) -> Decision {
    let replicas = leader.voting_replicas();
    if let Some(unusable) = observed.unusable(leader, replicas) {
        return Decision::Wait(unusable);
    }
    if let Some(at_risk) = observed.data_at_risk(0..replicas) {
        return Decision::Wait(at_risk);
    }
    let silent = observed.silent(replicas);
    if !silent.is_empty() {
        return Decision::Wait(Reason::PodsPending { ordinals: silent });
    }
    let behind: Vec<_> = (0..replicas).filter(|ordinal| !observed.is_healthy(leader, *ordinal)).collect();
    if !behind.is_empty() {
        return Decision::Wait(Reason::CatchingUp { ordinals: behind });
    }
    // A user may have created a new claim for a volume that was kept. The new claim must be marked too.
    mark_as_used(observed, replicas, ensemble_id)
        .or_else(|| unmet_requirement(observed, desired, leader).map(Decision::Wait))
        .or_else(|| observed.due_apply_level.map(|to| Decision::Act(Step::RaiseApplyLevel { to })))
        .unwrap_or(Decision::Done)
}

/// Returns the part of the spec that healthy members do not meet yet.
fn unmet_requirement(observed: &Observed, desired: &Desired, leader: &Leader) -> Option<Reason> {
    let changing = observed.claims.range(..leader.voting_replicas()).filter(|(_, claim)| claim.changing);
    let ordinals: Vec<_> = changing.map(|(ordinal, _)| *ordinal).collect();
    let mut moved: Vec<_> =
        leader.members.values().filter(|member| member.moved).map(|member| member.ordinal).collect();
    moved.sort_unstable();
    let reasons = [
        observed.update_revision.is_none().then_some(Reason::TemplatePending),
        observed.put_back.then_some(Reason::CanaryFailed),
        (!moved.is_empty()).then_some(Reason::ClusterDomainDiffers { ordinals: moved }),
        observed.class_missing.then_some(Reason::StorageClassMissing),
        (!ordinals.is_empty()).then_some(Reason::VolumesChanging { ordinals }),
        held_update(observed, desired, leader),
    ];
    reasons.into_iter().flatten().next()
}
