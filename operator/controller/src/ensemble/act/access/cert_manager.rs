//! Requests the certificate for clients from cert-manager, which also renews it.

use std::net::IpAddr;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::{Client, CustomResource, ResourceExt};
use serde::{Deserialize, Serialize};
use zke_api::{ExtraMetadata, IssuerRef, SecretRef};

use crate::certificates::secrets;
use crate::error::Error;
use crate::model::ensemble::Ensemble;
use crate::model::ownership::apply;

/// The annotation that cert-manager sets on each Secret that it writes.
pub const CERTIFICATE_ANNOTATION: &str = "cert-manager.io/certificate-name";

#[derive(CustomResource, Clone, Debug, Serialize, Deserialize)]
#[kube(group = "cert-manager.io", version = "v1", kind = "Certificate", namespaced)]
#[kube(status = "CertificateStatus", schema = "disabled")]
#[serde(rename_all = "camelCase")]
pub struct CertificateSpec {
    secret_name: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    secret_template: Option<ExtraMetadata>,
    issuer_ref: IssuerRef,
    #[serde(default)]
    common_name: String,
    #[serde(default)]
    dns_names: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    ip_addresses: Vec<String>,
    #[serde(default)]
    usages: Vec<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CertificateStatus {
    #[serde(default)]
    conditions: Vec<Condition>,
}

/// Applies the Certificate. Returns its Secret after cert-manager has issued it.
pub async fn request(
    client: &Client,
    ensemble: &Ensemble,
    issuer: &IssuerRef,
    hosts: &[String],
) -> Result<SecretRef, Error> {
    let (names, name) = (&ensemble.names, ensemble.names.issued_tls_secret());
    // Check the Secret first, because cert-manager would overwrite an unrelated Secret of this name.
    let found = secrets::read(client, &names.namespace, &name).await?;
    if found.is_some_and(|found| found.annotations().get(CERTIFICATE_ANNOTATION) != Some(&name)) {
        return Err(Error::NameTaken { object: format!("Secret {name}"), ensemble: names.name.clone() });
    }
    let (ip_addresses, dns_names) = hosts.iter().cloned().partition(|host| host.parse::<IpAddr>().is_ok());
    // cert-manager refuses some annotations in this template.
    let labels = ensemble.spec.inherited_metadata.clone().unwrap_or_default().untracked().labels;
    let spec = CertificateSpec {
        secret_name: name.clone(),
        secret_template: (!labels.is_empty()).then(|| ExtraMetadata { labels, ..ExtraMetadata::default() }),
        issuer_ref: issuer.clone(),
        common_name: names.client_service(),
        dns_names,
        ip_addresses,
        usages: ["digital signature", "key encipherment", "server auth"].map(str::to_owned).into(),
    };
    let wanted = Certificate { metadata: ensemble.metadata(name.clone()), spec, status: None };
    let problem = match apply(client, ensemble, &wanted).await {
        Ok(certificate) if is_ready(&certificate) => return Ok(SecretRef { name }),
        Ok(_) => format!("cert-manager has not issued it yet. See `kubectl describe certificate {name}`"),
        Err(error) => format!("{}. Check that cert-manager is installed", error.chain()),
    };
    Err(Error::Source { secret: name, field: "tls.client.certManager", problem })
}

fn is_ready(certificate: &Certificate) -> bool {
    let mut conditions = certificate.status.iter().flat_map(|status| &status.conditions);
    conditions.any(|it| {
        it.type_ == "Ready"
            && it.status == "True"
            && it.observed_generation == certificate.metadata.generation
    })
}
