//! Recovers an ensemble whose majority is lost permanently, after a person has accepted the loss of data.
//!
//! First the lost members are fenced: their claims and pods are deleted, and their volumes are kept. Every remaining
//! disk must answer, and together they must not be a majority, so they cannot commit again. Then the disk with the
//! newest log begins an ensemble under a new id. The other disks set their data aside, and join as new members.
//!
//! A member that answers with a blank disk is not fenced, so its original disk can be mounted again later. If a majority
//! of the old ensemble returns in this way, it accepts writes. That is reported, and its data is not changed.

use crate::converge::{finish, mark_claims};
use crate::decide::{kept_replicas, raise_replicas};
use crate::leaderless::{has_majority, has_majority_among};
use crate::replace::discard;
use crate::running::known_replicas;
use crate::template::{has_ready_pod, roll_back};
use crate::{
    Claim, ClaimRetention, Decision, Desired, Disk, DiskState, EnsembleId, Fault, Leader, NodeState,
    ORDINALS_MAX, Observed, Operation, OperationKind, PodState, Reason, Step,
};

/// Returns the next step of a recovery. `None` if there is none.
pub(crate) fn recover(
    observed: &Observed,
    desired: &Desired,
    latched: Option<&Operation>,
    ensemble_id: EnsembleId,
) -> Option<Decision> {
    let begun = latched.filter(|latched| latched.kind == OperationKind::Recover);
    if let Some(leader) = observed.leader() {
        return begun.map(|begun| serve(observed, begun, leader)).or_else(|| set_former_data_aside(observed));
    }
    if begun.is_none() && (observed.consent.is_none() || has_ready_pod(observed)) {
        return None;
    }
    let replicas = possible_voters(observed, latched);
    let old_id = begun.and_then(|begun| begun.abandoned).unwrap_or(ensemble_id);
    let next = raise_replicas(observed, replicas)
        .or_else(|| roll_back(observed, latched))
        .or_else(|| convert(observed, begun?));
    Some(next.unwrap_or_else(|| choose_survivor(observed, desired, replicas, old_id)))
}

/// Returns the number of members that may be voters. Each of them has to answer, or be fenced.
///
/// The status has this number, unless an operation was interrupted or a log shows more voters. Then any pod and any
/// claim with data may belong to a voter, also a claim that was kept after a scaling. The result is never below the
/// number of voters in a log, because their claims may be missing or lack our labels.
pub(crate) fn possible_voters(observed: &Observed, latched: Option<&Operation>) -> u32 {
    let recorded = match latched {
        Some(latched) => (latched.kind == OperationKind::Recover).then_some(latched.replicas),
        None => observed.replicas,
    };
    let voter_sets = observed.logs.values().flat_map(|log| &log.voter_sets);
    let logged = voter_sets.map(|set| set.len() as u32).max().unwrap_or(0).min(ORDINALS_MAX);
    recorded.filter(|replicas| logged <= *replicas).unwrap_or_else(|| {
        known_replicas(observed, latched)
            .max(kept_replicas(observed))
            .max(observed.possible_pods())
            .max(logged)
    })
}

/// Chooses the surviving disk and records it with a new ensemble id, after the lost members are fenced.
fn choose_survivor(observed: &Observed, desired: &Desired, replicas: u32, old_id: EnsembleId) -> Decision {
    let silent = silent_with_data(observed, replicas);
    let unknown = undeclared(observed, &silent);
    if !unknown.is_empty() {
        // The chosen survivor is restarting. That must not cause its claim to be treated as lost.
        let restarts = observed.ensemble_id != Some(old_id) && observed.nodes.is_empty();
        return Decision::Wait(if restarts {
            Reason::PodsPending { ordinals: unknown }
        } else {
            Reason::MembersNotFenced { ordinals: unknown }
        });
    }
    let candidates = observed
        .disks
        .iter()
        .filter(|(_, disk)| disk.state == DiskState::Member && disk.ensemble_id == Some(old_id));
    if let Some((ordinal, _)) = candidates.clone().find(|(ordinal, _)| !observed.logs.contains_key(ordinal)) {
        return Decision::Wait(Reason::PodsPending { ordinals: vec![*ordinal] });
    }
    let may_survive = |ordinal| {
        observed.consent.is_some_and(|consent| consent.survivor.is_none_or(|asked| asked == ordinal))
    };
    let allowed = candidates.map(|(ordinal, _)| *ordinal).filter(|ordinal| may_survive(*ordinal));
    let survivor = observed.newest_log(allowed).and_then(|(ordinal, _)| observed.disks.get(&ordinal));
    let Some(&Disk { member_id: seed, .. }) = survivor else {
        return Decision::Wait(Reason::NoSurvivor);
    };
    if has_majority(observed, old_id) == Some(true) {
        return Decision::Wait(Reason::MajorityIntact);
    }
    if let Some(fence) = fence_all(observed, desired, silent) {
        return fence;
    }
    let operation = Operation::new(OperationKind::Recover, replicas, observed.fresh_ensemble_id);
    Decision::Act(Step::Begin(Operation { seed: Some(seed), abandoned: Some(old_id), ..operation }))
}

/// Returns the members below `replicas` that do not answer and may hold data.
pub(crate) fn silent_with_data(observed: &Observed, replicas: u32) -> Vec<u32> {
    let may_hold_data = |ordinal: &u32| {
        observed.foreign_claims.contains(ordinal)
            || observed.claims.get(ordinal).is_some_and(Claim::may_hold_data)
    };
    observed.silent(replicas).into_iter().filter(may_hold_data).collect()
}

/// Returns the `silent` members that are not declared lost.
pub(crate) fn undeclared(observed: &Observed, silent: &[u32]) -> Vec<u32> {
    silent.iter().copied().filter(|ordinal| !is_declared_lost(observed, *ordinal)).collect()
}

/// Returns the next step that fences the `lost` members. `None` if there are none.
pub(crate) fn fence_all(observed: &Observed, desired: &Desired, lost: Vec<u32>) -> Option<Decision> {
    let step = lost.iter().find_map(|ordinal| fence(observed, desired, *ordinal));
    step.or((!lost.is_empty()).then_some(Decision::Wait(Reason::MembersNotFenced { ordinals: lost })))
}

/// Whether Kubernetes or a person has declared the volume of a silent member lost. Silence alone is not enough: the
/// member may have the newest data, or may still serve clients.
fn is_declared_lost(observed: &Observed, ordinal: u32) -> bool {
    let is_down =
        observed.pods.get(&ordinal).is_none_or(|pod| matches!(pod.state, PodState::Down | PodState::Leaving));
    let is_asked = observed.claims.get(&ordinal).is_some_and(|claim| claim.replace_asked);
    is_asked && is_down || matches!(observed.fault(ordinal), Some(Fault::NodeGone | Fault::ClaimLost))
}

/// Fences a lost member. Its volume is kept if the operator has permission, because it can hold writes that the
/// survivor lacks.
fn fence(observed: &Observed, desired: &Desired, ordinal: u32) -> Option<Decision> {
    let volume = if observed.claims.get(&ordinal)?.volume_forbidden {
        desired.when_scaled
    } else {
        ClaimRetention::Retain
    };
    discard(observed, ordinal, volume, observed.nodes.get(&ordinal) == Some(&NodeState::Gone))
}

/// Makes the latched disk the first voter of the new ensemble. `None` if this disk does not answer.
fn convert(observed: &Observed, begun: &Operation) -> Option<Decision> {
    let ensemble_id = begun.ensemble_id;
    observed.disks.iter().find_map(|(ordinal, disk)| match disk.member_id {
        _ if disk.ensemble_id == Some(ensemble_id) => Some(Decision::Wait(Reason::NoLeader)),
        member_id if Some(member_id) == begun.seed && disk.state == DiskState::Member => {
            Some(Decision::Act(Step::Recover { ordinal: *ordinal, member_id, ensemble_id }))
        }
        _ => None,
    })
}

/// Accepts clients without waiting for the other members, whose nodes may be lost. Their ordinals have no voter until
/// they are replaced.
fn serve(observed: &Observed, begun: &Operation, leader: &Leader) -> Decision {
    let Operation { replicas, ensemble_id, .. } = *begun;
    mark_claims(observed, 0, ensemble_id).unwrap_or_else(|| {
        match finish(observed, leader.voting_replicas(), ensemble_id, leader) {
            Decision::Act(Step::Finish { .. }) if observed.initialized => {
                Decision::Act(Step::Begin(Operation::new(OperationKind::Replace, replicas, ensemble_id)))
            }
            step => step,
        }
    })
}

/// Finds disks that are a majority of an ensemble from before a recovery. They may have acknowledged writes since then,
/// so only a person can choose which data to keep.
pub(crate) fn former_majority(observed: &Observed, latched: Option<&Operation>) -> Option<Reason> {
    let survivor = latched.and_then(|latched| latched.seed);
    observed.former_ids.difference(&observed.in_place.stopped_ids).find_map(|&found| {
        let votes = |disk: &Disk| disk.state == DiskState::Member && disk.ensemble_id == Some(found);
        let disks = observed.disks.iter().filter(|(_, disk)| votes(disk) && Some(disk.member_id) != survivor);
        let ordinals: Vec<_> = disks.map(|(ordinal, _)| *ordinal).collect();
        let may_elect = !ordinals.is_empty() && has_majority_among(observed, found, votes)?;
        may_elect.then_some(Reason::FormerMajority { ordinals, found })
    })
}

/// Makes a disk blank if it still belongs to the ensemble from before a recovery or a restore, even much later.
pub(crate) fn set_former_data_aside(observed: &Observed) -> Option<Decision> {
    let is_former = |id| observed.former_ids.contains(&id);
    let (ordinal, disk) = observed.disks.iter().find(|(_, disk)| disk.ensemble_id.is_some_and(is_former))?;
    Some(Decision::Act(Step::SetAside { ordinal: *ordinal, member_id: disk.member_id }))
}
