//! Reports the move from a followed ZooKeeper. Pure.

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use zke_admin::follow::Phase;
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
    let (reason, message) = match (Phase::from(&*follow.phase), &follow.problem) {
        (Phase::TakenOver, None) => return,
        // Reason `ZooKeeperReturned`: An old ZooKeeper server runs again after the cutover. Stop it at once.
        (Phase::TakenOver, Some(problem)) => ("ZooKeeperReturned", problem.as_str()),
        // Reason `TakingOver`: Clients wait for the [cutover](docs/tasks/take-over-kubernetes.md#2-take-over). If
        // `zke take-over` was interrupted, run it again.
        (Phase::TakingOver, Some(problem)) => ("TakingOver", problem.as_str()),
        // Reason `CopyDiffers`: The data [differs from ZooKeeper's](docs/reference/following.md#the-proof). Report this
        // as a bug, and create the ensemble again with new PVCs.
        _ if follow.first_difference.is_some() => ("CopyDiffers", follow.proof.as_str()),
        // Reason `ZooKeeperUnreachable`: The ensemble cannot [copy the writes](docs/reference/following.md) of the
        // running ZooKeeper.
        (_, Some(problem)) => ("ZooKeeperUnreachable", problem.as_str()),
        // Reason `Following`: The ensemble copies the writes of a running ZooKeeper. It is `Ready` and `Available`, but
        // accepts clients only after the [cutover](docs/tasks/take-over-kubernetes.md).
        (_, None) => (
            "Following",
            "the ensemble follows ZooKeeper: it copies ZooKeeper's writes, and accepts clients only after \
             you run zke take-over",
        ),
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
    fn each_phase_keeps_its_name_even_if_it_is_unknown() {
        for name in ["Copying", "Following", "Disconnected", "TakingOver", "Aborted", "TakenOver", "Later"] {
            let report: zke_admin::follow::FollowStatus =
                serde_json::from_value(serde_json::json!({"phase": name})).unwrap();
            assert_eq!(matches!(report.phase, Phase::Unknown(_)), name == "Later");
            assert_eq!(report.is_active(), name != "TakenOver");
            assert_eq!((&report.phase, &*report.phase.to_string()), (&Phase::from(name), name));
            let status = next(None, &serde_json::to_string(&report).unwrap(), Timestamp::UNIX_EPOCH);
            assert_eq!(status.unwrap().phase, name);
        }
    }

    #[test]
    fn new_figures_wait_for_the_interval_but_a_new_phase_does_not() {
        let after = |before, phase, equal_transactions, second| {
            let report = zke_admin::follow::FollowStatus { phase, equal_transactions, ..Default::default() };
            next(before, &serde_json::to_string(&report).unwrap(), Timestamp::from_second(second).unwrap())
        };
        let first = after(None, Phase::Following, 1, 0);
        let changes = |(phase, equal, second)| after(first.clone(), phase, equal, second) != first;
        let later = [
            (Phase::Following, 2, 29),
            (Phase::Following, 1, 99),
            (Phase::Following, 2, 30),
            (Phase::TakenOver, 1, 1),
        ];
        assert_eq!(later.map(changes), [false, false, true, true]);
        assert_eq!(next(first, "", Timestamp::UNIX_EPOCH), None);
    }
}
