//! The settings of Kerberos. They have no effect without a keytab, which a JAAS file may name too.

#[cfg(feature = "kerberos")]
pub mod names;

use std::path::PathBuf;

use crate::ConfigError;
use crate::settings::Settings;

pub const WRONG_BUILD: &str = concat!(
    "this build has no Kerberos: use the image with the tag ",
    env!("CARGO_PKG_VERSION"),
    "-kerberos, or build zkd with --features kerberos"
);

/// Checks `security.auth_to_local`.
pub(crate) type RuleCheck = fn(&Kerberos) -> Result<(), String>;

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
    pub(crate) fn take(settings: &mut Settings) -> Result<Self, ConfigError> {
        let check = settings.kerberos;
        let keytab = settings.take_as("zke.keytab", |setting| {
            if check.is_some() { setting.path() } else { Err(setting.refused(WRONG_BUILD)) }
        })?;
        let rules = settings.take_as("security.auth_to_local", |setting| {
            let rules = Self { rules: Some(setting.value.clone()), ..Self::default() };
            check.map_or(Ok(()), |check| check(&rules)).map_err(|problem| setting.refused(problem))?;
            Ok(setting.value.clone())
        })?;
        let mut text = |key| settings.take(key).map(|setting| setting.value);
        Ok(Self {
            keytab,
            krb5_conf: text("java.security.krb5.conf").map(PathBuf::from),
            rules,
            // ZooKeeper accepts only this spelling, and the identities in existing ACLs depend on it.
            removes_host: text("kerberos.removeHostFromPrincipal").as_deref() == Some("true"),
            removes_realm: text("kerberos.removeRealmFromPrincipal").as_deref() == Some("true"),
        })
    }
}
