//! Buckets in object storage, and the credentials for them.

use kube::KubeSchema;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Serialize};

use crate::SecretRef;
use crate::schema::name;

/// The key in the Secret of `caSecretRef`.
pub const STORE_CA_KEY: &str = "ca.crt";

/// A bucket of Amazon S3, or of a service with the same protocol.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct S3Store {
    /// Name of an existing bucket.
    #[schemars(schema_with = "bucket")]
    pub bucket: String,

    /// Region of the bucket. Defaults to us-east-1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "region")]
    pub region: Option<String>,

    /// URL of a service other than Amazon's, for example `https://storage.googleapis.com`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "endpoint")]
    pub endpoint: Option<String>,

    /// If true, the bucket is addressed as `BUCKET.HOST` instead of `HOST/BUCKET`. Write the endpoint without the bucket.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub virtual_hosted: Option<bool>,

    /// ID or ARN of the KMS key that each write names, for a bucket whose policy requires that.
    #[serde(default, rename = "kmsKeyID", skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "kms_key")]
    pub kms_key_id: Option<String>,

    #[serde(flatten)]
    pub access: StoreAccess,
}

/// Returns the virtual-hosted address of a bucket. `zkd` needs it as its endpoint.
pub fn virtual_host(endpoint: &str, bucket: &str) -> String {
    let bucket = format!("://{bucket}.");
    endpoint.trim_end_matches('/').replacen(&bucket, "://", 1).replacen("://", &bucket, 1)
}

/// A container of Azure Blob Storage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AzureStore {
    /// Name of the storage account.
    #[schemars(schema_with = "account")]
    pub account: String,

    /// Name of an existing container.
    #[schemars(schema_with = "bucket")]
    pub container: String,

    /// URL of the account. Defaults to `https://ACCOUNT.blob.core.windows.net`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "endpoint")]
    pub endpoint: Option<String>,

    #[serde(flatten)]
    pub access: StoreAccess,
}

/// A bucket of Google Cloud Storage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct GcsStore {
    /// Name of an existing bucket.
    #[schemars(schema_with = "bucket")]
    pub bucket: String,

    /// URL of the service. Defaults to `https://storage.googleapis.com`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "endpoint")]
    pub endpoint: Option<String>,

    #[serde(flatten)]
    pub access: StoreAccess,
}

/// The identity of the Jobs that use a bucket, the CA that they trust, and their proxy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("has(self.credentialsSecretRef) != has(self.serviceAccountName)")
    .message("set either credentialsSecretRef, or serviceAccountName for the pod's identity"))]
pub struct StoreAccess {
    /// Secret with the keys. S3: AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and optionally AWS_SESSION_TOKEN. Azure:
    /// AZURE_STORAGE_ACCOUNT_KEY or AZURE_STORAGE_SAS_KEY. Google: GOOGLE_SERVICE_ACCOUNT_KEY.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credentials_secret_ref: Option<SecretRef>,

    /// ServiceAccount of the Jobs, whose cloud identity is used instead of keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "name::of_service_account")]
    pub service_account_name: Option<String>,

    /// Secret whose key ca.crt holds the private CA of the endpoint.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_secret_ref: Option<SecretRef>,

    /// URL of the HTTP proxy through which the Jobs reach the store, for example `http://proxy.example:3128`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "proxy")]
    pub proxy: Option<String>,
}

fn bucket(_: &mut SchemaGenerator) -> Schema {
    let message = "must be only the name of the bucket or container, without a scheme or '/'";
    name::schema(222, "^[A-Za-z0-9][-A-Za-z0-9._]*$", message)
}

fn region(_: &mut SchemaGenerator) -> Schema {
    name::schema(63, "^[-A-Za-z0-9_]+$", "region must be a name such as eu-central-1")
}

fn account(_: &mut SchemaGenerator) -> Schema {
    name::schema(24, "^[a-z0-9]+$", "account must have at most 24 lower-case letters and digits")
}

/// Refuses `$`, because Kubernetes would replace `$(NAME)` by a key from the environment of the Job.
fn endpoint(_: &mut SchemaGenerator) -> Schema {
    let message = "endpoint must begin with https:// or http://, and have no user, password or query";
    name::schema(253, "^https?://[^/@?#$ ][^@?#$ ]*$", message)
}

fn proxy(_: &mut SchemaGenerator) -> Schema {
    name::schema(
        253,
        "^https?://[^/@?#$ ]+/?$",
        "proxy must begin with http:// or https://, and have no user, password or path",
    )
}

fn kms_key(_: &mut SchemaGenerator) -> Schema {
    name::schema(512, "^[-A-Za-z0-9_:/.]+$", "kmsKeyID must be the ID, the alias or the ARN of a key")
}

pub(crate) fn prefix(_: &mut SchemaGenerator) -> Schema {
    let message = "prefix must be names of letters, digits, '.', '_', '=' and '-' with '/' between them, and none of them . or ..";
    name::schema(200, "^([.]*[-A-Za-z0-9_=][-A-Za-z0-9._=]*(/|$))*$", message)
}

pub(crate) fn path(_: &mut SchemaGenerator) -> Schema {
    let message =
        "path must be the key of the archive in the bucket, for example shop/ID/NAME.zks, not a URL";
    name::schema(1_024, "^[^/$]+(/[^/$]+)*$", message)
}
