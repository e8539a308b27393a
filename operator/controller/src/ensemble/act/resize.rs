//! Changes the CPU and memory of a running pod.
//!
//! A dry run lets the API server decide whether it allows a resize, so its rules are not repeated here. One annotation
//! marks the pod before its CPU and memory change. A second annotation names its new template after the node has
//! applied the change. Amounts that the spec does not change are kept, because a webhook may have set them.

use std::collections::BTreeMap;

use futures::future::join_all;
use k8s_openapi::api::core::v1::{Pod, PodSpec, PodTemplateSpec, ResourceRequirements};
use kube::api::{Patch, PatchParams};
use kube::core::Status;
use kube::{Api, Client, ResourceExt};
use serde_json::{Value, json};
use zke_api::Quantity;
use zke_plan::{Resize, Revision};

use crate::ensemble::observe::Observation;
use crate::ensemble::observe::pod_state::{self, RESIZED_TO_ANNOTATION, RESIZING_ANNOTATION, is_resizing};
use crate::ensemble::plan::template::WantedTemplate;
use crate::error::Error;
use crate::kubernetes::apply::patch_params;
use crate::model::ensemble::Ensemble;
use crate::pod::pod_template::CONTAINER;

const RESIZABLE: [&str; 2] = ["cpu", "memory"];

/// The resource quantities of a container. The key is `requests` or `limits`, and the name of the resource.
type Amounts = BTreeMap<(&'static str, String), Quantity>;

/// Finds the pods that can get the wanted template without a restart.
pub async fn examine(
    client: &Client,
    ensemble: &Ensemble,
    observation: &Observation,
    template: &WantedTemplate,
) -> BTreeMap<u32, Resize> {
    let api = &Api::namespaced(client.clone(), &ensemble.names.namespace);
    let pods = observation.pods.iter().map(|(ordinal, pod)| async move {
        let own = template.of_revision(&pod_state::revision(pod)?)?;
        if *own == template.pods && !is_resizing(pod) || !differs_only_in_amounts(own, &template.pods) {
            return None;
        }
        let changes = changes(pod, own, &template.pods);
        if restarts_server(pod, &changes) {
            return Some((*ordinal, Resize::Impossible));
        }
        let possible = if lowers_limit(pod, &changes) { Resize::Possible } else { Resize::Harmless };
        let resize = match send(api, pod, changes, patch_params().dry_run()).await {
            Ok(resized) if is_resizing(pod) && amounts_of(&resized.spec) == amounts_of(&pod.spec) => {
                progress(pod)
            }
            Err(kube::Error::Api(status)) if needs_restart(&status) => Resize::Impossible,
            // If the resize itself fails too, it is reported and retried.
            _ => possible,
        };
        Some((*ordinal, resize))
    });
    join_all(pods).await.into_iter().flatten().collect()
}

/// Whether the kubelet would restart the server to apply these changes. Such a restart would ignore the quorum, the
/// budget and the update policy.
fn restarts_server(pod: &Pod, changes: &Amounts) -> bool {
    let containers = pod.spec.iter().flat_map(|spec| &spec.containers);
    containers
        .filter(|container| container.name == CONTAINER)
        .flat_map(|container| container.resize_policy.iter().flatten())
        .filter(|policy| policy.restart_policy == "RestartContainer")
        .any(|policy| changes.keys().any(|(_, resource)| *resource == policy.resource_name))
}

/// Whether these changes lower a limit of the pod, or add one.
fn lowers_limit(pod: &Pod, changes: &Amounts) -> bool {
    let present = amounts_of(&pod.spec);
    changes.iter().any(|(key, amount)| {
        key.0 == "limits" && present.get(key).is_none_or(|own| amount.as_billionths() < own.as_billionths())
    })
}

/// Whether only a new pod can get the refused resources: pods/resize is unavailable or forbidden, the QoS class would
/// change, or the node is too small. A quota or a LimitRange would refuse the new pod too.
fn needs_restart(refusal: &Status) -> bool {
    // Only the messages of the admission plugins ResourceQuota and LimitRanger distinguish them from other refusals.
    let is_limited = [" quota: ", " per Container is ", " per Pod is "]
        .iter()
        .any(|words| refusal.message.contains(*words));
    [400, 403, 404, 405, 422].contains(&refusal.code) && !is_limited
}

pub async fn begin(api: &Api<Pod>, pod: &Pod, template: &WantedTemplate) -> Result<(), Error> {
    let Some(own) = pod_state::revision(pod).and_then(|revision| template.of_revision(&revision)) else {
        return Ok(());
    };
    annotate(api, pod, json!({RESIZING_ANNOTATION: resources_before(pod)})).await?;
    let resized = send(api, pod, changes(pod, own, &template.pods), patch_params()).await;
    resized.map(drop).map_err(Error::kubernetes(format!("resizing pod {}", pod.name_any())))
}

pub async fn finish(api: &Api<Pod>, pod: &Pod, revision: &Revision) -> Result<(), Error> {
    annotate(api, pod, json!({RESIZING_ANNOTATION: null, RESIZED_TO_ANNOTATION: revision.0})).await
}

pub async fn annotate(api: &Api<Pod>, pod: &Pod, annotations: Value) -> Result<(), Error> {
    let (name, patch) = (pod.name_any(), json!({"metadata": {"uid": pod.uid(), "annotations": annotations}}));
    let patched = api.patch(&name, &patch_params(), &Patch::Merge(patch)).await;
    patched.map(drop).map_err(Error::kubernetes(format!("annotating pod {name}")))
}

/// Returns the value for [`RESIZING_ANNOTATION`]. It stays the same if the spec changes again during a resize.
fn resources_before(pod: &Pod) -> String {
    let recorded = pod.annotations().get(RESIZING_ANNOTATION).cloned();
    recorded.unwrap_or_else(|| json!(resources_of(&pod.spec)).to_string())
}

/// Returns the amounts to send: those that differ between the templates, and those that an unfinished resize to another
/// template has changed.
fn changes(pod: &Pod, own: &PodTemplateSpec, wanted: &PodTemplateSpec) -> Amounts {
    let (own, wanted, present) = (amounts_of(&own.spec), amounts_of(&wanted.spec), amounts_of(&pod.spec));
    let before = serde_json::from_str::<ResourceRequirements>(&resources_before(pod));
    let mut target = before.map_or_else(|_| own.clone(), |before| amounts(&before));
    target.extend(wanted.into_iter().filter(|(key, amount)| !has_amount(&own, key, amount)));
    target.retain(|key, amount| !has_amount(&present, key, amount));
    target
}

fn has_amount(amounts: &Amounts, key: &(&'static str, String), amount: &Quantity) -> bool {
    amounts.get(key).and_then(Quantity::as_billionths) == amount.as_billionths()
}

async fn send(api: &Api<Pod>, pod: &Pod, changes: Amounts, params: PatchParams) -> kube::Result<Pod> {
    let mut container = json!({"name": CONTAINER});
    for ((kind, resource), amount) in changes {
        container["resources"][kind][resource] = json!(amount);
    }
    let patch = json!({"metadata": {"uid": pod.uid()}, "spec": {"containers": [container]}});
    api.patch_subresource("resize", &pod.name_any(), &params, &Patch::Strategic(patch)).await
}

/// Whether only CPU and memory differ, and no request or limit is removed.
fn differs_only_in_amounts(own: &PodTemplateSpec, wanted: &PodTemplateSpec) -> bool {
    let rest = |template: &PodTemplateSpec| {
        let (mut template, mut others) = (template.clone(), amounts_of(&template.spec));
        others.retain(|(_, resource), _| !RESIZABLE.contains(&resource.as_str()));
        template
            .spec
            .iter_mut()
            .flat_map(|spec| &mut spec.containers)
            .filter(|container| container.name == CONTAINER)
            .for_each(|container| container.resources = None);
        (template, others)
    };
    let amounts = amounts_of(&wanted.spec);
    rest(own) == rest(wanted) && amounts_of(&own.spec).keys().all(|key| amounts.contains_key(key))
}

/// Returns what the kubelet reports about the resize to the resources in the pod's spec.
fn progress(pod: &Pod) -> Resize {
    let mut containers = pod.status.iter().flat_map(|status| status.container_statuses.iter().flatten());
    let applied = containers
        .find(|container| container.name == CONTAINER)
        .and_then(|container| container.resources.as_ref());
    let Some(applied) = applied.map(amounts) else { return Resize::Failed };
    let mut conditions = pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
    let has_failed = conditions.any(|condition| {
        let is_current = condition.observed_generation.is_none()
            || condition.observed_generation >= pod.metadata.generation;
        // The reasons are Infeasible, Deferred and Error. A resize that makes progress has none.
        is_current && condition.type_.starts_with("PodResize") && condition.reason.is_some()
    });
    match amounts_of(&pod.spec).iter().all(|(key, amount)| has_amount(&applied, key, amount)) {
        true => Resize::Applied,
        false if has_failed => Resize::Failed,
        false => Resize::Pending,
    }
}

fn amounts_of(spec: &Option<PodSpec>) -> Amounts {
    resources_of(spec).map(amounts).unwrap_or_default()
}

fn resources_of(spec: &Option<PodSpec>) -> Option<&ResourceRequirements> {
    let container =
        spec.iter().flat_map(|spec| &spec.containers).find(|container| container.name == CONTAINER);
    container?.resources.as_ref()
}

/// Returns the requests and limits. A missing request defaults to the limit, as for a new pod.
fn amounts(resources: &ResourceRequirements) -> Amounts {
    let lists =
        [("limits", &resources.limits), ("requests", &resources.limits), ("requests", &resources.requests)];
    let entries =
        lists.into_iter().flat_map(|(kind, list)| list.iter().flatten().map(move |entry| (kind, entry)));
    entries.map(|(kind, (resource, amount))| ((kind, resource.clone()), Quantity(amount.0.clone()))).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::from_value;

    use super::*;

    #[test]
    fn only_amounts_of_cpu_and_memory_change_in_place() {
        let template = |image: &str, resources: Value| {
            from_value(json!({"spec": {"containers": [{"name": CONTAINER, "image": image, "resources": resources}]}})).unwrap()
        };
        let own = template("a", json!({"requests": {"memory": "1Gi"}, "limits": {"memory": "2Gi"}}));
        for (image, resources, expected) in [
            ("a", json!({"limits": {"memory": "3Gi", "cpu": "1"}}), true),
            ("b", json!({"limits": {"memory": "3Gi"}}), false),
            ("a", json!({"requests": {"memory": "1Gi"}}), false),
            ("a", json!({"limits": {"memory": "2Gi", "ephemeral-storage": "1Gi"}}), false),
        ] {
            assert_eq!(
                differs_only_in_amounts(&own, &template(image, resources.clone())),
                expected,
                "{resources}"
            );
        }
    }

    #[test]
    fn a_resize_keeps_the_amounts_of_a_webhook_unless_the_spec_changes_them() {
        let object = |[cpu, memory]: [&str; 2]| {
            let resources = json!({"requests": {"cpu": cpu, "memory": memory}});
            json!({"spec": {"containers": [{"name": CONTAINER, "resources": resources}]}})
        };
        let template = |amounts| from_value::<PodTemplateSpec>(object(amounts)).unwrap();
        let recorded = resources_before(&from_value(object(["50m", "200Mi"])).unwrap());
        for (annotation, present, wanted, expected) in [
            (None, ["50m", "200Mi"], ["60m", "128Mi"], "60m"),
            (None, ["50m", "200Mi"], ["0.05", "256Mi"], "256Mi"),
            (Some(recorded.as_str()), ["60m", "200Mi"], ["60m", "128Mi"], ""),
            // The spec changes again, or is reverted, before the resize has finished.
            (Some(recorded.as_str()), ["60m", "200Mi"], ["50m", "256Mi"], "50m 256Mi"),
            (Some(recorded.as_str()), ["50m", "256Mi"], ["50m", "128Mi"], "200Mi"),
            (Some("true"), ["60m", "128Mi"], ["50m", "128Mi"], "50m"),
        ] {
            let mut pod: Pod = from_value(object(present)).unwrap();
            pod.annotations_mut()
                .extend(annotation.map(|value| (RESIZING_ANNOTATION.to_owned(), value.to_owned())));
            let sent = changes(&pod, &template(["50m", "128Mi"]), &template(wanted));
            let sent: Vec<_> = sent.into_values().map(|amount| amount.0).collect();
            assert_eq!(sent.join(" "), expected, "{annotation:?} {present:?} {wanted:?}");
        }
    }

    #[test]
    fn a_resize_policy_that_restarts_the_server_prevents_a_resize_of_its_resource() {
        for (container, policy, changed, expected) in [
            (CONTAINER, "RestartContainer", "memory", true),
            (CONTAINER, "RestartContainer", "cpu", false),
            (CONTAINER, "NotRequired", "memory", false),
            ("sidecar", "RestartContainer", "memory", false),
        ] {
            let policies = json!([{"resourceName": "memory", "restartPolicy": policy}]);
            let pod = json!({"spec": {"containers": [{"name": container, "resizePolicy": policies}]}});
            let pod: Pod = from_value(pod).unwrap();
            let changes = Amounts::from([(("limits", changed.to_owned()), Quantity("1".to_owned()))]);
            assert_eq!(restarts_server(&pod, &changes), expected, "{container} {policy} {changed}");
        }
    }

    #[test]
    fn only_a_lower_or_a_new_limit_can_take_a_member_down() {
        let containers = json!([{"name": CONTAINER, "resources": {"limits": {"memory": "1Gi"}}}]);
        let pod: Pod = from_value(json!({"spec": {"containers": containers}})).unwrap();
        for (kind, resource, amount, expected) in [
            ("limits", "memory", "512Mi", true),
            ("limits", "memory", "2Gi", false),
            ("limits", "cpu", "1", true),
            ("requests", "memory", "512Mi", false),
        ] {
            let changes = Amounts::from([((kind, resource.to_owned()), Quantity(amount.to_owned()))]);
            assert_eq!(lowers_limit(&pod, &changes), expected, "{kind} {resource} {amount}");
        }
    }

    #[test]
    fn a_pod_is_not_restarted_for_resources_that_a_quota_or_a_limit_range_refuses() {
        for (code, cause, expected) in [
            (403, "exceeded quota: q, requested: requests.memory=384Mi", false),
            (403, "failed quota: q: must specify limits.memory for: zkd", false),
            (403, "maximum memory usage per Container is 1Gi, but limit is 2Gi", false),
            (403, "minimum cpu usage per Pod is 100m, but request is 50m", false),
            (500, "failed calling webhook", false),
            (403, r#"User "operator" cannot patch resource "pods/resize" in the namespace "quota""#, true),
            (403, "node didn't have enough allocatable resources: memory", true),
            (422, "Pod QOS Class may not change as a result of resizing", true),
        ] {
            assert_eq!(needs_restart(&Status::failure(cause, "").with_code(code)), expected, "{cause}");
        }
    }

    #[test]
    fn a_node_without_room_makes_a_resize_fail_but_an_old_refusal_does_not() {
        for (applied, refused_generation, expected) in
            [("2048Mi", 1, Resize::Applied), ("1Gi", 1, Resize::Pending), ("1Gi", 2, Resize::Failed)]
        {
            let container =
                |memory| json!([{"name": CONTAINER, "resources": {"requests": {"memory": memory}}}]);
            let refusal = json!({"type": "PodResizePending", "reason": "Deferred", "observedGeneration": refused_generation});
            let status = json!({"containerStatuses": container(applied), "conditions": [refusal]});
            let pod = json!({"metadata": {"generation": 2}, "spec": {"containers": container("2Gi")}, "status": status});
            assert_eq!(progress(&from_value(pod).unwrap()), expected);
        }
    }
}
