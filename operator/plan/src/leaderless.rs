//! Finds out why there is no leader, as far as the operator can see.

use crate::{Disk, DiskState, EnsembleId, Fault, Log, MemberId, Observed, Reason};

/// Returns the reason why there is no leader. `replicas` is the number of known members.
pub(crate) fn without_leader(observed: &Observed, replicas: u32) -> Reason {
    // A leader has answered, but `Observed::leader` has rejected its view.
    if observed.leader.is_some() {
        return Reason::MembershipOutdated;
    }
    if let Some(ordinal) = (0..replicas).find(|ordinal| observed.has_history_conflict(*ordinal)) {
        return Reason::unusable(ordinal, Fault::HistoryConflict);
    }
    // During a replacement there are fewer voters than pods. Only the logs show that.
    let lacks_majority = observed.ensemble_id.and_then(|id| has_majority(observed, id)) == Some(false);
    // Members with an ordinal below this number were voters. The role of the others is unknown.
    let voters = observed.replicas.unwrap_or(replicas);
    let members = observed.disks.range(..voters).filter(|(_, disk)| disk.state == DiskState::Member).count();
    let is_lost =
        |fault| matches!(fault, Fault::DiskBlank | Fault::DiskCorrupt | Fault::ClaimLost | Fault::NodeGone);
    let lost: Vec<_> = (0..voters).filter(|ordinal| observed.fault(*ordinal).is_some_and(is_lost)).collect();
    let silent = observed.silent(if lacks_majority { replicas } else { voters });
    let is_leaving =
        observed.leaving(voters).iter().any(|ordinal| silent.contains(ordinal) && !lost.contains(ordinal));
    let is_too_many = lost.len() as u32 * 2 > voters
        || lacks_majority && silent.iter().all(|ordinal| lost.contains(ordinal));
    if observed.replicas.is_some() && !lost.is_empty() && is_too_many && !is_leaving {
        return Reason::DisksLost { ordinals: lost };
    }
    if let Some(id) = observed.ensemble_id.filter(|_| lacks_majority && !is_leaving)
        && has_majority_among(observed, id, |_| true) == Some(true)
    {
        return Reason::VolumesRestored {
            ordinals: waiting_copies(observed, id).map(|(ordinal, _)| ordinal).collect(),
        };
    }
    if !silent.is_empty() && (members as u32 * 2 <= voters || lacks_majority) {
        let pending = Reason::PodsPending { ordinals: silent };
        return observed.claims_being_deleted(voters).unwrap_or(pending);
    }
    if (0..voters).all(|ordinal| observed.late.contains(&ordinal)) && silent.is_empty() {
        return Reason::NoMajority;
    }
    Reason::NoLeader
}

/// Whether the disks that answer and may vote are a majority of the voters in the newest log. `None` if no log is known.
pub(crate) fn has_majority(observed: &Observed, ensemble_id: EnsembleId) -> Option<bool> {
    let waiting: Vec<_> = waiting_copies(observed, ensemble_id).map(|(_, member_id)| member_id).collect();
    has_majority_among(observed, ensemble_id, |disk| !waiting.contains(&disk.member_id))
}

/// Whether the disks that answer and satisfy `counts` are a majority of the voters in the newest log.
pub(crate) fn has_majority_among(
    observed: &Observed,
    ensemble_id: EnsembleId,
    counts: impl Fn(&Disk) -> bool,
) -> Option<bool> {
    let votes = |id: &&MemberId| answering(observed, **id).is_some_and(&counts);
    let sets = &newest_log(observed, ensemble_id)?.voter_sets;
    Some(sets.iter().all(|set| set.iter().filter(votes).count() * 2 > set.len()))
}

/// Returns the restored copies that do not vote, because a voter in their own log does not answer.
fn waiting_copies(observed: &Observed, ensemble_id: EnsembleId) -> impl Iterator<Item = (u32, MemberId)> {
    let waits = move |ordinal: &u32, disk: &Disk| {
        let voters =
            || observed.logs.get(ordinal).into_iter().flat_map(|log| log.voter_sets.iter().flatten());
        let may_vote =
            voters().any(|id| *id == disk.member_id) && voters().all(|id| answering(observed, *id).is_some());
        let is_copy = observed.claims.get(ordinal).is_some_and(|claim| claim.restored_copy);
        is_copy && disk.ensemble_id == Some(ensemble_id) && !may_vote
    };
    let disks = observed.disks.iter().filter(move |(ordinal, disk)| waits(ordinal, disk));
    disks.map(|(ordinal, disk)| (*ordinal, disk.member_id))
}

fn newest_log(observed: &Observed, ensemble_id: EnsembleId) -> Option<&Log> {
    let disks = observed.disks.iter().filter(|(_, disk)| disk.ensemble_id == Some(ensemble_id));
    observed.newest_log(disks.map(|(ordinal, _)| *ordinal)).map(|(_, log)| log)
}

/// Returns the disk with this id, if it answers and takes part in elections.
fn answering(observed: &Observed, id: MemberId) -> Option<&Disk> {
    let mut disks = observed.disks.iter().filter(|(ordinal, _)| !observed.has_history_conflict(**ordinal));
    disks.find_map(|(_, disk)| (disk.member_id == id).then_some(disk))
}
