//! The place where archives are stored: a claim or a bucket.

pub mod pod_access;

use std::fmt;

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::backups::store;
use crate::schema::name;
use crate::{AzureStore, GcsStore, S3Store, SecretRef, StoreAccess};

/// The key in the Secret of `encryption.secretRef`.
pub const ENCRYPTION_KEY: &str = "key.txt";
/// The addresses at which a pod gets its identity. Servers of 0.2.0 do not exclude them by themselves.
const NOT_THROUGH_PROXY: &str = "169.254.0.0/16,fd00:ec2::/32";

/// Location where the archive file is stored: one of persistentVolumeClaim, s3, azure and gcs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("[has(self.persistentVolumeClaim), has(self.s3), has(self.azure), has(self.gcs)].exists_one(given, given)")
    .message("set exactly one of persistentVolumeClaim, s3, azure and gcs"))]
pub struct Destination {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub persistent_volume_claim: Option<ClaimDestination>,

    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub s3: Option<S3Destination>,

    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub azure: Option<AzureDestination>,

    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gcs: Option<GcsDestination>,

    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption: Option<Encryption>,
}

impl Destination {
    /// Returns the name of the claim. `None` for a bucket.
    pub fn claim(&self) -> Option<&str> {
        self.persistent_volume_claim.as_ref().map(|claim| claim.claim_name.as_str())
    }

    /// Returns the settings for access to the bucket. `None` for a claim.
    pub fn access(&self) -> Option<&StoreAccess> {
        let azure = self.azure.as_ref().map(|azure| &azure.store.access);
        self.s3
            .as_ref()
            .map(|s3| &s3.store.access)
            .or(azure)
            .or(self.gcs.as_ref().map(|gcs| &gcs.store.access))
    }

    /// Returns the URL of the bucket with the prefix, without a final `/`. `None` for a claim.
    pub fn url(&self) -> Option<String> {
        Some(format!("{}/{}", self.bucket_url()?, self.folder()).trim_end_matches('/').to_owned())
    }

    /// Returns the destination as an argument of `zke`: its URL, or `pvc://CLAIM/FOLDER`.
    pub fn address(&self) -> String {
        let on_claim = || format!("pvc://{}/{}", self.claim().unwrap_or_default(), self.folder());
        self.url().unwrap_or_else(|| on_claim().trim_end_matches('/').to_owned())
    }

    /// Returns the prefix or the `subPath`, without a final `/`. It may be empty.
    pub fn folder(&self) -> &str {
        let folder = self.persistent_volume_claim.as_ref().and_then(|claim| claim.sub_path.as_deref());
        let folder = folder.or_else(|| self.s3.as_ref()?.prefix.as_deref());
        let folder = folder.or_else(|| self.gcs.as_ref()?.prefix.as_deref());
        folder.or_else(|| self.azure.as_ref()?.prefix.as_deref()).unwrap_or_default().trim_end_matches('/')
    }

    /// Converts a path below the destination into one from the root of the claim or bucket.
    pub fn path_of(&self, path: &str) -> String {
        match self.folder() {
            "" => path.to_owned(),
            folder => format!("{folder}/{path}"),
        }
    }

    /// Returns the variables that `zkd` needs for the bucket, except the secret ones.
    pub fn environment(&self) -> Vec<(&'static str, String)> {
        if let Some(GcsDestination { store, .. }) = &self.gcs {
            let all = [("GOOGLE_BASE_URL", &store.endpoint), ("GOOGLE_PROXY_URL", &store.access.proxy)];
            return all.into_iter().filter_map(|(name, value)| Some((name, value.clone()?))).collect();
        }
        let s3 = self.s3.as_ref().map(|s3| &s3.store);
        let azure = self.azure.as_ref().map(|azure| &azure.store);
        let endpoint = |s3: &S3Store| match s3.virtual_hosted {
            Some(true) => Some(store::virtual_host(s3.endpoint.as_ref()?, &s3.bucket)),
            _ => s3.endpoint.clone(),
        };
        let kms_key = s3.and_then(|s3| s3.kms_key_id.clone());
        let proxy = self.access().and_then(|access| access.proxy.clone());
        let [proxy_url, proxy_excludes] = match azure {
            None => ["AWS_PROXY_URL", "AWS_PROXY_EXCLUDES"],
            Some(_) => ["AZURE_PROXY_URL", "AZURE_PROXY_EXCLUDES"],
        };
        let all = [
            ("AWS_REGION", s3.and_then(|s3| s3.region.clone())),
            ("AWS_ENDPOINT_URL", s3.and_then(endpoint)),
            (
                "AWS_VIRTUAL_HOSTED_STYLE_REQUEST",
                s3.and_then(|s3| s3.virtual_hosted).map(|it| it.to_string()),
            ),
            ("AWS_SERVER_SIDE_ENCRYPTION", kms_key.as_ref().map(|_| "aws:kms".to_owned())),
            ("AWS_SSE_KMS_KEY_ID", kms_key),
            (proxy_excludes, proxy.as_ref().map(|_| NOT_THROUGH_PROXY.to_owned())),
            (proxy_url, proxy),
            ("AZURE_STORAGE_ACCOUNT_NAME", azure.map(|azure| azure.account.clone())),
            ("AZURE_STORAGE_ENDPOINT", azure.and_then(|azure| azure.endpoint.clone())),
        ];
        all.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
    }

    /// Returns the keys that are read from the Secret with the credentials. Each is also the name of its variable.
    pub fn credential_keys(&self) -> &'static [&'static str] {
        match self.azure {
            None if self.gcs.is_some() => &["GOOGLE_SERVICE_ACCOUNT_KEY"],
            None => &["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"],
            Some(_) => &["AZURE_STORAGE_ACCOUNT_KEY", "AZURE_STORAGE_SAS_KEY"],
        }
    }

    /// Returns groups of keys. The Secret with the credentials must have one key of each group.
    pub fn required_credential_keys(&self) -> Vec<&'static [&'static str]> {
        let keys = self.credential_keys();
        if self.azure.is_some() || self.gcs.is_some() { vec![keys] } else { vec![&keys[..1], &keys[1..2]] }
    }

    fn bucket_url(&self) -> Option<String> {
        let azure = || self.azure.as_ref().map(|azure| format!("az://{}", azure.store.container));
        let gcs = || self.gcs.as_ref().map(|gcs| format!("gs://{}", gcs.store.bucket));
        self.s3.as_ref().map(|s3| format!("s3://{}", s3.store.bucket)).or_else(azure).or_else(gcs)
    }
}

/// Names the claim or the bucket, without the folder.
impl fmt::Display for Destination {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.bucket_url() {
            Some(url) => formatter.write_str(&url),
            None => write!(formatter, "claim {}", self.claim().unwrap_or_default()),
        }
    }
}

/// A bucket of Amazon S3, or of a service with the same protocol.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct S3Destination {
    #[serde(flatten)]
    pub store: S3Store,

    /// Folder in the bucket. Defaults to its root.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "store::prefix")]
    pub prefix: Option<String>,
}

/// A container of Azure Blob Storage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AzureDestination {
    #[serde(flatten)]
    pub store: AzureStore,

    /// Folder in the container. Defaults to its root.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "store::prefix")]
    pub prefix: Option<String>,
}

/// A bucket of Google Cloud Storage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GcsDestination {
    #[serde(flatten)]
    pub store: GcsStore,

    /// Folder in the bucket. Defaults to its root.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "store::prefix")]
    pub prefix: Option<String>,
}

/// Encryption of the archive, in the format of the program age.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Encryption {
    /// Secret whose key key.txt holds the output of age-keygen. Keep a copy outside of the cluster.
    pub secret_ref: SecretRef,
}

/// A PersistentVolumeClaim in the same namespace. Backups that use the same claim run one at a time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct ClaimDestination {
    /// Name of a PersistentVolumeClaim in the same namespace.
    #[schemars(schema_with = "name::of_claim")]
    pub claim_name: String,

    /// Directory on the volume. It is created if it does not exist. Defaults to the root of the volume.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 200))]
    #[x_kube(validation = Rule::new("self.matches('^([A-Za-z0-9._-]+(/[A-Za-z0-9._-]+)*)?$') && !self.matches('(^|/)[.]{1,2}(/|$)')")
        .message("subPath must stay within the volume: names of letters, digits, '.', '_' and '-' with '/' between them, and none of them . or .."))]
    pub sub_path: Option<String>,
}
