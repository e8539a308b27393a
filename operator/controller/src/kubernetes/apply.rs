//! Server-side apply. The operator owns exactly the fields that it writes, under its own field manager, and only on
//! objects that belong to the ensemble. The `data` of a Secret or ConfigMap is written as a whole.

mod in_place;

use std::collections::BTreeMap;
use std::fmt::Debug;

use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ManagedFieldsEntry, ObjectMeta};
use kube::api::{DeleteParams, Patch, PatchParams, PostParams, Preconditions};
use kube::{Api, Client, Resource, ResourceExt};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::error::Error;
use crate::kubernetes::FIELD_MANAGER;
use crate::kubernetes::adoption::recheck_owner;
use crate::kubernetes::apply::in_place::{is_in_place, merge_patch, obsolete_keys, with_digest};

/// Returns the parameters of a patch under the operator's field manager.
pub fn patch_params() -> PatchParams {
    PatchParams { field_manager: Some(FIELD_MANAGER.to_owned()), ..PatchParams::default() }
}

pub fn post_params() -> PostParams {
    PostParams { field_manager: Some(FIELD_MANAGER.to_owned()), ..PostParams::default() }
}

/// Deletes the object that was read, and never a later one with its name.
pub async fn delete<K>(client: &Client, object: &K, what: &'static str) -> Result<(), Error>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + DeserializeOwned + Clone + Debug,
{
    let api: Api<K> = Api::namespaced(client.clone(), &object.namespace().unwrap_or_default());
    let seen = Preconditions { uid: object.uid(), resource_version: None };
    let params = DeleteParams::default().preconditions(seen);
    api.delete(&object.name_any(), &params).await.map(drop).map_err(Error::kubernetes(what))
}

/// A namespaced Kubernetes object.
pub trait Object:
    Resource<DynamicType = (), Scope = NamespaceResourceScope> + Serialize + DeserializeOwned + Clone + Debug
{
}

impl<K> Object for K where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>
        + Serialize
        + DeserializeOwned
        + Clone
        + Debug
{
}

/// Creates an object, or changes it if `must_own` accepts the existing one. `O` is the kind of its owner.
///
/// A missing object is created, not applied. An existing object is changed only at the version that was read, so an
/// object that another client creates or takes over in between is not changed. The caller may require an earlier
/// version.
pub async fn apply_checked<O: Object, K: Object>(
    client: &Client,
    object: &K,
    must_own: impl FnOnce(&ObjectMeta) -> Result<(), Error>,
) -> Result<K, Error> {
    let api: Api<K> = Api::namespaced(client.clone(), &object.namespace().unwrap_or_default());
    let name = object.name_any();
    let failed = || Error::kubernetes(format!("applying {} {name}", K::kind(&())));
    let mut wanted = with_digest(object);
    let Some(mut found) = api.get_opt(&name).await.map_err(failed())? else {
        let request =
            kube::core::Request::new(api.resource_url()).create(&post_params(), encode_as_go(&wanted));
        let request = request.map_err(kube::Error::BuildRequest).map_err(failed())?;
        return client.request::<K>(request).await.map_err(failed());
    };
    must_own(found.meta())?;
    if is_in_place(&wanted, &found) {
        return Ok(found);
    }
    recheck_owner::<O>(client, wanted.meta(), found.meta()).await?;
    let mut live = std::mem::take(found.meta_mut());
    // If the caller requires the version that was read, the version after our own patch below replaces it.
    if wanted.meta().resource_version == live.resource_version {
        wanted.meta_mut().resource_version = None;
    }
    if let Some(fields) = as_applied(live.managed_fields.as_deref().unwrap_or_default()) {
        // A policy that requires a label refuses every patch without it. Kubernetes records the entries that change
        // here as an update. The apply below also owns them, and `as_applied` drops the update before the next apply.
        let patch = json!({"metadata": {
            "labels": descriptive(wanted.labels()),
            "annotations": descriptive(wanted.annotations()),
            "uid": live.uid,
            "resourceVersion": live.resource_version,
            "managedFields": fields,
        }});
        let params = patch_params();
        live = api.patch_metadata(&name, &params, &Patch::Merge(patch)).await.map_err(failed())?.metadata;
    }
    let metadata = wanted.meta_mut();
    metadata.uid = metadata.uid.take().or(live.uid);
    metadata.resource_version = metadata.resource_version.take().or(live.resource_version);
    let obsolete = obsolete_keys(&wanted, &found);
    force_apply(&api, &name, wanted, obsolete).await.map_err(failed())
}

/// Returns JSON with the escapes that Go uses. The API server stores the `data` of a ControllerRevision as it was sent,
/// and encodes it again for each patch. If the bytes differ then, it refuses the patch, because `data` is immutable.
/// The keys of `data` are already sorted as in Go. The replaced characters occur only inside strings.
fn encode_as_go<K: Serialize>(object: &K) -> Vec<u8> {
    serde_json::to_string(object)
        .expect("an object is plain data")
        .replace('&', "\\u0026")
        .replace('<', "\\u003c")
        .replace('>', "\\u003e")
        .replace('\u{2028}', "\\u2028")
        .replace('\u{2029}', "\\u2029")
        .into_bytes()
}

/// Returns the labels or annotations that may be written before the rest of the object. The operator's own ones, such
/// as the digest and the revision of the pod template, must change together with the content.
fn descriptive(entries: &BTreeMap<String, String>) -> BTreeMap<&String, &String> {
    entries.iter().filter(|(key, _)| !key.starts_with("zkensemble.dev/")).collect()
}

/// Applies the object, also if a change by another client makes the merged object invalid.
///
/// An apply keeps the list entries and fields of other clients. After a user has changed the number of a port, it adds
/// a second port with the same name. A merge patch replaces our lists as a whole, and is refused too if our own object
/// is invalid. It cannot remove the fields that we no longer set, so the apply is repeated after it.
///
/// An apply also keeps the `obsolete` keys of `data` if another client owns them, for example after the object was
/// created again from an export. The merge patch removes them in the same write that changes the other keys.
async fn force_apply<K: Object>(
    api: &Api<K>,
    name: &str,
    mut wanted: K,
    obsolete: Vec<String>,
) -> kube::Result<K> {
    let params = PatchParams::apply(FIELD_MANAGER).force();
    if obsolete.is_empty() {
        match api.patch(name, &params, &Patch::Apply(&wanted)).await {
            Err(kube::Error::Api(status)) if status.code == 422 => {}
            applied => return applied,
        }
    }
    let mut patch = merge_patch(&wanted);
    for key in obsolete {
        patch["data"][key] = Value::Null;
    }
    let patched = api.patch(name, &patch_params(), &Patch::Merge(patch)).await?;
    wanted.meta_mut().resource_version = patched.resource_version();
    api.patch(name, &params, &Patch::Apply(&wanted)).await
}

/// Returns the managed fields, with all fields that we set at creation marked as applied. `None` if they already are.
/// Kubernetes removes a field that the next apply leaves out only if the field was applied before, not if it was set at
/// creation.
fn as_applied(fields: &[ManagedFieldsEntry]) -> Option<Vec<ManagedFieldsEntry>> {
    let is = |entry: &ManagedFieldsEntry, operation: &str| {
        entry.manager.as_deref() == Some(FIELD_MANAGER)
            && entry.subresource.as_deref().unwrap_or_default().is_empty()
            && entry.operation.as_deref() == Some(operation)
    };
    if !fields.iter().any(|entry| is(entry, "Update")) {
        return None;
    }
    let applied = fields.iter().any(|entry| is(entry, "Apply"));
    let kept = fields.iter().filter(|entry| !applied || !is(entry, "Update"));
    let next = kept.cloned().map(|entry| {
        if is(&entry, "Update") {
            ManagedFieldsEntry { operation: Some("Apply".to_owned()), ..entry }
        } else {
            entry
        }
    });
    Some(next.collect())
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::core::v1::PersistentVolumeClaim;

    use super::*;

    #[test]
    fn the_metadata_of_the_user_is_written_early_but_the_digest_is_not() {
        let mut claim = PersistentVolumeClaim::default();
        claim.annotations_mut().insert("team".to_owned(), "a".to_owned());
        let claim = with_digest(&claim);
        assert_eq!(json!(descriptive(claim.annotations())), json!({"team": "a"}));
        assert_eq!(json!(descriptive(claim.labels())), json!({}), "null would remove all labels");
    }

    #[test]
    fn a_new_object_is_encoded_as_the_api_server_encodes_it() {
        let sent = encode_as_go(&json!({"b": "&<>", "a": "\u{2028}\u{2029}"}));
        assert_eq!(String::from_utf8(sent).unwrap(), r#"{"a":"\u2028\u2029","b":"\u0026\u003c\u003e"}"#);
    }

    #[test]
    fn managed_fields_of_objects_the_operator_created_are_converted_to_apply() {
        let entry = |manager: &str, operation: &str| ManagedFieldsEntry {
            manager: Some(manager.to_owned()),
            operation: Some(operation.to_owned()),
            ..ManagedFieldsEntry::default()
        };
        let (created, applied) = (entry(FIELD_MANAGER, "Update"), entry(FIELD_MANAGER, "Apply"));
        let other = entry("kubectl", "Update");
        assert_eq!(as_applied(&[created.clone(), other.clone()]), Some(vec![applied.clone(), other.clone()]));
        assert_eq!(as_applied(&[applied.clone(), created]), Some(vec![applied.clone()]));
        assert_eq!(as_applied(&[applied, other]), None);
    }
}
