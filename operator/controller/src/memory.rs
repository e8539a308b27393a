//! The memory of this process about each ensemble, from one round to the next. Nothing depends on it: after a restart,
//! the next round finds everything out again.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use zke_plan::FaultClocks;

use crate::observe::Silence;
use crate::pod_state::PodClocks;
use crate::rest::Standstill;
use crate::second_operator::Writers;
use crate::status::Failure;

/// Longer than the longest pause between two rounds, so that only deleted ensembles are forgotten.
const KEPT: Duration = Duration::from_secs(1_200);

#[derive(Debug, Default)]
pub struct Memory(Mutex<HashMap<String, (Instant, Remembered)>>);

#[derive(Debug, Default)]
pub struct Remembered {
    /// Our control epoch for the ensemble, if we have taken control.
    pub control_epoch: Option<u64>,
    /// The failure of the last round or step.
    pub failure: Option<Failure>,
    /// A problem that does not stop any step: a pod template that the API server refuses, or an unusable CA.
    pub complaint: Option<Failure>,
    /// The members that did not answer, by ordinal.
    pub silences: BTreeMap<u32, Silence>,
    pub pods: PodClocks,
    pub faults: FaultClocks,
    pub standstill: Standstill,
    /// Other releases of the operator that write the same status.
    pub writers: Writers,
}

impl Memory {
    /// Reads or changes the memory about the ensemble with this uid.
    pub fn of<T>(&self, uid: &str, access: impl FnOnce(&mut Remembered) -> T) -> T {
        self.at(Instant::now(), uid, access)
    }

    fn at<T>(&self, now: Instant, uid: &str, access: impl FnOnce(&mut Remembered) -> T) -> T {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, (looked, _)| now.duration_since(*looked) < KEPT);
        let (looked, remembered) = all.entry(uid.to_owned()).or_insert_with(|| (now, Remembered::default()));
        *looked = now;
        access(remembered)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ensemble_that_is_gone_is_forgotten() {
        let (memory, start) = (Memory::default(), Instant::now());
        memory.at(start, "deleted", |remembered| remembered.control_epoch = Some(3));
        for looks in 1..4 {
            let now = start + KEPT / 2 * looks;
            memory.at(now, "present", |remembered| remembered.control_epoch = Some(7));
        }
        assert_eq!(memory.0.lock().unwrap().len(), 1);
        assert_eq!(memory.of("present", |remembered| remembered.control_epoch), Some(7));
    }
}
