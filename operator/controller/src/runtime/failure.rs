//! The last failure of an object: when it began, whether it is reported, and when the next attempt is made. Pure.
//!
//! A failure that may be temporary is reported only if it persists. One broken connection therefore never makes a
//! healthy ensemble look unhealthy.

use std::time::Duration;

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use zke_api::ZkEnsembleStatus;
use zke_api::condition::{self, condition};

use crate::error::{Error, Kind};
use crate::text::shortened;

/// The time for which a temporary failure is not reported. A restart of the API server or of a webhook is usually
/// shorter.
const PATIENCE: Duration = Duration::from_secs(60);
const WAIT_MIN: Duration = Duration::from_millis(500);
/// The longest time until the operator notices that the cause is gone. A corrected spec is noticed at once.
const WAIT_MAX: Duration = Duration::from_secs(60);
/// Reason `ProgressDeadlineExceeded`: An operation takes longer than `spec.progressDeadlineSeconds`. The operator keeps
/// trying.
pub const OVERDUE: &str = "ProgressDeadlineExceeded";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    kind: Kind,
    /// Whether the ensemble differs from its spec, even if the plan is done.
    is_spec_unmet: bool,
    reason: &'static str,
    message: String,
    /// The step that failed. `None` if the failure came before any step.
    step: Option<&'static str>,
    /// The generation of the spec that was tried.
    generation: i64,
    since: Timestamp,
    /// The time for which the failure is not reported.
    grace_period: Duration,
    next_attempt: Timestamp,
}

impl Failure {
    /// Records a failure. `earlier` is the failure of the previous attempt.
    pub fn new(
        earlier: Option<&Self>,
        error: &Error,
        step: Option<&'static str>,
        generation: i64,
        now: Timestamp,
    ) -> Self {
        let (kind, message) = (error.kind(), error.chain());
        let lasts = |earlier: &&Self| earlier.kind == kind && earlier.generation == generation;
        let since = earlier.filter(lasts).map_or(now, |earlier| earlier.since.min(now));
        // The wait is a quarter of the time that the failure has lasted.
        let wait = (elapsed(since, now) / 4).clamp(WAIT_MIN, WAIT_MAX);
        Self {
            kind,
            is_spec_unmet: kind == Kind::Refused || error.holds_upgrade(),
            reason: error.reason(),
            message,
            step,
            generation,
            since,
            grace_period: if kind == Kind::Refused || error.is_certain() { Duration::ZERO } else { PATIENCE },
            next_attempt: now.checked_add(wait).unwrap_or(now),
        }
    }

    /// Delays the report of a refusal if the ensemble is Ready. Its spec was accepted before, so even a refusal may be
    /// temporary.
    pub fn of_ready(mut self, is_ready: bool) -> Self {
        if is_ready && self.kind == Kind::Refused {
            self.grace_period = PATIENCE;
        }
        self
    }

    /// Whether the failure belongs to this step of this spec.
    pub fn concerns(&self, step: Option<&'static str>, generation: i64) -> bool {
        self.step.is_some() && self.step == step && self.generation == generation
    }

    /// Returns the time to wait before the next attempt.
    pub fn wait(&self, now: Timestamp) -> Duration {
        let wait = Duration::try_from(self.next_attempt.duration_since(now)).unwrap_or(Duration::ZERO);
        // A longer wait than the maximum means that the clock was set back.
        if wait > WAIT_MAX { Duration::ZERO } else { wait }
    }

    pub fn should_report(&self, now: Timestamp) -> bool {
        elapsed(self.since, now) >= self.grace_period
    }

    /// Adds the failure to `status`, which is the status from the present observation, or the newest status if nothing
    /// could be observed.
    pub fn report(&self, status: &mut ZkEnsembleStatus, now: Timestamp) {
        let is_known = status.observed_generation == Some(self.generation);
        let passes = self.kind == Kind::Temporary;
        if !self.should_report(now) {
            return;
        }
        if passes && is_known && condition::is_true(&status.conditions, condition::STALLED) {
            return self.explain_delay(status);
        }
        let (said, other) = if passes {
            (condition::RECONCILING, condition::STALLED)
        } else {
            (condition::STALLED, condition::RECONCILING)
        };
        let mut message = shortened(&self.message);
        if self.grace_period > Duration::ZERO {
            message += &format!(". This has failed since {:.0}; the operator keeps retrying", self.since);
        }
        // The ensemble was Ready for this spec, so it still is.
        let is_ready =
            is_known && !self.is_spec_unmet && condition::is_true(&status.conditions, condition::READY);
        let generation = Some(self.generation);
        status.observed_generation = generation;
        condition::clear(&mut status.conditions, other);
        let mut set = |type_, holds| {
            let said = condition(type_, holds, self.reason, message.clone(), generation, Time(now));
            condition::set(&mut status.conditions, said);
        };
        set(said, true);
        if !is_ready {
            set(condition::READY, false);
        }
        if !passes {
            status.phase = Some("Stalled".to_owned());
        }
    }

    /// Adds the failure to the condition about an operation that takes too long, because it may be the cause.
    fn explain_delay(&self, status: &mut ZkEnsembleStatus) {
        let mut overdue = status.conditions.iter_mut().filter(|known| known.reason == OVERDUE);
        let why = shortened(&self.message);
        if let Some(overdue) = overdue.find(|known| !known.message.contains(&why)) {
            overdue.message += &format!(": {why}");
        }
    }
}

/// Whether the members have been unobserved for too long to repeat the last observation.
pub fn is_observation_expired(unobserved_since: Timestamp, now: Timestamp) -> bool {
    elapsed(unobserved_since, now) >= PATIENCE
}

/// Makes the conditions unknown that say that members serve. A known outage stays, because alerts and the waiting time
/// of a recovery depend on it. The generation stays that of the last observation.
pub fn withdraw_availability(conditions: &mut [Condition], now: Timestamp) {
    if !condition::is_true(conditions, condition::AVAILABLE) {
        return;
    }
    for type_ in [condition::AVAILABLE, condition::READY, condition::CHANGE_ALLOWED] {
        let holds = condition::is_true(conditions, type_);
        if let Some(known) = conditions.iter_mut().find(|known| holds && known.type_ == type_) {
            // Reason `MembersNotObserved`: The operator does not know whether the members serve clients, because its
            // reconciliation fails. `status.members` is out of date, and backups wait. The cause is in `Stalled` or
            // `Reconciling`.
            let message = "the operator cannot check the members, because the reconciliation fails. They may still serve clients: look at the pods";
            let said =
                condition(type_, false, "MembersNotObserved", message, known.observed_generation, Time(now));
            *known = Condition { status: "Unknown".to_owned(), ..said };
        }
    }
}

fn elapsed(since: Timestamp, now: Timestamp) -> Duration {
    Duration::try_from(now.duration_since(since)).unwrap_or(Duration::ZERO)
}

#[cfg(test)]
mod tests {
    use kube::core::Status;

    use super::*;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(1_800_000_000 + second).unwrap()
    }

    fn answer(code: u16, message: &str) -> Error {
        let status = Status::failure(message, "").with_code(code);
        Error::kubernetes("applying Service zk")(kube::Error::Api(status.boxed()))
    }

    fn healthy() -> ZkEnsembleStatus {
        let ready = condition(condition::READY, true, "AsSpecified", "m", Some(4), Time(at(-100)));
        ZkEnsembleStatus {
            observed_generation: Some(4),
            conditions: vec![ready],
            ..ZkEnsembleStatus::default()
        }
    }

    fn shown(status: &ZkEnsembleStatus) -> Vec<String> {
        let shown = status.conditions.iter().map(|c| format!("{}={} {}", c.type_, c.status, c.reason));
        shown.collect()
    }

    #[test]
    fn a_temporary_failure_is_reported_only_if_it_persists_and_never_as_stalled() {
        let webhook = answer(500, "failed calling webhook \"rules\"");
        let mut failure = Failure::new(None, &webhook, None, 4, at(0));
        let mut attempts = 0;
        for second in 0..60 {
            if failure.wait(at(second)).is_zero() {
                failure = Failure::new(Some(&failure), &answer(503, "overloaded"), None, 4, at(second));
                attempts += 1;
            }
            let mut status = healthy();
            failure.report(&mut status, at(second));
            assert_eq!(status, healthy(), "after {second} s");
        }
        assert!((5..20).contains(&attempts), "{attempts} attempts in a minute");
        let mut status = healthy();
        failure.report(&mut status, at(60));
        assert_eq!(shown(&status), ["Ready=True AsSpecified", "Reconciling=True KubernetesUnavailable"]);
        assert_eq!(
            status.conditions[1].message,
            "applying Service zk: overloaded. This has failed since 2027-01-15T08:00:00Z; the operator keeps retrying"
        );
    }

    #[test]
    fn a_refused_spec_is_reported_immediately_for_its_generation() {
        let refused = answer(422, "Service \"zk\" is invalid: spec.ports");
        let failure = Failure::new(None, &refused, Some("SetReplicas"), 5, at(0));
        let mut status = healthy();
        failure.report(&mut status, at(0));
        assert_eq!(shown(&status), ["Ready=False KubernetesRefused", "Stalled=True KubernetesRefused"]);
        assert_eq!(status.observed_generation, Some(5));
        assert!(failure.concerns(Some("SetReplicas"), 5));
        assert!(!failure.concerns(Some("SetReplicas"), 6), "another spec is another attempt");
    }

    #[test]
    fn a_refusal_of_a_previously_accepted_spec_is_reported_only_if_it_persists() {
        let denied = answer(403, "admission webhook \"rules\" denied the request");
        let first = Failure::new(None, &denied, None, 4, at(0)).of_ready(true);
        let later = Failure::new(Some(&first), &denied, None, 4, at(60)).of_ready(true);
        assert_eq!([first.should_report(at(0)), later.should_report(at(60))], [false, true]);
        assert!(Failure::new(None, &denied, None, 5, at(0)).of_ready(false).should_report(at(0)));
    }

    #[test]
    fn a_clock_that_is_set_back_delays_neither_retries_nor_reports() {
        let failure = Failure::new(None, &answer(500, "m"), None, 4, at(3_600));
        assert!(!failure.wait(at(3_600)).is_zero());
        assert!(failure.wait(at(0)).is_zero());
        let again = Failure::new(Some(&failure), &answer(500, "m"), None, 4, at(0));
        assert!(again.should_report(at(60)));
    }

    #[test]
    fn an_overdue_operation_reports_its_last_failure() {
        let refused = Error::Budget { pod: "zk-2".to_owned(), message: "freeze needs 3 pods".to_owned() };
        let failure = Failure::new(None, &refused, Some("RemovePod"), 4, at(0));
        let overdue = condition(condition::STALLED, true, OVERDUE, "it takes long", Some(4), Time(at(0)));
        let mut status = ZkEnsembleStatus { conditions: vec![overdue], ..healthy() };
        failure.report(&mut status, at(0));
        let once = status.clone();
        assert!(once.conditions[0].message.starts_with("it takes long: pod zk-2 has to restart"));
        failure.report(&mut status, at(0));
        assert_eq!(status, once, "the same failure is said once");
    }

    #[test]
    fn an_eviction_refused_by_a_budget_is_reported_immediately_and_retried_within_a_minute() {
        let refused =
            Error::Budget { pod: "zk-2".to_owned(), message: "freeze needs 3 healthy pods".to_owned() };
        let mut failure = Failure::new(None, &refused, Some("RemovePod"), 4, at(0));
        let mut status = healthy();
        failure.report(&mut status, at(0));
        assert_eq!(shown(&status), ["Ready=True AsSpecified", "Reconciling=True EvictionRefused"]);
        failure = Failure::new(Some(&failure), &refused, Some("RemovePod"), 4, at(3_600));
        assert_eq!(failure.wait(at(3_600)), WAIT_MAX);
    }
}
