//! Limits the number of ensembles that restart healthy members at the same time.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use zke_plan::{Decision, OperationKind, Step};

/// The time after which the slot of a deleted ensemble is freed. An ensemble that updates is reconciled every few
/// seconds.
const SLOT_KEPT: Duration = Duration::from_secs(90);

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
        let ensemble = crate::model::ensemble::Ensemble::resolve(crate::tests::from_yaml(manifest).unwrap());
        let needs_slot = |time: &str| ensemble.is_updating(format!("2027-01-01T{time}:00Z").parse().unwrap());
        assert_eq!(["01:59", "02:00"].map(needs_slot), [true, false]);
    }
}
