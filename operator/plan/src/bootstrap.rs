//! The start of an ensemble, with new or kept volumes, until it serves clients.

use crate::converge::{converge, finish, mark_claims, shrink_risk};
use crate::decide::{kept_replicas, raise_replicas, replicas_for};
use crate::leaderless::without_leader;
use crate::replace::due_fault;
use crate::{
    Claim, Decision, Desired, Disk, DiskState, Fault, IfNone, JobState, Observed, Operation, OperationKind,
    Reason, Search, Step,
};

/// The next step of a bootstrap or an adoption.
pub(crate) fn start(observed: &Observed, desired: &Desired, operation: &Operation) -> Decision {
    if let Some(decision) = follow_source(observed, desired, operation) {
        return decision;
    }
    // The ensemble is running now. Further changes, including the replacement of a member, belong to another operation.
    let needs_replacement = observed.claims.range(..operation.replicas).any(|(ordinal, claim)| {
        due_fault(observed, desired, *ordinal).is_some()
            || claim.replace_asked && observed.fault(*ordinal).is_some()
    });
    let must_stay =
        |leader| shrink_risk(observed, leader, desired.replicas.min(operation.replicas)).is_some();
    if let Some(leader) = observed.leader().filter(|it| it.serving || needs_replacement || must_stay(it)) {
        return finish(observed, leader.voting_replicas(), operation.ensemble_id, leader);
    }
    if let Some(step) = replace_claims(observed, operation) {
        return step;
    }
    // The number of members can change until the first voter is chosen, and again when a leader reports the membership.
    // In between, any volume may hold the ensemble's data.
    let may_change = match observed.leader() {
        Some(leader) => leader.voter_sets.len() == 1,
        None => operation.kind == OperationKind::Bootstrap && operation.seed.is_none(),
    };
    if may_change && operation.replicas != desired.replicas {
        return Decision::Act(Step::Begin(Operation { replicas: desired.replicas, ..operation.clone() }));
    }
    create_ensemble(observed, desired, operation)
}

/// Follows changes of the initial data after the first voter was chosen. Outdated checks are discarded at once, because
/// they would look valid again after the servers of that data have stopped. No client is accepted while the imported
/// data may be outdated.
fn follow_source(observed: &Observed, desired: &Desired, operation: &Operation) -> Option<Decision> {
    if !restores(observed, desired) || observed.initialized || operation.seed.is_none() {
        return None;
    }
    let Some(leader) = observed.leader() else {
        return (observed.archive_check == JobState::Absent).then_some(Decision::Act(Step::CheckArchive));
    };
    (observed.import_unconfirmed && !leader.serving).then_some(match observed.archive_check {
        JobState::Absent => Decision::Act(Step::CheckArchive),
        JobState::Waiting | JobState::Running => Decision::Wait(Reason::ArchivePending),
        JobState::Succeeded | JobState::Failed => Decision::Wait(Reason::SourceChanged),
    })
}

/// Replaces claims that never held data and do not match the spec, for example claims with a misspelt storage class.
///
/// A StatefulSet cannot change the claims that it creates, so it is replaced too. Its pods are removed first, because
/// it would otherwise create the claims again. Each step follows from the observed state, so a crash between two steps
/// does no harm.
fn replace_claims(observed: &Observed, operation: &Operation) -> Option<Decision> {
    let unused = |claim: &Claim| claim.created_empty && !claim.initialized;
    let mut claims = observed.claims.iter().filter(|(_, claim)| unused(claim) && !claim.leaving);
    let delete =
        claims.next().map(|(ordinal, claim)| Step::DeleteClaim { ordinal: *ordinal, uid: claim.uid.clone() });
    let from = observed.stateful_set;
    // Every volume is blank until a first voter is chosen.
    let may_replace = operation.kind == OperationKind::Bootstrap
        && operation.seed.is_none()
        && observed.claims.values().all(unused);
    let step = match &observed.outdated_set {
        // Delete claims that an earlier ensemble of this name left without a volume.
        _ if from.is_none() => delete?,
        Some(uid) if may_replace => match from {
            Some(1..) => Step::SetReplicas { from, to: 0 },
            _ => delete.unwrap_or_else(|| Step::DeleteStatefulSet { uid: uid.clone() }),
        },
        _ => return None,
    };
    Some(Decision::Act(step))
}

/// Creates the first voter, then adds the other members.
fn create_ensemble(observed: &Observed, desired: &Desired, operation: &Operation) -> Decision {
    if operation.kind == OperationKind::Bootstrap
        && operation.seed.is_none()
        && let Some(unproven) = verify_before_start(observed, desired)
    {
        return unproven;
    }
    if let Some(leader) = observed.leader() {
        let (replicas, ensemble_id) = (operation.replicas, operation.ensemble_id);
        return converge(observed, desired, replicas, ensemble_id, leader)
            .unwrap_or_else(|| finish(observed, replicas, ensemble_id, leader));
    }
    // Until a leader reports the membership, any volume may hold the ensemble's data, also a volume beyond
    // `operation.replicas`.
    let founded = operation.kind == OperationKind::Adopt || operation.seed.is_some();
    // Until a first voter is chosen, a mark does not indicate data.
    let kept =
        if founded { kept_replicas(observed) } else { replicas_for(observed, Claim::may_hold_older_data) };
    if !founded && let Some(lower) = lower_replicas(observed, operation.replicas) {
        return lower;
    }
    let replicas = operation.replicas.max(kept).max(observed.possible_pods());
    if let Some(raise) = raise_replicas(observed, replicas) {
        return raise;
    }
    let silent = observed.silent(replicas);
    if !silent.is_empty() {
        let pending = Reason::PodsPending { ordinals: silent };
        return Decision::Wait(observed.claims_being_deleted(replicas).unwrap_or(pending));
    }
    let disks = || observed.disks.range(..replicas);
    if disks().any(|(_, disk)| disk.state == DiskState::Member) {
        // The first voter has ordinal 0. If it is lost, a leader is possible only if there were other voters.
        let served = observed.claims.values().any(|claim| claim.initialized);
        let seed = observed.disks.get(&0).is_none_or(|disk| disk.state == DiskState::Member);
        let lost = (!seed && !served && observed.late.contains(&0)).then_some(Reason::SeedLost);
        return Decision::Wait(lost.unwrap_or_else(|| without_leader(observed, replicas)));
    }
    if let Some((ordinal, disk)) = disks().find(|(_, disk)| disk.state != DiskState::Blank) {
        return Decision::Wait(match disk.state {
            DiskState::Retired => Reason::DiskRetired { ordinal: *ordinal },
            DiskState::Corrupt => Reason::unusable(*ordinal, Fault::DiskCorrupt),
            // This disk has joined a first voter that is now lost.
            _ => Reason::SeedLost,
        });
    }
    match observed.disks.get(&0) {
        Some(seed) => seed_first_voter(observed, desired, operation, seed),
        None => Decision::Wait(Reason::PodsPending { ordinals: vec![0] }),
    }
}

/// Removes pods that a corrected spec no longer asks for, and that may never start. This is safe because their volumes
/// are new and the ensemble has no first voter.
fn lower_replicas(observed: &Observed, replicas: u32) -> Option<Decision> {
    let from = observed.stateful_set.filter(|pods| *pods > replicas);
    let is_empty = observed.claims.range(replicas..).all(|(_, claim)| claim.created_empty);
    (from.is_some() && is_empty).then_some(Decision::Act(Step::SetReplicas { from, to: replicas }))
}

/// Checks the whole archive before anything is started, so that a refused archive leaves no objects to clean up.
///
/// Existing volumes win over the latest backup, and only their members can read them. So these start first, whatever the
/// state of the destination. The claims of the chart are read while the members start, because clients are waiting.
pub(crate) fn verify_before_start(observed: &Observed, desired: &Desired) -> Option<Decision> {
    let comes_first = observed.chart.is_none() && (desired.restore || observed.claims.is_empty());
    verify_archive(observed, desired).filter(|_| comes_first)
}

/// Whether a Job gives the first voter its data.
fn restores(observed: &Observed, desired: &Desired) -> bool {
    desired.restore || desired.latest.is_some() && observed.search != Search::Nothing
}

/// Returns the next step until the initial data has passed its check, or is known to be empty.
fn verify_archive(observed: &Observed, desired: &Desired) -> Option<Decision> {
    let state = match (desired.latest, observed.search) {
        (None, _) if !desired.restore => {
            return match observed.own_backups? {
                JobState::Absent => Some(Decision::Act(Step::CheckArchive)),
                JobState::Waiting | JobState::Running => Some(Decision::Wait(Reason::SearchingBackups)),
                JobState::Failed => Some(Decision::Wait(Reason::EmptyStartRefused)),
                JobState::Succeeded => None,
            };
        }
        (None, _) | (_, Search::Found) => observed.archive_check,
        (Some(IfNone::StartEmpty), Search::Nothing) => return None,
        (_, Search::Absent) => JobState::Absent,
        (_, Search::Running) => JobState::Running,
        (_, Search::Failed | Search::Nothing) => JobState::Failed,
    };
    match state {
        JobState::Absent => Some(Decision::Act(Step::CheckArchive)),
        JobState::Waiting | JobState::Running => Some(Decision::Wait(Reason::ArchivePending)),
        JobState::Failed => Some(Decision::Wait(Reason::ArchiveRefused)),
        JobState::Succeeded => None,
    }
}

/// Creates the first voter. All disks are blank.
fn seed_first_voter(observed: &Observed, desired: &Desired, operation: &Operation, seed: &Disk) -> Decision {
    let ensemble_id = operation.ensemble_id;
    if observed.initialized || observed.claims.values().any(|claim| claim.initialized) {
        return Decision::Wait(Reason::DataLost);
    }
    // An ensemble with this id may have begun on a disk that was lost, so the id is not used again.
    let spent = operation.seed.is_some_and(|chosen| chosen != seed.member_id);
    if spent || operation.kind == OperationKind::Adopt {
        return Decision::Act(Step::Begin(Operation {
            kind: OperationKind::Bootstrap,
            ensemble_id: observed.fresh_ensemble_id,
            seed: None,
            abandoned: Some(ensemble_id),
            ..operation.clone()
        }));
    }
    if let Some(decision) = mark_claims(observed, operation.replicas, ensemble_id) {
        return decision;
    }
    match operation.seed {
        None => verify_archive(observed, desired).unwrap_or_else(|| {
            Decision::Act(Step::Begin(Operation { seed: Some(seed.member_id), ..operation.clone() }))
        }),
        Some(member_id) if restores(observed, desired) => {
            match observed.restore {
                // The data may have changed since it was checked, because the servers that wrote it may have run again.
                JobState::Absent => verify_archive(observed, desired)
                    .unwrap_or(Decision::Act(Step::Restore { ordinal: 0, member_id, ensemble_id })),
                JobState::Waiting | JobState::Running | JobState::Succeeded => {
                    Decision::Wait(Reason::Restoring)
                }
                JobState::Failed => Decision::Wait(Reason::RestoreFailed),
            }
        }
        Some(member_id) => Decision::Act(Step::Bootstrap { ordinal: 0, member_id, ensemble_id }),
    }
}
