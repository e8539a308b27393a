//! The entry point of the plan. It finds out to which ensemble the data on the volumes belongs, and whether the
//! ensemble has to be started (`bootstrap`) or is running (`running`).

use std::collections::BTreeSet;

use crate::bootstrap::{start, verify_before_start};
use crate::chart;
use crate::hibernate::hibernate;
use crate::recover::{former_majority, recover};
use crate::replace::with_surge;
use crate::restore::{begin_restore, continue_restore};
use crate::running::run;
use crate::template::renew_stuck;
use crate::{
    Claim, Decision, Desired, EnsembleId, Observed, Operation, OperationKind, PodState, Reason, Step,
};

/// Returns the next step.
///
/// This function is pure and total: the same arguments give the same result, and no arguments cause a panic. All state
/// is in `observed` and in the latched `operation`.
pub fn plan(observed: &Observed, desired: &Desired, operation: Option<&Operation>) -> Decision {
    if desired.suspend {
        return Decision::Wait(Reason::Suspended);
    }
    if desired.hibernate {
        return hibernate(observed, operation);
    }
    if let Some(version) = &observed.too_old {
        return Decision::Wait(Reason::VersionTooOld { version: version.clone() });
    }
    let Some(from) = &observed.chart else { return decide(observed, desired, operation) };
    chart::hold(observed, from, operation)
        .unwrap_or_else(|| chart::complete(observed, from, decide(observed, desired, operation)))
}

fn decide(observed: &Observed, desired: &Desired, operation: Option<&Operation>) -> Decision {
    let Some(ensemble_id) = observed.ensemble_id else {
        return choose_identity(observed, desired);
    };
    if let Some(adopt) = adopt_unmarked(observed, desired, operation) {
        return adopt;
    }
    if let Some(conflict) =
        foreign(observed, ensemble_id, operation).or_else(|| former_majority(observed, operation))
    {
        return Decision::Wait(conflict);
    }
    let desired = &with_surge(observed, desired);
    if let Some(restore) = operation.and_then(|begun| continue_restore(observed, desired, begun)) {
        return restore;
    }
    if let Some(renew) = renew_stuck(observed, desired, operation) {
        return renew;
    }
    if let Some(restore) = begin_restore(observed, desired, operation, ensemble_id) {
        return restore;
    }
    if let Some(recovery) = recover(observed, desired, operation, ensemble_id) {
        return recovery;
    }
    match operation {
        Some(operation) if !operation.kind.requires_initialized() => start(observed, desired, operation),
        _ if observed.initialized && observed.replicas.is_some() => {
            run(observed, desired, operation, ensemble_id)
        }
        // A part of the status was lost. The marks on the claims are used instead.
        _ => begin(OperationKind::Adopt, kept_replicas(observed).max(1), ensemble_id),
    }
}

/// Chooses the id of an ensemble that has none: a new id for new volumes, or the id on the claims for kept volumes.
///
/// The archive in the spec can be changed only until there is an id. The archive is therefore checked first, so that a
/// mistake in its name can be corrected.
fn choose_identity(observed: &Observed, desired: &Desired) -> Decision {
    let known: BTreeSet<_> = marked(observed).map(|(_, id)| id).collect();
    let mut known = known.into_iter();
    // A move has compared its claims already.
    let names_other_data =
        desired.restore && observed.chart.is_none() && !observed.claims.values().any(|claim| claim.restored);
    match (known.next(), known.next()) {
        (None, _) => verify_before_start(observed, desired)
            .unwrap_or_else(|| begin(OperationKind::Bootstrap, desired.replicas, observed.fresh_ensemble_id)),
        (Some(_), None) if names_other_data => {
            let ordinals = marked(observed).map(|(ordinal, _)| ordinal).collect();
            Decision::Wait(Reason::VolumesInTheWay { ordinals })
        }
        (Some(id), None) => begin(OperationKind::Adopt, kept_replicas(observed), id),
        (Some(_), Some(found)) => {
            let ordinal = marked(observed).find(|(_, id)| *id == found).map_or(0, |(ordinal, _)| ordinal);
            Decision::Wait(Reason::IdentityConflict { ordinal, found, expected: None })
        }
    }
}

/// Adopts the ensemble whose data is on volumes without marks, for example volumes restored from snapshots. Only their
/// disks show to which ensemble they belong, and disks can be read only after a new ensemble has begun.
fn adopt_unmarked(observed: &Observed, desired: &Desired, operation: Option<&Operation>) -> Option<Decision> {
    let begun = operation.filter(|begun| begun.kind == OperationKind::Bootstrap && begun.seed.is_none())?;
    if observed.initialized || desired.restore || marked(observed).next().is_some() {
        return None;
    }
    let known: BTreeSet<_> = observed.disks.values().filter_map(|disk| disk.ensemble_id).collect();
    let found = known.first().filter(|_| known.len() == 1)?;
    let replicas = observed.claims.keys().next_back().map_or(1, |highest| highest + 1);
    let adopt = Operation::new(OperationKind::Adopt, replicas, *found);
    Some(Decision::Act(Step::Begin(Operation { abandoned: Some(begun.ensemble_id), ..adopt })))
}

/// Finds a claim or disk that has one of our names but belongs to another ensemble. Nothing is done while such a claim
/// or disk exists.
fn foreign(observed: &Observed, ours: EnsembleId, operation: Option<&Operation>) -> Option<Reason> {
    let abandoned = operation.filter(|_| !observed.initialized).and_then(|operation| operation.abandoned);
    let claims = marked(observed).filter(|(_, id)| Some(*id) != abandoned);
    let disks = observed.disks.iter().filter_map(|(ordinal, disk)| Some((*ordinal, disk.ensemble_id?)));
    let (ordinal, found) =
        claims.chain(disks).find(|(_, id)| *id != ours && !observed.former_ids.contains(id))?;
    Some(Reason::IdentityConflict { ordinal, found, expected: Some(ours) })
}

/// Raises the number of pods of the StatefulSet. This is always safe, because new members wait until they are joined.
pub(crate) fn raise_replicas(observed: &Observed, replicas: u32) -> Option<Decision> {
    let from = observed.stateful_set;
    // A new StatefulSet adopts the pods of its predecessor, and would delete those beyond its replica count.
    let orphans = observed.pods.iter().filter(|(_, pod)| from.is_none() && pod.state != PodState::Leaving);
    let to = orphans.map(|(ordinal, _)| ordinal + 1).fold(replicas, u32::max);
    (from.unwrap_or(0) < replicas).then_some(Decision::Act(Step::SetReplicas { from, to }))
}

fn begin(kind: OperationKind, replicas: u32, ensemble_id: EnsembleId) -> Decision {
    Decision::Act(Step::Begin(Operation::new(kind, replicas, ensemble_id)))
}

fn marked(observed: &Observed) -> impl Iterator<Item = (u32, EnsembleId)> {
    observed.claims.iter().filter_map(|(ordinal, claim)| Some((*ordinal, claim.ensemble_id?)))
}

/// Returns the number of members, assuming that each claim that may hold data belongs to one.
pub(crate) fn kept_replicas(observed: &Observed) -> u32 {
    replicas_for(observed, |claim| claim.ensemble_id.is_some() || claim.may_hold_older_data())
}

/// Returns the number of pods that is needed to mount each of the `wanted` claims.
pub(crate) fn replicas_for(observed: &Observed, wanted: impl Fn(&Claim) -> bool) -> u32 {
    observed.claims.iter().rfind(|(_, claim)| wanted(claim)).map_or(0, |(ordinal, _)| ordinal + 1)
}
