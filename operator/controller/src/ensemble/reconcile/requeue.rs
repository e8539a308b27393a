//! Computes the pause until the next reconciliation of an ensemble. A change of one of its objects, or of its leader,
//! ends the pause at once, within a [`RateLimit`]. Pure.

use std::time::{Duration, Instant};

use jiff::Timestamp;
use zke_admin::follow::Phase;
use zke_api::ZkEnsembleStatus;
use zke_plan::{Decision, OperationKind, Reason};

use crate::runtime::intervals::{IDLE, IN_OPERATION};

/// The interval for an ensemble that is suspended, hibernates or needs manual action. A watch reports any change earlier.
const STUCK: Duration = Duration::from_secs(600);
/// The interval while nodes deliver new certificates to their members, which takes about a minute.
const WHILE_CERTIFICATES_ARRIVE: Duration = Duration::from_secs(10);
/// The interval until a take-over from ZooKeeper. No watch reports its phases.
const WHILE_FOLLOWING: Duration = Duration::from_secs(5);
/// The interval while clients wait for a restore. No watch reports that a member has restarted or caught up.
const WHILE_CLIENTS_WAIT: Duration = Duration::from_millis(500);
/// The first interval after the leader has stopped serving for a restore.
const WHILE_MEMBERS_STOP: Duration = Duration::from_millis(100);
/// The shortest average interval between the reconciliations of one ensemble. Each makes dozens of calls.
const AVERAGE_INTERVAL_MIN: Duration = Duration::from_millis(500);
/// The number of reconciliations that may follow each other without a pause, so that operations are not delayed.
const BURST: u32 = 200;

/// Limits the reconciliations of one ensemble. A new status triggers the next one, so a member that changes its answer
/// each time would otherwise cause a loop without a pause. Holds the time at which the whole [`BURST`] is available again.
#[derive(Debug, Default)]
pub struct RateLimit(Option<Instant>);

impl RateLimit {
    /// Counts a reconciliation, or returns the pause after which it is allowed.
    pub fn admit(&mut self, now: Instant) -> Result<(), Duration> {
        let restored = self.0.unwrap_or(now).max(now) + AVERAGE_INTERVAL_MIN;
        let pause = restored.duration_since(now).saturating_sub(AVERAGE_INTERVAL_MIN * BURST);
        if !pause.is_zero() {
            return Err(pause);
        }
        self.0 = Some(restored);
        Ok(())
    }
}

/// The generation of the spec, the last decision about it, and the time at which that decision was first made.
#[derive(Debug, Default)]
pub struct DecisionAge(Option<(i64, Decision, Instant)>);

impl DecisionAge {
    /// Records the decision. Returns for how long it has been the same for the same spec.
    pub fn note(&mut self, generation: i64, decision: &Decision, now: Instant) -> Duration {
        if !self.0.as_ref().is_some_and(|(spec, known, _)| *spec == generation && known == decision) {
            self.0 = Some((generation, decision.clone(), now));
        }
        self.0.as_ref().map_or(Duration::ZERO, |(.., since)| now.duration_since(*since))
    }
}

/// Returns the longest pause during a move from the chart. No watch reports its objects, or the report of a Job.
pub fn during_move(decision: &Decision, unchanged: Duration) -> Option<Duration> {
    let shortest = match decision {
        Decision::Wait(Reason::Suspended | Reason::Hibernated) => return None,
        Decision::Wait(Reason::ReadyToMove) => IDLE,
        Decision::Wait(reason) if reason.needs_help() => IN_OPERATION,
        _ => WHILE_MEMBERS_STOP,
    };
    Some((unchanged / 20).clamp(shortest, IDLE))
}

/// Returns the pause. `unchanged` is the time for which the decision has been the same. `arriving` means that members
/// still wait for new certificates. `spread` is random, from 0 to 1, so that many ensembles are not all reconciled in
/// the same second.
pub fn after(
    decision: &Decision,
    status: &ZkEnsembleStatus,
    unchanged: Duration,
    arriving: bool,
    spread: f64,
    now: Timestamp,
) -> Duration {
    let sooner = |interval: Duration| interval.mul_f64(1.0 - spread / 10.0);
    let in_operation = status.operation.as_ref().is_some_and(|operation| now < operation.deadline.0);
    let kind = status.operation.as_ref().and_then(|operation| OperationKind::from_name(&operation.type_));
    let interval = match decision {
        Decision::Wait(Reason::Suspended | Reason::Hibernated | Reason::VersionTooOld { .. }) => {
            sooner(STUCK)
        }
        // The members stop serving within a heartbeat. After that, a watch reports the end of the backup.
        Decision::Wait(Reason::SafetyBackupPending) => unchanged.clamp(WHILE_MEMBERS_STOP, IN_OPERATION),
        _ if kind.is_some_and(OperationKind::is_restore) => {
            (unchanged / 20).clamp(WHILE_CLIENTS_WAIT, IN_OPERATION)
        }
        // The operation may continue by itself, even if a person has to solve another problem.
        Decision::Wait(_) | Decision::Act(_) if in_operation => IN_OPERATION,
        // There is no watch for the claims of ZooKeeper.
        Decision::Wait(Reason::ArchiveRefused | Reason::EmptyStartRefused) => return sooner(IDLE),
        // No watch reports that a quota or a policy has changed.
        Decision::Wait(reason) if reason.needs_help() && *reason != Reason::PodRefused => sooner(STUCK),
        // If a node is down for a day, a check every two seconds is not necessary.
        Decision::Wait(_) | Decision::Act(_) => (unchanged / 10).clamp(IN_OPERATION, IDLE),
        Decision::Done
            if status
                .follow
                .as_ref()
                .is_some_and(|follow| Phase::from(&*follow.phase) != Phase::TakenOver) =>
        {
            WHILE_FOLLOWING
        }
        Decision::Done => sooner(IDLE),
    };
    if arriving { interval.min(WHILE_CERTIFICATES_ARRIVE) } else { interval }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(1_800_000_000 + second).unwrap()
    }

    fn rest_s(decision: &Decision, unchanged_s: u64) -> f64 {
        let unchanged = Duration::from_secs(unchanged_s);
        after(decision, &ZkEnsembleStatus::default(), unchanged, false, 1.0, at(0)).as_secs_f64()
    }

    #[test]
    fn endless_triggers_cause_two_rounds_a_second_after_a_burst() {
        let (mut limit, start) = (RateLimit::default(), Instant::now());
        let rounds_at = |second| {
            let now = start + Duration::from_secs(second);
            (0..1_000).filter(|_| limit.admit(now).is_ok()).count()
        };
        assert_eq!([0, 1, 2, 3_600].map(rounds_at), [200, 2, 2, 200]);
        let now = start + Duration::from_secs(3_600);
        let pause = limit.admit(now).unwrap_err();
        assert_eq!(limit.admit(now + pause), Ok(()));
    }

    #[test]
    fn states_that_need_user_action_are_reconciled_rarely() {
        assert_eq!(rest_s(&Decision::Wait(Reason::Suspended), 0), 540.0);
        assert_eq!(rest_s(&Decision::Wait(Reason::CanaryFailed), 0), 540.0);
        assert_eq!(rest_s(&Decision::Wait(Reason::ArchiveRefused), 3_600), 54.0);
        assert_eq!(rest_s(&Decision::Wait(Reason::PodRefused), 3_600), 60.0);
        assert_eq!(rest_s(&Decision::Done, 0), 54.0);
    }

    #[test]
    fn a_waiting_ensemble_is_reconciled_often_while_new_certificates_are_distributed() {
        for reason in [Reason::Suspended, Reason::CanaryFailed] {
            let (decision, status) = (Decision::Wait(reason), ZkEnsembleStatus::default());
            let interval = after(&decision, &status, Duration::ZERO, true, 0.0, at(0));
            assert_eq!(interval, WHILE_CERTIFICATES_ARRIVE);
        }
    }

    #[test]
    fn a_lost_disk_does_not_slow_down_the_scaling_that_replaces_it() {
        let operation = serde_json::json!({
            "type": "ScaleDown", "replicas": 1, "specGeneration": 1, "startedAt": at(0).to_string(), "deadline": at(600).to_string(),
        });
        let operation = Some(serde_json::from_value(operation).unwrap());
        let status = ZkEnsembleStatus { operation, ..ZkEnsembleStatus::default() };
        let lost = Decision::Wait(Reason::unusable(2, zke_plan::Fault::DiskBlank));
        let interval = |second| after(&lost, &status, Duration::ZERO, false, 0.0, at(second));
        assert_eq!([interval(10), interval(600)], [IN_OPERATION, STUCK]);
    }

    #[test]
    fn the_reconcile_interval_grows_while_a_pod_stays_pending() {
        let pending = Decision::Wait(Reason::PodsPending { ordinals: vec![2] });
        assert_eq!([0, 100, 86_400].map(|second| rest_s(&pending, second)), [2.0, 10.0, 60.0]);
    }

    #[test]
    fn a_new_spec_or_decision_resets_the_standstill_time() {
        let pending = |ordinal| Decision::Wait(Reason::PodsPending { ordinals: vec![ordinal] });
        let (mut decision_age, start) = (DecisionAge::default(), Instant::now());
        let mut unchanged_s = |generation, decision: &Decision, second| {
            decision_age.note(generation, decision, start + Duration::from_secs(second)).as_secs()
        };
        assert_eq!(unchanged_s(4, &pending(2), 0), 0);
        assert_eq!(unchanged_s(4, &pending(2), 600), 600);
        assert_eq!(unchanged_s(5, &pending(2), 700), 0);
        assert_eq!(unchanged_s(5, &pending(2), 720), 20);
        assert_eq!(unchanged_s(5, &pending(1), 730), 0);
    }
}
