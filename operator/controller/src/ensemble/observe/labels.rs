//! Finds the pods that have the name of a member, but not the labels of the selector. The StatefulSet releases such a
//! pod, and cannot create another one with its name.
//!
//! The operator only reports these pods. They have no owner, so nothing proves that they belong to the ensemble.

use std::collections::BTreeMap;

use futures::future::join_all;
use k8s_openapi::api::core::v1::Pod;
use kube::api::ListParams;
use kube::{Api, ResourceExt};

use crate::model::names::Names;

/// Returns a message for each of these members whose pod lacks labels. Each member costs one call. Best effort: a
/// status without these texts is better than none.
pub async fn read(api: &Api<Pod>, names: &Names, ordinals: Vec<u32>) -> BTreeMap<u32, String> {
    let messages = ordinals.into_iter().map(|ordinal| async move {
        // The operator's role allows `list` for pods, but not `get`.
        let params = ListParams::default().fields(&format!("metadata.name={}", names.pod(ordinal)));
        match api.list(&params).await {
            Ok(pods) => Some((ordinal, describe_missing(names, pods.items.first()?)?)),
            Err(error) => {
                tracing::debug!(ensemble = names.name, %error, "cannot read a pod by its name");
                None
            }
        }
    });
    join_all(messages).await.into_iter().flatten().collect()
}

/// Returns a message with the command that adds the missing labels. `None` if the pod has all of them.
pub fn describe_missing(names: &Names, pod: &Pod) -> Option<String> {
    let missing = names.selector().into_iter().filter(|(key, value)| pod.labels().get(key) != Some(value));
    let missing: Vec<_> = missing.map(|(key, value)| format!("{key}={value}")).collect();
    (!missing.is_empty()).then(|| {
        format!(
            "the pod lacks labels by which the operator and the Services find it. If it is this member's pod, run `kubectl label pod {} --namespace {} --overwrite {}`",
            pod.name_any(),
            names.namespace,
            missing.join(" ")
        )
    })
}
