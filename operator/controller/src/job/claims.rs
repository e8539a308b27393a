//! Lets the pod of a Job use its claims on nodes with SELinux. Pure.
//!
//! A volume that is read-only keeps the label of its last writer, and no other pod can read it. So only the mount of a
//! reader is read-only. Kubernetes would then give the files the `fsGroup` of the pod, so a reader has none.

use k8s_openapi::api::core::v1::{PodSpec, Volume};

use crate::model::pod_ids::PodIds;

/// The mode of Secrets in a pod without an `fsGroup`, where they belong to root. The pod has only one user.
const READABLE_BY_ALL: i32 = 0o444;

/// Completes a pod after all its volumes were added. `ids` are those of the namespace.
pub fn prepare(pod: &mut PodSpec, namespace: &str, ids: PodIds) {
    let claims = || pod.volumes.iter().flatten().filter(|volume| volume.persistent_volume_claim.is_some());
    if claims().next().is_none() {
        return;
    }
    let only_reads = claims().all(|volume| is_mounted_read_only(pod, volume));
    let context = pod.security_context.get_or_insert_default();
    // Other ids are those of OpenShift.
    if ids == PodIds::OF_IMAGE {
        zke_api::share_selinux_level(context, namespace);
    }
    if only_reads && let Some(group) = context.fs_group.take() {
        context.fs_group_change_policy = None;
        context.supplemental_groups.get_or_insert_default().push(group);
        for secret in pod.volumes.iter_mut().flatten().filter_map(|volume| volume.secret.as_mut()) {
            secret.default_mode = Some(READABLE_BY_ALL);
        }
    }
}

/// Whether the pod mounts this volume, and none of its containers can write to it.
pub fn is_mounted_read_only(pod: &PodSpec, volume: &Volume) -> bool {
    let containers = pod.containers.iter().chain(pod.init_containers.iter().flatten());
    let mounts = containers.flat_map(|container| container.volume_mounts.iter().flatten());
    let mut own = mounts.filter(|mount| mount.name == volume.name).peekable();
    own.peek().is_some() && own.all(|mount| mount.read_only == Some(true))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use crate::job::outline::Outline;
    use crate::job::{self, Mount};
    use crate::model::ensemble::Ensemble;

    fn pod(namespace: &str, context: Value, mount: Mount) -> Value {
        let spec = json!({"replicas": 1, "storage": {"size": "1Gi"}, "podTemplate": {"spec": {"securityContext": context}}});
        let object = json!({"metadata": {"name": "shop", "namespace": namespace}, "spec": spec});
        let ensemble = Ensemble::resolve(serde_json::from_value(object).unwrap());
        let mut pod = job::pod(Some(&ensemble), ensemble.image(), Vec::new(), &ensemble.spec.job_resources);
        job::mount_claim(&mut pod, "vault", "/backup", mount);
        let pod = job::with_certificate(pod, "tls".to_owned());
        json!(
            Outline::new("job".to_owned(), "app", namespace, "shop")
                .build(Some(&ensemble), pod)
                .spec
                .unwrap()
                .template
                .spec
        )
    }

    #[test]
    fn the_claim_of_a_reader_can_be_relabelled_and_keeps_its_owners() {
        let reader = pod("retail", json!({}), Mount::ReadOnly);
        assert_eq!(reader["volumes"][0]["persistentVolumeClaim"], json!({"claimName": "vault"}));
        assert_eq!(reader["containers"][0]["volumeMounts"][0]["readOnly"], true);
        let access = |pod: &Value| {
            let context = &pod["securityContext"];
            json!([
                context["fsGroup"],
                context["supplementalGroups"],
                pod["volumes"][1]["secret"]["defaultMode"]
            ])
        };
        assert_eq!(access(&reader), json!([null, [10_001], 0o444]));
        assert_eq!(access(&pod("retail", json!({}), Mount::Writable)), json!([10_001, null, 0o440]));
    }

    #[test]
    fn the_jobs_of_a_namespace_share_a_level_unless_the_user_or_the_platform_sets_one() {
        let level = |namespace, context, mount| {
            pod(namespace, context, mount)["securityContext"]["seLinuxOptions"]["level"].clone()
        };
        let shared = level("retail", json!({}), Mount::Writable);
        assert_eq!(level("retail", json!({"runAsUser": 7}), Mount::ReadOnly), shared);
        assert_ne!(level("other", json!({}), Mount::Writable), shared);
        assert_eq!(
            level("retail", json!({"seLinuxOptions": {"level": "s0:c1,c2"}}), Mount::ReadOnly),
            "s0:c1,c2"
        );
        assert_eq!(level("retail", json!({"runAsUser": 1_000_680_000}), Mount::ReadOnly), Value::Null);
    }
}
