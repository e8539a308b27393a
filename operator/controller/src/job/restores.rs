//! Finds the ZkRestores of a namespace, such as those that may still read an archive.

use kube::api::{ApiResource, DynamicObject, GroupVersionKind, ListParams};
use kube::{Api, Client};

use crate::error::Error;
use crate::kubernetes::pages;

/// Returns the ZkRestores that have not ended. They are read without their schema, so that one that cannot be parsed
/// still protects its backup.
pub async fn unfinished(client: &Client, namespace: &str) -> Result<Vec<DynamicObject>, Error> {
    list(client, namespace, is_unfinished).await
}

pub fn is_unfinished(restore: &DynamicObject) -> bool {
    zke_api::safety::is_unfinished(&restore.data["status"])
}

/// Returns the ZkRestores that `selects` accepts.
pub async fn list(
    client: &Client,
    namespace: &str,
    selects: fn(&DynamicObject) -> bool,
) -> Result<Vec<DynamicObject>, Error> {
    let resource = ApiResource::from_gvk(&GroupVersionKind::gvk(zke_api::GROUP, "v1alpha1", "ZkRestore"));
    let restores: Api<DynamicObject> = Api::namespaced_with(client.clone(), namespace, &resource);
    match pages::list(&restores, &ListParams::default(), selects).await {
        // The CRD or the role of this version has not been applied, so no restore runs.
        Err(kube::Error::Api(status)) if matches!(status.code, 403 | 404) => Ok(Vec::new()),
        listed => listed.map_err(Error::kubernetes("listing the ZkRestores")),
    }
}
