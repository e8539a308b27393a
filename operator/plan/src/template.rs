//! Decides what to do when a pod does not work: replace it if the spec was corrected, or restore the last good
//! template.
//!
//! The template of an existing pod never changes. A pod that cannot start must therefore be removed before it gets a
//! corrected template. A new template is tried on one member only.

use std::collections::BTreeMap;

use crate::update::has_quorum_without;
use crate::{
    Decision, Desired, DiskState, JobState, Observed, Operation, OperationKind, Pod, PodState, Refusal,
    Revision, Step,
};

/// Deletes a pod that does not work and is not needed for a quorum, if its replacement gets a different template.
///
/// While there is a leader, an update does this for voters: it counts the quorum, and restores the good template if the
/// new one fails.
pub(crate) fn renew_stuck(
    observed: &Observed,
    desired: &Desired,
    latched: Option<&Operation>,
) -> Option<Decision> {
    let may_go = |ordinal: u32, pod: &Pod| match observed.leader() {
        Some(leader) => {
            // No update runs before clients are served.
            let may_go = match leader.member_at(ordinal).filter(|id| leader.is_voter(*id)) {
                Some(voter) => !leader.serving && has_quorum_without(observed, leader, voter),
                None => ordinal < desired.replicas,
            };
            may_go && !observed.is_healthy(leader, ordinal)
        }
        None => is_stuck(observed, latched, ordinal, pod) && may_try(observed, ordinal),
    };
    let (ordinal, pod) = observed.outdated(u32::MAX).find(|(ordinal, pod)| {
        matches!(pod.state, PodState::Down | PodState::Running) && may_go(*ordinal, pod)
    })?;
    Some(Decision::Act(Step::RenewPod { ordinal, uid: pod.uid.clone() }))
}

/// Whether this pod does nothing useful. Called only when there is no leader.
fn is_stuck(observed: &Observed, latched: Option<&Operation>, ordinal: u32, pod: &Pod) -> bool {
    let disk = observed.disks.get(&ordinal);
    let nothing_founded = latched.is_some_and(|latched| {
        matches!(latched.kind, OperationKind::Bootstrap | OperationKind::Restore)
            && (latched.seed.is_none() || matches!(observed.restore, JobState::Waiting | JobState::Failed))
    }) && disk.is_none_or(|disk| disk.state == DiskState::Blank);
    // While an archive is restored to the first voter of a new ensemble, its pod may miss its start deadline. A restore
    // can take arbitrarily long.
    let late = observed.late.contains(&ordinal) && (disk.is_none() || holds_data(observed, ordinal));
    // An update has restarted this member with a template that is outdated by now.
    let removal = latched.and_then(|latched| latched.removal.as_ref());
    let renewed = removal.is_some_and(|removal| removal.ordinal == ordinal && removal.pod_uid != pod.uid);
    let hung = !has_ready_pod(observed) && (late || renewed && disk.is_none());
    pod.state == PodState::Down || hung || nothing_founded
}

/// Whether this pod may get the present template. Called only when there is no leader. If a member with data already
/// runs a template that has never worked, the others keep theirs, because they may still recover with it.
fn may_try(observed: &Observed, ordinal: u32) -> bool {
    let answers = |ordinal: u32| observed.disks.contains_key(&ordinal);
    let mut present = observed.pods.iter().filter(|(_, pod)| pod.revision == observed.update_revision);
    // A member with a new volume does not show that the template suits the existing volumes. This matters only if
    // the pod to delete still answers.
    let is_blank = |other: u32| observed.disks.get(&other).is_some_and(|disk| disk.state == DiskState::Blank);
    let proves = |other: u32| answers(other) && !(is_blank(other) && answers(ordinal));
    let proven = present.clone().any(|(other, pod)| pod.state == PodState::Settled || proves(*other));
    let tried =
        present.any(|(ordinal, _)| holds_data(observed, *ordinal) && !observed.nodes.contains_key(ordinal));
    !holds_data(observed, ordinal) || proven || !tried || observed.disks.is_empty()
}

/// Whether this member may be a voter, or replaces one.
fn is_voter(observed: &Observed, ordinal: u32) -> bool {
    match observed.leader() {
        Some(leader) => ordinal < leader.voting_replicas() | 1,
        None => holds_data(observed, ordinal) || observed.replicas.is_some_and(|replicas| ordinal < replicas),
    }
}

/// Whether the volume may hold data of clients.
fn holds_data(observed: &Observed, ordinal: u32) -> bool {
    observed.claims.get(&ordinal).is_some_and(|claim| claim.initialized)
}

/// Restores the last good template. This happens if a voter with the present template was not ready within its
/// deadline, or got no pod at all, and no other pod shows that the template works.
pub(crate) fn roll_back(observed: &Observed, latched: Option<&Operation>) -> Option<Decision> {
    // If a template was already restored, the present template has worked before, so only a change of the spec can
    // help.
    let is_earlier = observed.put_back || observed.refusal == Some(Refusal::NewTemplate);
    let target = observed.update_revision.as_ref().filter(|_| !is_earlier)?;
    let good = good_revision(observed).or_else(|| latched?.good.clone()).filter(|good| good != target)?;
    let tries = |pod: &Pod| pod.revision.as_ref() == Some(target) && pod.state != PodState::Leaving;
    let answers = |ordinal| observed.disks.contains_key(ordinal);
    // A process counts as working if it answers, even if its disk is empty. A lost disk or node is not the fault of the
    // template, and neither is a claim that cannot be created: the StatefulSet creates the claim before the pod.
    let lost = |ordinal: &u32| {
        observed.disks.get(ordinal).is_some_and(|disk| disk.state != DiskState::Member)
            || observed.fault(*ordinal).is_some()
            || !(observed.claims.contains_key(ordinal) || observed.foreign_claims.contains(ordinal))
    };
    let mut tried = observed.late.iter().filter(|ordinal| {
        is_voter(observed, **ordinal) && !lost(ordinal) && observed.pods.get(ordinal).is_none_or(tries)
    });
    let failed = match observed.leader() {
        // No pod can be ready before clients are served.
        Some(leader) if !leader.serving => false,
        Some(_) => {
            // A pod that has not missed its deadline either works or still has time to start.
            let mut others = observed.pods.iter().filter(|(_, pod)| tries(pod));
            tried.next().is_some() && others.all(|(ordinal, _)| observed.late.contains(ordinal))
        }
        // There is no quorum, so members that work with this template do not count.
        None => {
            let mut voters = 0..observed.replicas.unwrap_or(0);
            // After a hibernation, no election has shown that members with this template reach each other.
            let is_untested = latched.is_some_and(|latched| latched.kind == OperationKind::Wake)
                && !voters.clone().any(|ordinal| lost(&ordinal));
            voters.all(|ordinal| observed.late.contains(&ordinal))
                && tried.any(|ordinal| is_untested || !answers(ordinal))
        }
    };
    failed.then(|| Decision::Act(Step::PutBack { failed: target.clone(), good }))
}

/// Whether any pod is ready. This shows that there is a leader, even if the operator cannot reach it.
pub(crate) fn has_ready_pod(observed: &Observed) -> bool {
    observed.pods.values().any(|pod| pod.state == PodState::Settled)
}

/// Returns the template that most working pods have, apart from the present one.
pub(crate) fn good_revision(observed: &Observed) -> Option<Revision> {
    let present = observed.update_revision.as_ref()?;
    let others = observed.pods.iter().filter(|(_, pod)| pod.revision.as_ref() != Some(present));
    most_used(observed, others.map(|(ordinal, pod)| (*ordinal, pod)))
}

/// Returns the template that most working pods have.
pub(crate) fn proven_revision(observed: &Observed) -> Option<Revision> {
    most_used(observed, observed.pods.iter().map(|(ordinal, pod)| (*ordinal, pod)))
}

fn most_used<'a>(observed: &Observed, pods: impl Iterator<Item = (u32, &'a Pod)>) -> Option<Revision> {
    // Right after a start, no pod has been ready for long enough. Without a leader, none can be ready.
    let works = |ordinal| match observed.leader() {
        Some(leader) => observed.is_healthy(leader, ordinal),
        None => observed.disks.contains_key(&ordinal),
    };
    let working = pods.filter(|(ordinal, pod)| pod.state == PodState::Settled || works(*ordinal));
    let mut uses: BTreeMap<&Revision, usize> = BTreeMap::new();
    for revision in working.filter_map(|(_, pod)| pod.revision.as_ref()) {
        *uses.entry(revision).or_default() += 1;
    }
    uses.into_iter().max_by_key(|(_, uses)| *uses).map(|(revision, _)| revision.clone())
}
