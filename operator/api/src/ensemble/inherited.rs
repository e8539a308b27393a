//! Adds `spec.inheritedMetadata` to the objects that the operator and `zke` create.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde::Deserialize;
use serde_json::Value;

use crate::ExtraMetadata;

/// The labels by which Argo CD, kapp and kubectl find the objects to prune. `app.kubernetes.io/instance` is never
/// inherited.
const TRACKING_LABELS: [&str; 3] =
    ["argocd.argoproj.io/instance", "kapp.k14s.io/app", "applyset.kubernetes.io/part-of"];

impl ExtraMetadata {
    /// Reads `inheritedMetadata` from the spec of a ZkEnsemble, whose other fields may be unknown or invalid.
    pub fn inherited_from(spec: &Value) -> Self {
        Self::deserialize(&spec["inheritedMetadata"]).unwrap_or_default()
    }

    /// Removes the labels for which a deployment tool would delete an object that has no owner, such as a backup.
    pub fn untracked(mut self) -> Self {
        self.labels.retain(|key, _| !TRACKING_LABELS.contains(&key.as_str()));
        self
    }

    /// Adds the labels and annotations to an object. Keys that are already set keep their values.
    pub fn add_to(&self, metadata: &mut ObjectMeta) {
        for (extra, own) in
            [(&self.labels, &mut metadata.labels), (&self.annotations, &mut metadata.annotations)]
        {
            for (key, value) in extra {
                own.get_or_insert_default().entry(key.clone()).or_insert_with(|| value.clone());
            }
        }
    }
}
