//! Sets the condition `LowOnSpace`. It never affects `Ready`, and its message has no sizes, which change with each write.

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use zke_admin::v1::{Medium, StatusResponse};
use zke_api::ZkEnsembleStatus;
use zke_api::condition::{self, condition};

use crate::ensemble::observe::Observation;
use crate::model::ensemble::Ensemble;

/// Reports the worst shortage, with the members that have it.
pub(super) fn report_space(
    status: &mut ZkEnsembleStatus,
    ensemble: &Ensemble,
    observation: &Observation,
    now: Timestamp,
) {
    let shortage = |answer: &StatusResponse| (answer.low_on_space, answer.short_of());
    let worst @ (is_full, medium) = observation.answers.values().map(shortage).max().unwrap_or_default();
    let reason = match worst {
        (false, Medium::Unspecified) => {
            return condition::clear(&mut status.conditions, condition::LOW_ON_SPACE);
        }
        (false, Medium::Volume) => "VolumeFilling",
        (false, Medium::Memory) => "MemoryFilling",
        // In earlier releases, only the volume limits the tree.
        (true, Medium::Volume | Medium::Unspecified) => "VolumeFull",
        (true, Medium::Memory) => "MemoryFull",
    };
    let (medium, field) = match medium {
        Medium::Memory => ("memory", "spec.resources.limits.memory"),
        Medium::Volume | Medium::Unspecified => ("volume", "spec.storage.size"),
    };
    let short = observation.answers.iter().filter(|(_, answer)| shortage(answer) == worst);
    let pods = short.map(|(ordinal, _)| ensemble.names.pod(*ordinal)).collect::<Vec<_>>().join(", ");
    let state = if is_full {
        format!(
            "is too large for the {medium} of {pods}. Writes that grow it are refused while the leader or a majority has no room"
        )
    } else {
        format!("has filled more than three quarters of its share of the {medium} of {pods}")
    };
    let message =
        format!("the tree {state}. Raise {field}, or delete znodes: zke du shows the largest subtrees");
    let said =
        condition(condition::LOW_ON_SPACE, true, reason, message, Some(ensemble.generation), Time(now));
    condition::set(&mut status.conditions, said);
}
