//! Finds out why there is no leader, as far as the operator can see.

use crate::{Disk, DiskState, EnsembleId, Fault, Observed, Reason};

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
    if !silent.is_empty() && (members as u32 * 2 <= voters || lacks_majority) {
        let pending = Reason::PodsPending { ordinals: silent };
        return observed.claims_being_deleted(voters).unwrap_or(pending);
    }
    if (0..voters).all(|ordinal| observed.late.contains(&ordinal)) && silent.is_empty() {
        return Reason::NoMajority;
    }
    Reason::NoLeader
}

/// Whether the disks that answer are a majority of the voters in the newest log. `None` if no log is known.
pub(crate) fn has_majority(observed: &Observed, ensemble_id: EnsembleId) -> Option<bool> {
    has_majority_among(observed, ensemble_id, |_| true)
}

/// Like [`has_majority`], but only the disks that satisfy `counts` have a vote.
pub(crate) fn has_majority_among(
    observed: &Observed,
    ensemble_id: EnsembleId,
    counts: impl Fn(&Disk) -> bool,
) -> Option<bool> {
    let disks = observed.disks.iter().filter(|(_, disk)| disk.ensemble_id == Some(ensemble_id));
    let newest = disks
        .filter_map(|(ordinal, _)| observed.logs.get(ordinal))
        .max_by_key(|log| (log.term, log.index))?;
    let voting = || observed.disks.iter().filter(|(ordinal, _)| !observed.has_history_conflict(**ordinal));
    let answers = |id| voting().any(|(_, disk)| disk.member_id == id && counts(disk));
    Some(newest.voter_sets.iter().all(|set| set.iter().filter(|id| answers(**id)).count() * 2 > set.len()))
}
