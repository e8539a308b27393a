//! Checks that the objects which a destination names exist. Without them, the pod of a Job would wait until its deadline.

use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Secret, ServiceAccount};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::{Api, Client};
use zke_api::{Destination, ENCRYPTION_KEY, STORE_CA_KEY, SecretRef};

use crate::error::Error;
use crate::job::outcome::{JobFailure, job_failure};

/// Returns the first object, or key of a Secret, that is missing.
pub async fn missing(
    client: &Client,
    namespace: &str,
    destination: &Destination,
) -> Result<Option<JobFailure>, Error> {
    if let Some(name) = destination.claim() {
        let claims: Api<PersistentVolumeClaim> = Api::namespaced(client.clone(), namespace);
        let claim = claims.get_opt(name).await.map_err(Error::kubernetes("reading the claim"))?;
        if claim.is_none_or(|claim| claim.metadata.deletion_timestamp.is_some()) {
            let message = format!("PersistentVolumeClaim {name} does not exist, or is being deleted");
            return Ok(Some(job_failure("ClaimMissing", message)));
        }
    }
    Ok(keys_revision(client, namespace, destination).await?.err())
}

/// The state of the Secrets and the ServiceAccount of a destination.
pub struct Keys {
    /// A text that changes with each of them.
    pub revision: String,
    /// The last change of a Secret.
    pub changed: Option<Time>,
}

/// Returns [`Keys::revision`], or the first object that is missing.
pub async fn keys_revision(
    client: &Client,
    namespace: &str,
    destination: &Destination,
) -> Result<Result<String, JobFailure>, Error> {
    Ok(keys(client, namespace, destination).await?.map(|keys| keys.revision))
}

pub async fn keys(
    client: &Client,
    namespace: &str,
    destination: &Destination,
) -> Result<Result<Keys, JobFailure>, Error> {
    let (mut versions, mut changed) = (Vec::new(), None);
    if let Some(name) = destination.access().and_then(|access| access.service_account_name.as_ref()) {
        let accounts: Api<ServiceAccount> = Api::namespaced(client.clone(), namespace);
        let account = accounts.get_opt(name).await.map_err(Error::kubernetes("reading a ServiceAccount"))?;
        let Some(account) = account else {
            return Ok(Err(job_failure(
                "ServiceAccountMissing",
                format!("there is no ServiceAccount {name}"),
            )));
        };
        versions.extend(account.metadata.resource_version);
    }
    let secrets: Api<Secret> = Api::namespaced(client.clone(), namespace);
    let lacking = |message: String| Ok(Err(job_failure("SecretMissing", message)));
    for (SecretRef { name }, groups) in needed_keys(destination) {
        let secret = secrets.get_opt(name).await.map_err(Error::kubernetes("reading a Secret"))?;
        let Some(secret) = secret else { return lacking(format!("there is no Secret {name}")) };
        let data = secret.data.unwrap_or_default();
        let has = |key: &&str| data.get(*key).is_some_and(|value| !value.0.trim_ascii().is_empty());
        if let Some(keys) = groups.iter().find(|keys| !keys.iter().any(has)) {
            return lacking(format!("Secret {name} has no value for the key {}", keys.join(" or ")));
        }
        versions.extend(secret.metadata.resource_version);
        let writes = secret.metadata.managed_fields.into_iter().flatten().filter_map(|write| write.time);
        changed = changed.max(writes.chain(secret.metadata.creation_timestamp).max());
    }
    Ok(Ok(Keys { revision: versions.join(","), changed }))
}

/// Returns each Secret with groups of keys. It must have one key of each group.
fn needed_keys(destination: &Destination) -> Vec<(&SecretRef, Vec<&'static [&'static str]>)> {
    let access = destination.access();
    let all = [
        (access.and_then(|it| it.credentials_secret_ref.as_ref()), destination.required_credential_keys()),
        (access.and_then(|it| it.ca_secret_ref.as_ref()), vec![&[STORE_CA_KEY][..]]),
        (destination.encryption.as_ref().map(|it| &it.secret_ref), vec![&[ENCRYPTION_KEY][..]]),
    ];
    all.into_iter().filter_map(|(secret, keys)| Some((secret?, keys))).collect()
}
