//! Replaces the data of an existing ensemble with an archive, in two operations.
//!
//! `PrepareRestore` stops the members from serving, and then waits for a safety backup unless the user has waived it.
//! Clients are served until the pod of that backup runs. The operation changes no disk, and ends with the old data if
//! anything fails. An ensemble without a majority skips it, under the rules of a recovery.
//!
//! `Restore` begins with a new ensemble id, and is never undone. Disks with an earlier id are set aside, one blank disk
//! gets the archive, and the others join it. Clients are accepted only after this operation has ended, so it can start
//! again from the archive without losing a write.

use crate::converge::claims_where;
use crate::decide::raise_replicas;
use crate::leaderless::has_majority;
use crate::recover::{fence_all, possible_voters, set_former_data_aside, silent_with_data, undeclared};
use crate::replace::Replacement;
use crate::template::{has_ready_pod, renew_stuck, roll_back};
use crate::{
    Decision, Desired, DiskState, EnsembleId, JobState, Leader, Observed, Operation, OperationKind, PodState,
    Reason, Step,
};

/// Returns the step that begins a requested restore. `None` if none can begin now.
pub(crate) fn begin_restore(
    observed: &Observed,
    desired: &Desired,
    latched: Option<&Operation>,
    ensemble_id: EnsembleId,
) -> Option<Decision> {
    let request = observed.in_place.request.filter(|_| observed.initialized)?;
    let Some(leader) = observed.leader() else {
        let may_begin = request.accepts_loss && !has_ready_pod(observed);
        return may_begin.then(|| without_majority(observed, desired, latched, ensemble_id));
    };
    let before = match latched {
        None => Operation::new(OperationKind::Replace, observed.replicas?, ensemble_id),
        // A replacement may wait indefinitely for a node, so it is interrupted.
        Some(latched) if latched.kind == OperationKind::Replace => latched.clone(),
        Some(_) => return None,
    };
    let replicas = before.replicas.max(leader.voting_replicas());
    let operation = Operation { kind: OperationKind::PrepareRestore, replicas, ..before };
    ((request.can_back_up || request.skips_backup) && leader.serving)
        .then_some(Decision::Act(Step::Begin(operation)))
}

/// Returns the next step of the latched restore. `None` if another operation is latched.
pub(crate) fn continue_restore(
    observed: &Observed,
    desired: &Desired,
    begun: &Operation,
) -> Option<Decision> {
    let next = match begun.kind {
        OperationKind::PrepareRestore => return Some(prepare(observed, begun)),
        OperationKind::Restore => replace_data(observed, desired, begun),
        _ => return None,
    };
    // No pod is ready during a restore. That alone must not start an update that was waiting.
    let is_stuck = matches!(next, Decision::Wait(_))
        && (observed.in_place.overdue || observed.restore == JobState::Failed);
    let repair = || renew_stuck(observed, desired, Some(begun)).or_else(|| roll_back(observed, Some(begun)));
    Some(is_stuck.then(repair).flatten().unwrap_or(next))
}

fn without_majority(
    observed: &Observed,
    desired: &Desired,
    latched: Option<&Operation>,
    ensemble_id: EnsembleId,
) -> Decision {
    let replicas = possible_voters(observed, latched);
    if let Some(step) = raise_replicas(observed, replicas).or_else(|| roll_back(observed, latched)) {
        return step;
    }
    let silent = silent_with_data(observed, replicas);
    let ordinals = undeclared(observed, &silent);
    if !ordinals.is_empty() {
        return Decision::Wait(Reason::MembersNotFenced { ordinals });
    }
    if has_majority(observed, ensemble_id) == Some(true) {
        return Decision::Wait(Reason::MajorityIntact);
    }
    fence_all(observed, desired, silent).unwrap_or_else(|| take_new_id(observed, replicas, ensemble_id))
}

fn prepare(observed: &Observed, begun: &Operation) -> Decision {
    let in_place = &observed.in_place;
    let skips_backup = in_place.request.is_some_and(|request| request.skips_backup);
    match (observed.leader().map(|leader| leader.serving), in_place.safety_backup) {
        _ if in_place.request.is_none() => end(observed, begun),
        (Some(false), JobState::Succeeded) => take_new_id(observed, begun.replicas, begun.ensemble_id),
        (Some(false), _) if skips_backup && !in_place.has_ready_member => {
            take_new_id(observed, begun.replicas, begun.ensemble_id)
        }
        (_, backup) if backup == JobState::Failed || in_place.overdue => end(observed, begun),
        (None, _) => raise_replicas(observed, begun.replicas).unwrap_or(Decision::Wait(Reason::NoLeader)),
        (Some(true), JobState::Absent) if !skips_backup => Decision::Act(Step::CreateSafetyBackup),
        (Some(true), JobState::Waiting) if !skips_backup => Decision::Wait(Reason::SafetyBackupStarting),
        (Some(true), JobState::Absent | JobState::Waiting | JobState::Running) => {
            Decision::Act(Step::StopServing)
        }
        // Members may have served since the snapshot, so it may lack acknowledged writes.
        (Some(true), _) => end(observed, begun),
        (Some(false), JobState::Absent) if !in_place.has_ready_member => {
            Decision::Act(Step::CreateSafetyBackup)
        }
        (Some(false), _) => Decision::Wait(Reason::SafetyBackupPending),
    }
}

fn take_new_id(observed: &Observed, replicas: u32, old_id: EnsembleId) -> Decision {
    let operation = Operation::new(OperationKind::Restore, replicas, observed.fresh_ensemble_id);
    Decision::Act(Step::Begin(Operation { abandoned: Some(old_id), ..operation }))
}

fn replace_data(observed: &Observed, desired: &Desired, begun: &Operation) -> Decision {
    if let Some(step) = mark_claims(observed, begun.ensemble_id) {
        return step;
    }
    if let Some(leader) = observed.leader() {
        return set_former_data_aside(observed)
            .or_else(|| join(observed, desired, begun, leader))
            .unwrap_or_else(|| end(observed, begun));
    }
    // Another restore takes over. No client has used the present id, so there is nothing to back up.
    if observed.in_place.request.is_some() {
        return take_new_id(observed, begun.replicas, begun.ensemble_id);
    }
    // The Job takes longest, so the other disks are set aside while it runs.
    match raise_replicas(observed, begun.replicas).unwrap_or_else(|| seed(observed, desired, begun)) {
        step @ Decision::Act(_) => step,
        wait => set_former_data_aside(observed).or_else(|| set_corrupt_aside(observed)).unwrap_or(wait),
    }
}

/// Gives the claims the new id. They stay marked as used, so a ZkEnsemble that is deleted and created again does not
/// start empty on their blank disks.
fn mark_claims(observed: &Observed, ensemble_id: EnsembleId) -> Option<Decision> {
    let is_blank = |ordinal| observed.disks.get(&ordinal).is_some_and(|disk| disk.state == DiskState::Blank);
    let claims = claims_where(observed, |ordinal, claim| {
        claim.ensemble_id.map_or_else(|| is_blank(ordinal), |marked| marked != ensemble_id)
    });
    (!claims.is_empty()).then_some(Decision::Act(Step::MarkClaims { claims, ensemble_id, initialized: true }))
}

/// Makes a corrupt disk blank. Only the mark on its claim shows that the data is ours.
fn set_corrupt_aside(observed: &Observed) -> Option<Decision> {
    let (ordinal, disk) = observed.disks.iter().find(|(ordinal, disk)| {
        disk.state == DiskState::Corrupt
            && observed.claims.get(ordinal).is_some_and(|claim| claim.ensemble_id.is_some())
    })?;
    Some(Decision::Act(Step::SetAside { ordinal: *ordinal, member_id: disk.member_id }))
}

/// Returns the next step towards a leader with the data of the archive.
fn seed(observed: &Observed, desired: &Desired, begun: &Operation) -> Decision {
    let Operation { replicas, ensemble_id, .. } = *begun;
    let Some(member_id) = begun.seed else {
        let blank = observed.disks.range(..replicas).filter(|(_, disk)| disk.state == DiskState::Blank);
        return match blank.min_by_key(|(ordinal, _)| observed.data_ends_with_pod(**ordinal)) {
            Some((_, disk)) => {
                Decision::Act(Step::Begin(Operation { seed: Some(disk.member_id), ..begun.clone() }))
            }
            None => await_silent(observed, desired, replicas)
                .unwrap_or_else(|| Decision::Wait(Reason::PodsPending { ordinals: (0..replicas).collect() })),
        };
    };
    let chosen = observed.disks.iter().find(|(_, disk)| disk.member_id == member_id);
    match (chosen, has_majority(observed, ensemble_id)) {
        (Some((&ordinal, disk)), _) if disk.state == DiskState::Blank => match observed.restore {
            JobState::Absent => Decision::Act(Step::Restore { ordinal, member_id, ensemble_id }),
            JobState::Failed => Decision::Wait(Reason::ReplacingDataFailed),
            _ => Decision::Wait(Reason::ReplacingData),
        },
        (_, Some(true)) | (Some(_), None) => Decision::Wait(Reason::NoLeader),
        // An ensemble with this id may have begun on a disk that was lost, so the id is not used again.
        _ => await_silent(observed, desired, replicas)
            .unwrap_or_else(|| take_new_id(observed, replicas, ensemble_id)),
    }
}

/// Waits for the silent members, or fences them if all are declared lost. `None` if none of them may hold data.
fn await_silent(observed: &Observed, desired: &Desired, replicas: u32) -> Option<Decision> {
    let silent = silent_with_data(observed, replicas);
    let ordinals = undeclared(observed, &silent);
    if ordinals.is_empty() {
        return fence_all(observed, desired, silent);
    }
    // Members restart during a restore. The advice to declare them lost is given only after the deadline.
    Some(Decision::Wait(match observed.in_place.overdue {
        true => Reason::MembersNotFenced { ordinals },
        false => Reason::PodsPending { ordinals },
    }))
}

/// Makes the running members voters, so that the first writes are replicated. `None` if clients should wait no longer.
fn join(observed: &Observed, desired: &Desired, begun: &Operation, leader: &Leader) -> Option<Decision> {
    let runs = |ordinal: u32| {
        let is_up = |state| matches!(state, PodState::Running | PodState::Settled);
        observed.fault(ordinal).is_none() && observed.pods.get(&ordinal).is_some_and(|pod| is_up(pod.state))
    };
    let mut wanted = 0..begun.replicas.min(desired.replicas);
    if observed.in_place.overdue || !wanted.any(|ordinal| !leader.votes_at(ordinal) && runs(ordinal)) {
        return None;
    }
    let (latched, leader) = (Some(&replacement(begun)), &with_complete_learners_in_sync(leader));
    Replacement { observed, desired, latched, leader, ensemble_id: begun.ensemble_id }.next()
}

/// The leader reports a member as in sync after it has kept up with writes for five seconds. There are no writes during
/// a restore, so a learner that has the whole log need not make the clients wait for that.
fn with_complete_learners_in_sync(leader: &Leader) -> Leader {
    let mut seen = leader.clone();
    for (id, member) in &mut seen.members {
        member.in_sync |=
            !leader.is_voter(*id) && !member.silent && member.matched_index >= leader.commit_index;
    }
    seen
}

/// Ends either operation, and leaves missing members to a replacement. The next step makes the members serve.
fn end(observed: &Observed, begun: &Operation) -> Decision {
    let is_whole = |leader: &&Leader| leader.settled() == Some(begun.replicas) && begun.removal.is_none();
    Decision::Act(match observed.leader().filter(is_whole) {
        Some(leader) => Step::Finish { replicas: begun.replicas, config_index: leader.config_index },
        None => Step::Begin(replacement(begun)),
    })
}

fn replacement(begun: &Operation) -> Operation {
    Operation { kind: OperationKind::Replace, seed: None, abandoned: None, ..begun.clone() }
}
