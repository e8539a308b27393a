//! The certificates with which members and the operator identify themselves to each other.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::ClientTls;
use crate::schema::name;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Tls {
    /// TLS between members, and from the operator to members. It is always enabled.
    #[serde(default)]
    pub internal: InternalTls,
    /// TLS between clients and members. It is disabled when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client: Option<ClientTls>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct InternalTls {
    /// Secret in the same namespace with the CA that signs the members' certificates, in `tls.crt` and `tls.key`: for
    /// example that of a cert-manager Certificate with `isCA: true`. Anyone who has this key can act as a member. When
    /// absent, the operator creates a CA for this ensemble, and replaces it before it expires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_secret_ref: Option<SecretRef>,
}

/// A Secret in the same namespace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct SecretRef {
    /// Name of the Secret.
    #[schemars(schema_with = "name::of_secret")]
    pub name: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TlsStatus {
    /// State of the certificates that members use between each other.
    pub internal: InternalTlsStatus,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct InternalTlsStatus {
    /// Current phase of the CA replacement.
    pub phase: CaPhase,
    /// Members that do not use the certificates of this phase yet. The next phase begins when all members use them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub waiting_for: Vec<String>,
    /// Expiry time of the CA that signs new certificates.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_not_after: Option<Time>,
    /// Earliest expiry time of the members' certificates. They are renewed after two thirds of their lifetime.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub members_not_after: Option<Time>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum CaPhase {
    /// There is one CA.
    Settled,
    /// Members begin to trust the new CA, besides the old one.
    TrustingBoth,
    /// Members get certificates of the new CA.
    IssuingNew,
    /// Members stop trusting the old CA.
    ForgettingOld,
}
