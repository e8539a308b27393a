//! Adds `spec.inheritedMetadata` to objects, and completes the metadata of objects that the operator writes only when
//! their content changes.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::api::Patch;
use kube::{Api, Client, ResourceExt};
use serde_json::{Value, json};
use zke_api::ZkEnsemble;

use crate::error::Error;
use crate::kubernetes::adoption::recheck_owner;
use crate::kubernetes::apply::{Object, patch_params};
use crate::model::ensemble::Ensemble;
use crate::model::ownership::Ownership;

/// Adds the labels and annotations of `spec.inheritedMetadata`. Keys that are already set keep their values.
pub fn inherit(ensemble: Option<&Ensemble>, mut metadata: ObjectMeta) -> ObjectMeta {
    if let Some(inherited) = ensemble.and_then(|ensemble| ensemble.spec.inherited_metadata.as_ref()) {
        inherited.add_to(&mut metadata);
    }
    metadata
}

/// Like [`inherit`], for an object that outlives the ensemble.
pub fn inherit_untracked(ensemble: &Ensemble, mut metadata: ObjectMeta) -> ObjectMeta {
    ensemble.spec.inherited_metadata.clone().unwrap_or_default().untracked().add_to(&mut metadata);
    metadata
}

type Entries = Option<BTreeMap<String, String>>;

/// Returns the entries of both maps. The second one takes precedence.
pub fn merged(first: Entries, second: Entries) -> Entries {
    let all: BTreeMap<_, _> = first.into_iter().chain(second).flatten().collect();
    (!all.is_empty()).then_some(all)
}

/// Adds the missing metadata to an object of the ensemble, and returns the object as it is now. A failure is only
/// logged, because it must not delay a repair or a renewal.
pub async fn complete<K: Object>(client: &Client, ensemble: &Ensemble, found: Option<K>) -> Option<K> {
    let found = found?;
    let Some(patch) = missing(ensemble, found.meta()) else { return Some(found) };
    let (api, name) = (Api::<K>::namespaced(client.clone(), &ensemble.names.namespace), found.name_any());
    let patched = async {
        recheck_owner::<ZkEnsemble>(client, &ensemble.metadata(String::new()), found.meta()).await?;
        let answer = api.patch(&name, &patch_params(), &Patch::Merge(patch)).await;
        answer.map_err(Error::kubernetes("patching the object"))
    };
    match patched.await {
        Ok(patched) => Some(patched),
        Err(Error::OwnerDeleted { .. }) => Some(found),
        Err(error) => {
            tracing::warn!(
                error = error.chain(),
                object = name,
                "cannot complete the metadata; retrying later"
            );
            Some(found)
        }
    }
}

/// Returns the merge patch that adds the missing metadata. `kubectl delete --cascade=orphan` removes the owner.
fn missing(ensemble: &Ensemble, found: &ObjectMeta) -> Option<Value> {
    if ensemble.spec.suspend || ensemble.ownership(found, None) != Ownership::Ours {
        return None;
    }
    let inherited = inherit(Some(ensemble), ObjectMeta::default());
    let mut wanted = ObjectMeta {
        labels: merged(found.labels.clone(), inherited.labels),
        annotations: merged(found.annotations.clone(), inherited.annotations),
        ..found.clone()
    };
    if found.owner_references.as_ref().is_none_or(Vec::is_empty) {
        wanted.owner_references = ensemble.metadata(String::new()).owner_references;
    }
    // The patch contains the uid and the version, so it changes only the object that was read.
    (wanted != *found).then(|| json!({"metadata": ObjectMeta { managed_fields: None, ..wanted }}))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ensemble(spec: &str) -> Ensemble {
        let manifest = format!(
            "{{apiVersion: zkensemble.dev/v1alpha1, kind: ZkEnsemble, metadata: {{name: shop, uid: u}}, \
             spec: {{replicas: 3, storage: {{size: 5Gi}}, {spec}}}}}"
        );
        Ensemble::resolve(crate::tests::from_yaml(&manifest).unwrap())
    }

    #[test]
    fn new_and_existing_objects_get_the_inherited_metadata() {
        let with = |team: &str| ensemble(&format!("inheritedMetadata: {{labels: {{team: {team}}}}}"));
        let (orders, sales) = (with("orders"), with("sales"));
        let found = orders.metadata("shop-ca".to_owned());
        assert_eq!((&json!(found)["labels"]["team"], &found.annotations), (&json!("orders"), &None));
        assert_eq!(missing(&orders, &found), None);
        assert_eq!(missing(&sales, &found), Some(json!({"metadata": sales.metadata("shop-ca".to_owned())})));

        let labels = [("team".to_owned(), "own".to_owned())].into();
        let own = ObjectMeta { labels: Some(labels), ..ObjectMeta::default() };
        assert_eq!(inherit(Some(&orders), own.clone()), own);
    }

    #[test]
    fn an_orphaned_object_gets_its_owner_again() {
        let shop = ensemble("suspend: false");
        let owned = shop.metadata("shop-ca".to_owned());
        let orphan = ObjectMeta { owner_references: None, ..owned.clone() };
        assert_eq!(missing(&shop, &orphan), Some(json!({"metadata": owned})));
        assert_eq!(missing(&shop, &owned), None);
        assert_eq!(missing(&shop, &ObjectMeta::default()), None, "the object of a user");
        assert_eq!(missing(&ensemble("suspend: true"), &orphan), None);
    }
}
