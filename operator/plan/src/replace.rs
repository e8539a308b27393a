//! Gives a member a new disk under a new id, without touching the other members.
//!
//! A pod finds its claim by name, so the new disk cannot exist beside the old one. The old id therefore leaves the
//! membership first, if the other voters in sync are a majority without it. Then its claim and its pod are deleted,
//! unless the volume can be used again. The new disk joins as a learner, and gets the vote when it is in sync.
//!
//! Each step follows from the observed state: an ordinal without a voter is a vacancy, whatever has caused it.

use std::collections::BTreeSet;

use crate::converge::{admit, correct_address, mark_as_used, remove_from, remove_lost_learners, set_voters};
use crate::decide::raise_replicas;
use crate::running::{Candidate, set_budget};
use crate::update::{has_quorum_without, pending_removal, successor};
use crate::{
    ClaimRetention, Decision, Desired, Discard, DiskState, EnsembleId, Fault, Leader, MemberId, Observed,
    Operation, OperationKind, PodState, Reason, Refusal, Step,
};

/// Returns the desired state, raised to three members while a single member has to be replaced. The additional members
/// hold the data meanwhile.
pub(crate) fn with_surge(observed: &Observed, desired: &Desired) -> Desired {
    let votes = observed.leader().is_some_and(|leader| leader.serving && leader.votes_at(0));
    let is_asked = observed.claims.get(&0).is_some_and(|claim| claim.replace_asked || claim.outdated);
    let is_due = is_asked || due_fault(observed, desired, 0) == Some(Fault::ClaimLost);
    let needs_others = desired.replicas == 1 && votes && is_due && obstacle(observed, desired, 0).is_none();
    Desired { replicas: if needs_others { 3 } else { desired.replicas }, ..*desired }
}

pub(crate) struct Replacement<'a> {
    pub observed: &'a Observed,
    pub desired: &'a Desired,
    pub latched: Option<&'a Operation>,
    pub leader: &'a Leader,
    pub ensemble_id: EnsembleId,
}

impl Replacement<'_> {
    /// Returns the replacement that has begun or can begin now.
    pub(crate) fn candidate(&self) -> Option<Candidate> {
        // A change of voters may still be in flight, so its budget must stay.
        let is_paused = |next: &Decision| {
            self.begun().is_some()
                && matches!(
                    next,
                    Decision::Wait(Reason::NotInSync { .. } | Reason::Renewing { .. } | Reason::PodRefused)
                )
        };
        let next =
            self.next().filter(|next| makes_progress(next) || is_paused(next) || self.has_vacancy())?;
        Some(Candidate { kind: OperationKind::Replace, replicas: self.replicas(), next })
    }

    /// Returns the next step, or the reason why a member is not replaced yet. A waiting member does not delay the
    /// others.
    pub(crate) fn next(&self) -> Option<Decision> {
        let mut ordinals: Vec<_> = (0..self.desired.replicas).collect();
        let [voters] = self.leader.voter_sets.as_slice() else {
            let is_needed = ordinals.iter().any(|ordinal| self.must_leave(*ordinal));
            return self.complete_joint_change(is_needed);
        };
        // The leader is replaced last, so that leadership moves only once.
        ordinals.sort_by_key(|ordinal| self.leader.member_at(*ordinal) == Some(self.leader.member_id));
        // Only the first wait is reported. Faults come first, because they cause the other waits.
        let faults = ordinals.iter().filter_map(|ordinal| self.waiting_fault(*ordinal)).map(Decision::Wait);
        let leaving = ordinals.iter().filter(|ordinal| self.must_leave(**ordinal));
        let steps = leaving.filter_map(|ordinal| match self.leader.member_at(*ordinal) {
            Some(id) => self.retire(*ordinal, id, voters),
            None => self.clear(*ordinal),
        });
        let room = self.make_room(voters).filter(makes_progress);
        faults.chain(steps).chain(room).chain(self.fill(voters)).min_by_key(|next| !makes_progress(next))
    }

    pub(crate) fn has_vacancy(&self) -> bool {
        self.vacancies().next().is_some()
    }

    /// Whether a member is missing, or is lost and has to be replaced now.
    pub(crate) fn is_urgent(&self) -> bool {
        self.has_vacancy() || (0..self.replicas()).any(|ordinal| self.is_lost(ordinal))
    }

    fn is_lost(&self, ordinal: u32) -> bool {
        !self.observed.works(self.leader, ordinal) && self.is_requested_or_due(ordinal)
    }

    /// The number of members, including vacancies (ordinals without a voter). It is rounded up to an odd number, so
    /// that a vacancy at the highest ordinal is detected too.
    fn replicas(&self) -> u32 {
        self.leader.voting_replicas().max(self.begun().map_or(0, |begun| begun.replicas)) | 1
    }

    fn begun(&self) -> Option<&Operation> {
        self.latched.filter(|latched| latched.kind == OperationKind::Replace)
    }

    /// The ordinals without a voter, except those that the spec no longer asks for.
    fn vacancies(&self) -> impl Iterator<Item = u32> {
        (0..self.replicas().min(self.desired.replicas)).filter(|ordinal| !self.leader.votes_at(*ordinal))
    }

    fn must_leave(&self, ordinal: u32) -> bool {
        self.needs_new_claim(ordinal) || due_fault(self.observed, self.desired, ordinal).is_some()
    }

    fn needs_new_claim(&self, ordinal: u32) -> bool {
        let Some(claim) = self.observed.claims.get(&ordinal) else { return false };
        claim.replace_asked
            || claim.outdated && !self.observed.class_missing && !claim.history_conflict
            || claim.leaving && !self.leader.votes_at(ordinal)
            || due_fault(self.observed, self.desired, ordinal).is_some_and(|fault| !fault.can_reuse_claim())
    }

    fn is_requested_or_due(&self, ordinal: u32) -> bool {
        let is_asked = self.observed.claims.get(&ordinal).is_some_and(|claim| claim.replace_asked);
        is_asked || due_fault(self.observed, self.desired, ordinal).is_some()
    }

    fn waiting_fault(&self, ordinal: u32) -> Option<Reason> {
        let fault = self.observed.fault(ordinal).filter(|_| !self.is_requested_or_due(ordinal))?;
        Some(Reason::Faulty { ordinal, fault, replace_after: fault.replace_after(self.desired.replace) })
    }

    /// Completes a joint change, unless it can be left to a scaling. A scaling completes its own joint change, but
    /// waits for all members and cannot handle vacancies.
    fn complete_joint_change(&self, is_needed: bool) -> Option<Decision> {
        let voters = self.leader.voter_sets.last()?.clone();
        let is_ours = self.begun().is_some() || voters.len() as u32 != self.leader.next_replicas() | 1;
        let step =
            Step::ChangeVoters { config_index: self.leader.config_index, voters, retire: BTreeSet::new() };
        (is_ours || is_needed || self.has_vacancy()).then_some(Decision::Act(step))
    }

    /// Removes the old id from the membership.
    fn retire(&self, ordinal: u32, id: MemberId, voters: &BTreeSet<MemberId>) -> Option<Decision> {
        let Self { observed, desired, leader, .. } = *self;
        if let Some(reason) = obstacle(observed, desired, ordinal).filter(|_| self.needs_new_claim(ordinal)) {
            return Some(Decision::Wait(reason));
        }
        if voters.contains(&id) {
            let is_urgent = self.is_lost(ordinal);
            if voters.len() == 1 || !is_urgent && self.has_vacancy() {
                return None;
            }
            let restarted = pending_removal(observed, self.latched, leader).map(|removal| removal.ordinal);
            let others = (0..self.replicas()).filter(|other| *other != ordinal && leader.votes_at(*other));
            let ordinals: Vec<_> = others
                .filter(|other| Some(*other) == restarted || !observed.is_healthy(leader, *other))
                .collect();
            let one_is_out = ordinals.iter().any(|other| *other < desired.replicas);
            if !has_quorum_without(observed, leader, id) || !is_urgent && one_is_out {
                return Some(Decision::Wait(Reason::NotInSync { ordinals }));
            }
            // Each new pod gets the present template. With it, a member may vote and still never become ready.
            let starting = (0..desired.replicas)
                .find(|other| *other != ordinal && leader.votes_at(*other) && observed.is_starting(*other));
            if let Some(starting) = starting.filter(|_| !is_urgent) {
                return Some(Decision::Wait(Reason::Renewing { ordinal: starting }));
            }
            if !is_urgent && observed.refusal == Some(Refusal::PresentTemplate) {
                return Some(Decision::Wait(Reason::PodRefused));
            }
            if id == leader.member_id {
                let to = successor(observed, leader, id)?;
                return Some(Decision::Act(Step::TransferLeadership { to, term: leader.term }));
            }
        }
        let rest = voters.iter().copied().filter(|voter| *voter != id).collect();
        // The previously replaced member now holds data.
        let mark = mark_as_used(observed, leader.voting_replicas(), self.ensemble_id);
        Some(mark.unwrap_or_else(|| set_voters(observed, desired, leader, rest, [id].into())))
    }

    /// Makes room for a blank disk at an ordinal without a member.
    fn clear(&self, ordinal: u32) -> Option<Decision> {
        let Self { observed, desired, leader, .. } = *self;
        let disk = observed.disks.get(&ordinal);
        if disk.is_some_and(|disk| leader.names(disk.member_id)) {
            return Some(Decision::Wait(Reason::MembershipUnclear { ordinal }));
        }
        if self.needs_new_claim(ordinal) {
            // The id is retired, so a process that still runs on the node can do no harm.
            return discard(observed, ordinal, desired.when_scaled, observed.nodes.contains_key(&ordinal));
        }
        // A corrupt disk does not report its ensemble. Only the mark on the claim shows that the data is ours.
        let is_ours = observed.claims.get(&ordinal)?.ensemble_id == Some(self.ensemble_id);
        let corrupt = disk.filter(|disk| disk.state == DiskState::Corrupt)?;
        Some(match is_ours {
            true => Decision::Act(Step::SetAside { ordinal, member_id: corrupt.member_id }),
            false => Decision::Wait(Reason::unusable(ordinal, Fault::DiskCorrupt)),
        })
    }

    /// Removes the highest member if the spec no longer includes it and a new pod does not start in time. The new pod
    /// may need that member's node, and a scaling would wait for the new pod. The number of voters falls at most one
    /// below the spec.
    fn make_room(&self, voters: &BTreeSet<MemberId>) -> Option<Decision> {
        let Self { observed, desired, leader, ensemble_id, .. } = *self;
        let is_down = |ordinal| observed.pods.get(&ordinal).is_none_or(|pod| pod.state == PodState::Down);
        self.vacancies().find(|ordinal| observed.late.contains(ordinal) && is_down(*ordinal))?;
        let (id, last) = leader.members.iter().max_by_key(|(_, member)| member.ordinal)?;
        if let Some(step) =
            remove_from(observed, desired, desired.replicas.max(last.ordinal + 1), ensemble_id)
        {
            return Some(step);
        }
        let rest: BTreeSet<_> = voters.iter().copied().filter(|voter| voter != id).collect();
        let is_spare = last.ordinal >= desired.replicas && rest.len() as u32 + 1 >= desired.replicas;
        // After the removal, the remaining voters may hold the only copies of the data.
        let are_well = rest.iter().all(|voter| observed.in_sync(leader, *voter))
            && !(0..last.ordinal)
                .any(|ordinal| leader.votes_at(ordinal) && observed.data_ends_with_pod(ordinal));
        if !is_spare || !are_well || !has_quorum_without(observed, leader, *id) {
            return None;
        }
        if *id == leader.member_id {
            let to = successor(observed, leader, *id)?;
            return Some(Decision::Act(Step::TransferLeadership { to, term: leader.term }));
        }
        Some(set_voters(observed, desired, leader, rest, [*id].into()))
    }

    /// Adds new disks as members at the ordinals that have no voter.
    fn fill(&self, voters: &BTreeSet<MemberId>) -> Option<Decision> {
        let Self { observed, desired, leader, ensemble_id, .. } = *self;
        let end = self.vacancies().last()? + 1;
        let usable = || self.vacancies().filter(|ordinal| !self.must_leave(*ordinal));
        let learners = usable().filter_map(|ordinal| leader.member_at(ordinal));
        let ready: BTreeSet<_> = learners.filter(|id| observed.in_sync(leader, *id)).collect();
        let promotion = (!ready.is_empty())
            .then(|| set_voters(observed, desired, leader, voters | &ready, BTreeSet::new()));
        let newcomers = usable().filter(|ordinal| leader.member_at(*ordinal).is_none());
        let admissions = newcomers.filter_map(|ordinal| admit(observed, ordinal, end, ensemble_id, leader));
        let ordinals: Vec<_> = self.vacancies().collect();
        // Keep the budget for a promotion or a removal, because the call may still be in flight.
        let has_learner = ordinals.iter().any(|ordinal| leader.member_at(*ordinal).is_some());
        let may_change = has_learner || leader.voting_replicas() > desired.replicas;
        let budget = set_budget(observed, desired, leader).filter(|_| !may_change);
        let wait = match ordinals.iter().all(|ordinal| leader.member_at(*ordinal).is_some()) {
            true => Reason::CatchingUp { ordinals },
            false => Reason::PodsPending { ordinals },
        };
        let preparations = [
            raise_replicas(observed, end),
            remove_lost_learners(observed, leader),
            correct_address(observed, leader),
        ];
        let steps = preparations.into_iter().flatten().chain(admissions).chain(promotion);
        steps.chain(budget).chain([Decision::Wait(wait)]).min_by_key(|next| !makes_progress(next))
    }
}

/// Deletes a claim and its pod. `None` once both deletions have been requested.
pub(crate) fn discard(
    observed: &Observed,
    ordinal: u32,
    volume: ClaimRetention,
    force: bool,
) -> Option<Decision> {
    let claim = observed.claims.get(&ordinal)?;
    let pod = observed.pods.get(&ordinal).filter(|pod| force || pod.state != PodState::Leaving);
    if claim.leaving && pod.is_none() {
        return None;
    }
    if volume == ClaimRetention::Retain && claim.volume_forbidden {
        return Some(Decision::Wait(Reason::VolumeNotKept { ordinal }));
    }
    let (claim_uid, pod_uid) = (claim.uid.clone(), pod.map(|pod| pod.uid.clone()));
    Some(Decision::Act(Step::Discard(Discard { ordinal, claim_uid, volume, pod_uid, force })))
}

/// Returns why this claim cannot be replaced. Its member then stays in the membership.
fn obstacle(observed: &Observed, desired: &Desired, ordinal: u32) -> Option<Reason> {
    if observed.class_missing {
        return Some(Reason::StorageClassMissing);
    }
    let must_keep = desired.when_scaled == ClaimRetention::Retain;
    (must_keep && observed.claims.get(&ordinal)?.volume_forbidden)
        .then_some(Reason::VolumeNotKept { ordinal })
}

/// Returns the fault of a member if it has lasted long enough.
pub(crate) fn due_fault(observed: &Observed, desired: &Desired, ordinal: u32) -> Option<Fault> {
    let fault = observed.fault(ordinal)?;
    (*observed.fault_ages.get(&ordinal)? >= fault.replace_after(desired.replace)?).then_some(fault)
}

/// Whether the decision is a step or a wait for the budget. A new budget takes effect quickly, and another step could
/// undo it.
fn makes_progress(next: &Decision) -> bool {
    matches!(next, Decision::Act(_) | Decision::Wait(Reason::BudgetPending))
}
