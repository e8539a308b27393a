//! The readiness and the volumes of any pod. Pure.

use k8s_openapi::api::core::v1::{Pod, PodCondition, PodSpec, Volume, VolumeMount};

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

/// Adds a volume to a pod, for all its containers.
pub fn mount_read_only(pod: &mut PodSpec, volume: Volume, path: &str) {
    for container in &mut pod.containers {
        container.volume_mounts.get_or_insert_default().push(VolumeMount {
            name: volume.name.clone(),
            mount_path: path.to_owned(),
            read_only: Some(true),
            ..VolumeMount::default()
        });
    }
    pod.volumes.get_or_insert_default().push(volume);
}
