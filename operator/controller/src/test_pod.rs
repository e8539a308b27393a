//! Gives the pod of `helm test` the image of its ensemble.
//!
//! The chart `zke` cannot find the operator's default registry: Helm renders the test before the ensemble exists, and a
//! tenant may not read the operator's namespace. The pod gets its pull secrets from the members' ServiceAccount.

use std::time::Duration;

use futures::{StreamExt, stream};
use k8s_openapi::api::core::v1::Pod;
use kube::api::Patch;
use kube::core::PartialObjectMeta;
use kube::{Api, Client, ResourceExt};
use serde_json::json;

use crate::error::Error;
use crate::job::objects;
use crate::kubernetes::apply::patch_params;
use crate::runtime::{Context, watches};

/// Label on a pod: the ensemble whose image its container `test` needs. It is removed when the image is set.
const LABEL: &str = "zkensemble.dev/image-of";
/// Limits the calls that many labelled pods can cause.
const PAUSE: Duration = Duration::from_millis(200);

/// Follows the pods of these namespaces until the future is dropped. A failed pull changes the status of its pod, which
/// causes another attempt.
pub async fn watch(namespaces: &[Option<&str>], context: &Context) {
    let changes = namespaces
        .iter()
        .map(|namespace| watches::changes::<Pod>(&context.watches, *namespace, LABEL).boxed());
    let mut changes = stream::select_all(changes);
    while let Some(Ok(pod)) = changes.next().await {
        if let Err(error) = set_image(&context.client, &pod).await
            && !error.is_transient()
        {
            tracing::info!(pod = pod.name_any(), error = error.chain(), "cannot set the image of a test");
        }
        tokio::time::sleep(PAUSE).await;
    }
}

async fn set_image(client: &Client, pod: &PartialObjectMeta<Pod>) -> Result<(), Error> {
    let namespace = pod.namespace().unwrap_or_default();
    let Some(name) = pod.labels().get(LABEL) else { return Ok(()) };
    // The default registry is in the status only after the first reconciliation.
    let Some(ensemble) = objects::ensemble(client, &namespace, name).await?.filter(|found| found.has_begun())
    else {
        return Ok(());
    };
    let patch = json!({
        "metadata": {"uid": pod.uid(), "labels": {LABEL: null}},
        "spec": {"containers": [{"name": "test", "image": ensemble.image()}]},
    });
    let api: Api<Pod> = Api::namespaced(client.clone(), &namespace);
    let patched = api.patch_metadata(&pod.name_any(), &patch_params(), &Patch::Strategic(patch)).await;
    patched.map(drop).map_err(Error::kubernetes("changing the pod"))
}
