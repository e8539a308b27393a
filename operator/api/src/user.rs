//! ZkUser: the request for the credentials of one application.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::EnsembleRef;
use crate::schema::name;

/// A user of an ensemble. Its certificate or password is written to a Secret, and is revoked when the ZkUser is
/// deleted.
#[derive(CustomResource, Clone, Debug, PartialEq, Serialize, Deserialize, KubeSchema)]
#[kube(
    group = "zkensemble.dev",
    version = "v1alpha1",
    kind = "ZkUser",
    plural = "zkusers",
    shortname = "zku",
    namespaced,
    status = "ZkUserStatus",
    derive = "PartialEq",
    doc = "A user of an ensemble. Its certificate or password arrives as a Secret, and is revoked when the ZkUser is deleted.",
    validation = Rule::new("size(self.metadata.name) <= 63")
        .message("metadata.name becomes the name in a certificate: use at most 63 characters"),
    validation = Rule::new("self.metadata.name != 'super'")
        .message("in ZooKeeper, the user super has the rights of all SASL users: choose another name"),
    validation = Rule::new("!(has(self.spec.secretName) ? self.spec.secretName : self.metadata.name).matches('-(access|ca|(peer|operator|backup|restore|issued)-tls)$')")
        .message("the Secrets of ensembles have names with this ending: choose another spec.secretName"),
    validation = Rule::new("self.spec.ensembleRef == oldSelf.spec.ensembleRef && (!has(self.spec.authentication) || self.spec.authentication == oldSelf.spec.authentication) && (has(self.spec.secretName) ? self.spec.secretName : '') == (has(oldSelf.spec.secretName) ? oldSelf.spec.secretName : '')")
        .message("only passwordSecretRef can change: create another ZkUser"),
    validation = Rule::new("!has(self.spec.passwordSecretRef) || has(self.spec.authentication) && self.spec.authentication == 'Password'")
        .message("passwordSecretRef needs authentication: Password"),
    validation = Rule::new("!has(self.spec.passwordSecretRef) || self.spec.passwordSecretRef.name != (has(self.spec.secretName) ? self.spec.secretName : self.metadata.name)")
        .message("the operator creates a Secret of its own for this user: set spec.secretName to another name than passwordSecretRef has"),
    printcolumn(name = "Ready", type_ = "string", json_path = ".status.conditions[?(@.type=='Ready')].status"),
    printcolumn(name = "Reason", type_ = "string", json_path = ".status.conditions[?(@.type=='Ready')].reason"),
    printcolumn(name = "Ensemble", type_ = "string", json_path = ".spec.ensembleRef.name"),
    printcolumn(name = "Identity", type_ = "string", json_path = ".status.identity"),
    printcolumn(name = "Secret", type_ = "string", json_path = ".status.secretName"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp")
)]
#[serde(rename_all = "camelCase")]
pub struct ZkUserSpec {
    /// The ZkEnsemble in the same namespace.
    pub ensemble_ref: EnsembleRef,

    /// Authentication method of the user. Certificate requires tls.client in the ZkEnsemble. Password, for SASL and
    /// digest, requires tls.client or auth.
    #[serde(default)]
    pub authentication: Authentication,

    /// Name of the Secret that the operator creates. Defaults to the name of the ZkUser.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "name::of_secret")]
    pub secret_name: Option<String>,

    /// Existing Secret with the password. The operator only reads it, and follows its changes. When absent, a password
    /// is generated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password_secret_ref: Option<PasswordRef>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PasswordRef {
    /// Name of the Secret.
    #[schemars(schema_with = "name::of_secret")]
    pub name: String,
    /// Key of the password.
    #[serde(default = "password_key")]
    #[schemars(length(min = 1, max = 253))]
    pub key: String,
}

fn password_key() -> String {
    "password".to_owned()
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Authentication {
    #[default]
    Certificate,
    Password,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct ZkUserStatus {
    /// The generation that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,

    /// The scheme and the id with which an ACL names this user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub identity: Option<String>,

    /// The Secret with the credentials.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret_name: Option<String>,

    /// Expiry time of the certificate. It is renewed after two thirds of its lifetime.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub not_after: Option<Time>,

    /// Conditions of the user. Ready is true when the members accept the credentials.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
}
