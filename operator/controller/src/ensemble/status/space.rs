//! Sets the condition `LowOnSpace`. It never affects `Ready`, and its message has no sizes, which change with each write.

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use zke_admin::v1::{Medium, StatusResponse};
use zke_api::condition::{self, condition};
use zke_api::{Quantity, ZkEnsembleStatus};

use crate::ensemble::observe::Observation;
use crate::model::ensemble::Ensemble;
use crate::pod::pod_template::CONTAINER;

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
        // Reason `MemoryFilling`, `VolumeFilling`: The tree is near
        // [its limit](docs/tasks/troubleshoot.md#the-tree-is-full).
        (false, Medium::Volume) => "VolumeFilling",
        (false, Medium::Memory) => "MemoryFilling",
        // In earlier releases, only the volume limits the tree.
        // Reason `MemoryFull`, `VolumeFull`: The tree has reached
        // [its limit](docs/tasks/troubleshoot.md#the-tree-is-full) on a member. The ensemble stays `Ready`.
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
        format!("uses more than three quarters of the space that it may use in the {medium} of {pods}")
    };
    let mut message =
        format!("the tree {state}. Raise {field}, or delete znodes: zke du shows the largest subtrees");
    if worst.1 == Medium::Memory
        && observation.pods.values().any(|pod| has_less_memory(pod, ensemble) == Some(true))
    {
        message += ". A pod has a lower memory limit than the spec. If a Vertical Pod Autoscaler has lowered \
            it, set controlledValues: RequestsOnly in that autoscaler";
    }
    let said =
        condition(condition::LOW_ON_SPACE, true, reason, message, Some(ensemble.generation), Time(now));
    condition::set(&mut status.conditions, said);
}

fn has_less_memory(pod: &Pod, ensemble: &Ensemble) -> Option<bool> {
    let server = pod.spec.as_ref()?.containers.iter().find(|container| container.name == CONTAINER)?;
    let limit = Quantity(server.resources.as_ref()?.limits.as_ref()?.get("memory")?.0.clone());
    Some(limit.as_u64()? < ensemble.spec.resources.limits.get("memory")?.as_u64()?)
}
