//! Reads long lists in pages, so that the objects of a namespace are never in memory all at once.

use std::fmt::Debug;

use kube::api::ListParams;
use kube::{Api, Resource};
use serde::de::DeserializeOwned;

/// The number of objects on a page. A parsed pod needs about 100 kB, and many reconciliations run at the same time.
const PAGE_OBJECTS: u32 = 100;

/// Returns the objects for which `is_needed` is true, without their `managedFields`. All pages show the same moment.
pub async fn list<K>(
    api: &Api<K>,
    params: &ListParams,
    is_needed: impl Fn(&K) -> bool,
) -> kube::Result<Vec<K>>
where
    K: Resource + DeserializeOwned + Clone + Debug,
{
    let mut params = params.clone().limit(PAGE_OBJECTS);
    let mut needed = Vec::new();
    loop {
        let page = api.list(&params).await?;
        for mut object in page.items {
            if is_needed(&object) {
                object.meta_mut().managed_fields = None;
                needed.push(object);
            }
        }
        params.continue_token = page.metadata.continue_.filter(|token| !token.is_empty());
        if params.continue_token.is_none() {
            return Ok(needed);
        }
    }
}
