//! The steps from any membership to another number of members. All operations use them.
//!
//! New members join as learners. When all members that stay are in sync, the budget is changed to protect both voter
//! sets, and the voters change in one joint change. Only then are pods and claims deleted. Each step follows from the
//! observed state, so a crash between two steps does no harm.

use std::collections::BTreeSet;

use crate::decide::raise_replicas;
use crate::running::{Candidate, set_budget};
use crate::update::{canary, pending_removal};
use crate::{
    Claim, ClaimMark, ClaimRetention, Decision, Desired, Disk, DiskState, EnsembleId, Fault, Leader,
    MemberId, Observed, Operation, OperationKind, PodState, Reason, Resize, Step, min_available,
};

/// Returns the scaling that the spec asks for. `None` when the membership is as wanted and nothing is left to remove.
pub(crate) fn scale(
    observed: &Observed,
    desired: &Desired,
    latched: Option<&Operation>,
    leader: &Leader,
    ensemble_id: EnsembleId,
) -> Option<Candidate> {
    let latched_scaling = latched.filter(|latched| latched.kind.is_scaling());
    let voting = leader.voting_replicas();
    let replicas = match latched_scaling {
        // A joint change of voters is completed first.
        _ if leader.voter_sets.len() > 1 => leader.next_replicas(),
        // The removal of retired disks is completed first too, because new members would get these disks.
        Some(down)
            if down.kind == OperationKind::ScaleDown
                && (voting..desired.replicas).contains(&down.replicas) =>
        {
            down.replicas
        }
        _ => desired.replicas,
    };
    let kind = match latched_scaling {
        Some(latched) if latched.replicas == replicas => latched.kind,
        // If the wanted number of members equals the number of voters, only learners and pods of a cancelled scale-up
        // are left to remove.
        _ if replicas > voting => OperationKind::ScaleUp,
        _ => OperationKind::ScaleDown,
    };
    if let Some(reason) = shrink_risk(observed, leader, replicas) {
        return Some(Candidate { kind, replicas, next: Decision::Wait(reason) });
    }
    // A learner that is no longer wanted may occupy the node of a voter that is down.
    let makes_room = replicas >= voting && remove_extra_learners(leader, replicas).is_some();
    if latched_scaling.is_none() && !makes_room {
        if leader.settled() == Some(replicas) {
            return None;
        }
        if let Some(reason) = obstacle(observed, latched, leader, replicas) {
            return Some(Candidate { kind, replicas, next: Decision::Wait(reason) });
        }
    }
    // The end of the operation would erase the latched removal, and the update would restart the next member.
    let renewing = pending_removal(observed, latched, leader)
        .map(|removal| Decision::Wait(Reason::Renewing { ordinal: removal.ordinal }));
    let next = converge(observed, desired, replicas, ensemble_id, leader).or(renewing)?;
    Some(Candidate { kind, replicas, next })
}

/// Returns why the voters must not be reduced to `replicas`. The remaining members may then hold the only copies of the data.
pub(crate) fn shrink_risk(observed: &Observed, leader: &Leader, replicas: u32) -> Option<Reason> {
    observed.data_at_risk(0..replicas).filter(|_| replicas < leader.voting_replicas())
}

/// Returns the reason why scaling cannot begin, for example that a remaining member is not in sync.
fn obstacle(
    observed: &Observed,
    latched: Option<&Operation>,
    leader: &Leader,
    replicas: u32,
) -> Option<Reason> {
    let stay = replicas.min(leader.voting_replicas());
    let renewed = pending_removal(observed, latched, leader).map(|removal| removal.ordinal);
    let ordinals: Vec<_> = (0..stay)
        .filter(|ordinal| Some(*ordinal) == renewed || !observed.is_healthy(leader, *ordinal))
        .collect();
    // A single member cannot try a template without an outage, so the member that tries it now is kept until it is
    // ready or has missed its deadline.
    let is_proven = observed.is_template_proven();
    let resized = observed.outdated(u32::MAX).filter_map(|(ordinal, pod)| {
        (leader.votes_at(ordinal) && matches!(pod.resize, Resize::Pending | Resize::Applied))
            .then_some(ordinal)
    });
    let trying = resized
        .chain(renewed)
        .chain(canary(observed, leader))
        .find(|ordinal| replicas == 1 && !is_proven && !observed.late.contains(ordinal));
    observed
        .unusable(leader, stay)
        .or((!ordinals.is_empty()).then_some(Reason::NotInSync { ordinals }))
        .or(trying.map(|ordinal| Reason::Renewing { ordinal }))
}

/// Marks claims before their disks are used, so that a kept volume always shows to which ensemble it belongs.
pub(crate) fn mark_claims(observed: &Observed, replicas: u32, ensemble_id: EnsembleId) -> Option<Decision> {
    let ours = Some(ensemble_id);
    let missing = (0..replicas).find(|ordinal| !observed.claims.contains_key(ordinal));
    if let Some(ordinal) = missing {
        return Some(Decision::Wait(Reason::PodsPending { ordinals: vec![ordinal] }));
    }
    // The mark of an abandoned id would later look like a second ensemble, so it is replaced on every claim.
    let claims = claims_where(observed, |ordinal, claim| match claim.ensemble_id {
        None => ordinal < replicas,
        marked => marked != ours,
    });
    (!claims.is_empty()).then_some(Decision::Act(Step::MarkClaims {
        claims,
        ensemble_id,
        initialized: false,
    }))
}

/// Returns the next step towards a membership of exactly the ordinals below `replicas`. `None` when that is reached.
pub(crate) fn converge(
    observed: &Observed,
    desired: &Desired,
    replicas: u32,
    ensemble_id: EnsembleId,
    leader: &Leader,
) -> Option<Decision> {
    raise_replicas(observed, replicas)
        .or_else(|| remove_lost_learners(observed, leader))
        .or_else(|| remove_extra_learners(leader, replicas))
        .or_else(|| correct_address(observed, leader))
        // Removed members are deleted before new members join, because their pods may occupy the nodes that new pods
        // need.
        .or_else(|| delete_removed_members(observed, desired, replicas, ensemble_id, leader))
        .or_else(|| add_members(observed, replicas, ensemble_id, leader))
        .or_else(|| change_voters(observed, desired, replicas, leader))
}

/// Corrects the address of a member that was added with a wrong `clusterDomain`. If several voters serve, they can
/// reach each other, so their addresses are not changed: a mistake in the spec must not break the quorum.
pub(crate) fn correct_address(observed: &Observed, leader: &Leader) -> Option<Decision> {
    let [voters] = leader.voter_sets.as_slice() else { return None };
    let may_change = |id| !leader.serving || voters.len() == 1 || !voters.contains(&id);
    // The leader refuses a member that it has retired but not yet removed.
    let is_there = |id, disk: &Disk| disk.member_id == id && !leader.has_retired(disk);
    let mut moved = leader.members.iter().filter(|(id, member)| member.moved && may_change(**id));
    let (member_id, member) = moved
        .find(|(id, member)| observed.disks.get(&member.ordinal).is_some_and(|disk| is_there(**id, disk)))?;
    let (ordinal, member_id, config_index) = (member.ordinal, *member_id, leader.config_index);
    Some(Decision::Act(Step::AddLearner { ordinal, member_id, config_index }))
}

/// Removes learners that can never return under their ids: their disks were lost, or the leader stopped while it
/// retired them.
pub(crate) fn remove_lost_learners(observed: &Observed, leader: &Leader) -> Option<Decision> {
    let is_gone = |id, disk: &Disk| match disk.state {
        DiskState::Blank => disk.member_id != id,
        _ => disk.member_id == id && leader.has_retired(disk),
    };
    remove_learners(leader, |id, ordinal| observed.disks.get(&ordinal).is_some_and(|disk| is_gone(id, disk)))
}

/// Removes the learners from the ordinal `replicas` on. No quorum needs them, so this waits for no other member.
fn remove_extra_learners(leader: &Leader, replicas: u32) -> Option<Decision> {
    remove_learners(leader, |id, ordinal| ordinal >= replicas && id != leader.member_id)
}

/// Removes the learners that `is_chosen` selects by id and ordinal, unless the voters are being changed.
fn remove_learners(leader: &Leader, is_chosen: impl Fn(MemberId, u32) -> bool) -> Option<Decision> {
    let [voters] = leader.voter_sets.as_slice() else { return None };
    let learners = leader.members.iter().filter(|(id, _)| !voters.contains(id));
    let retire: BTreeSet<_> =
        learners.filter(|(id, member)| is_chosen(**id, member.ordinal)).map(|(id, _)| *id).collect();
    let (config_index, voters) = (leader.config_index, voters.clone());
    (!retire.is_empty()).then_some(Decision::Act(Step::ChangeVoters { config_index, voters, retire }))
}

/// Makes each ordinal below `replicas` a member: a voter or a learner.
fn add_members(
    observed: &Observed,
    replicas: u32,
    ensemble_id: EnsembleId,
    leader: &Leader,
) -> Option<Decision> {
    let silent = observed.silent(replicas);
    let mut newcomers = (0..replicas).filter(|ordinal| leader.member_at(*ordinal).is_none());
    let admission = newcomers.find_map(|ordinal| admit(observed, ordinal, replicas, ensemble_id, leader));
    admission.or((!silent.is_empty()).then_some(Decision::Wait(Reason::PodsPending { ordinals: silent })))
}

/// Returns the next step that makes this disk a learner. `None` if it does not answer.
pub(crate) fn admit(
    observed: &Observed,
    ordinal: u32,
    replicas: u32,
    ensemble_id: EnsembleId,
    leader: &Leader,
) -> Option<Decision> {
    let disk = observed.disks.get(&ordinal)?;
    let member_id = disk.member_id;
    if leader.names(member_id) {
        return Some(Decision::Wait(Reason::MembershipUnclear { ordinal }));
    }
    Some(match disk.state {
        // This makes a retired disk blank, with a new id. It is safe because the leader's membership does not contain
        // the old id. Without a leader, this disk may be the last copy.
        DiskState::Blank | DiskState::Retired => mark_claims(observed, replicas, ensemble_id)
            .unwrap_or(Decision::Act(Step::Join { ordinal, member_id, ensemble_id })),
        // `Join` would change nothing, because the disk has no record of its retirement.
        DiskState::Joining if leader.has_retired(disk) => {
            Decision::Act(Step::SetAside { ordinal, member_id })
        }
        DiskState::Joining => {
            Decision::Act(Step::AddLearner { ordinal, member_id, config_index: leader.config_index })
        }
        DiskState::Member => Decision::Wait(Reason::MembershipUnclear { ordinal }),
        DiskState::Corrupt => Decision::Wait(Reason::unusable(ordinal, Fault::DiskCorrupt)),
    })
}

/// Makes exactly the members below `replicas` voters.
fn change_voters(observed: &Observed, desired: &Desired, replicas: u32, leader: &Leader) -> Option<Decision> {
    let voters: BTreeSet<_> = (0..replicas).filter_map(|ordinal| leader.member_at(ordinal)).collect();
    if leader.is_exactly(&voters) {
        return set_budget(observed, desired, leader);
    }
    if let Some(wait) = wait_for_lagging(observed, leader, &voters) {
        return Some(wait);
    }
    if !voters.contains(&leader.member_id)
        && let Some(to) = voters.iter().find(|id| leader.is_voter(**id))
    {
        return Some(Decision::Act(Step::TransferLeadership { to: *to, term: leader.term }));
    }
    let retire = leader.members.keys().filter(|id| !voters.contains(id)).copied().collect();
    Some(set_voters(observed, desired, leader, voters, retire))
}

/// Changes the voters, after the budget protects the quorum of the old and of the new ones.
pub(crate) fn set_voters(
    observed: &Observed,
    desired: &Desired,
    leader: &Leader,
    voters: BTreeSet<MemberId>,
    retire: BTreeSet<MemberId>,
) -> Decision {
    let budget = min_available(leader.voter_sets.iter().chain([&voters])).filter(|_| desired.budget);
    if observed.budget.min_available != budget {
        return Decision::Act(Step::SetBudget { min_available: budget });
    }
    if budget.is_some() && !observed.budget.in_force {
        return Decision::Wait(Reason::BudgetPending);
    }
    Decision::Act(Step::ChangeVoters { config_index: leader.config_index, voters, retire })
}

fn wait_for_lagging(observed: &Observed, leader: &Leader, voters: &BTreeSet<MemberId>) -> Option<Decision> {
    let members = voters.iter().filter_map(|id| Some((*id, leader.members.get(id)?.ordinal)));
    let mut ordinals: Vec<_> =
        members.filter(|(id, _)| !observed.in_sync(leader, *id)).map(|(_, ordinal)| ordinal).collect();
    ordinals.sort_unstable();
    let end = ordinals.last()? + 1;
    Some(Decision::Wait(observed.unusable(leader, end).unwrap_or(Reason::CatchingUp { ordinals })))
}

/// Deletes the pods and claims of members that are no longer in the committed membership.
fn delete_removed_members(
    observed: &Observed,
    desired: &Desired,
    replicas: u32,
    ensemble_id: EnsembleId,
    leader: &Leader,
) -> Option<Decision> {
    let [voters] = leader.voter_sets.as_slice() else { return None };
    let stays = |id: &MemberId| leader.members.get(id).is_some_and(|member| member.ordinal < replicas);
    let all_stay = voters.iter().chain(leader.members.keys()).all(stays);
    remove_from(observed, desired, replicas, ensemble_id).filter(|_| all_stay)
}

/// Deletes the pods and claims from the ordinal `replicas` on. None of them may belong to a member.
pub(crate) fn remove_from(
    observed: &Observed,
    desired: &Desired,
    replicas: u32,
    ensemble_id: EnsembleId,
) -> Option<Decision> {
    let from = observed.stateful_set;
    if from.is_some_and(|pods| pods > replicas) {
        return Some(Decision::Act(Step::SetReplicas { from, to: replicas }));
    }
    if let Some(step) = delete_surplus_pod(observed, replicas) {
        return Some(step);
    }
    if desired.when_scaled != ClaimRetention::Delete {
        return None;
    }
    // A lost node or a finalizer can keep a deleted claim indefinitely.
    let left_over = observed.claims.range(replicas..).find(|(_, claim)| {
        !claim.leaving && !claim.history_conflict && claim.ensemble_id.is_none_or(|id| id == ensemble_id)
    })?;
    Some(Decision::Act(Step::DeleteClaim { ordinal: *left_over.0, uid: left_over.1.uid.clone() }))
}

/// Deletes a pod from the ordinal `replicas` on while the StatefulSet lacks another pod. The StatefulSet's controller
/// deletes no pod while it cannot create one, and the surplus pod may use the quota that the missing pod needs
/// (kubernetes/kubernetes#140858).
fn delete_surplus_pod(observed: &Observed, replicas: u32) -> Option<Decision> {
    (0..observed.stateful_set?).find(|ordinal| !observed.pods.contains_key(ordinal))?;
    // A claim that is marked for deletion would be deleted with its pod.
    let loses_data =
        |ordinal: u32| observed.claims.get(&ordinal).is_some_and(|claim| claim.leaving && claim.initialized);
    let (ordinal, pod) = observed
        .pods
        .range(replicas..)
        .find(|(ordinal, pod)| pod.state != PodState::Leaving && !loses_data(**ordinal))?;
    Some(Decision::Act(Step::RenewPod { ordinal: *ordinal, uid: pod.uid.clone() }))
}

/// Ends an operation after the membership is as wanted: clients are accepted, the claims are marked, and the latch is
/// removed.
pub(crate) fn finish(
    observed: &Observed,
    replicas: u32,
    ensemble_id: EnsembleId,
    leader: &Leader,
) -> Decision {
    if !leader.serving {
        return Decision::Act(Step::SetServing);
    }
    let finish = Decision::Act(Step::Finish { replicas, config_index: leader.config_index });
    mark_as_used(observed, replicas, ensemble_id).unwrap_or(finish)
}

/// Marks the claims of members that have served clients. Their volumes hold data, even if the ensemble is deleted
/// later.
pub(crate) fn mark_as_used(observed: &Observed, replicas: u32, ensemble_id: EnsembleId) -> Option<Decision> {
    let lacks_mark = |claim: &Claim| !claim.initialized || claim.ensemble_id.is_none();
    let claims = claims_where(observed, |ordinal, claim| ordinal < replicas && lacks_mark(claim));
    (!claims.is_empty()).then_some(Decision::Act(Step::MarkClaims { claims, ensemble_id, initialized: true }))
}

pub(crate) fn claims_where(observed: &Observed, wanted: impl Fn(u32, &Claim) -> bool) -> Vec<ClaimMark> {
    let claims = observed.claims.iter().filter(|(ordinal, claim)| wanted(**ordinal, claim));
    claims.map(|(ordinal, claim)| ClaimMark { ordinal: *ordinal, uid: claim.uid.clone() }).collect()
}
