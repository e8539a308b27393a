//! Decides whether healthy members may restart now: by the update policy of their ensemble, and by the operator's limit
//! of simultaneous updates.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use jiff::Timestamp;
use zke_api::{MaintenanceWindow, PolicyType, UpdatePolicy};
use zke_plan::{Cron, Decision, Hold, OperationKind, Step, time_zone};

use crate::error::Error;

/// The time after which the slot of a deleted ensemble is freed. An ensemble that updates is reconciled every few
/// seconds.
const SLOT_KEPT: Duration = Duration::from_secs(90);

/// Returns why the policy delays restarts. A window that cannot be read is never open.
pub fn hold(policy: &UpdatePolicy, now: Timestamp) -> Option<Hold> {
    let windows = &policy.maintenance_windows;
    let is_open = windows.is_empty() || windows.iter().any(|window| matches!(is_open(window, now), Ok(true)));
    (policy.type_ == PolicyType::Manual).then_some(Hold::Manual).or((!is_open).then_some(Hold::OutsideWindow))
}

/// Fails if a window cannot be read.
pub fn check(policy: &UpdatePolicy, now: Timestamp) -> Result<(), Error> {
    policy.maintenance_windows.iter().try_for_each(|window| is_open(window, now).map(drop))
}

fn is_open(window: &MaintenanceWindow, now: Timestamp) -> Result<bool, Error> {
    let wrong = |why: String| Error::Spec(format!("correct spec.updatePolicy.maintenanceWindows: {why}"));
    let cron = window.schedule.parse::<Cron>().map_err(|error| wrong(error.to_string()))?;
    let zone = time_zone(&window.time_zone).ok_or_else(|| {
        wrong(format!("the time zone {:?} is unknown: write a name such as Europe/Berlin", window.time_zone))
    })?;
    let earliest = now.checked_sub(Duration::from(window.duration)).unwrap_or(now);
    Ok(cron.latest(earliest, now, &zone).is_some())
}

/// The ensembles that may restart healthy members. An update that has passed its deadline holds no slot, so one stuck
/// ensemble does not delay the others for ever.
#[derive(Debug)]
pub struct UpdateSlots {
    /// The maximum number of simultaneous updates. 0 means no limit.
    max: usize,
    /// The time at which each ensemble last needed its slot, by uid.
    held: Mutex<HashMap<String, Instant>>,
}

impl UpdateSlots {
    pub fn new(max: usize) -> Self {
        Self { max, held: Mutex::default() }
    }

    /// Calls `plan`, whose argument says whether a slot is free. Holds the slot if the ensemble begins an update, or if
    /// `is_updating` is true: an update is in progress and within its time limits.
    pub fn decide(
        &self,
        uid: &str,
        is_updating: bool,
        now: Instant,
        plan: impl FnOnce(bool) -> Decision,
    ) -> Decision {
        let mut held = self.held.lock().unwrap_or_else(PoisonError::into_inner);
        held.retain(|holder, since| holder != uid && now.duration_since(*since) < SLOT_KEPT);
        let has_slot = self.max == 0 || held.len() < self.max;
        let decision = plan(has_slot);
        let needs_slot = match &decision {
            Decision::Act(Step::Begin(operation)) => operation.kind == OperationKind::Update,
            _ => is_updating,
        };
        if has_slot && needs_slot {
            held.insert(uid.to_owned(), now);
        }
        decision
    }

    /// Frees the slot of an ensemble whose update was decided, but has not begun.
    pub fn release(&self, uid: &str) {
        self.held.lock().unwrap_or_else(PoisonError::into_inner).remove(uid);
    }
}

#[cfg(test)]
mod tests {
    use zke_plan::{EnsembleId, Operation};

    use super::*;

    #[test]
    fn members_restart_only_inside_a_window_of_its_time_zone() {
        let policy = |zone: &str| {
            let window = format!("{{schedule: '0 23 * * 6', duration: 2h, timeZone: {zone}}}");
            serde_saphyr::from_str(&format!("maintenanceWindows: [{window}]")).unwrap()
        };
        let held =
            |zone, time: &str| hold(&policy(zone), format!("2027-01-{time}:00Z").parse().unwrap()).is_some();
        let times = ["02T21:59", "02T22:00", "02T23:59", "03T00:00", "03T22:30"];
        assert_eq!(times.map(|time| held("Europe/Berlin", time)), [true, false, false, true, true]);
        assert!(held("Berlin", "02T23:00"));
        assert!(
            check(&policy("Berlin"), Timestamp::UNIX_EPOCH).unwrap_err().to_string().contains("\"Berlin\"")
        );
    }

    #[test]
    fn a_slot_is_free_again_after_the_update_or_the_deletion_of_its_ensemble() {
        let (slots, start) = (UpdateSlots::new(1), Instant::now());
        let begin = Decision::Act(Step::Begin(Operation::new(OperationKind::Update, 3, EnsembleId(1))));
        let begins = |uid, now| {
            begin
                == slots.decide(
                    uid,
                    false,
                    now,
                    |has_slot| if has_slot { begin.clone() } else { Decision::Done },
                )
        };
        assert_eq!([begins("a", start), begins("b", start)], [true, false]);
        slots.decide("a", true, start, |_| Decision::Done);
        assert!(!begins("b", start));
        slots.decide("a", false, start, |_| Decision::Done);
        assert_eq!(
            [begins("b", start), begins("c", start), begins("c", start + SLOT_KEPT)],
            [true, false, true]
        );
        slots.release("c");
        assert!(begins("a", start + SLOT_KEPT));
    }

    #[test]
    fn a_late_deadline_does_not_keep_a_slot_for_more_than_two_hours() {
        let manifest = "{metadata: {name: zk}, spec: {replicas: 3, storage: {size: 5Gi}}, status: {operation: \
                        {type: Update, replicas: 3, specGeneration: 1, attempts: 0, \
                        startedAt: '2027-01-01T00:00:00Z', deadline: '2027-01-02T00:00:00Z'}}}";
        let ensemble = crate::ensemble::Ensemble::resolve(serde_saphyr::from_str(manifest).unwrap());
        let needs_slot = |time: &str| ensemble.is_updating(format!("2027-01-01T{time}:00Z").parse().unwrap());
        assert_eq!(["01:59", "02:00"].map(needs_slot), [true, false]);
    }
}
