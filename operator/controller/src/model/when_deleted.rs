//! `whenDeleted: Delete`, for the claims of a ZkEnsemble and the backups of a ZkBackupSchedule.
//!
//! These dependents get their owner reference only in a finalizer, so the spec at the time of the deletion decides. The
//! garbage collector would follow an outdated reference, and with `--cascade=foreground` no finalizer delays that. It
//! deletes the dependents by its usual rules, so it waits for other finalizers and other owners. Without the operator
//! or the finalizer, the data is kept. The finalizer never waits for members, and an object with `Retain` has none.
//!
//! `--cascade=orphan` keeps the dependents. Kubernetes may remove its finalizer `orphan` before the operator has seen
//! it. The object therefore owns an empty ConfigMap, the *marker*: only such a deletion leaves it without an owner.

use k8s_openapi::api::core::v1::ConfigMap;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::api::{DeleteParams, ObjectMeta, Patch};
use kube::{Api, Client, Resource, ResourceExt};
use serde_json::json;
use zke_api::{RetentionPolicy, WHEN_DELETED_FINALIZER, ZkEnsemble};

use crate::error::Error;
use crate::kubernetes::apply::{patch_params, post_params};
use crate::kubernetes::finalizers::{self, Finalized};
use crate::model::ensemble::Ensemble;
use crate::model::metadata::{inherit, merged};

/// The finalizer that Kubernetes adds for `--cascade=orphan`.
const ORPHAN_FINALIZER: &str = "orphan";

/// Adds or removes the finalizer of an object that is not being deleted, and updates the metadata of `object`. The
/// marker gets the `inheritedMetadata` of the named ensemble, if that exists.
pub async fn follow<K: Finalized>(
    client: &Client,
    object: &mut K,
    policy: RetentionPolicy,
    ensemble_name: &str,
) -> Result<(), Error> {
    let metadata = match policy {
        RetentionPolicy::Retain => release(client, &*object).await?,
        RetentionPolicy::Delete => {
            write_marker(client, &*object, ensemble_name).await?;
            finalizers::add(client, &*object, WHEN_DELETED_FINALIZER).await?
        }
    };
    *object.meta_mut() = metadata;
    Ok(())
}

/// Returns the owner to add to the dependents of an object that is being deleted. `None` if they are kept.
pub async fn due_owner<K: Finalized>(
    client: &Client,
    object: &K,
    policy: RetentionPolicy,
) -> Result<Option<OwnerReference>, Error> {
    if !deletes(object, policy) {
        return Ok(None);
    }
    // The marker is read after the object, because Kubernetes removes the marker's owner before the finalizer `orphan`.
    let marker = read_marker(client, object).await?;
    Ok(object.owner_ref(&()).filter(|_| !is_orphaned(marker.as_ref())))
}

/// Removes the finalizer, and then the marker. Returns the metadata after that.
pub async fn release<K: Finalized>(client: &Client, object: &K) -> Result<ObjectMeta, Error> {
    if !finalizers::has(object, WHEN_DELETED_FINALIZER) {
        return Ok(object.meta().clone());
    }
    let metadata = finalizers::remove(client, object, WHEN_DELETED_FINALIZER).await?;
    match config_maps(client, object).delete(&marker_name(object), &DeleteParams::default()).await {
        Err(kube::Error::Api(status)) if status.is_not_found() => Ok(metadata),
        deleted => {
            deleted.map(|_| metadata).map_err(Error::kubernetes("deleting the ConfigMap for whenDeleted"))
        }
    }
}

/// Whether the policy and the finalizers of this object require the deletion of its dependents.
fn deletes<K: Resource>(object: &K, policy: RetentionPolicy) -> bool {
    policy == RetentionPolicy::Delete
        && finalizers::has(object, WHEN_DELETED_FINALIZER)
        && !finalizers::has(object, ORPHAN_FINALIZER)
}

/// Whether `--cascade=orphan` has removed the marker's owner. The marker is missing after `--cascade=foreground`.
fn is_orphaned(marker: Option<&ConfigMap>) -> bool {
    marker.is_some_and(|marker| marker.owner_references().is_empty())
}

async fn write_marker<K: Finalized>(client: &Client, object: &K, ensemble_name: &str) -> Result<(), Error> {
    let ensembles: Api<ZkEnsemble> = Api::namespaced(client.clone(), &object.namespace().unwrap_or_default());
    let found =
        ensembles.get_opt(ensemble_name).await.map_err(Error::kubernetes("reading the ZkEnsemble"))?;
    // The labels of `object` are not copied: deployment tools delete unknown objects that have their tracking labels.
    let inherited = inherit(found.map(Ensemble::resolve).as_ref(), ObjectMeta::default());
    if let Some(marker) = read_marker(client, object).await? {
        complete_marker(config_maps(client, object), &marker, inherited).await;
        return Ok(());
    }
    let metadata = ObjectMeta {
        name: Some(marker_name(object)),
        owner_references: object.controller_owner_ref(&()).map(|owner| vec![owner]),
        ..inherited
    };
    let marker = ConfigMap { metadata, ..ConfigMap::default() };
    let created = config_maps(client, object).create(&post_params(), &marker).await;
    created.map(drop).map_err(Error::kubernetes("creating the ConfigMap for whenDeleted: Delete"))
}

/// Adds missing labels and annotations, but never an owner. A failure is only logged, because the marker still works.
async fn complete_marker(api: Api<ConfigMap>, marker: &ConfigMap, inherited: ObjectMeta) {
    let labels = merged(marker.metadata.labels.clone(), inherited.labels);
    let annotations = merged(marker.metadata.annotations.clone(), inherited.annotations);
    if (&labels, &annotations) == (&marker.metadata.labels, &marker.metadata.annotations) {
        return;
    }
    let patch = json!({"metadata": ObjectMeta { labels, annotations, ..ObjectMeta::default() }});
    if let Err(error) = api.patch(&marker.name_any(), &patch_params(), &Patch::Merge(patch)).await {
        tracing::warn!(%error, object = marker.name_any(), "cannot complete the metadata; retrying later");
    }
}

async fn read_marker<K: Resource>(client: &Client, object: &K) -> Result<Option<ConfigMap>, Error> {
    let found = config_maps(client, object).get_opt(&marker_name(object)).await;
    found.map_err(Error::kubernetes("reading the ConfigMap for whenDeleted"))
}

fn config_maps<K: Resource>(client: &Client, object: &K) -> Api<ConfigMap> {
    Api::namespaced(client.clone(), &object.namespace().unwrap_or_default())
}

/// Returns a name with the uid, so that a later object with the same name has its own marker.
fn marker_name<K: Resource>(object: &K) -> String {
    format!("zke-when-deleted-{}", object.uid().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use zke_api::RetentionPolicy::{Delete, Retain};

    use super::*;

    #[test]
    fn the_last_spec_decides_about_dependents_and_orphans_are_kept() {
        let object = |names: &[&str]| {
            let mut object = ConfigMap::default();
            object.finalizers_mut().extend(names.iter().map(|name| (*name).to_owned()));
            object
        };
        let (held, orphaned) = (object(&[WHEN_DELETED_FINALIZER]), ConfigMap::default());
        let mut owned = ConfigMap::default();
        owned.owner_references_mut().push(OwnerReference::default());
        assert!(deletes(&held, Delete));
        assert!(!deletes(&held, Retain));
        assert!(!deletes(&object(&[WHEN_DELETED_FINALIZER, ORPHAN_FINALIZER]), Delete));
        assert!(!deletes(&object(&["other"]), Delete), "the finalizer was removed");
        assert!(!is_orphaned(Some(&owned)) && !is_orphaned(None));
        assert!(is_orphaned(Some(&orphaned)), "Kubernetes has finished --cascade=orphan");
    }
}
