//! Finds the clients that have added fields to the pod template of the StatefulSet. Pure.
//!
//! Additions are only reported: a controller that made them would make them again after each removal. Changes by
//! mutating webhooks and defaults have no field manager of their own, so they are not reported.

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ManagedFieldsEntry;
use kube::ResourceExt;
use serde_json::Value;

use crate::kubernetes::FIELD_MANAGER;
use crate::text::shortened;

/// Returns a message with the field managers that own fields of the template which the operator does not set. `None`
/// if there is no such manager.
pub(super) fn describe(set: &StatefulSet) -> Option<String> {
    let entries = set.managed_fields();
    let ours = entries.iter().filter(|entry| entry.manager.as_deref() == Some(FIELD_MANAGER));
    let ours: Vec<_> = ours.filter_map(|entry| owned(entry, "f:template")).collect();
    let managers: Vec<_> = entries
        .iter()
        .filter(|entry| !is_creator(entry))
        .filter(|entry| owned(entry, "f:template").is_some_and(|theirs| has_more(theirs, &ours)))
        .filter_map(|entry| entry.manager.as_deref())
        .collect();
    (!managers.is_empty()).then(|| {
        format!(
            "the pod template of StatefulSet {} has fields that are not in the spec, set by {}. Remove them, or move them to spec.podTemplate",
            set.name_any(),
            shortened(&managers.join(", "))
        )
    })
}

/// Returns the fields that the manager owns below this field of the spec.
fn owned<'a>(entry: &'a ManagedFieldsEntry, field: &str) -> Option<&'a Value> {
    entry.fields_v1.as_ref()?.0.get("f:spec")?.get(field)
}

/// Whether this manager has created the set, as Velero does in a restore. It then also owns all defaults. An update
/// owns only the fields that it has changed, and the selector cannot change.
fn is_creator(entry: &ManagedFieldsEntry) -> bool {
    entry.operation.as_deref() == Some("Update") && owned(entry, "f:selector").is_some()
}

/// Whether `theirs` has a field that is in none of `ours`. The key `.` stands for the parent itself.
fn has_more(theirs: &Value, ours: &[&Value]) -> bool {
    let mut fields = theirs.as_object().into_iter().flatten().filter(|(key, _)| key.as_str() != ".");
    fields.any(|(key, theirs)| {
        let ours: Vec<&Value> = ours.iter().filter_map(|&parent| parent.get(key.as_str())).collect();
        ours.is_empty() || has_more(theirs, &ours)
    })
}
