//! The users of an ensemble, and the authentication of clients.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{SecretRef, TlsMode};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
pub struct Auth {
    /// Secret with the super user, whom no ACL restricts: `username` and `password`, or `digest` with ZooKeeper's user:DIGEST.
    /// It may be the Secret of a ZkUser.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub super_digest_secret_ref: Option<SecretRef>,

    /// Secret in which each key is a user, and its value is the password. They authenticate by SASL or digest, and have the
    /// identity sasl:USER in both cases.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub users_secret_ref: Option<SecretRef>,

    /// Read the passwords from one key of usersSecretRef, as in the Secret of Bitnami's chart. Other keys are ignored.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub users_in_key: Option<UsersInKey>,

    /// Accept service account tokens with the audience zkensemble://NAMESPACE/NAME of this ensemble: `addauth k8s TOKEN`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub service_accounts: Option<ServiceAccounts>,

    #[serde(skip_serializing_if = "Option::is_none")]
    pub kerberos: Option<Kerberos>,

    /// Disconnect clients that send a request without a user's password, a certificate, a token or a ticket. A change restarts the members.
    pub require_authentication: bool,

    /// Refuse TLS connections without a client certificate. Plain text is refused only with tls.client.mode Required. A change
    /// restarts the members.
    pub require_client_cert: bool,

    /// Check the ACLs of znodes. If false, every client has the rights of the super user. A change restarts the members.
    pub enforce_acl: bool,
}

impl Default for Auth {
    fn default() -> Self {
        Self {
            super_digest_secret_ref: None,
            users_secret_ref: None,
            users_in_key: None,
            service_accounts: None,
            kerberos: None,
            require_authentication: false,
            require_client_cert: false,
            enforce_acl: true,
        }
    }
}

/// Accept Kerberos tickets. Members then run the image with the tag VERSION-kerberos, unless image.tag or image.digest is
/// set. A change restarts the members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Kerberos {
    /// Secret with the key `keytab`. Its content changes without a restart.
    pub keytab_secret_ref: SecretRef,
    /// Rules that give the short name of a principal, as in ZooKeeper's auth_to_local. When absent, the rule is DEFAULT.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256), inner(length(max = 1_024), pattern("^(DEFAULT|RULE:[ -~]+)$")))]
    pub auth_to_local: Vec<String>,
    /// Leave /HOST out of identities.
    #[serde(default)]
    pub remove_host_from_principal: bool,
    /// Leave @REALM out of identities.
    #[serde(default)]
    pub remove_realm_from_principal: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UsersInKey {
    /// The key. Several passwords are separated by commas, semicolons or spaces.
    #[schemars(length(min = 1, max = 253))]
    pub key: String,
    /// The users, in the order of their passwords.
    #[schemars(length(min = 1), inner(length(max = 253), pattern("^[-._a-zA-Z0-9]+$")))]
    pub names: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ServiceAccounts {
    /// Namespaces whose service accounts are accepted, or "*" for all. Defaults to the namespace of the ensemble.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256), inner(length(max = 63), pattern("^([*]|[a-z0-9]([-a-z0-9]*[a-z0-9])?)$")))]
    pub namespaces: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AccessStatus {
    /// Revision of the users, passwords and certificates. It changes whenever one of them changes.
    pub revision: String,
    /// Members that serve clients and do not use this revision yet.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub waiting_for: Vec<String>,
    /// Expiry time of the certificate that members present to clients.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server_not_after: Option<Time>,
    /// The last value of tls.client.mode with which all members have run. The Secrets of ZkUsers follow it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls_mode: Option<TlsMode>,
}
