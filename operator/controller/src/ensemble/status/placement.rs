//! Sets the condition `MajorityColocated`. It never affects `Ready`.

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use zke_api::ZkEnsembleStatus;
use zke_api::condition::{self, condition};

use crate::ensemble::observe::placement::{Majority, Placement};
use crate::model::ensemble::Ensemble;

pub(super) fn report_placement(
    status: &mut ZkEnsembleStatus,
    ensemble: &Ensemble,
    placement: &Placement,
    now: Timestamp,
) {
    // Reason `SharedNode`, `SharedZone`: The ensemble stops if one node or zone fails.
    // [Spread the members](docs/tasks/placement.md).
    let (reason, kind, Majority { place, ordinals }) = match placement {
        Placement::Spread => return condition::clear(&mut status.conditions, condition::MAJORITY_COLOCATED),
        Placement::Node(majority) => ("SharedNode", "node", majority),
        Placement::Zone(majority) => ("SharedZone", "zone", majority),
    };
    let pods: Vec<_> = ordinals.iter().map(|ordinal| ensemble.names.pod(*ordinal)).collect();
    let message = format!(
        "{kind} {place} holds a majority ({}), so the ensemble stops if it fails. Spread the members over at least three {kind}s: see docs/tasks/placement.md",
        pods.join(", ")
    );
    let said =
        condition(condition::MAJORITY_COLOCATED, true, reason, message, Some(ensemble.generation), Time(now));
    condition::set(&mut status.conditions, said);
}
