//! Checks whether an object already matches what the operator would apply. If so, it is not applied again, because an
//! apply that changes nothing still runs all webhooks. A new webhook could add something to the pod template, and all
//! members would be restarted although no user asked for it. Pure.

use kube::Resource;
use serde::Serialize;
use serde_json::{Value, json};
use zke_api::Quantity;

use crate::text::digest;

/// Annotation on each object: the digest of what was applied last. It reveals fields that are no longer needed, so that
/// they can be removed.
const APPLIED_ANNOTATION: &str = "zkensemble.dev/applied";

/// Returns the object with the digest of its content.
pub fn with_digest<K: Resource + Serialize + Clone>(object: &K) -> K {
    let mut object = object.clone();
    let metadata = object.meta_mut();
    let seen = (metadata.uid.take(), metadata.resource_version.take());
    let digest = digest(&object);
    let metadata = object.meta_mut();
    (metadata.uid, metadata.resource_version) = seen;
    metadata.annotations.get_or_insert_default().insert(APPLIED_ANNOTATION.to_owned(), digest);
    object
}

/// Returns a merge patch that writes the object and removes its digest, so that an apply is still due after it.
pub fn merge_patch<K: Serialize>(object: &K) -> Value {
    let mut patch = json!(object);
    patch["metadata"]["annotations"][APPLIED_ANNOTATION] = Value::Null;
    // The API server refuses the type OnDelete while the settings of another type remain.
    if let Some(strategy) = patch.pointer_mut("/spec/updateStrategy") {
        strategy["rollingUpdate"] = Value::Null;
    }
    // The API server refuses a PodDisruptionBudget that has both fields.
    if patch.pointer("/spec/minAvailable").is_some() {
        patch["spec"]["maxUnavailable"] = Value::Null;
    }
    patch
}

/// Returns the keys in the `data` of a Secret or ConfigMap that `wanted` does not have.
pub fn obsolete_keys<K: Serialize>(wanted: &K, live: &K) -> Vec<String> {
    let (wanted, live) = (json!(wanted), json!(live));
    if !matches!(wanted["kind"].as_str(), Some("Secret" | "ConfigMap")) {
        return Vec::new();
    }
    let keys = live["data"].as_object().into_iter().flat_map(|data| data.keys());
    keys.filter(|key| wanted["data"][key.as_str()].is_null()).cloned().collect()
}

/// Whether the cluster's object contains everything in `wanted`. Kubernetes and webhooks may have added more.
pub fn is_in_place<K: Serialize>(wanted: &K, live: &K) -> bool {
    let (mut wanted, live) = (json!(wanted), json!(live));
    // The version is only a precondition for a change, and here nothing is changed.
    if let Some(metadata) = wanted.get_mut("metadata").and_then(Value::as_object_mut) {
        metadata.remove("resourceVersion");
    }
    is_part(&wanted, &live)
}

/// Whether `whole` contains `part`. A value that is missing in `whole` counts as null.
fn is_part(part: &Value, whole: &Value) -> bool {
    match part {
        Value::Object(part) => part.iter().all(|(key, part)| match key.as_str() {
            // With an additional label in its selector, a Service finds no pod. An apply replaces a selector as a
            // whole.
            "selector" => *part == whole[key],
            // Any addition to a NetworkPolicy opens or closes a port.
            "podSelector" | "policyTypes" | "ingress" => *part == whole[key],
            "requests" | "limits" => has_amounts(part, &whole[key]),
            _ => is_part(part, &whole[key]),
        }),
        Value::Array(part) => part.iter().enumerate().all(|(position, part)| is_part(part, &whole[position])),
        _ => part == whole,
    }
}

/// Whether the resource quantities are equal. The API server writes `1024Mi` as `1Gi`, and `0.5` as `500m`.
fn has_amounts(part: &Value, whole: &Value) -> bool {
    let Value::Object(part) = part else { return part == whole };
    let amount = |value: &Value| Quantity(value.as_str()?.to_owned()).as_billionths();
    part.iter().all(|(name, part)| {
        let whole = &whole[name];
        part == whole || amount(part).is_some_and(|part| Some(part) == amount(whole))
    })
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::apps::v1::StatefulSet;

    use super::*;

    fn set(annotations: &str, image: &str, more: &str) -> StatefulSet {
        let pods = format!("{{spec: {{containers: [{{name: zkd, image: {image}}}{more}]}}}}");
        let manifest = format!(
            "{{metadata: {{name: zk, annotations: {{{annotations}}}}}, spec: {{selector: {{}}, template: {pods}}}}}"
        );
        crate::tests::from_yaml(&manifest).unwrap()
    }

    #[test]
    fn an_object_is_applied_again_only_if_the_fields_of_the_operator_differ() {
        let wanted = with_digest(&set("a: b", "zkd:1", ""));
        let mut live = with_digest(&set("a: b", "zkd:1", ""));
        // Changes by Kubernetes and by a webhook.
        live.metadata.resource_version = Some("7".to_owned());
        live.spec.as_mut().unwrap().template = set("", "zkd:1", ", {name: proxy}").spec.unwrap().template;
        assert!(is_in_place(&wanted, &live));

        // A user has changed the object.
        let mut changed = live.clone();
        changed.spec.as_mut().unwrap().template = set("", "zkd:0", "").spec.unwrap().template;
        assert!(!is_in_place(&wanted, &changed));
        // The spec no longer asks for the annotation.
        assert!(!is_in_place(&with_digest(&set("", "zkd:1", "")), &live));
        // Another object has this name now.
        let mut earlier = wanted.clone();
        earlier.metadata.uid = Some("deleted".to_owned());
        assert!(!is_in_place(&earlier, &live));
    }

    #[test]
    fn only_secrets_and_config_maps_have_obsolete_keys() {
        let live = json!({"data": {"a": "1", "b": "2"}});
        assert_eq!(obsolete_keys(&json!({"kind": "Secret", "data": {"a": "", "c": "3"}}), &live), ["b"]);
        assert_eq!(obsolete_keys(&json!({"kind": "ConfigMap"}), &live), ["a", "b"]);
        assert!(obsolete_keys(&json!({"kind": "ControllerRevision"}), &live).is_empty());
    }

    #[test]
    fn the_merge_patch_removes_the_settings_of_a_rolling_update() {
        let patch = merge_patch(&json!({"spec": {"updateStrategy": {"type": "OnDelete"}}}));
        assert_eq!(patch["spec"]["updateStrategy"], json!({"type": "OnDelete", "rollingUpdate": null}));
        assert_eq!(merge_patch(&json!({"spec": {"ports": []}}))["spec"], json!({"ports": []}));
    }

    #[test]
    fn the_merge_patch_removes_max_unavailable_from_a_budget() {
        let patch = merge_patch(&json!({"spec": {"minAvailable": 2}}));
        assert_eq!(patch["spec"], json!({"minAvailable": 2, "maxUnavailable": null}));
    }

    #[test]
    fn a_selector_with_another_label_is_corrected() {
        let selector = |labels: Value| json!({"spec": {"selector": labels}});
        let wanted = selector(json!({"name": "zk"}));
        assert!(is_part(&wanted, &selector(json!({"name": "zk"}))));
        assert!(!is_part(&wanted, &selector(json!({"name": "zk", "track": "green"}))));
    }

    #[test]
    fn equal_quantities_in_different_notations_match() {
        let amounts = |cpu: &str, memory: &str| json!({"requests": {"cpu": cpu, "memory": memory}});
        let live = amounts("500m", "1Gi");
        assert!(is_part(&amounts("0.5", "1024Mi"), &live));
        assert!(!is_part(&amounts("0.6", "1024Mi"), &live));
        assert!(!is_part(&amounts("0.5", "1G"), &live));
    }
}
