//! The data that identifies clients: TLS certificates, SASL users, super digests. It is read from files that may
//! change.
//!
//! The files are read again at regular intervals. Connections keep their identities; later authentications use the new
//! files.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use parking_lot::RwLock;
use rustls_pki_types::CertificateDer;
use tokio::time::sleep;
use zke_admin::users::{SuperUser, UserCertificates, UsersFile};
use zke_front::auth_config::{Accounts, AuthConfig, SharedCredentials, Users};
use zke_front::secret::Secret;
use zke_front::token::Tokens;

use crate::config::{Security, is_digest};
use crate::followed_files::FollowedFiles;
use crate::jaas::{self, JaasError};
use crate::tls::{ClientTls, TlsError};

/// Interval between reads of the files. Kubernetes itself needs up to a minute to show a changed Secret.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

pub struct Access {
    security: Security,
    pub tls: Option<ClientTls>,
    pub known: Arc<SharedCredentials>,
    user_certificates: RwLock<Option<UserCertificates>>,
    files: FollowedFiles<Contents>,
}

/// An error in the files with certificates or users. The server then does not start, or keeps its previous users.
#[derive(Debug, thiserror::Error)]
pub enum AccessError {
    #[error("cannot read {}", path.display())]
    Read { path: PathBuf, source: io::Error },
    #[error("cannot read users from {}: {source}", path.display())]
    Jaas { path: PathBuf, source: JaasError },
    #[error("cannot read the super user from {}: write user:DIGEST into it, where DIGEST is the digest of \
         user:password in base64", path.display())]
    SuperDigest { path: PathBuf },
    #[error("no client can authenticate: {} has no section {section} with users", path.display())]
    NoUsers { path: PathBuf, section: String },
    /// The file with the users is malformed. The parser's message is omitted, because it may quote a password.
    #[error("cannot read users from {}: line {line} has an invalid format", path.display())]
    UsersFile { path: PathBuf, line: usize },
    #[error(transparent)]
    Tls(#[from] TlsError),
}

impl Access {
    /// Reads the files with certificates, users and super digests.
    ///
    /// # Errors
    /// [`AccessError`], which names the file.
    pub fn load(security: &Security) -> Result<Self, AccessError> {
        let contents = Contents::read(security)?;
        let known = contents.known(security)?;
        Ok(Self {
            security: security.clone(),
            tls: security.tls.as_ref().map(ClientTls::load).transpose()?,
            known: Arc::new(SharedCredentials::new(Arc::new(known))),
            user_certificates: RwLock::new(contents.user_certificates()),
            files: FollowedFiles::new("users and super digests", contents),
        })
    }

    /// Reloads the files periodically, for as long as it is polled.
    pub async fn follow_files(self: &Arc<Self>) {
        loop {
            sleep(CHECK_INTERVAL).await;
            let access = Arc::clone(self);
            // A mounted file may be slow. If it hangs, only this loop stops.
            if let Err(error) = tokio::task::spawn_blocking(move || access.reload()).await {
                tracing::error!(%error, "cannot reload certificates and users: trying again later");
            }
        }
    }

    /// Reloads the certificates, users and super digests.
    pub fn reload(&self) {
        // The revision of the users also covers the certificates. So the order is: read the users, reload the
        // certificates, apply the users.
        let contents = Contents::read(&self.security);
        if let Some(tls) = &self.tls {
            tls.reload();
        }
        let read = || contents;
        self.files.reload(read, |contents| {
            let known = contents.known(&self.security)?;
            *self.user_certificates.write() = contents.user_certificates();
            *self.known.write() = Arc::new(known);
            Ok(())
        });
    }

    /// Whether a client's verified chain belongs to a ZkUser that was deleted or has a different key now.
    pub fn is_revoked(&self, chain: &[CertificateDer<'_>]) -> bool {
        let users = self.user_certificates.read();
        users.as_ref().zip(chain.first()).is_some_and(|(users, leaf)| users.is_revoked(leaf))
    }
}

#[derive(PartialEq)]
struct Contents {
    users: Option<UsersFile>,
    jaas: Option<String>,
    super_digest: Option<String>,
}

impl Contents {
    fn read(security: &Security) -> Result<Self, AccessError> {
        Ok(Self {
            users: security.users_file.as_deref().map(read_users).transpose()?,
            jaas: security.sasl.as_ref().map(|sasl| read(&sasl.jaas)).transpose()?,
            super_digest: security.super_digest_file.as_deref().map(read).transpose()?,
        })
    }

    fn known(&self, security: &Security) -> Result<AuthConfig, AccessError> {
        let mut super_digests = Vec::from_iter(security.super_digest.clone());
        if let Some((path, text)) = security.super_digest_file.as_ref().zip(self.super_digest.as_ref()) {
            let digest = text.trim();
            if !is_digest(digest) || digest.contains(char::is_whitespace) {
                return Err(AccessError::SuperDigest { path: path.clone() });
            }
            super_digests.push(Secret::new(digest));
        }
        let known = AuthConfig {
            digest: security.digest,
            digest_algorithm: security.digest_algorithm,
            ensembles: security.ensembles.clone(),
            has_key_scheme: security.has_key_scheme,
            super_digests,
            x509_super_user: security.x509_super_user.clone(),
            sasl_users: self.sasl_users(security)?,
            skips_acl: security.skips_acl,
            accounts: None,
            tokens: None,
        };
        Ok(self.users.iter().fold(known, with_accounts))
    }

    fn user_certificates(&self) -> Option<UserCertificates> {
        self.users.as_ref()?.certificates.clone()
    }

    fn sasl_users(&self, security: &Security) -> Result<Option<Users>, AccessError> {
        let Some((sasl, text)) = security.sasl.as_ref().zip(self.jaas.as_ref()) else { return Ok(None) };
        let (path, section) = (sasl.jaas.clone(), sasl.section.clone());
        let users =
            jaas::users(text, &section).map_err(|source| AccessError::Jaas { path: path.clone(), source })?;
        match users {
            None if security.required_schemes == ["sasl"] => Err(AccessError::NoUsers { path, section }),
            users => Ok(users),
        }
    }
}

fn with_accounts(mut known: AuthConfig, file: &UsersFile) -> AuthConfig {
    for (user, password) in file.passwords() {
        known.sasl_users.get_or_insert_default().insert(user, Secret::new(password));
    }
    if let Some(SuperUser::Digest { name, digest }) = &file.super_user {
        known.super_digests.push(Secret::new(format!("{name}:{digest}")));
    }
    let super_user = file.super_user.as_ref().map(|user| user.name().to_owned());
    let tokens =
        file.tokens.clone().map(|it| Tokens::new(it.audience, it.namespaces, &it.jwks, SystemTime::now));
    let removed = file.removed.iter().cloned().collect();
    AuthConfig {
        accounts: Some(Accounts { revision: file.revision.clone(), super_user, removed }),
        tokens,
        ..known
    }
}

fn read_users(path: &Path) -> Result<UsersFile, AccessError> {
    serde_json::from_str(&read(path)?)
        .map_err(|error| AccessError::UsersFile { path: path.to_owned(), line: error.line() })
}

fn read(path: &Path) -> Result<String, AccessError> {
    std::fs::read_to_string(path).map_err(|source| AccessError::Read { path: path.to_owned(), source })
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::config::Sasl;

    const JAAS: &str = "Server { a.DigestLoginModule required user_al=\"pass\"; };";

    fn users(access: &Access) -> Vec<String> {
        access.known.read().sasl_users.iter().flat_map(|users| users.keys().cloned()).collect()
    }

    fn supers(access: &Access) -> Vec<String> {
        access.known.read().super_digests.iter().map(|digest| digest.reveal().to_owned()).collect()
    }

    #[test]
    fn a_reload_reads_the_files_again_and_keeps_the_old_values_of_an_unusable_file() {
        let dir = tempfile::tempdir().unwrap();
        let (jaas, digest) = (dir.path().join("jaas.conf"), dir.path().join("digest"));
        fs::write(&jaas, JAAS).unwrap();
        fs::write(&digest, "super:one=\n").unwrap();
        let sasl = Sasl { jaas: jaas.clone(), section: "Server".to_owned() };
        let security = Security {
            sasl: Some(sasl),
            super_digest: Some(Secret::new("root:zero=")),
            super_digest_file: Some(digest.clone()),
            ..Security::default()
        };
        let access = Access::load(&security).unwrap();
        assert_eq!(
            (users(&access), supers(&access)),
            (vec!["al".into()], vec!["root:zero=".into(), "super:one=".into()])
        );

        fs::write(&jaas, JAAS.replace("al", "bo")).unwrap();
        fs::write(&digest, "super:two=").unwrap();
        access.reload();
        assert_eq!(
            (users(&access), supers(&access)),
            (vec!["bo".into()], vec!["root:zero=".into(), "super:two=".into()])
        );

        fs::write(&jaas, "Server { half").unwrap();
        access.reload();
        assert_eq!(users(&access), ["bo"]);
        fs::remove_file(&digest).unwrap();
        access.reload();
        assert_eq!(supers(&access).len(), 2);
        fs::write(&digest, "no digest").unwrap();
        assert!(Access::load(&security).is_err());
    }

    #[test]
    fn a_server_that_requires_sasl_but_has_no_users_does_not_start() {
        let dir = tempfile::tempdir().unwrap();
        let jaas = dir.path().join("jaas.conf");
        fs::write(&jaas, "").unwrap();
        let sasl = Sasl { jaas, section: "Server".to_owned() };
        let mut security = Security { sasl: Some(sasl), ..Security::default() };
        // As in ZooKeeper, SASL is off if the file lacks the section.
        assert!(Access::load(&security).unwrap().known.read().sasl_users.is_none());
        security.required_schemes = vec!["sasl".to_owned()];
        assert!(matches!(Access::load(&security), Err(AccessError::NoUsers { .. })));
    }
}
