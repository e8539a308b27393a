//! The readiness and the end of any pod. Pure.

use k8s_openapi::api::core::v1::{Pod, PodCondition};

/// Whether the pod accepts clients according to the kubelet, which checks it from the pod's own node.
pub fn is_ready(pod: &Pod) -> bool {
    ready(pod).is_some_and(|ready| ready.status == "True")
}

pub fn ready(pod: &Pod) -> Option<&PodCondition> {
    let conditions = pod.status.as_ref()?.conditions.as_ref()?;
    conditions.iter().find(|condition| condition.type_ == "Ready")
}

/// Whether the pod accepts clients and is not being deleted.
pub fn is_serving(pod: &Pod) -> bool {
    pod.metadata.deletion_timestamp.is_none() && is_ready(pod)
}

/// Whether all containers of the pod have ended permanently.
pub fn has_ended(pod: &Pod) -> bool {
    matches!(pod.status.as_ref().and_then(|status| status.phase.as_deref()), Some("Succeeded" | "Failed"))
}
