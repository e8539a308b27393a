//! Sets up Kerberos at the start of the process. The library opens the keytab for each login, so new keys need no restart.

#[cfg(feature = "kerberos")]
mod gssapi;

use std::path::PathBuf;
use std::sync::Arc;

use zke_front::auth::kerberos::Acceptor;

use super::{AccessError, jaas, read_jaas};
use crate::config::Security;

/// Returns the environment variables that this process needs. They are the only way to name files to the library.
///
/// # Errors
/// [`AccessError`] if the JAAS file is unusable.
pub fn environment(security: &Security) -> Result<Vec<(&'static str, PathBuf)>, AccessError> {
    let Some(keytab) = keytab(security)? else { return Ok(Vec::new()) };
    let krb5_conf = security.kerberos.krb5_conf.clone().map(|path| ("KRB5_CONFIG", path));
    Ok(krb5_conf.into_iter().chain([("KRB5_KTNAME", keytab)]).collect())
}

/// Returns `None` if Kerberos is not configured.
pub(super) fn acceptor(security: &Security) -> Result<Option<Arc<dyn Acceptor>>, AccessError> {
    let Some(keytab) = keytab(security)? else { return Ok(None) };
    #[cfg(feature = "kerberos")]
    let acceptor = gssapi::acceptor(&security.kerberos);
    #[cfg(not(feature = "kerberos"))]
    let acceptor = Err(crate::config::kerberos::WRONG_BUILD.to_owned());
    acceptor.map(Some).map_err(|problem| AccessError::Kerberos { keytab, problem })
}

/// Checks that this build has Kerberos if it is configured, and that its files can be opened.
pub(super) fn check(security: &Security) -> Result<(), AccessError> {
    if !cfg!(feature = "kerberos") {
        return acceptor(security).map(drop);
    }
    environment(security)?.into_iter().try_for_each(|(_, path)| {
        std::fs::File::open(&path).map(drop).map_err(|source| AccessError::Read { path, source })
    })
}

fn keytab(security: &Security) -> Result<Option<PathBuf>, AccessError> {
    match (&security.kerberos.keytab, &security.sasl) {
        (None, Some(sasl)) => jaas::keytab(&read_jaas(&sasl.jaas)?, &sasl.section)
            .map_err(|source| AccessError::Jaas { path: sasl.jaas.clone(), source }),
        (keytab, _) => Ok(keytab.clone()),
    }
}

#[cfg(all(test, not(feature = "kerberos")))]
mod tests {
    use super::*;

    #[test]
    fn the_default_build_names_the_one_with_kerberos() {
        let mut security = Security::default();
        assert!(acceptor(&security).unwrap().is_none());
        security.kerberos.keytab = Some("/k".into());
        assert!(acceptor(&security).unwrap_err().to_string().contains("--features kerberos"));
    }
}
