//! Decides when an upgrade can no longer be reverted. Pure.

use std::time::Duration;

use jiff::Timestamp;
use zke_api::UpgradeStatus;

use crate::ensemble::observe::Observation;
use crate::model::ensemble::Ensemble;

/// Returns the next apply level if its waiting time has passed.
pub fn due_apply_level(ensemble: &Ensemble, observation: &Observation, now: Timestamp) -> Option<u32> {
    let upgrade = current(ensemble, observation)?;
    (end(ensemble, upgrade.since.0) <= now).then_some(upgrade.apply_level)
}

/// Returns the upgrade in the status, unless it was reverted, replaced or finalized, or the ensemble hibernates.
pub fn current<'a>(ensemble: &'a Ensemble, observation: &Observation) -> Option<&'a UpgradeStatus> {
    let upgrade = ensemble.status.upgrade.as_ref()?;
    let mut answers = observation.answers.values().filter(|answer| answer.member_id != 0);
    let is_next = answers.all(|answer| {
        answer.apply_level < upgrade.apply_level && upgrade.apply_level <= answer.newest_apply_level
    });
    (is_next && upgrade.version == ensemble.version && !ensemble.spec.hibernate).then_some(upgrade)
}

/// Returns the end of the time in which an upgrade can be reverted. It has whole seconds, like every time in a status.
pub fn end(ensemble: &Ensemble, since: Timestamp) -> Timestamp {
    let wait_s = Duration::from(ensemble.spec.update_policy.finalize_after).as_secs();
    since.checked_add(Duration::from_secs(wait_s)).unwrap_or(Timestamp::MAX)
}
