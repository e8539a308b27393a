//! Reads long lists in pages, so that the objects of a namespace are never in memory all at once. If a list cannot
//! be parsed, the error names the object.

use std::fmt::Debug;

use kube::api::ListParams;
use kube::core::{DeserializeGuard, ObjectList, Request};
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
        let page = read(api, &params).await?;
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

/// Returns one page, or the whole list if `params` has no limit.
pub async fn read<K>(api: &Api<K>, params: &ListParams) -> kube::Result<ObjectList<K>>
where
    K: Resource + DeserializeOwned + Clone + Debug,
{
    match api.list(params).await {
        Err(kube::Error::SerdeError(error)) => {
            Err(kube::Error::SerdeError(error_with_name(api, params).await.unwrap_or(error)))
        }
        listed => listed,
    }
}

/// Lists the objects again, and returns the error of the first one that cannot be parsed. Parsing each object
/// separately copies it twice, so it is done only after a failure.
async fn error_with_name<K>(api: &Api<K>, params: &ListParams) -> Option<serde_json::Error>
where
    K: Resource + DeserializeOwned + Clone,
{
    let request = Request::new(api.resource_url()).list(params).ok()?;
    let client = api.clone().into_client();
    let listed: ObjectList<DeserializeGuard<K>> = client.request(request).await.ok()?;
    let invalid = listed.items.into_iter().find_map(|object| object.0.err())?;
    let name = invalid.metadata.name?;
    Some(serde::de::Error::custom(format!("cannot parse {name}: {}", invalid.error)))
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::core::v1::Pod;
    use serde_json::json;

    use super::*;
    use crate::error::{Error, Kind};
    use crate::kubernetes::fake_api;

    #[tokio::test]
    async fn a_list_that_cannot_be_parsed_names_the_object() {
        let pod = |name: &str, time: &str| json!({"metadata": {"name": name}, "status": {"startTime": time}});
        let pods = [pod("shop-0", "2027-01-01T00:00:00Z"), pod("shop-1", "9999-12-31T23:59:59Z")];
        let api: Api<Pod> = Api::namespaced(fake_api::client(json!({"pods": pods})), "retail");
        let error = list(&api, &ListParams::default(), |_| true).await.unwrap_err();
        let error = Error::kubernetes("listing the pods")(error);
        assert!(error.chain().contains("cannot parse shop-1: "), "{}", error.chain());
        assert_eq!(error.kind(), Kind::NeedsHelp);
    }
}
