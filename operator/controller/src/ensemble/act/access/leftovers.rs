//! Deletes the copies of passwords and keys after their feature has left the spec. A revert creates them again.
//!
//! The CA of the users stays, because their certificates must still be valid after a revert. The ConfigMap with the
//! CA stays too: it is public, and workloads without a pod, such as CronJobs, may mount it. A user's Secret is never deleted.

use k8s_openapi::api::core::v1::{Pod, Secret};
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt};
use serde_json::{Value, json};

use super::cert_manager::{CERTIFICATE_ANNOTATION, Certificate};
use crate::certificates::secrets;
use crate::error::Error;
use crate::kubernetes::apply::{self, Object};
use crate::kubernetes::{pages, pods};
use crate::model::ensemble::Ensemble;
use crate::model::ownership::is_owned;

/// The fields of a pod whose value names a Secret.
const REFERENCES: [&str; 3] = ["secret", "secretRef", "secretKeyRef"];

/// Returns whether nothing is left. Call this when all members run the spec. A failure stops nothing else.
pub async fn delete(client: &Client, ensemble: &Ensemble) -> bool {
    let names = &ensemble.names;
    let all = async {
        let access = ensemble.has_access() || delete_unused(client, ensemble, &names.access_secret()).await?;
        Ok::<_, Error>(delete_issued(client, ensemble).await? && access)
    };
    all.await.unwrap_or_else(|error| {
        tracing::warn!(
            ensemble = names.name,
            error = error.chain(),
            "cannot delete unused keys; retrying later"
        );
        false
    })
}

/// Deletes the request to cert-manager and its result, unless the spec still uses that.
async fn delete_issued(client: &Client, ensemble: &Ensemble) -> Result<bool, Error> {
    let (namespace, name) = (&ensemble.names.namespace, ensemble.names.issued_tls_secret());
    let is_in_spec = ensemble.client_tls().is_some_and(|tls| {
        let mut named = [&tls.secret_ref, &tls.client_ca_secret_ref].into_iter().flatten();
        tls.cert_manager.is_some() || named.any(|secret| secret.name == name)
    });
    if is_in_spec {
        return Ok(true);
    }
    let Some(certificate) = own::<Certificate>(client, ensemble, &name).await? else { return Ok(true) };
    if is_mounted(client, namespace, &name).await? {
        return Ok(false);
    }
    // In the other order, cert-manager would issue the Secret again.
    apply::delete(client, &certificate, "deleting the Certificate").await?;
    let issued = secrets::read(client, namespace, &name).await?;
    if let Some(issued) = issued.filter(|it| it.annotations().get(CERTIFICATE_ANNOTATION) == Some(&name)) {
        apply::delete(client, &issued, "deleting the issued certificate").await?;
    }
    Ok(true)
}

async fn delete_unused(client: &Client, ensemble: &Ensemble, name: &str) -> Result<bool, Error> {
    let Some(found) = own::<Secret>(client, ensemble, name).await? else { return Ok(true) };
    if is_mounted(client, &ensemble.names.namespace, name).await? {
        return Ok(false);
    }
    apply::delete(client, &found, "deleting the copy of unused keys").await.map(|()| true)
}

async fn own<K: Object>(client: &Client, ensemble: &Ensemble, name: &str) -> Result<Option<K>, Error> {
    match Api::<K>::namespaced(client.clone(), &ensemble.names.namespace).get(name).await {
        // The operator has created no object of a kind that the cluster lacks, or that it may not read.
        Err(kube::Error::Api(status)) if matches!(status.code, 403 | 404) => Ok(None),
        read => Ok(Some(read.map_err(Error::kubernetes(format!("reading {name}")))?)
            .filter(|it| is_owned(ensemble, Some(it)))),
    }
}

/// Whether any pod of the namespace still needs the Secret, and could not restart without it.
async fn is_mounted(client: &Client, namespace: &str, name: &str) -> Result<bool, Error> {
    let needs = |pod: &Pod| !pods::has_ended(pod) && refers_to(&json!(pod.spec), name);
    let found = pages::list(&Api::namespaced(client.clone(), namespace), &ListParams::default(), needs).await;
    Ok(!found.map_err(Error::kubernetes("looking for pods that use old keys"))?.is_empty())
}

fn refers_to(part: &Value, name: &str) -> bool {
    match part {
        Value::Array(all) => all.iter().any(|part| refers_to(part, name)),
        Value::Object(fields) => fields.iter().any(|(field, value)| {
            REFERENCES.contains(&field.as_str()) && (value["name"] == name || value["secretName"] == name)
                || refers_to(value, name)
        }),
        _ => false,
    }
}
