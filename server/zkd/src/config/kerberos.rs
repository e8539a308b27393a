//! The settings of Kerberos. They have no effect without a keytab, which a JAAS file may name too.

use std::path::PathBuf;

use super::ConfigError;
use super::settings::{Setting, Settings};

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Kerberos {
    pub keytab: Option<PathBuf>,
    pub krb5_conf: Option<PathBuf>,
    /// `security.auth_to_local`.
    pub rules: Option<String>,
    pub removes_host: bool,
    pub removes_realm: bool,
}

impl Kerberos {
    pub(super) fn take(settings: &mut Settings) -> Result<Self, ConfigError> {
        let keytab = settings.take_as("zke.keytab", Setting::path)?;
        let mut text = |key| settings.take(key).map(|setting| setting.value);
        Ok(Self {
            keytab,
            krb5_conf: text("java.security.krb5.conf").map(PathBuf::from),
            rules: text("security.auth_to_local"),
            // ZooKeeper accepts only this spelling, and the identities in existing ACLs depend on it.
            removes_host: text("kerberos.removeHostFromPrincipal").as_deref() == Some("true"),
            removes_realm: text("kerberos.removeRealmFromPrincipal").as_deref() == Some("true"),
        })
    }
}
