//! The image of the servers.

use k8s_openapi::api::core::v1::LocalObjectReference;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct Image {
    /// Image repository. Defaults to status.defaultImage, which comes from the operator's chart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 255))]
    #[x_kube(validation = Rule::new("self.matches('^(([-A-Za-z0-9.]+|\\\\[[0-9A-Fa-f:]+\\\\])(:[0-9]+)?/)?[a-z0-9]+([-._/]+[a-z0-9]+)*$')")
        .message("image.repository must be a name without tag and digest, for example ghcr.io/zkensemble/zkd: the tag is spec.version or image.tag, the digest is image.digest"))]
    pub repository: Option<String>,

    /// Image tag, if it differs from `version`. Set `version` to the version of this image.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128), pattern(r"^[A-Za-z0-9_][-A-Za-z0-9_.]*$"))]
    pub tag: Option<String>,

    /// Image digest to use instead of the tag, for example sha256:….
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 71))]
    #[x_kube(validation = Rule::new("self.matches('^sha256:[0-9a-f]{64}$')")
        .message("digest must be sha256: and 64 hex digits"))]
    pub digest: Option<String>,

    /// Image pull policy. When absent, the default of Kubernetes applies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pull_policy: Option<PullPolicy>,

    /// Secrets in the same namespace that let the nodes pull the image.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pull_secrets: Vec<LocalObjectReference>,
}

/// The operator's defaults for spec.image when this ensemble first served clients. They never change after that. When
/// absent, the repository is ghcr.io/zkensemble/zkd.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct DefaultImage {
    /// Image repository.
    pub repository: String,
    /// Names of the pull secrets for this repository.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pull_secrets: Vec<String>,
}

impl Default for DefaultImage {
    fn default() -> Self {
        Self { repository: "ghcr.io/zkensemble/zkd".to_owned(), pull_secrets: Vec::new() }
    }
}

impl DefaultImage {
    /// Fills in the fields that `image` lacks.
    pub fn complete(&self, mut image: Image) -> Image {
        let repository = image.repository.get_or_insert_with(|| self.repository.clone());
        if *repository == self.repository && image.pull_secrets.is_empty() {
            image.pull_secrets =
                self.pull_secrets.iter().map(|name| LocalObjectReference { name: name.clone() }).collect();
        }
        image
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum PullPolicy {
    Always,
    IfNotPresent,
    Never,
}
