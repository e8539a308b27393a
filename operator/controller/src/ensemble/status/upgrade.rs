//! Measures the time in which an upgrade can be reverted. After it, the apply level is raised.

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use zke_api::{UpgradeStatus, ZkEnsembleStatus};
use zke_plan::Decision;

use crate::ensemble::observe::Observation;
use crate::ensemble::plan::upgrade::{current, end};
use crate::model::ensemble::Ensemble;

pub(super) fn report_upgrade(
    status: &mut ZkEnsembleStatus,
    ensemble: &Ensemble,
    observation: &Observation,
    decision: &Decision,
    now: Timestamp,
) {
    status.apply_level =
        observation.answers.values().map(|answer| answer.apply_level).max().max(status.apply_level);
    // The waiting time begins when every member is updated and healthy.
    let common = observation.answers.values().map(|answer| answer.newest_apply_level).min();
    let new = common
        .filter(|_| *decision == Decision::Done && common > status.apply_level)
        .map(|level| (level, now));
    let known = current(ensemble, observation).map(|known| (known.apply_level, known.since.0));
    status.upgrade = known.or(new).map(|(apply_level, since)| UpgradeStatus {
        version: ensemble.version.clone(),
        apply_level,
        since: Time(since),
        revertible_until: Time(end(ensemble, since)),
    });
    // A new ensemble begins at the newest level of its version. That version is certain only when every member runs it,
    // and an image tag or digest may refer to any version.
    let has_begun = *decision == Decision::Done && ensemble.status.settled_version.is_none();
    if has_begun
        && status.upgrade.is_none()
        && ensemble.spec.image.digest.is_none()
        && ensemble.spec.image.tag.is_none()
    {
        finalize(status, ensemble);
    }
}

/// Makes the API server refuse versions before the present one.
pub(super) fn finalize(status: &mut ZkEnsembleStatus, ensemble: &Ensemble) {
    status.oldest_version = Some(ensemble.version.split('.').take(2).collect::<Vec<_>>().join("."));
}
