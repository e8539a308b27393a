//! Adds and removes a finalizer. Each write requires the version of the object that was read, so it is never based on
//! an outdated spec, and never drops the finalizer of another controller.

use std::fmt::Debug;

use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::core::v1::Namespace;
use kube::api::{ObjectMeta, Patch};
use kube::{Api, Client, Resource, ResourceExt};
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::error::Error;
use crate::kubernetes::apply::patch_params;

/// A namespaced object, of which only the metadata must be valid.
pub trait Finalized:
    Resource<DynamicType = (), Scope = NamespaceResourceScope> + DeserializeOwned + Clone + Debug
{
}

impl<K> Finalized for K where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + DeserializeOwned + Clone + Debug
{
}

pub fn has<K: Resource>(object: &K, finalizer: &str) -> bool {
    object.finalizers().iter().any(|known| known == finalizer)
}

/// Adds the finalizer if it is missing, unless the namespace is being deleted. Returns the metadata after that.
pub async fn add<K: Finalized>(client: &Client, object: &K, finalizer: &str) -> Result<ObjectMeta, Error> {
    if has(object, finalizer)
        || is_ending(client, &object.namespace().unwrap_or_default()).await.unwrap_or(false)
    {
        return Ok(object.meta().clone());
    }
    let mut finalizers = object.finalizers().to_vec();
    finalizers.push(finalizer.to_owned());
    write(client, object, finalizers).await
}

/// Removes the finalizer. Returns the metadata after that.
pub async fn remove<K: Finalized>(client: &Client, object: &K, finalizer: &str) -> Result<ObjectMeta, Error> {
    let mut finalizers = object.finalizers().to_vec();
    finalizers.retain(|known| known != finalizer);
    write(client, object, finalizers).await
}

/// Whether the namespace is being deleted.
pub async fn is_ending(client: &Client, namespace: &str) -> kube::Result<bool> {
    let found = Api::<Namespace>::all(client.clone()).get_metadata(namespace).await?;
    Ok(found.metadata.deletion_timestamp.is_some())
}

async fn write<K: Finalized>(
    client: &Client,
    object: &K,
    finalizers: Vec<String>,
) -> Result<ObjectMeta, Error> {
    let api: Api<K> = Api::namespaced(client.clone(), &object.namespace().unwrap_or_default());
    let patch = json!({"metadata": {
        "uid": object.uid(),
        "resourceVersion": object.resource_version(),
        "finalizers": finalizers,
    }});
    // Only metadata is read from the answer, so that this also works for an object that cannot be parsed.
    let patched = api.patch_metadata(&object.name_any(), &patch_params(), &Patch::Merge(patch)).await;
    Ok(patched.map_err(Error::kubernetes("writing the finalizer"))?.metadata)
}
