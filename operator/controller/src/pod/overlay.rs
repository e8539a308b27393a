//! Merges `spec.podTemplate` into the operator's pod template, and refuses changes that members cannot work with. Pure.
//!
//! Objects are merged by field, and `null` removes a field. The lists in [`LIST_KEYS`] are merged by item; other lists
//! are replaced. The checks compare the templates before and after the merge, so they also notice a removed parent.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::PodTemplateSpec;
use serde_json::{Value, json};

use crate::error::Error;
use crate::kubernetes::oversized;
use crate::pod::live;
use crate::pod::pod_template::CONTAINER;

/// The lists that are merged by item, each with the field that identifies an item.
const LIST_KEYS: [(&str, &str); 7] = [
    ("containers", "name"),
    ("initContainers", "name"),
    ("volumes", "name"),
    ("env", "name"),
    ("imagePullSecrets", "name"),
    ("volumeMounts", "mountPath"),
    ("ports", "containerPort"),
];

const NEEDED: &str = "the operator needs its own value there";
const IDENTITY: &str = "members find each other by the names and ports of their pods";

/// Paths that must not change, with everything below them. The operator's own volumes, mounts, ports and variables are
/// guarded too.
const GUARDED: [(&str, &str); 22] = [
    ("metadata.labels.app.kubernetes.io/name", NEEDED),
    ("metadata.labels.app.kubernetes.io/managed-by", NEEDED),
    ("metadata.labels.controller-revision-hash", NEEDED),
    ("metadata.labels.statefulset.kubernetes.io", NEEDED),
    ("metadata.labels.zkensemble.dev", NEEDED),
    ("metadata.annotations.zkensemble.dev", NEEDED),
    ("spec.hostname", IDENTITY),
    ("spec.subdomain", IDENTITY),
    ("spec.hostNetwork", IDENTITY),
    ("spec.nodeName", "use spec.scheduling"),
    ("spec.restartPolicy", "members must keep running"),
    ("spec.activeDeadlineSeconds", "members must keep running"),
    ("spec.volumes[data]", "use spec.storage"),
    ("spec.containers[zkd].image", "use spec.image and spec.version"),
    ("spec.containers[zkd].command", "use spec.server"),
    ("spec.containers[zkd].args", "use spec.server"),
    ("spec.containers[zkd].resources", "use spec.resources"),
    ("spec.containers[zkd].env[RUST_LOG]", "use spec.server.logging"),
    ("spec.containers[zkd].env[ZKD_LOG]", "use spec.server.logging"),
    ("spec.containers[zkd].startupProbe", PROBE),
    ("spec.containers[zkd].livenessProbe", PROBE),
    ("spec.containers[zkd].readinessProbe", PROBE),
];
const PROBE: &str = "only the times and thresholds of a probe can change";

/// The limit of values in an overlay, including objects and lists: enough for a thousand variables. The time for the
/// merge grows with the square of this number.
const VALUES_MAX: usize = 4096;
/// The limit for the path of a value: three times the longest key of an annotation. Each value has a copy of its path,
/// so all paths need at most 4 MiB.
const PATH_MAX_BYTES: usize = 1024;
const SHRINK: &str = "move variables and scripts into a ConfigMap";

/// The values of a template by their paths, such as `spec.containers[zkd].image`.
type Leaves = BTreeMap<String, Value>;

/// Returns the merged template.
///
/// # Errors
/// [`Error::Spec`], which names the field.
pub fn apply(own: &PodTemplateSpec, overlay: &Value) -> Result<PodTemplateSpec, Error> {
    let refused =
        |problem| Error::Spec(format!("spec.podTemplate is refused, and pods are not changed: {problem}"));
    check_size(overlay).map_err(refused)?;
    let mut merged = json!(own);
    let before = leaves(&merged);
    merge(&mut merged, overlay, "").map_err(refused)?;
    let after = leaves(&merged);
    let pods: PodTemplateSpec = serde_json::from_value(merged).map_err(|error| refused(error.to_string()))?;
    let understood = leaves(&json!(pods));
    if let Some(path) = after.keys().find(|path| !understood.contains_key(*path)) {
        return Err(refused(format!("{path} is not a field of a pod template")));
    }
    let mut changed = before.keys().chain(after.keys()).filter(|path| before.get(*path) != after.get(*path));
    if let Some((path, why)) = changed.find_map(|path| Some((path, guard(path, &before)?))) {
        return Err(refused(format!("{path} cannot be changed: {why}")));
    }
    if let Some(other) = pods.spec.iter().flat_map(|spec| &spec.containers).find(|it| it.image.is_none()) {
        let name = &other.name;
        return Err(refused(format!(
            "container {name} has no image: the server's container is named {CONTAINER}"
        )));
    }
    Ok(pods)
}

/// Refuses an overlay that needs too much memory or time: all namespaces share the operator.
fn check_size(overlay: &Value) -> Result<(), String> {
    if overlay.get(oversized::MARK).is_some() {
        let (kib, levels) = (oversized::VALUE_MAX_BYTES / 1024, oversized::LEVELS_MAX);
        return Err(format!("it has more than {kib} KiB or {levels} levels: {SHRINK}"));
    }
    let mut pending = vec![(0, "", overlay)];
    for _ in 0..VALUES_MAX {
        let Some((path_bytes, field, value)) = pending.pop() else { break };
        if path_bytes > PATH_MAX_BYTES {
            return Err(format!(
                "the path of a field is longer than {PATH_MAX_BYTES} bytes: use shorter names"
            ));
        }
        match value {
            Value::Object(fields) => pending.extend(
                fields
                    .iter()
                    .map(|(name, value)| (path_bytes + ".".len() + name.len(), name.as_str(), value)),
            ),
            Value::Array(items) => pending.extend(items.iter().enumerate().map(|(position, item)| {
                (path_bytes + "[]".len() + item_id(field, position, item).len(), "", item)
            })),
            _ => {}
        }
    }
    if pending.is_empty() {
        return Ok(());
    }
    Err(format!("it has more than {VALUES_MAX} values: {SHRINK}"))
}

/// Merges the values of the field with the name `field`.
fn merge(own: &mut Value, overlay: &Value, field: &str) -> Result<(), String> {
    *own = match (overlay, list_key(field)) {
        (Value::Object(overlay), _) => {
            let mut fields = own.as_object().cloned().unwrap_or_default();
            for (name, value) in overlay {
                match value {
                    Value::Null => drop(fields.remove(name)),
                    // A quantity may be written as a number.
                    Value::Number(amount) if ["requests", "limits"].contains(&field) => {
                        fields.insert(name.clone(), json!(amount.to_string()));
                    }
                    _ => merge(fields.entry(name).or_insert(Value::Null), value, name)?,
                }
            }
            Value::Object(fields)
        }
        (Value::Array(overlay), Some(key)) => {
            let mut items = own.as_array().cloned().unwrap_or_default();
            for item in overlay {
                let id = item.get(key).ok_or_else(|| format!("an item of {field} has no {key}"))?;
                let position = items.iter().position(|known| known[key] == *id).unwrap_or_else(|| {
                    items.push(Value::Null);
                    items.len() - 1
                });
                merge(&mut items[position], item, "")?;
            }
            Value::Array(items)
        }
        _ => overlay.clone(),
    };
    Ok(())
}

fn list_key(field: &str) -> Option<&'static str> {
    LIST_KEYS.iter().find(|(list, _)| *list == field).map(|(_, key)| *key)
}

/// Returns what identifies an item of the list `field` in a path.
fn item_id(field: &str, position: usize, item: &Value) -> String {
    list_key(field).map_or_else(|| position.to_string(), |key| item[key].to_string())
}

fn leaves(template: &Value) -> Leaves {
    let mut found = Leaves::new();
    let mut pending = vec![(String::new(), "", template)];
    while let Some((path, field, value)) = pending.pop() {
        match value {
            Value::Null => {}
            // An empty `emptyDir` has a meaning. Other empty objects change nothing.
            Value::Object(fields) if field != "emptyDir" || !fields.is_empty() => {
                pending.extend(
                    fields.iter().map(|(name, value)| (format!("{path}.{name}"), name.as_str(), value)),
                );
            }
            Value::Array(items) => pending.extend(items.iter().enumerate().map(|(position, item)| {
                let id = item_id(field, position, item);
                (format!("{path}[{}]", id.trim_matches('"')), "", item)
            })),
            _ => drop(found.insert(path.trim_start_matches('.').to_owned(), value.clone())),
        }
    }
    found
}

/// Returns why the value at this path must not change.
fn guard(path: &str, own: &Leaves) -> Option<&'static str> {
    // The chart `zke` keeps this label after a move to the operator, because a rollback makes its Services select it.
    if path.strip_prefix("metadata.labels.") == Some(zke_api::WITHOUT_OPERATOR_LABEL) {
        return None;
    }
    if let Some((_, why)) = GUARDED.iter().find(|(guarded, _)| is_below(path, guarded)) {
        let is_timing = path.ends_with("Seconds") || path.ends_with("Threshold");
        return (*why != PROBE || !is_timing).then_some(why);
    }
    if is_below(path, "metadata") {
        let is_free = is_below(path, "metadata.labels") || is_below(path, "metadata.annotations");
        return (!is_free).then_some("only labels and annotations can be set");
    }
    let (list, id) = item(path)?;
    if list == "volumeMounts" && (!id.starts_with('/') || id.contains("..")) {
        return Some("write an absolute path without ..");
    }
    let name = id.strip_prefix("ZKD_").filter(|_| list == "env");
    let key = name.map(|name| zke_keys::of_variable(name).unwrap_or_else(|| name.to_owned()));
    if key.is_some_and(|key| zke_api::is_reserved_key(&key) || live::is_key(&key)) {
        return Some("the operator sets this key of zoo.cfg");
    }
    // A mount also hides, or is hidden by, the mounts above and below it.
    let overlaps = |one: &str, other: &str| std::path::Path::new(one).starts_with(other);
    let mut ours = own.keys().filter_map(|path| item(path)).filter(|(own_list, _)| *own_list == list);
    ours.any(|(_, own_id)| overlaps(id, own_id) || overlaps(own_id, id)).then_some(NEEDED)
}

/// Returns the list and the id of the volume, or of the server's mount, port or variable, that a path belongs to.
fn item(path: &str) -> Option<(&str, &str)> {
    let rest = path.strip_prefix("spec.containers[zkd].").or_else(|| path.strip_prefix("spec."))?;
    let (list, id) = rest.split_once(']')?.0.split_once('[')?;
    ["volumes", "volumeMounts", "ports", "env"].contains(&list).then_some((list, id))
}

fn is_below(path: &str, parent: &str) -> bool {
    path.strip_prefix(parent).is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[', '/']))
}
