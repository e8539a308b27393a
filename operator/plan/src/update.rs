//! Replaces the pods of voters with pods from another template: one member at a time, followers first, the leader last.
//!
//! The StatefulSet only creates pods, so each new pod has the present template. Before a pod is removed, the removal is
//! latched together with the leader's commit index. The next pod is removed after the disk of this member has reached
//! that index. A pod that differs only in CPU and memory is resized in place instead, if Kubernetes allows it.

use crate::converge::correct_address;
use crate::running::{Candidate, set_budget};
use crate::{
    Decision, Desired, Hold, Leader, MemberId, Observed, Operation, OperationKind, Pod, PodState, Reason,
    Refusal, Removal, RemovalBy, Resize, Step,
};

/// Returns the update to the present template. `None` when every voter has that template and the last restarted member
/// is back. For a single member, a corrected `clusterDomain` also changes its address.
pub(crate) fn update(
    observed: &Observed,
    desired: &Desired,
    latched: Option<&Operation>,
    leader: &Leader,
) -> Option<Candidate> {
    let replicas = leader.voting_replicas();
    let next = match pending_removal(observed, latched, leader) {
        // If the new pod has an outdated template too, it is replaced without waiting for it. The leader is replaced
        // last, unless it is the only member, or its pod does not become ready, for example because of a sidecar.
        Some(out) => {
            let leader_waits = replicas > 1 && !observed.late.contains(&out.ordinal);
            let mut victims =
                due_victims(observed, desired, leader).filter(|victim| victim.ordinal == out.ordinal);
            match victims
                .find(|victim| !victim.works || victim.member_id != leader.member_id || !leader_waits)
            {
                Some(again) => remove(observed, desired, leader, again),
                None => Decision::Wait(Reason::Renewing { ordinal: out.ordinal }),
            }
        }
        None => match next_victim(observed, desired, leader) {
            Some(victim) => remove(observed, desired, leader, victim),
            None => correct_address(observed, leader)?,
        },
    };
    // One member's lost disk must not block the replacement of another member's broken pod.
    let repairs = matches!(next, Decision::Act(Step::RemovePod { by: RemovalBy::Deletion, .. }));
    let unusable = observed.unusable(leader, replicas).filter(|_| !repairs).map(Decision::Wait);
    Some(Candidate { kind: OperationKind::Update, replicas, next: unusable.unwrap_or(next) })
}

/// Returns the last removal if its member is not back yet. Back means: on the same disk, ready, and in sync up to the
/// latched index. The member also counts as back if its pod was not removed after all, or if it has left the ensemble
/// or lost its disk or node.
pub(crate) fn pending_removal<'a>(
    observed: &Observed,
    latched: Option<&'a Operation>,
    leader: &Leader,
) -> Option<&'a Removal> {
    let removal = latched?.removal.as_ref()?;
    let member = leader.members.get(&removal.member_id)?;
    let pod = observed.pods.get(&removal.ordinal).filter(|pod| pod.state != PodState::Leaving);
    let is_back = pod.is_some_and(|pod| {
        pod.uid == removal.pod_uid
            || pod.state == PodState::Settled
                && member.matched_index >= removal.index
                && observed.in_sync(leader, removal.member_id)
    });
    (!is_back && observed.fault(removal.ordinal).is_none()).then_some(removal)
}

/// Returns a voter that is the first to try the present template. A drain or a replacement may have created its pod,
/// so there may be no latched removal.
pub(crate) fn canary(observed: &Observed, leader: &Leader) -> Option<u32> {
    if observed.is_template_proven() || observed.outdated(u32::MAX).next().is_none() {
        return None;
    }
    let updated = observed.pods.iter().filter(|(_, pod)| pod.revision == observed.update_revision);
    updated
        .map(|(ordinal, _)| *ordinal)
        .find(|ordinal| leader.votes_at(*ordinal) && observed.is_starting(*ordinal))
}

struct Victim<'a> {
    ordinal: u32,
    pod: &'a Pod,
    member_id: MemberId,
    works: bool,
    /// Whether the pod is of no use. A stall, a missed answer or one restart of the process does not make it so.
    is_broken: bool,
}

impl Victim<'_> {
    fn resize(&self) -> Resize {
        if self.is_broken || self.pod.resize == Resize::Failed { Resize::Impossible } else { self.pod.resize }
    }

    /// Whether the pod stays as it is, because Kubernetes refuses new ones.
    fn is_kept(&self, observed: &Observed) -> bool {
        match observed.refusal {
            None => false,
            // A pod that already has the template of the spec is not changed back.
            Some(Refusal::NewTemplate) => self.works || !observed.late.contains(&self.ordinal),
            Some(Refusal::PresentTemplate) => !self.is_broken && self.resize() == Resize::Impossible,
        }
    }

    /// Returns an updated member whose memory is full, if this member still has room and could lose it too. Writes are
    /// refused once a majority is full.
    fn full_example(&self, observed: &Observed) -> Option<u32> {
        let is_updated = |ordinal: &u32| {
            observed.pods.get(ordinal).is_some_and(|pod| pod.revision == observed.update_revision)
        };
        let could_fill = !self.is_broken
            && !observed.full_memory.contains(&self.ordinal)
            && matches!(self.resize(), Resize::Impossible | Resize::Possible);
        observed.full_memory.iter().copied().find(is_updated).filter(|_| could_fill)
    }

    /// Returns the reason why this restart must wait. Only restarts of healthy members wait, and never after a failed
    /// update.
    fn hold(&self, observed: &Observed, desired: &Desired) -> Option<Hold> {
        let may_wait = !self.is_broken && self.resize() == Resize::Impossible && !observed.put_back;
        let of_spec = desired.hold.filter(|_| !self.pod.restart_asked);
        of_spec.or((!desired.has_update_slot).then_some(Hold::OtherUpdates)).filter(|_| may_wait)
    }
}

/// Returns why outdated members are not restarted now.
pub(crate) fn held_update(observed: &Observed, desired: &Desired, leader: &Leader) -> Option<Reason> {
    if observed.refusal == Some(Refusal::NewTemplate)
        || victims(observed, leader).any(|victim| victim.is_kept(observed))
    {
        return Some(Reason::PodRefused);
    }
    if let Some(ordinal) = victims(observed, leader).find_map(|victim| victim.full_example(observed)) {
        return Some(Reason::UpdateFillsMemory { ordinal });
    }
    let hold = victims(observed, leader).find_map(|victim| victim.hold(observed, desired))?;
    Some(match failed_resize(observed, leader) {
        Some(ordinal) => Reason::ResizeFailed { ordinal, hold },
        None => Reason::UpdatePending(hold),
    })
}

fn failed_resize(observed: &Observed, leader: &Leader) -> Option<u32> {
    victims(observed, leader).find(|victim| victim.pod.resize == Resize::Failed).map(|victim| victim.ordinal)
}

/// Returns the outdated voters that may be updated now. After a failed resize, no other limit is lowered until a new
/// pod has tried it: a refused limit stays in the pod's spec, and the node can apply it at any time.
fn due_victims<'a>(
    observed: &'a Observed,
    desired: &'a Desired,
    leader: &'a Leader,
) -> impl Iterator<Item = Victim<'a>> {
    let may_lower = failed_resize(observed, leader).is_none();
    victims(observed, leader)
        .filter(|victim| victim.hold(observed, desired).is_none() && !victim.is_kept(observed))
        .filter(|victim| victim.full_example(observed).is_none())
        .filter(move |victim| may_lower || victim.resize() != Resize::Possible)
}

/// Returns the voters whose pods have an outdated template. A new pod does not help a member whose node is not ready.
fn victims<'a>(observed: &'a Observed, leader: &'a Leader) -> impl Iterator<Item = Victim<'a>> {
    let pods = observed
        .outdated(u32::MAX)
        .filter(|(ordinal, pod)| pod.state != PodState::Leaving && !observed.nodes.contains_key(ordinal));
    pods.filter_map(|(ordinal, pod)| {
        let member_id = leader.member_at(ordinal).filter(|id| leader.is_voter(*id))?;
        let works = observed.works(leader, ordinal);
        let is_broken = !works && (pod.state == PodState::Down || observed.late.contains(&ordinal));
        Some(Victim { ordinal, pod, member_id, works, is_broken })
    })
}

/// Chooses the next voter: first members that do not work, then followers whose memory is full or that are not
/// ready, then the follower that is furthest behind, and the leader last. A follower whose resize has failed is restarted with the template before
/// others are resized.
fn next_victim<'a>(observed: &'a Observed, desired: &'a Desired, leader: &'a Leader) -> Option<Victim<'a>> {
    // While voters change, only the pod of a member that does not work is removed. An ensemble with two voters needs
    // both, so it is scaled first.
    let may_spare = leader.voter_sets.len() == 1 && leader.voter_sets.iter().all(|set| set.len() != 2);
    let may_begin = |victim: &Victim<'_>| may_spare || !victim.works || victim.resize() != Resize::Impossible;
    due_victims(observed, desired, leader).filter(may_begin).min_by_key(|victim| {
        let has_begun = matches!(victim.resize(), Resize::Pending | Resize::Applied);
        let (leads, is_resizable) = (
            victim.member_id == leader.member_id,
            matches!(victim.resize(), Resize::Possible | Resize::Harmless),
        );
        let matched = leader.members.get(&victim.member_id).map_or(0, |member| member.matched_index);
        let is_ready = victim.pod.state == PodState::Settled;
        let has_room = !observed.full_memory.contains(&victim.ordinal);
        (
            victim.works,
            !has_begun,
            leads,
            has_room,
            is_resizable,
            is_ready,
            matched,
            u32::MAX - victim.ordinal,
        )
    })
}

fn remove(observed: &Observed, desired: &Desired, leader: &Leader, victim: Victim<'_>) -> Decision {
    if let Some(step) = resize(observed, leader, &victim) {
        return step;
    }
    let alone = leader.voter_sets.iter().all(|set| set.len() == 1);
    let voters = leader.members.iter().filter(|(id, _)| leader.is_voter(**id) && **id != victim.member_id);
    let mut others_out: Vec<_> =
        voters.filter(|(id, _)| !observed.in_sync(leader, **id)).map(|(_, member)| member.ordinal).collect();
    others_out.extend(being_replaced(observed, leader));
    others_out.sort_unstable();
    // The operator takes down one member at a time. A member that is down already may be replaced if the quorum does
    // not need it.
    if !alone
        && (!has_quorum_without(observed, leader, victim.member_id) || victim.works && !others_out.is_empty())
    {
        return Decision::Wait(Reason::NotInSync { ordinals: others_out });
    }
    if let Some(ordinal) = canary(observed, leader).filter(|_| victim.works) {
        return Decision::Wait(Reason::Renewing { ordinal });
    }
    if victim.member_id == leader.member_id && !alone {
        return match successor(observed, leader, victim.member_id) {
            Some(to) => Decision::Act(Step::TransferLeadership { to, term: leader.term }),
            None => Decision::Wait(Reason::NotInSync { ordinals: vec![victim.ordinal] }),
        };
    }
    // A budget for more voters than there are would forbid the eviction.
    if let Some(budget) = set_budget(observed, desired, leader) {
        return budget;
    }
    // Budgets protect members that work. A user may have created a budget for a single member.
    let by = if victim.works { RemovalBy::Eviction } else { RemovalBy::Deletion };
    let removal = Removal {
        ordinal: victim.ordinal,
        pod_uid: victim.pod.uid.clone(),
        member_id: victim.member_id,
        index: leader.commit_index,
    };
    Decision::Act(Step::RemovePod { removal, by })
}

/// Returns the members that are unavailable because they are being replaced. A member that has missed its start deadline
/// does not count, because its pod may need this update to be scheduled.
fn being_replaced(observed: &Observed, leader: &Leader) -> impl Iterator<Item = u32> {
    (0..leader.voting_replicas() | 1)
        .filter(move |ordinal| !leader.votes_at(*ordinal) && !observed.late.contains(ordinal))
}

/// Returns the next step of a resize in place.
///
/// A lower limit can take a member down, so no limit is lowered while a voter does not work or a member is being
/// replaced. Other resizes do not wait: a higher limit may keep the remaining members running.
fn resize(observed: &Observed, leader: &Leader, victim: &Victim<'_>) -> Option<Decision> {
    let (ordinal, uid) = (victim.ordinal, victim.pod.uid.clone());
    let is_down = |other: &u32| leader.votes_at(*other) && !observed.works(leader, *other);
    let mut unavailable =
        (0..leader.voting_replicas()).filter(is_down).chain(being_replaced(observed, leader));
    Some(match victim.resize() {
        Resize::Impossible | Resize::Failed => return None,
        Resize::Possible => match unavailable.next() {
            Some(down) => Decision::Wait(Reason::Renewing { ordinal: down }),
            None => Decision::Act(Step::ResizePod { ordinal, uid }),
        },
        Resize::Harmless => Decision::Act(Step::ResizePod { ordinal, uid }),
        // Before the next member is resized, this member must stay ready for as long as it would after a restart.
        Resize::Applied if victim.pod.state == PodState::Settled => {
            Decision::Act(Step::MarkResized { ordinal, uid, revision: observed.update_revision.clone()? })
        }
        Resize::Pending | Resize::Applied => Decision::Wait(Reason::Resizing { ordinal }),
    })
}

/// Whether the other voters that are in sync are a quorum of every voter set.
pub(crate) fn has_quorum_without(observed: &Observed, leader: &Leader, victim: MemberId) -> bool {
    leader.voter_sets.iter().all(|set| {
        let others = set.iter().filter(|id| **id != victim && observed.in_sync(leader, **id));
        others.count() * 2 > set.len()
    })
}

/// Chooses the next leader: the most advanced voter that is in sync. Ready members are preferred, because a member
/// can have the whole log and still apply it too slowly. Among them, members with the new template are preferred.
pub(crate) fn successor(observed: &Observed, leader: &Leader, from: MemberId) -> Option<MemberId> {
    let candidates = leader
        .members
        .iter()
        .filter(|(id, _)| **id != from && leader.is_voter(**id) && observed.in_sync(leader, **id));
    let best = candidates.max_by_key(|(_, member)| {
        let pod = observed.pods.get(&member.ordinal);
        let is_ready = pod.is_some_and(|pod| pod.state == PodState::Settled);
        (is_ready, pod.is_some_and(|pod| pod.revision == observed.update_revision), member.matched_index)
    });
    best.map(|(id, _)| *id)
}
