//! The in-memory state of each ensemble, kept between reconciliations. Correctness does not depend on it: after a
//! restart, the next reconciliation rebuilds it.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use jiff::Timestamp;
use zke_plan::FaultClocks;

use crate::observe::Backoff;
use crate::pod_state::PodClocks;
use crate::requeue::{DecisionAge, RateLimit};
use crate::second_operator::Writers;
use crate::status::Failure;

/// The time for which an entry is kept. It exceeds the longest pause between two reconciliations, so that only entries
/// of deleted ensembles are dropped.
const KEPT: Duration = Duration::from_secs(1_200);
/// The longest time without the Lease for which the ages of faults are kept. During a longer time, a fault may have
/// ended and begun again without being observed.
const INTERRUPTION_MAX: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub struct Memory {
    /// The origin of the clock that measures faults.
    pub started: Instant,
    /// The entry of each ensemble by uid, with the time of the last access.
    ensembles: Mutex<HashMap<String, (Instant, EnsembleMemory)>>,
}

#[derive(Debug, Default)]
pub struct EnsembleMemory {
    /// Our control epoch for the ensemble, if we have taken control.
    pub control_epoch: Option<u64>,
    /// The failure of the last reconciliation or step.
    pub failure: Option<Failure>,
    /// The time since which every reconciliation has failed before it could report the members.
    pub unobserved_since: Option<Timestamp>,
    /// A problem that does not stop any step: a pod template that the API server refuses, or an unusable CA.
    pub problem: Option<Failure>,
    /// The members that did not answer, by ordinal.
    pub silences: BTreeMap<u32, Backoff>,
    /// Whether the restore Jobs were deleted after the ensemble had served clients. None is created after that, so
    /// they need not be listed again.
    pub is_restore_cleaned_up: bool,
    pub pods: PodClocks,
    pub faults: FaultClocks,
    pub decision_age: DecisionAge,
    pub rate_limit: RateLimit,
    /// Other releases of the operator that write the same status.
    pub writers: Writers,
}

impl Memory {
    pub fn new(started: Instant) -> Self {
        Self { started, ensembles: Mutex::default() }
    }

    /// Discards the state that another operator may have changed while this process did not hold the Lease. The ages of
    /// faults survive a short interruption: otherwise a busy API server would delay a replacement again and again.
    pub fn resume_after(&self, interruption: Duration) {
        let mut all = self.ensembles.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, (_, known)| {
            *known =
                EnsembleMemory { faults: std::mem::take(&mut known.faults), ..EnsembleMemory::default() };
            interruption < INTERRUPTION_MAX
        });
    }

    /// Reads or changes the in-memory state of the ensemble with this uid.
    pub fn of<T>(&self, uid: &str, access: impl FnOnce(&mut EnsembleMemory) -> T) -> T {
        self.at(Instant::now(), uid, access)
    }

    fn at<T>(&self, now: Instant, uid: &str, access: impl FnOnce(&mut EnsembleMemory) -> T) -> T {
        let mut all = self.ensembles.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, (looked, _)| now.duration_since(*looked) < KEPT);
        let (looked, remembered) =
            all.entry(uid.to_owned()).or_insert_with(|| (now, EnsembleMemory::default()));
        *looked = now;
        access(remembered)
    }
}

#[cfg(test)]
mod tests {
    use zke_plan::{Claim, EnsembleId};

    use super::*;
    use crate::ensemble::Ensemble;
    use crate::observe::Observation;
    use crate::template::WantedTemplate;

    #[test]
    fn a_short_loss_of_the_lease_does_not_delay_a_replacement() {
        let manifest = "{metadata: {name: zk, namespace: shop}, spec: {replicas: 3, storage: {size: 1Gi}}}";
        let ensemble = Ensemble::resolve(serde_saphyr::from_str(manifest).unwrap());
        let (template, now) = (WantedTemplate::of_spec(&ensemble), (Instant::now(), Timestamp::UNIX_EPOCH));
        let mut observed =
            Observation::default().observed(&ensemble, &template, EnsembleId(1), &PodClocks::default(), now);
        observed.claims.insert(0, Claim { lost: true, ..Claim::default() });
        let memory = Memory::new(now.0);
        for (interruption_s, at_s, age_s) in [(0, 0, 0), (5, 100, 100), (60, 200, 0)] {
            memory.resume_after(Duration::from_secs(interruption_s));
            memory.of("uid", |known| {
                assert_eq!(known.control_epoch.replace(3), None, "another operator may have taken control");
                known.faults.note(&mut observed, Duration::from_secs(at_s));
            });
            assert_eq!(observed.fault_ages[&0], Duration::from_secs(age_s));
        }
    }

    #[test]
    fn a_deleted_ensemble_is_forgotten() {
        let (memory, start) = (Memory::new(Instant::now()), Instant::now());
        memory.at(start, "deleted", |remembered| remembered.control_epoch = Some(3));
        for looks in 1..4 {
            let now = start + KEPT / 2 * looks;
            memory.at(now, "present", |remembered| remembered.control_epoch = Some(7));
        }
        assert_eq!(memory.ensembles.lock().unwrap().len(), 1);
        assert_eq!(memory.of("present", |remembered| remembered.control_epoch), Some(7));
    }
}
