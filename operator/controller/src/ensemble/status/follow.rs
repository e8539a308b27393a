//! Reports the move from a followed ZooKeeper. Pure.

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use zke_admin::follow::phase;
use zke_api::condition::{AVAILABLE, READY};
use zke_api::{FollowStatus, ZkEnsembleStatus};

/// The figures change with each transaction, and each written status triggers the next reconciliation.
const FIGURES_INTERVAL: SignedDuration = SignedDuration::from_secs(30);

/// Returns the status for the leader's report, which has the same fields.
pub fn next(before: Option<FollowStatus>, report: &str, now: Timestamp) -> Option<FollowStatus> {
    let seen: FollowStatus = serde_json::from_str(report).ok()?;
    let is_current = |before: &FollowStatus| {
        let FollowStatus { lag_ms, equal_transactions, proof, updated_at, .. } = before.clone();
        let is_recent = updated_at.as_ref().is_some_and(|time| now.duration_since(time.0) < FIGURES_INTERVAL);
        let seen = FollowStatus { updated_at, ..seen.clone() };
        *before == seen || is_recent && *before == FollowStatus { lag_ms, equal_transactions, proof, ..seen }
    };
    before.filter(is_current).or(Some(FollowStatus { updated_at: Some(Time(now)), ..seen }))
}

/// Corrects the conditions that would claim that clients are served. They stay true, because the spec is fully applied.
pub fn describe(status: &mut ZkEnsembleStatus) {
    let Some(follow) = &status.follow else { return };
    let (reason, message) = match (follow.phase.as_str(), &follow.problem) {
        (phase::TAKEN_OVER, None) => return,
        (phase::TAKEN_OVER, Some(problem)) => ("ZooKeeperReturned", problem.as_str()),
        (phase::TAKING_OVER, Some(problem)) => ("TakingOver", problem.as_str()),
        _ if follow.first_difference.is_some() => ("CopyDiffers", follow.proof.as_str()),
        (_, Some(problem)) => ("ZooKeeperUnreachable", problem.as_str()),
        (_, None) => ("Following", "the ensemble follows ZooKeeper, and accepts clients after zke take-over"),
    };
    for condition in status
        .conditions
        .iter_mut()
        .filter(|one| [READY, AVAILABLE].contains(&one.type_.as_str()) && one.status == "True")
    {
        (condition.reason, condition.message) = (reason.to_owned(), message.to_owned());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_figures_wait_for_the_interval_but_a_new_phase_does_not() {
        let after = |before, phase: &str, equal_transactions, second| {
            let report = zke_admin::follow::FollowStatus {
                phase: phase.to_owned(),
                equal_transactions,
                ..Default::default()
            };
            next(before, &serde_json::to_string(&report).unwrap(), Timestamp::from_second(second).unwrap())
        };
        let first = after(None, phase::FOLLOWING, 1, 0);
        let changes = |(phase, equal, second)| after(first.clone(), phase, equal, second) != first;
        let later = [
            (phase::FOLLOWING, 2, 29),
            (phase::FOLLOWING, 1, 99),
            (phase::FOLLOWING, 2, 30),
            (phase::TAKEN_OVER, 1, 1),
        ];
        assert_eq!(later.map(changes), [false, false, true, true]);
        assert_eq!(next(first, "", Timestamp::UNIX_EPOCH), None);
    }
}
