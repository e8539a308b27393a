//! The in-memory state of each ensemble, kept between reconciliations. Correctness does not depend on it: after a
//! restart, the next reconciliation rebuilds it.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use jiff::Timestamp;
use zke_plan::FaultClocks;

use crate::ensemble::observe::Backoff;
use crate::ensemble::observe::pod_state::PodClocks;
use crate::ensemble::reconcile::requeue::{DecisionAge, RateLimit};
use crate::ensemble::status::second_operator::Writers;
use crate::runtime::failure::Failure;
use crate::runtime::per_object::PerObject;

/// The longest time without the Lease for which the ages of faults are kept. During a longer time, a fault may have
/// ended and begun again without being observed.
const INTERRUPTION_MAX: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub struct Memory {
    /// The origin of the clock that measures faults.
    pub started: Instant,
    ensembles: PerObject<EnsembleMemory>,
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
    /// The generation of the spec for which no copies of unused passwords and keys are left.
    pub swept_generation: Option<i64>,
    /// The last term whose leader was reported in an event.
    pub reported_term: Option<u64>,
    pub pods: PodClocks,
    pub faults: FaultClocks,
    pub decision_age: DecisionAge,
    pub rate_limit: RateLimit,
    /// Other releases of the operator that write the same status.
    pub writers: Writers,
}

impl Memory {
    pub fn new(started: Instant) -> Self {
        Self { started, ensembles: PerObject::default() }
    }

    /// Discards the state that another operator may have changed while this process did not hold the Lease. The ages of
    /// faults survive a short interruption: otherwise a busy API server would delay a replacement again and again.
    pub fn resume_after(&self, interruption: Duration) {
        self.ensembles.retain(|known| {
            *known =
                EnsembleMemory { faults: std::mem::take(&mut known.faults), ..EnsembleMemory::default() };
            interruption < INTERRUPTION_MAX
        });
    }

    /// Reads or changes the in-memory state of the ensemble with this uid.
    pub fn of<T>(&self, uid: &str, access: impl FnOnce(&mut EnsembleMemory) -> T) -> T {
        self.ensembles.of(uid, access)
    }
}

#[cfg(test)]
mod tests {
    use zke_plan::{Claim, EnsembleId};

    use super::*;
    use crate::ensemble::observe::Observation;
    use crate::ensemble::plan::template::WantedTemplate;
    use crate::model::ensemble::Ensemble;

    #[test]
    fn a_short_loss_of_the_lease_does_not_delay_a_replacement() {
        let manifest = "{metadata: {name: zk, namespace: shop}, spec: {replicas: 3, storage: {size: 1Gi}}}";
        let ensemble = Ensemble::resolve(crate::tests::from_yaml(manifest).unwrap());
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
}
