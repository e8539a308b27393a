//! The mutants: rules of the plan that are broken on purpose, by giving the plan false input or by changing its answer.
//! The simulation must notice each of them.

use std::collections::BTreeSet;
use std::time::Duration;

use zke_plan::{
    ChartClaims, ClaimRetention, Consent, Decision, Desired, Discard, DiskState, JobState, NodeState,
    Observed, Operation, OperationKind, Pod, Reason, Removal, RemovalBy, Resize, Step,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutant {
    /// New members get a vote before they have the data.
    VotersNotInSync,
    /// The next pod is removed before the last one is back.
    RollsWithoutWaiting,
    /// A pod is removed even if other members do not work, and without respect for the budget.
    RemovesWithoutLooking,
    /// A second disk is bootstrapped under an id that was given to another disk.
    ForgetsTheSeed,
    /// Claims are deleted although the spec says to keep them.
    DeletesClaimsAnyway,
    /// Voters change before the budget for the new voters is in force.
    TrustsTheBudget,
    /// Volumes with the data of an ensemble are treated as new volumes.
    ForgetsWhoseVolumes,
    /// Members lose their vote but stay in the membership.
    RetiresNobody,
    /// Pods are removed before their members have left the membership.
    TakesPodsFirst,
    /// A template that fails is not replaced by the last good one.
    NeverPutsBack,
    /// Kept volumes are used as they are, although the spec asks for an archive.
    SkipsTheRestore,
    /// Pods are replaced although their claims are being deleted.
    DeletesVolumesWithPods,
    /// Any member that is not ready at once counts as a failure of the template.
    PutsBackTooSoon,
    /// A pod that the API server refuses to create never misses its start deadline.
    ForgetsMissingPods,
    /// A corrected template waits until the scaling is over.
    ScalesBeforeAllElse,
    /// Pods from an old template are kept, although they do not work.
    KeepsStuckPods,
    /// Pods are replaced when no leader is seen, even if there is one.
    RenewsWhatServes,
    /// Pods are deleted where they should be evicted.
    AsksNoBudget,
    /// The budget allows the eviction of one pod too many.
    SparesOneTooMany,
    /// An archive is restored before it was checked.
    TrustsTheArchive,
    /// Data is not checked again, although its servers have run since the check.
    TrustsWhatItHasRead,
    /// Claims and disks of other ensembles are treated as ours.
    TakesWhatHasTheName,
    /// Claims are not marked with the id of their ensemble.
    MarksNothing,
    /// A member is replaced as soon as its node is not ready.
    ReplacesAtOnce,
    /// A member on a cordoned node is replaced.
    IgnoresMaintenance,
    /// A member is never replaced, however long its fault lasts.
    NeverReplaces,
    /// A claim is replaced while its disk still votes.
    ReplacesClaimFirst,
    /// An ensemble without a leader is recovered without a ZkRecovery.
    RecoversWithoutConsent,
    /// A recovery treats members that do not answer as lost.
    RecoversWithoutFence,
    /// A recovery begins with the oldest log.
    RecoversOldestLog,
    /// Healthy members restart outside of the maintenance windows.
    IgnoresTheWindow,
    /// A pod counts as resized before its node has answered.
    TrustsTheResize,
    /// The apply level is raised while members still wait for their update.
    RaisesLevelEarly,
    /// The safety backup is made while members still serve.
    BacksUpWhileServing,
    /// A failed safety backup counts as good.
    TrustsTheSafetyBackup,
    /// An ensemble without a majority is restored although the user has not accepted the loss.
    RestoresWithoutConsent,
    /// A restore treats members that do not answer as lost.
    RestoresWithoutFence,
    /// A disk is set aside before the new id is recorded.
    SetsAsideTooEarly,
    /// The first disk begins an empty ensemble.
    RestoresNothing,
    /// Clients are accepted while the restore can still start again.
    ServesDuringRestore,
    /// Clients are accepted although the claims of the chart are not sealed.
    ServesWithoutSeal,
    /// A seal that has not succeeded yet counts as done.
    TrustsTheSeal,
    /// The claims of an abandoned move count as those of a finished one.
    AdoptsAbandonedClaims,
    /// A StatefulSet that was lost after the import is created again.
    RecreatesLostSet,
    /// The members of the chart are stopped despite an obstacle.
    StopsDespiteObstacle,
    /// The members of the chart are stopped although the spec asks only for the checks.
    StopsAfterCheck,
    /// The members of the chart are stopped while the checks still run.
    StopsBeforeCheck,
    /// The newest log is chosen among claims that are no majority.
    ChoosesWithoutMajority,
    /// The marks on the claims of the chart are ignored, so their data is imported again.
    ImportsTwice,
    /// The check of an isolated member's claim passes, and reports its log.
    ChecksIgnoreConflicts,
    /// The members of the chart are stopped while the volumes are still being prepared.
    StopsUnprepared,
    /// A return to the checks halts the move after the stop.
    HaltsAfterStop,
    /// The recorded id of the chart's ensemble is ignored, so the first claim must be readable.
    ForgetsTheChartsId,
}

impl Mutant {
    pub const ALL: [Self; 33] = [
        Self::VotersNotInSync,
        Self::RollsWithoutWaiting,
        Self::RemovesWithoutLooking,
        Self::ForgetsTheSeed,
        Self::DeletesClaimsAnyway,
        Self::TrustsTheBudget,
        Self::ForgetsWhoseVolumes,
        Self::RetiresNobody,
        Self::TakesPodsFirst,
        Self::NeverPutsBack,
        Self::SkipsTheRestore,
        Self::DeletesVolumesWithPods,
        Self::PutsBackTooSoon,
        Self::ForgetsMissingPods,
        Self::ScalesBeforeAllElse,
        Self::KeepsStuckPods,
        Self::RenewsWhatServes,
        Self::AsksNoBudget,
        Self::SparesOneTooMany,
        Self::TrustsTheArchive,
        Self::TrustsWhatItHasRead,
        Self::TakesWhatHasTheName,
        Self::MarksNothing,
        Self::ReplacesAtOnce,
        Self::IgnoresMaintenance,
        Self::NeverReplaces,
        Self::ReplacesClaimFirst,
        Self::RecoversWithoutConsent,
        Self::RecoversWithoutFence,
        Self::RecoversOldestLog,
        Self::IgnoresTheWindow,
        Self::TrustsTheResize,
        Self::RaisesLevelEarly,
    ];

    pub const OF_RESTORES: [Self; 7] = [
        Self::BacksUpWhileServing,
        Self::TrustsTheSafetyBackup,
        Self::RestoresWithoutConsent,
        Self::RestoresWithoutFence,
        Self::SetsAsideTooEarly,
        Self::RestoresNothing,
        Self::ServesDuringRestore,
    ];

    pub const OF_MOVES: [Self; 11] = [
        Self::ServesWithoutSeal,
        Self::TrustsTheSeal,
        Self::AdoptsAbandonedClaims,
        Self::RecreatesLostSet,
        Self::StopsDespiteObstacle,
        Self::StopsAfterCheck,
        Self::StopsBeforeCheck,
        Self::ChoosesWithoutMajority,
        Self::ImportsTwice,
        Self::ChecksIgnoreConflicts,
        Self::StopsUnprepared,
    ];

    /// Whether the mutant only prevents progress. All other mutants must be detected by the damage that they cause, so
    /// they are disabled when the faults stop.
    pub fn is_about_progress(self) -> bool {
        matches!(
            self,
            Self::HaltsAfterStop
                | Self::RetiresNobody
                | Self::NeverPutsBack
                | Self::NeverReplaces
                | Self::ForgetsMissingPods
                | Self::ScalesBeforeAllElse
                | Self::KeepsStuckPods
        )
    }

    pub fn mutate_input(
        self,
        observed: &mut Observed,
        desired: &mut Desired,
        operation: &mut Option<Operation>,
    ) {
        let updating = operation.as_ref().is_some_and(|operation| operation.kind == OperationKind::Update);
        match self {
            Self::VotersNotInSync if !updating => {
                all_in_sync(observed);
                let Some(leader) = &observed.leader else { return };
                for disk in observed.disks.values_mut() {
                    if disk.state == DiskState::Joining && leader.members.contains_key(&disk.member_id) {
                        disk.state = DiskState::Member;
                    }
                }
            }
            Self::RollsWithoutWaiting if updating => {
                all_in_sync(observed);
                operation.iter_mut().for_each(|operation| operation.removal = None);
            }
            Self::ForgetsTheSeed => {
                let present = observed.disks.get(&0).map(|disk| disk.member_id);
                operation.iter_mut().for_each(|operation| operation.seed = operation.seed.and(present));
            }
            Self::DeletesClaimsAnyway => desired.when_scaled = ClaimRetention::Delete,
            Self::TrustsTheBudget => observed.budget.in_force = true,
            Self::ForgetsWhoseVolumes => {
                observed
                    .claims
                    .values_mut()
                    .for_each(|claim| (claim.ensemble_id, claim.initialized) = (None, false));
            }
            Self::TakesPodsFirst => {
                if let (Some(leader), Some(operation)) = (&mut observed.leader, operation) {
                    leader.members.retain(|_, member| member.ordinal < operation.replicas);
                    leader.voter_sets = vec![leader.members.keys().copied().collect()];
                }
            }
            Self::DeletesVolumesWithPods => {
                observed.claims.values_mut().for_each(|claim| claim.leaving = false);
            }
            Self::SkipsTheRestore => observed.claims.values_mut().for_each(|claim| claim.restored = true),
            Self::NeverPutsBack => observed.late.clear(),
            Self::PutsBackTooSoon => observed.late.extend(0..7),
            Self::ForgetsMissingPods => observed.late.retain(|ordinal| observed.pods.contains_key(ordinal)),
            Self::ScalesBeforeAllElse
                if operation.as_ref().is_some_and(|operation| {
                    matches!(operation.kind, OperationKind::ScaleUp | OperationKind::ScaleDown)
                }) =>
            {
                observed.pods.values_mut().for_each(|pod| pod.revision.clone_from(&observed.update_revision));
            }
            Self::SparesOneTooMany => {
                let keep = &mut observed.budget.min_available;
                *keep = keep.map(|keep| keep + 1);
            }
            Self::ReplacesAtOnce => observed.fault_ages.values_mut().for_each(|age| *age = Duration::MAX),
            Self::IgnoresMaintenance => {
                let cordoned = observed.nodes.iter_mut().filter(|(_, node)| **node == NodeState::Cordoned);
                for (ordinal, node) in cordoned {
                    *node = NodeState::NotReady;
                    observed.fault_ages.insert(*ordinal, Duration::MAX);
                }
            }
            Self::NeverReplaces => observed.fault_ages.clear(),
            Self::RecoversWithoutConsent => observed.consent = Some(Consent { survivor: None }),
            Self::RecoversWithoutFence if observed.consent.is_some() && observed.leader.is_none() => {
                observed.claims.retain(|ordinal, _| observed.disks.contains_key(ordinal))
            }
            Self::RecoversOldestLog => observed.logs.values_mut().for_each(|log| log.index = !log.index),
            Self::BacksUpWhileServing if operation.as_ref().is_some_and(|begun| begun.kind.is_restore()) => {
                observed.leader.iter_mut().for_each(|leader| leader.serving = false);
            }
            Self::TrustsTheSafetyBackup if observed.in_place.safety_backup == JobState::Failed => {
                observed.in_place.safety_backup = JobState::Succeeded;
            }
            Self::RestoresWithoutConsent => {
                observed.in_place.request.iter_mut().for_each(|request| request.accepts_loss = true)
            }
            Self::RestoresWithoutFence
                if observed.in_place.request.is_some() && observed.leader.is_none() =>
            {
                observed.claims.retain(|ordinal, _| observed.disks.contains_key(ordinal));
            }
            Self::IgnoresTheWindow => desired.hold = None,
            Self::TrustsTheResize => observed
                .pods
                .values_mut()
                .filter(|pod| pod.resize == Resize::Pending)
                .for_each(|pod| pod.resize = Resize::Applied),
            Self::TrustsTheArchive => observed.archive_check = JobState::Succeeded,
            Self::TrustsWhatItHasRead if operation.is_some() => {
                observed.archive_check = JobState::Succeeded;
            }
            Self::TakesWhatHasTheName => {
                let ours = observed.ensemble_id;
                observed.disks.values_mut().for_each(|disk| disk.ensemble_id = disk.ensemble_id.and(ours));
                let others = observed.claims.values_mut().filter(|claim| claim.ensemble_id != ours);
                others.for_each(|claim| claim.ensemble_id = None);
            }
            Self::MarksNothing if observed.ensemble_id.is_some() => {
                observed.claims.values_mut().for_each(|claim| claim.ensemble_id = observed.ensemble_id);
            }
            _ => self.mutate_chart(observed),
        }
    }

    fn mutate_chart(self, observed: &mut Observed) {
        let Some(chart) = &mut observed.chart else { return };
        let is_new = observed.ensemble_id.is_none();
        match self {
            Self::TrustsTheSeal if chart.seal != JobState::Absent => chart.seal = JobState::Succeeded,
            Self::AdoptsAbandonedClaims if is_new && observed.claims.values().any(|claim| claim.restored) => {
                chart.claims = ChartClaims::Moved;
            }
            Self::StopsDespiteObstacle => chart.has_obstacle = false,
            Self::StopsUnprepared => chart.preparation = JobState::Succeeded,
            Self::HaltsAfterStop => chart.has_stopped = false,
            Self::StopsAfterCheck => chart.is_check_only = false,
            Self::StopsBeforeCheck if is_new && observed.archive_check == JobState::Running => {
                observed.archive_check = JobState::Succeeded;
            }
            Self::ImportsTwice if is_new => {
                chart.claims = ChartClaims::Current;
                observed.claims.values_mut().for_each(|claim| claim.initialized = false);
            }
            _ => {}
        }
    }

    pub fn mutate_decision(
        self,
        observed: &Observed,
        operation: Option<&Operation>,
        decision: Decision,
    ) -> Decision {
        let updating = operation.is_some_and(|operation| operation.kind == OperationKind::Update);
        match (self, decision) {
            (Self::RetiresNobody, Decision::Act(Step::ChangeVoters { config_index, voters, .. })) => {
                Decision::Act(Step::ChangeVoters { config_index, voters, retire: BTreeSet::new() })
            }
            (Self::RemovesWithoutLooking, Decision::Wait(Reason::NotInSync { .. })) if updating => {
                let outdated = observed.pods.iter().find(|(_, pod)| pod.revision != observed.update_revision);
                let Some((ordinal, pod)) = outdated else { return Decision::Done };
                let Some(disk) = observed.disks.get(ordinal) else { return Decision::Done };
                let removal = Removal {
                    ordinal: *ordinal,
                    pod_uid: pod.uid.clone(),
                    member_id: disk.member_id,
                    index: 0,
                };
                Decision::Act(Step::RemovePod { removal, by: RemovalBy::Deletion })
            }
            (Self::KeepsStuckPods, Decision::Act(Step::RenewPod { ordinal, .. })) => {
                Decision::Wait(Reason::PodsPending { ordinals: vec![ordinal] })
            }
            (Self::RenewsWhatServes, Decision::Wait(Reason::NoLeader)) => {
                let outdated = observed.pods.iter().find(|(_, pod)| pod.revision != observed.update_revision);
                let renew = |(ordinal, pod): (&u32, &Pod)| {
                    Decision::Act(Step::RenewPod { ordinal: *ordinal, uid: pod.uid.clone() })
                };
                outdated.map_or(Decision::Wait(Reason::NoLeader), renew)
            }
            (Self::RaisesLevelEarly, wait @ Decision::Wait(Reason::UpdatePending(_))) => {
                observed.due_apply_level.map_or(wait, |to| Decision::Act(Step::RaiseApplyLevel { to }))
            }
            (Self::AsksNoBudget, Decision::Act(Step::RemovePod { removal, .. })) => {
                Decision::Act(Step::RemovePod { removal, by: RemovalBy::Deletion })
            }
            (Self::SparesOneTooMany, Decision::Act(Step::SetBudget { min_available: Some(keep) })) => {
                Decision::Act(Step::SetBudget { min_available: Some(keep - 1) })
            }
            (Self::ReplacesClaimFirst, decision @ Decision::Act(Step::ChangeVoters { .. })) => {
                let Some((ordinal, claim)) = observed.claims.iter().find(|(_, claim)| claim.replace_asked)
                else {
                    return decision;
                };
                let (ordinal, claim_uid, volume) = (*ordinal, claim.uid.clone(), ClaimRetention::Delete);
                Decision::Act(Step::Discard(Discard {
                    ordinal,
                    claim_uid,
                    volume,
                    pod_uid: None,
                    force: false,
                }))
            }
            (Self::SetsAsideTooEarly, wait @ Decision::Wait(Reason::SafetyBackupPending)) => observed
                .disks
                .get(&0)
                .map_or(wait, |disk| Decision::Act(Step::SetAside { ordinal: 0, member_id: disk.member_id })),
            (Self::RestoresNothing, Decision::Act(Step::Restore { ordinal, member_id, ensemble_id })) => {
                Decision::Act(Step::Bootstrap { ordinal, member_id, ensemble_id })
            }
            (Self::ServesDuringRestore, Decision::Wait(Reason::CatchingUp { .. })) => {
                Decision::Act(Step::SetServing)
            }
            (Self::ServesWithoutSeal, Decision::Act(Step::SealChart)) => Decision::Act(Step::SetServing),
            (Self::RecreatesLostSet, Decision::Act(Step::AbandonCopy)) if observed.stateful_set.is_none() => {
                Decision::Act(Step::SetReplicas {
                    from: None,
                    to: operation.map_or(1, |begun| begun.replicas),
                })
            }
            (_, decision) => decision,
        }
    }
}

fn all_in_sync(observed: &mut Observed) {
    let Some(leader) = &mut observed.leader else { return };
    for member in leader.members.values_mut() {
        member.in_sync = true;
        member.matched_index = leader.commit_index;
    }
}
