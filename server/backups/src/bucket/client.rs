//! Configures the client of a store from an [`Access`].
//!
//! The identity of the pod or machine is used only if no variable for keys is set, not even an empty one.

use std::collections::BTreeMap;
use std::env;
use std::time::{Duration, Instant};

use object_store::aws::{AmazonS3Builder, Checksum};
use object_store::azure::{AzureAccessKey, MicrosoftAzureBuilder};
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::multipart::MultipartStore;
use object_store::{BackoffConfig, Certificate, ClientOptions, CredentialProvider, ObjectStore, RetryConfig};

use super::failure;
use crate::access::Access;
use crate::error::{Error, ErrorKind};
use crate::location::{Service, Url};

/// Time limit for sending a request, and for each pause in its answer. A member waits twice as long for a backup.
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// Retries for about five seconds. After that, the Job itself retries.
const RETRY: RetryConfig = RetryConfig {
    backoff: BackoffConfig {
        init_backoff: Duration::from_millis(200),
        max_backoff: Duration::from_secs(2),
        base: 3.0,
    },
    max_retries: 5,
    // This time counts from the start of a download, which can take hours.
    retry_timeout: Duration::MAX,
};

/// The time for which a token service is tried again. On a new node, it can start later than the pod.
const IDENTITY_WAIT: Duration = Duration::from_secs(60);
const IDENTITY_PAUSE: Duration = Duration::from_secs(1);
/// The variables that name a token service, or the token to send to one.
const IDENTITY_VARIABLES: [&str; 9] = [
    "AWS_CONTAINER_CREDENTIALS_FULL_URI",
    "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
    "AWS_METADATA_ENDPOINT",
    "AWS_WEB_IDENTITY_TOKEN_FILE",
    "AZURE_AUTHORITY_HOST",
    "AZURE_FEDERATED_TOKEN_FILE",
    "AZURE_MSI_ENDPOINT",
    "GCE_METADATA_HOST",
    "GCE_METADATA_IP",
];

/// The addresses at which a pod or machine gets its identity. A proxy cannot reach them, and must not see the tokens.
const NOT_THROUGH_PROXY: &str = "169.254.0.0/16,fd00:ec2::/32,metadata.google.internal";
pub(super) const CHECKSUM_VARIABLE: &str = "AWS_CHECKSUM_ALGORITHM";

pub(super) trait Client: ObjectStore + MultipartStore {}

impl<T: ObjectStore + MultipartStore> Client for T {}

/// The names of the variables of one service.
struct Names {
    prefix: &'static str,
    endpoint: &'static str,
    /// Alternative sets of environment variables. Signing needs one complete set.
    keys: &'static [&'static [&'static str]],
}

const S3: Names = Names {
    prefix: "AWS_",
    endpoint: "AWS_ENDPOINT_URL",
    keys: &[&["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"]],
};
const AZURE: Names = Names {
    prefix: "AZURE_",
    endpoint: "AZURE_STORAGE_ENDPOINT",
    keys: &[&[AZURE_KEY], &["AZURE_STORAGE_SAS_KEY"]],
};
const AZURE_KEY: &str = "AZURE_STORAGE_ACCOUNT_KEY";
const GCS: Names = Names { prefix: "GOOGLE_", endpoint: "GOOGLE_BASE_URL", keys: &[&[GCS_KEY]] };
/// The key of a service account, as JSON of several lines.
const GCS_KEY: &str = "GOOGLE_SERVICE_ACCOUNT_KEY";

/// Creates the client and gets its credentials, so that a missing identity is not reported as a fault of the store.
pub(super) async fn create(url: &Url, access: &Access) -> Result<Box<dyn Client>, Error> {
    let created = match url.service {
        Service::S3 => s3(&url.bucket, access).await,
        Service::Azure => azure(&url.bucket, access).await,
        Service::Gcs => gcs(&url.bucket, access).await,
    };
    created.map_err(|error| Error::new(error.kind, format!("cannot use {url}: {error}")))
}

async fn s3(bucket: &str, access: &Access) -> Result<Box<dyn Client>, Error> {
    // Google's S3 endpoint has no bulk delete.
    let mut builder =
        AmazonS3Builder::new().with_client_options(options(access)?).with_disable_bulk_delete(true);
    // Object Lock needs checksums. Some other stores refuse them, so those get them only on demand.
    if access.endpoint(Service::S3).is_none_or(|(host, _)| host.ends_with(".amazonaws.com")) {
        builder = builder.with_checksum_algorithm(Checksum::SHA256);
    }
    // The library ignores a key without a type of encryption.
    if let Some(key) = access.variable("AWS_SSE_KMS_KEY_ID") {
        builder = builder.with_sse_kms_encryption(key);
    }
    for (name, value) in S3.settings(access)? {
        if let Ok(key) = name.to_ascii_lowercase().parse() {
            builder = builder.with_config(key, value);
        }
    }
    let client = builder.with_bucket_name(bucket).with_retry(RETRY).build().map_err(invalid)?;
    S3.log_in(client.credentials().as_ref(), access).await?;
    Ok(Box::new(client))
}

async fn azure(container: &str, access: &Access) -> Result<Box<dyn Client>, Error> {
    let settings = AZURE.settings(access)?;
    if !settings.contains_key("AZURE_STORAGE_ACCOUNT_NAME") {
        return Err(invalid("set AZURE_STORAGE_ACCOUNT_NAME"));
    }
    if settings.get(AZURE_KEY).is_some_and(|key| AzureAccessKey::try_new(key).is_err()) {
        return Err(Error::new(ErrorKind::AccessDenied, format!("{AZURE_KEY} is not a key in Base64")));
    }
    let mut builder = MicrosoftAzureBuilder::new().with_client_options(options(access)?);
    for (name, value) in settings {
        if let Ok(key) = name.to_ascii_lowercase().parse() {
            builder = builder.with_config(key, value);
        }
    }
    let client = builder.with_container_name(container).with_retry(RETRY).build().map_err(invalid)?;
    AZURE.log_in(client.credentials().as_ref(), access).await?;
    Ok(Box::new(client))
}

async fn gcs(bucket: &str, access: &Access) -> Result<Box<dyn Client>, Error> {
    // A single deletion reports its own status.
    let mut builder = GoogleCloudStorageBuilder::new()
        .with_client_options(options(access)?)
        .with_config(GoogleConfigKey::DisableBulkDelete, "true");
    for (name, value) in GCS.settings(access)? {
        if let Ok(key) = name.to_ascii_lowercase().parse() {
            builder = builder.with_config(key, value);
        }
    }
    // The error of the parser can quote a part of the key.
    let malformed =
        |_| GCS.no_keys("the key or the file with the credentials is not the JSON of a service account");
    let client = builder.with_bucket_name(bucket).with_retry(RETRY).build().map_err(malformed)?;
    GCS.log_in(client.credentials().as_ref(), access).await?;
    Ok(Box::new(client))
}

/// Trusts the private CA, the system's roots and Mozilla's. Those are part of the program, because our images have none.
fn options(access: &Access) -> Result<ClientOptions, Error> {
    let pem = access.ca_pem.as_deref().unwrap_or_default();
    let mut roots = Certificate::from_pem_bundle(pem).unwrap_or_default();
    if roots.is_empty() && !pem.is_empty() {
        return Err(invalid("the CA of the store is not a certificate in PEM format"));
    }
    for root in webpki_root_certs::TLS_SERVER_ROOT_CERTS {
        roots.push(Certificate::from_der(root).map_err(invalid)?);
    }
    let options = ClientOptions::new()
        .with_allow_http(true)
        .with_timeout_disabled()
        .with_read_timeout(SILENCE_MAX)
        .with_proxy_excludes(NOT_THROUGH_PROXY);
    Ok(roots.into_iter().fold(options, ClientOptions::with_root_certificate))
}

impl Names {
    /// Checks the variables of this service, and returns those that have a value.
    fn settings<'a>(&self, access: &'a Access) -> Result<BTreeMap<&'a str, &'a str>, Error> {
        let all = &access.variables;
        let trimmed = all.iter().map(|(name, value)| (name.as_str(), value.trim()));
        let settings: BTreeMap<_, _> =
            trimmed.filter(|(name, value)| name.starts_with(self.prefix) && !value.is_empty()).collect();
        let needs_keys = all.get("ZKE_STORE_KEYS_REQUIRED").is_some_and(|value| value == "true")
            || self.keys.concat().iter().any(|name| all.contains_key(*name));
        if needs_keys && !self.keys.iter().any(|set| set.iter().all(|name| settings.contains_key(name))) {
            return Err(self.no_keys("a key is missing or empty"));
        }
        if let Some((name, _)) =
            settings.iter().find(|(name, value)| **name != GCS_KEY && value.contains(char::is_control))
        {
            return Err(invalid(format!("{name} must be a single line of text")));
        }
        if settings
            .get(self.endpoint)
            .is_some_and(|url| !url.starts_with("https://") && !url.starts_with("http://"))
        {
            return Err(invalid(format!("{} must begin with https:// or http://", self.endpoint)));
        }
        Ok(settings)
    }

    /// Gets the credentials. It waits only where a token service is expected: elsewhere, the keys were probably forgotten.
    async fn log_in<T>(
        &self,
        provider: &dyn CredentialProvider<Credential = T>,
        access: &Access,
    ) -> Result<(), Error> {
        let is_expected = env::var_os("KUBERNETES_SERVICE_HOST").is_some()
            || IDENTITY_VARIABLES.iter().any(|name| access.variable(name).is_some());
        let begun = Instant::now();
        loop {
            let Err(error) = provider.get_credential().await else { return Ok(()) };
            let detail = failure::detail(&error);
            let hint = match detail.ends_with("InvalidIdentityToken") {
                true => "; check that IAM has an OIDC provider for this cluster",
                false => "",
            };
            let denial = self
                .no_keys(&format!("the identity of this pod or machine is not available ({detail}){hint}"));
            if !failure::is_temporary(&error) {
                return Err(denial);
            }
            if !is_expected || begun.elapsed() >= IDENTITY_WAIT {
                return Err(Error::new(ErrorKind::StoreUnreachable, denial.message));
            }
            tokio::time::sleep(IDENTITY_PAUSE).await;
        }
    }

    fn no_keys(&self, problem: &str) -> Error {
        let sets: Vec<_> = self.keys.iter().map(|set| set.join(" and ")).collect();
        Error::new(ErrorKind::AccessDenied, format!("{problem}; to use keys, set {}", sets.join(" or ")))
    }
}

fn invalid(problem: impl ToString) -> Error {
    Error::new(ErrorKind::InvalidRequest, problem.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(names: &Names, variables: &[(&str, &str)]) -> Option<ErrorKind> {
        let variables = variables.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect();
        names.settings(&Access { variables, ..Access::default() }).err().map(|error| error.kind)
    }

    #[test]
    fn incomplete_keys_never_lead_to_the_identity_of_the_machine() {
        let required = ("ZKE_STORE_KEYS_REQUIRED", "true");
        for variable in [required, ("AWS_ACCESS_KEY_ID", "\n"), ("AWS_SECRET_ACCESS_KEY", "s")] {
            assert_eq!(refusal(&S3, &[variable]), Some(ErrorKind::AccessDenied), "{variable:?}");
        }
        assert_eq!(refusal(&AZURE, &[(AZURE_KEY, "")]), Some(ErrorKind::AccessDenied));
        assert_eq!(refusal(&AZURE, &[required, (AZURE_KEY, ""), ("AZURE_STORAGE_SAS_KEY", "sig=1\n")]), None);
        assert_eq!(refusal(&S3, &[]), None);
    }
}
