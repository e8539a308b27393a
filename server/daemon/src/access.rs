//! The data that identifies clients: TLS certificates, SASL users, super digests. It is read from files that may
//! change.
//!
//! The files are read again at regular intervals. Later authentications use the new files, and the connections of
//! [revoked](zke_front::auth::revocation) users are closed. An unusable file keeps its previous content, and does not
//! block changes of the other files with users.

pub mod jaas;
pub mod kerberos;
mod users_file;

use std::collections::HashSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use tokio::time::sleep;
use zke_admin::users::{SuperUser, UsersFile, passwords_in_list};
use zke_front::auth::config::{Accounts, AuthConfig, SharedCredentials, Users};
use zke_front::auth::kerberos::Acceptor;
use zke_front::auth::secret::Secret;
use zke_front::auth::token::Tokens;
use zke_net::certificate::UserCertificates;
use zke_net::file_name::shown;

use self::jaas::JaasError;
use crate::config::{NOT_A_DIGEST, Sasl, Security, is_digest};
use crate::files::followed_files::FollowedFiles;
use crate::files::text_file::{self, NotUtf8};
use crate::tls::{ClientTls, TlsError};

/// Interval between reads of the files. Kubernetes itself needs up to a minute to show a changed Secret.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

pub struct Access {
    security: Security,
    pub tls: Option<ClientTls>,
    pub known: Arc<SharedCredentials>,
    sources: Mutex<Sources>,
}

/// An error in the files with certificates or users. The server then does not start, or keeps its previous users.
#[derive(Debug, thiserror::Error)]
pub enum AccessError {
    #[error("cannot read {}", shown(path))]
    Read { path: PathBuf, source: io::Error },
    #[error("cannot read users from {}", path.display())]
    Jaas { path: PathBuf, source: JaasError },
    #[error("cannot read the super user from {}: write user:DIGEST into it, where DIGEST is the digest of \
         user:password in base64", path.display())]
    SuperDigest { path: PathBuf },
    #[error("no client can authenticate: {} has no section {section} with users", path.display())]
    NoUsers { path: PathBuf, section: String },
    /// The file with the users is malformed. The parser's message is omitted, because it may quote a password.
    #[error("cannot read users from {}: line {line} {problem}", path.display())]
    UsersFile { path: PathBuf, line: usize, problem: &'static str },
    #[error(
        "cannot read users from {}: the field {field:?} is unknown: write listed, removed or superUser, or remove it",
        path.display()
    )]
    UnknownField { path: PathBuf, field: String },
    #[error("cannot read the passwords of zke.userNames: {} {problem}", path.display())]
    PasswordList { path: PathBuf, problem: String },
    #[error("{}: {NOT_A_DIGEST}", path.display())]
    NotADigest { path: PathBuf },
    #[error("cannot use Kerberos with the keytab {}: {problem}", shown(keytab))]
    Kerberos { keytab: PathBuf, problem: String },
    #[error(transparent)]
    Tls(#[from] TlsError),
}

impl Access {
    /// Reads the files with certificates, users and super digests.
    ///
    /// # Errors
    /// [`AccessError`], which names the file.
    pub fn load(security: &Security) -> Result<Self, AccessError> {
        let sources = Sources::load(security)?;
        Self::of(security, Sources { kerberos: kerberos::acceptor(security)?, ..sources })
    }

    /// Reads the same files as [`Access::load`], in a process that lacks the [variables](kerberos::environment) for Kerberos.
    pub fn check(security: &Security) -> Result<(), AccessError> {
        Self::of(security, Sources::load(security)?)?;
        kerberos::check(security)
    }

    fn of(security: &Security, sources: Sources) -> Result<Self, AccessError> {
        let tls = security.tls.as_ref().map(|tls| ClientTls::load(tls, sources.user_certificates()));
        Ok(Self {
            security: security.clone(),
            tls: tls.transpose()?,
            known: Arc::new(SharedCredentials::new(Arc::new(sources.known(security, &HashSet::new())))),
            sources: Mutex::new(sources),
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
        let mut sources = self.sources.lock();
        let is_changed = sources.reload();
        if let Some(tls) = &self.tls {
            tls.reload(sources.user_certificates());
        }
        if is_changed {
            let known = sources.known(&self.security, &self.known.read().last_jaas_users);
            *self.known.write() = Arc::new(known);
        }
    }
}

/// The configured files with users.
struct Sources {
    users: Option<Source<UsersFile>>,
    jaas: Option<Source<Option<Users>>>,
    /// The content is `None` while the file is empty.
    super_digest: Option<Source<Option<Secret>>>,
    kerberos: Option<Arc<dyn Acceptor>>,
}

impl Sources {
    fn load(security: &Security) -> Result<Self, AccessError> {
        let algorithm = security.digest_algorithm;
        let users = security.users_file.as_deref().map(|path| {
            let names = security.user_names.clone();
            Source::load("users", path, read_utf8, move |path, text, previous| {
                if !names.is_empty() {
                    let listed = passwords_in_list(&names, text)
                        .map_err(|problem| AccessError::PasswordList { path: path.to_owned(), problem })?;
                    return Ok(UsersFile { listed, ..UsersFile::default() });
                }
                let is_valid = |file: &UsersFile| match &file.super_user {
                    Some(SuperUser::Digest { digest, .. }) => algorithm.is_output(digest),
                    _ => true,
                };
                let file = users_file::parse(path, text)?;
                // The operator's file also carries revocations, which must not wait.
                let keeps_previous = previous.is_some_and(is_valid) && !users_file::is_from_operator(&file);
                report_digest(path, is_valid(&file), keeps_previous).map(|()| file)
            })
        });
        let jaas = security.sasl.clone().map(|Sasl { jaas: path, section }| {
            let is_required = security.required_schemes == ["sasl"];
            Source::load("SASL users", &path, read_jaas, move |path, text, _| {
                match jaas::users(text, &section) {
                    Ok(None) if is_required => {
                        Err(AccessError::NoUsers { path: path.to_owned(), section: section.clone() })
                    }
                    users => users.map_err(|source| AccessError::Jaas { path: path.to_owned(), source }),
                }
            })
        });
        let super_digest = security.super_digest_file.as_deref().map(|path| {
            Source::load("super digests", path, read_utf8, move |path, text, previous| {
                let is_valid = |digest: &Secret| algorithm.is_super_digest(digest.reveal());
                let Some(digest) = parse_digest(path, text)? else { return Ok(None) };
                let keeps_previous = previous.and_then(Option::as_ref).is_some_and(is_valid);
                report_digest(path, is_valid(&digest), keeps_previous).map(|()| Some(digest))
            })
        });
        Ok(Self {
            users: users.transpose()?,
            jaas: jaas.transpose()?,
            super_digest: super_digest.transpose()?,
            kerberos: None,
        })
    }

    /// Reads all files again. Returns whether one of them has new, usable content.
    fn reload(&mut self) -> bool {
        let changed = [
            self.users.as_mut().is_some_and(Source::reload),
            self.jaas.as_mut().is_some_and(Source::reload),
            self.super_digest.as_mut().is_some_and(Source::reload),
        ];
        changed.contains(&true)
    }

    fn known(&self, security: &Security, last_jaas_users: &HashSet<String>) -> AuthConfig {
        let jaas_users = self.jaas.as_ref().and_then(|source| source.content.as_ref());
        let from_file = self.super_digest.as_ref().and_then(|source| source.content.as_ref());
        let known = AuthConfig {
            digest: security.digest,
            digest_algorithm: security.digest_algorithm,
            ensembles: security.ensembles.clone(),
            has_key_scheme: security.has_key_scheme,
            super_digests: security.super_digest.iter().chain(from_file).cloned().collect(),
            x509_super_user: security.x509_super_user.clone(),
            sasl_users: jaas_users.cloned().or(self.kerberos.as_ref().map(|_| Users::new())),
            kerberos: self.kerberos.clone(),
            last_jaas_users: jaas_users
                .map_or_else(|| last_jaas_users.clone(), |users| users.keys().cloned().collect()),
            certificates: self.user_certificates(),
            skips_acl: security.skips_acl,
            accounts: None,
            tokens: None,
        };
        self.users.iter().map(|source| &source.content).fold(known, with_accounts)
    }

    fn user_certificates(&self) -> Option<UserCertificates> {
        self.users.as_ref()?.content.certificates.clone()
    }
}

type Read = fn(&Path) -> Result<String, AccessError>;
/// Parses a text. Gets the previous content at a reload.
type Parse<T> = Box<dyn Fn(&Path, &str, Option<&T>) -> Result<T, AccessError> + Send>;

/// A file, and its last usable content.
struct Source<T> {
    path: PathBuf,
    read: Read,
    parse: Parse<T>,
    file: FollowedFiles<String>,
    content: T,
}

impl<T> Source<T> {
    fn load(
        name: &'static str,
        path: &Path,
        read: Read,
        parse: impl Fn(&Path, &str, Option<&T>) -> Result<T, AccessError> + Send + 'static,
    ) -> Result<Self, AccessError> {
        let text = read(path)?;
        let content = parse(path, &text, None)?;
        Ok(Self {
            path: path.to_owned(),
            read,
            parse: Box::new(parse),
            file: FollowedFiles::new(name, text),
            content,
        })
    }

    /// Reads the file again. Returns whether it has new, usable content.
    fn reload(&mut self) -> bool {
        let mut is_changed = false;
        let read_text = || (self.read)(&self.path);
        self.file.reload(read_text, |text| {
            self.content = (self.parse)(&self.path, text, Some(&self.content))?;
            is_changed = true;
            Ok(())
        });
        is_changed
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

/// Reports a super digest that no password matches. It is an error only if the previous content is better.
fn report_digest(path: &Path, is_valid: bool, keeps_previous: bool) -> Result<(), AccessError> {
    let error = AccessError::NotADigest { path: path.to_owned() };
    match (is_valid, keeps_previous) {
        (true, _) => {}
        (false, true) => return Err(error),
        (false, false) => tracing::warn!("{error}"),
    }
    Ok(())
}

fn parse_digest(path: &Path, text: &str) -> Result<Option<Secret>, AccessError> {
    let digest = text.trim();
    if digest.is_empty() {
        return Ok(None);
    }
    if !is_digest(digest) || digest.contains(char::is_whitespace) {
        return Err(AccessError::SuperDigest { path: path.to_owned() });
    }
    Ok(Some(Secret::new(digest)))
}

fn read_jaas(path: &Path) -> Result<String, AccessError> {
    text_file::read(path, NotUtf8::Replace)
        .map_err(|source| AccessError::Read { path: path.to_owned(), source })
}

fn read_utf8(path: &Path) -> Result<String, AccessError> {
    text_file::read(path, NotUtf8::Refuse)
        .map_err(|source| AccessError::Read { path: path.to_owned(), source })
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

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

        // An unusable file does not block a change of the other one.
        fs::write(&jaas, "Server { half").unwrap();
        fs::write(&digest, "super:three=").unwrap();
        access.reload();
        assert_eq!(users(&access), ["bo"]);
        assert_eq!(supers(&access), ["root:zero=", "super:three="]);
        fs::write(&jaas, JAAS).unwrap();
        fs::remove_file(&digest).unwrap();
        access.reload();
        assert_eq!(users(&access), ["al"]);
        assert_eq!(supers(&access), ["root:zero=", "super:three="]);
        fs::write(&digest, "no digest").unwrap();
        assert!(Access::load(&security).is_err());
    }

    #[test]
    fn a_mistyped_field_or_a_password_instead_of_a_digest_does_not_replace_the_previous_content() {
        const DIGEST: &str = "smGaoVKd/cQkjm7b88GyorAUz20=";
        let dir = tempfile::tempdir().unwrap();
        let (list, digest) = (dir.path().join("users.json"), dir.path().join("digest"));
        let with = |field: &str, user: &str, digest: &str| {
            format!(
                r#"{{"{field}": {{"{user}": "a"}}, "superUser": {{"name": "root", "digest": "{digest}"}}}}"#
            )
        };
        fs::write(&list, with("listed", "ann", DIGEST)).unwrap();
        fs::write(&digest, format!("super:{DIGEST}")).unwrap();
        let (users_file, super_digest_file) = (Some(list.clone()), Some(digest.clone()));
        let security = Security { users_file, super_digest_file, ..Security::default() };
        let access = Access::load(&security).unwrap();
        let before = (users(&access), supers(&access));
        fs::write(&digest, "super:password").unwrap();
        for (text, starts) in
            [(with("Listed", "ben", DIGEST), false), (with("listed", "ben", "password"), true)]
        {
            fs::write(&list, text).unwrap();
            access.reload();
            assert_eq!((users(&access), supers(&access)), before);
            assert_eq!(Access::load(&security).is_ok(), starts);
        }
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

    #[test]
    fn the_fault_of_a_list_of_users_is_named_without_its_passwords() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let message = |path: &Path| {
            let security = Security { users_file: Some(path.to_owned()), ..Security::default() };
            zke_net::causes::chain(&Access::load(&security).err().unwrap())
        };
        for (content, cause) in [
            (&b"{\r\"listed\": \"sesame\"}"[..], "line 2 has a field"),
            (b"{\"listed\": {\"al\": sesame}}", "not valid JSON"),
            (b"{\"listed\": {\"al\": \"sesame", "not complete"),
            (b"{\"listed\": {\"al\": \"sesame\xe9\"}}", "Latin-1"),
            (b"\xff\xfe{\0}\0", "UTF-16"),
        ] {
            fs::write(&file, content).unwrap();
            let message = message(file.path());
            assert!(message.contains(cause) && !message.contains("sesame"), "{message}");
        }
        assert!(!message(Path::new(r#"{"listed": {"al": "sesame"}}"#)).contains("sesame"));
    }
}
