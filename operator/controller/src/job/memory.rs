//! Sizes the Jobs that load the tree of an archive. Pure.

use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::{Pod, ResourceRequirements};
use kube::api::ObjectMeta;
use zke_api::Quantity;

use crate::job::{self, CONTAINER, outcome};
use crate::model::ensemble::Ensemble;
use crate::pod::pod_template;

/// The memory for the program and the buffers of a download. With a small tree, it is below a Job's default request.
const FIXED_BYTES: u64 = 48 << 20;
/// The tree gets one part in this number in addition, for tables that grow and pages that are partly used.
const MARGIN_SHARE: u64 = 8;

/// Returns the memory limit of a member, in bytes.
pub fn member_limit(ensemble: &Ensemble) -> Option<u64> {
    ensemble.spec.resources.limits.get("memory")?.as_u64()
}

/// Returns `jobResources`, with more memory if a tree of `tree_bytes` needs it. Without that number, returns the
/// resources of a member.
pub fn resources(ensemble: &Ensemble, tree_bytes: Option<u64>) -> ResourceRequirements {
    let member_bytes = member_limit(ensemble).unwrap_or(u64::MAX);
    let needed = tree_bytes.map(|tree| tree.saturating_add(tree / MARGIN_SHARE + FIXED_BYTES));
    let Some(needed) = needed else { return pod_template::resources(&ensemble.spec.resources) };
    // A tree that needs more than a member is refused anyway, and the namespace may not admit a larger pod.
    let needed = needed.div_ceil(1 << 20).min(member_bytes >> 20);
    let mut resources = job::resources(&ensemble.spec.job_resources);
    for amounts in [&mut resources.requests, &mut resources.limits].into_iter().flatten() {
        if let Some(memory) =
            amounts.get_mut("memory").filter(|it| Quantity(it.0.clone()).as_u64() < Some(needed << 20))
        {
            memory.0 = format!("{needed}Mi");
        }
    }
    resources
}

/// Returns a copy of a Job with about twice its memory, if it has run out of memory and a member has more. Between two
/// backups, the tree can have any size, and a quota may have no room for a Job of the size of a member.
pub fn enlarged(ensemble: &Ensemble, job: &Job, pods: &[Pod]) -> Option<Job> {
    outcome::last_failure(pods).filter(|failure| failure.kind().lacks_memory())?;
    let mut spec = job.spec.clone()?;
    let container = spec.template.spec.as_mut()?.containers.iter_mut().find(|it| it.name == CONTAINER)?;
    let limit = |all: &ResourceRequirements| Quantity(all.limits.as_ref()?.get("memory")?.0.clone()).as_u64();
    let before = limit(container.resources.as_ref()?)?;
    let larger = resources(ensemble, Some(before.saturating_add(before / 2)));
    limit(&larger).filter(|after| *after > before)?;
    container.resources = Some(larger);
    // The API server has added the uid of the old Job.
    spec.selector = None;
    spec.template.metadata.as_mut()?.labels.as_mut()?.retain(|key, _| !key.ends_with("controller-uid"));
    let ObjectMeta { name, namespace, labels, annotations, owner_references, .. } = job.metadata.clone();
    let metadata =
        ObjectMeta { name, namespace, labels, annotations, owner_references, ..ObjectMeta::default() };
    Some(Job { metadata, spec: Some(spec), status: None })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_gets_the_larger_of_its_resources_and_the_need_of_the_tree() {
        for (fields, tree_mib, expected) in [
            ("", Some(1), ["64Mi", "256Mi"]),
            ("", Some(80), ["138Mi", "256Mi"]),
            ("", Some(400), ["498Mi", "498Mi"]),
            ("", Some(4_000), ["1024Mi", "1024Mi"]),
            ("", None, ["900Mi", "1Gi"]),
            ("jobResources: {memory: 2Gi}", Some(4_000), ["2Gi", "2Gi"]),
        ] {
            let manifest = format!(
                "{{apiVersion: zkensemble.dev/v1alpha1, kind: ZkEnsemble, metadata: {{name: zk}}, spec: {{replicas: 1, \
                 storage: {{size: 1Gi}}, resources: {{requests: {{memory: 900Mi}}, limits: {{memory: 1Gi}}}}, {fields}}}}}"
            );
            let ensemble = Ensemble::resolve(crate::tests::from_yaml(&manifest).unwrap());
            let sized = resources(&ensemble, tree_mib.map(|mib: u64| mib << 20));
            let memory = [sized.requests, sized.limits].map(|amounts| amounts.unwrap()["memory"].0.clone());
            assert_eq!(memory, expected, "{fields} {tree_mib:?}");
        }
    }
}
