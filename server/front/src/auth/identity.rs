//! The identities of a connection, against which access control lists are checked.
//!
//! A connection begins with the address of its client and, with TLS, the subject of its certificate. `auth` and `sasl`
//! requests add further identities. They belong to the connection, not to the session: clients present them again after
//! a reconnect. `world:anyone` is implied and never listed. Passwords are hashed here and not passed on. Comparisons
//! with secrets take constant time.

use std::net::IpAddr;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use subtle::{Choice, ConstantTimeEq as _};
use zke_tree::State;
use zke_tree::{AccessList, IndexedIdentities};
use zke_wire::Id;

use crate::auth::config::{AuthConfig, Switch};
use crate::auth::digest_algorithm::DigestAlgorithm;
use crate::auth::revocation::{Grant, owner};
use crate::auth::token::{TokenError, Tokens};

/// Maximum number of identities of one connection. Every member stores the identities of each session that writes. Real
/// clients have one or two.
const MAX_IDENTITIES: usize = 64;
/// Maximum total size of the identities of a connection. Otherwise a client that authenticates with names as long as a
/// message could create log entries that are too long to be sent to any member. The longest real identities, subjects
/// of certificates, have some hundred bytes.
const MAX_IDENTITY_BYTES: usize = 32 << 10;

/// The identities of one connection. Clones share them, because each write needs one.
#[derive(Debug, Clone)]
pub struct Identities {
    ids: IndexedIdentities,
    /// At most two for each identity.
    grants: Option<Arc<Vec<Grant>>>,
    /// Whether a login has proved the super user. With `skipACL`, every client has the identity `super`.
    is_super_user: bool,
}

/// Why credentials are refused. The answer is AuthFailed, or none for `OtherEnsemble` and `SchemeTooNew`. Then the
/// connection is closed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AuthError {
    /// The scheme is unknown. The message omits its name, because a client that swaps the two fields sends its password
    /// as the scheme.
    #[error("cannot authenticate by an unknown scheme: use digest, ip or, with a certificate, x509")]
    UnknownScheme,
    #[error("cannot authenticate by digest: DigestAuthenticationProvider.enabled=false disables this scheme")]
    DigestOff,
    #[error("cannot authenticate by x509: the client has sent no certificate")]
    NoCertificate,
    #[error("the client's ensemble name is not in ensembleAuthName")]
    OtherEnsemble,
    #[error(
        "cannot authenticate by this scheme yet: upgrade all members, and wait until the upgrade is finalized"
    )]
    SchemeTooNew,
    #[error("cannot authenticate by key: the credentials are not a multiple of the number in the node /key")]
    WrongKey,
    #[error("cannot authenticate by digest: the password is wrong, or the user was removed")]
    WrongPassword,
    #[error("cannot authenticate by k8s: {0}")]
    Token(TokenError),
    #[error(
        "cannot add another identity: a connection has at most {MAX_IDENTITIES} identities, with \
         {MAX_IDENTITY_BYTES} bytes in total"
    )]
    TooMany,
}

impl Identities {
    /// Returns the identities of a connection from `address` that has not authenticated yet.
    pub fn of(address: IpAddr) -> Self {
        Self {
            ids: IndexedIdentities::new([Id::new("ip", address.to_string())]),
            grants: None,
            is_super_user: false,
        }
    }

    pub fn as_slice(&self) -> &[Id] {
        self.ids.as_slice()
    }

    /// Whether the connection receives the events of a node with this list.
    pub fn may_read(&self, acl: &AccessList) -> bool {
        self.ids.may_read(acl)
    }

    /// Whether any identity has one of these schemes.
    pub fn has_any(&self, schemes: &[String]) -> bool {
        self.as_slice().iter().any(|id| schemes.contains(&id.scheme))
    }

    /// Whether a list of users has confirmed one of the logins. Anybody can invent a login for the scheme `digest`.
    pub fn is_verified(&self) -> bool {
        self.grants.is_some()
    }

    /// Returns the first identity that needs a certificate, a token or a known password.
    pub(crate) fn verified_user(&self) -> Option<&Id> {
        let first =
            |schemes: &[&str]| self.as_slice().iter().find(|id| schemes.contains(&id.scheme.as_str()));
        // With `skipACL`, every client is `super` without a login.
        first(&["x509", "sasl", "k8s"]).or_else(|| first(&["super"]).filter(|_| self.is_verified()))
    }

    pub(crate) fn is_super_user(&self) -> bool {
        self.is_super_user
    }

    /// Returns the names of the logins, without the digests of passwords. Without a login, the only name is `anonymous`.
    pub(crate) fn users(&self) -> Vec<String> {
        let names = self.as_slice().iter().filter_map(|id| match id.scheme.as_str() {
            "ip" | "super" => None,
            "digest" => Some(format!("digest:{}", owner(&id.id))),
            scheme => Some(format!("{scheme}:{}", id.id)),
        });
        let names: Vec<_> = names.chain(self.is_super_user.then(|| "super user".to_owned())).collect();
        if names.is_empty() { vec!["anonymous".to_owned()] } else { names }
    }

    /// Returns one of [`users`](Self::users). A verified one comes first, because anybody can invent a `digest` login.
    pub(crate) fn main_user(&self) -> String {
        self.users()
            .into_iter()
            .min_by_key(|name| name.starts_with("digest:") || !name.contains(':'))
            .unwrap_or_default()
    }

    /// Whether the user of one of the logins was removed, or is no longer a super user.
    pub(crate) fn is_revoked(&self, now: &AuthConfig) -> bool {
        self.grants.as_ref().is_some_and(|grants| grants.iter().any(|grant| grant.is_revoked(now)))
    }

    /// Adds the identity that an `auth` request proves by `scheme`.
    ///
    /// # Errors
    /// [`AuthError`]; the identities are as before.
    pub fn add(&mut self, scheme: &str, auth: &Bytes, auth_config: &AuthConfig) -> Result<(), AuthError> {
        match scheme {
            // The address is an identity from the start of the connection, and nothing in the request can change it.
            "ip" => Ok(()),
            // The certificate is an identity from the start of the connection.
            "x509" if self.as_slice().iter().any(|id| id.scheme == "x509") => Ok(()),
            "x509" => Err(AuthError::NoCertificate),
            // The scheme `ensemble` adds no identity. It only checks that the client has reached the right ensemble.
            "ensemble" => match &auth_config.ensembles {
                None => Err(AuthError::UnknownScheme),
                Some(names) if auth.is_empty() || names.is_empty() => Ok(()),
                Some(names) if names.iter().any(|name| name.as_bytes() == auth) => Ok(()),
                Some(_) => Err(AuthError::OtherEnsemble),
            },
            "digest" if auth_config.digest == Switch::Off => Err(AuthError::DigestOff),
            "digest" => {
                let id = digest(auth, auth_config.digest_algorithm);
                // Compare with all super digests, so that the time does not reveal which one matched.
                let mut superuser = Choice::from(0);
                for digest in &auth_config.super_digests {
                    superuser |= digest.reveal().as_bytes().ct_eq(id.as_bytes());
                }
                if let Some(user) = account(auth, superuser.into(), auth_config)? {
                    self.add_sasl(user, &[], auth_config)?;
                }
                self.insert(Id::new("digest", id.clone()))?;
                if superuser.into() {
                    self.depend_on(Grant::SuperUser(owner(&id).to_owned()));
                    self.add_super()?;
                }
                Ok(())
            }
            _ => Err(AuthError::UnknownScheme),
        }
    }

    /// Adds the identity of the scheme `key`, as ZooKeeper's example `KeyAuthenticationProvider` does: for a multiple
    /// of the number in the node `/key`, or for any credentials if this node is missing or has no data.
    ///
    /// # Errors
    /// [`AuthError`]; the identities are as before.
    pub fn add_by_key(&mut self, auth: &[u8], state: &State) -> Result<(), AuthError> {
        if !state.has_scheme("key") {
            return Err(AuthError::SchemeTooNew);
        }
        let key = state.data("/key", &[Id::new("super", "")]).ok().and_then(|(data, _)| data);
        if key.is_some_and(|key| !is_multiple(auth, key)) {
            return Err(AuthError::WrongKey);
        }
        self.insert(Id::new("key", ""))
    }

    /// Adds the service account of a token.
    ///
    /// # Errors
    /// [`AuthError`]; the identities are as before.
    pub fn add_by_token(&mut self, token: &[u8], tokens: &Tokens) -> Result<(), AuthError> {
        let account = tokens.identity(token, |account| self.as_slice().contains(&Id::new("k8s", account)));
        let account = account.map_err(AuthError::Token)?;
        self.insert(Id::new("k8s", account.clone()))?;
        self.depend_on(Grant::Namespace(owner(&account).to_owned()));
        Ok(())
    }

    /// Adds the subject of the client's certificate, which is trusted.
    ///
    /// # Errors
    /// [`AuthError::TooMany`] if the subject is too long. No real subject is that long.
    pub fn add_certificate(&mut self, subject: String, auth_config: &AuthConfig) -> Result<(), AuthError> {
        if auth_config.x509_super_user.as_ref() == Some(&subject) {
            self.insert(Id::new("super", subject.clone()))?;
            self.is_super_user = true;
        }
        self.insert(Id::new("x509", subject))
    }

    /// Adds a SASL user, and `super` if it is one of `super_users` or the super account.
    ///
    /// # Errors
    /// [`AuthError::TooMany`].
    pub fn add_sasl(
        &mut self,
        user: String,
        super_users: &[String],
        auth_config: &AuthConfig,
    ) -> Result<(), AuthError> {
        let superuser = super_users.contains(&user) || auth_config.is_super_account(&user);
        self.insert(Id::new("sasl", user.clone()))?;
        if auth_config.is_super_account(&user) {
            self.depend_on(Grant::SuperUser(user));
        } else if auth_config.has_sasl_user(&user) {
            self.depend_on(Grant::User(user));
        }
        if superuser { self.add_super() } else { Ok(()) }
    }

    pub(crate) fn add_super(&mut self) -> Result<(), AuthError> {
        self.skip_acl()?;
        self.is_super_user = true;
        Ok(())
    }

    pub(crate) fn skip_acl(&mut self) -> Result<(), AuthError> {
        self.insert(Id::new("super", ""))
    }

    fn depend_on(&mut self, grant: Grant) {
        let grants = self.grants.get_or_insert_default();
        if !grants.contains(&grant) {
            Arc::make_mut(grants).push(grant);
        }
    }

    fn insert(&mut self, id: Id) -> Result<(), AuthError> {
        if self.as_slice().contains(&id) {
            return Ok(());
        }
        let bytes = |id: &Id| id.scheme.len() + id.id.len();
        let together = self.as_slice().iter().map(bytes).sum::<usize>() + bytes(&id);
        if self.as_slice().len() == MAX_IDENTITIES || together > MAX_IDENTITY_BYTES {
            return Err(AuthError::TooMany);
        }
        self.ids = IndexedIdentities::new(self.as_slice().iter().cloned().chain([id]));
        Ok(())
    }
}

/// Returns the account that `user:password` proves. `None` if the user never had an account: as in ZooKeeper, every
/// password is accepted then, and proves only its digest.
fn account(
    auth: &[u8],
    is_super_digest: bool,
    auth_config: &AuthConfig,
) -> Result<Option<String>, AuthError> {
    let Some(accounts) = &auth_config.accounts else { return Ok(None) };
    let text = String::from_utf8_lossy(auth);
    let (user, password) = text.split_once(':').unwrap_or((&text, ""));
    let is_right = match auth_config.sasl_users.as_ref().and_then(|users| users.get(user)) {
        Some(right) => right.reveal().as_bytes().ct_eq(password.as_bytes()).into(),
        None if auth_config.is_super_account(user) || accounts.removed.contains(user) => is_super_digest,
        None => return Ok(None),
    };
    if is_right { Ok(Some(user.to_owned())) } else { Err(AuthError::WrongPassword) }
}

/// Returns `user:` and the base64 of the hash of `user:password`, as ZooKeeper's DigestAuthenticationProvider does.
fn digest(user_and_password: &[u8], algorithm: DigestAlgorithm) -> String {
    let text = String::from_utf8_lossy(user_and_password);
    let user = text.split(':').next().unwrap_or_default();
    format!("{user}:{}", BASE64.encode(algorithm.digest(text.as_bytes())))
}

/// Whether both are numbers, and `text` is a multiple of `of`. Every number is a multiple of 0, as in ZooKeeper.
fn is_multiple(text: &[u8], of: &[u8]) -> bool {
    /// Maximum length of a number: enough for every i32. The node can contain a megabyte of zeros, and the caller holds
    /// the lock of the state.
    const NUMBER_MAX_BYTES: usize = 32;
    let number = |text: &[u8]| {
        let text = Some(text).filter(|text| text.len() <= NUMBER_MAX_BYTES)?;
        std::str::from_utf8(text).ok()?.parse::<i32>().ok()
    };
    matches!((number(text), number(of)), (Some(number), Some(of)) if of == 0 || number.wrapping_rem(of) == 0)
}

/// The size of the text of these identities.
pub(crate) fn bytes(identities: &[Id]) -> u64 {
    identities.iter().map(|identity| (identity.scheme.len() + identity.id.len()) as u64).sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::auth::config::Accounts;
    use crate::auth::secret::Secret;

    fn identities() -> Identities {
        Identities::of("127.0.0.1".parse().unwrap())
    }

    #[test]
    fn digests_are_those_of_zookeeper() {
        let digest = |text, algorithm| digest(text, DigestAlgorithm::named(algorithm).unwrap());
        assert_eq!(digest(b"user:pass", "SHA1"), "user:smGaoVKd/cQkjm7b88GyorAUz20=");
        assert_eq!(digest(b"super:secret", "SHA-1"), "super:lK75jTNcA+U9vtVEw5vB51mj/w4=");
        // The expected digests were computed with Java's MessageDigest.
        assert_eq!(digest(b"user:pass", "sha-256"), "user:70yRTFkWmLJo2zxkFj6v2nIJpjDyNuvw7r8EVGDfcjo=");
        assert_eq!(digest(b"user:pass", "SHA3-256"), "user:MKfo05p7nYw1Yb/bzA4GEyZLUt02iFpxN0ASiDBnsjw=");
    }

    #[test]
    fn authenticating_twice_adds_one_identity() {
        let mut identities = identities();
        for _ in 0..2 {
            identities.add("digest", &Bytes::from_static(b"user:pass"), &AuthConfig::default()).unwrap();
        }
        assert_eq!(
            identities.as_slice(),
            [Id::new("ip", "127.0.0.1"), Id::new("digest", "user:smGaoVKd/cQkjm7b88GyorAUz20=")]
        );
    }

    #[test]
    fn the_super_digest_grants_the_super_identity() {
        let mut identities = identities();
        let super_digests = vec![Secret::new("root:x"), Secret::new("super:lK75jTNcA+U9vtVEw5vB51mj/w4=")];
        let auth_config = AuthConfig { super_digests, ..AuthConfig::default() };
        identities.add("digest", &Bytes::from_static(b"super:wrong"), &auth_config).unwrap();
        assert!(!identities.as_slice().contains(&Id::new("super", "")));
        identities.add("digest", &Bytes::from_static(b"super:secret"), &auth_config).unwrap();
        assert!(identities.as_slice().contains(&Id::new("super", "")));
    }

    #[test]
    fn the_password_of_an_account_is_checked_for_digest_too() {
        let mut auth_config = AuthConfig {
            sasl_users: Some([("ann".to_owned(), Secret::new("a:b"))].into()),
            super_digests: vec![Secret::new("super:lK75jTNcA+U9vtVEw5vB51mj/w4=")],
            ..AuthConfig::default()
        };
        let schemes = |auth: &'static str, auth_config: &AuthConfig| {
            let mut identities = identities();
            identities.add("digest", &Bytes::from(auth), auth_config).ok()?;
            Some(identities.as_slice().iter().map(|id| id.scheme.as_str()).collect::<Vec<_>>().join(" "))
        };
        assert_eq!(schemes("ann:wrong", &auth_config).unwrap(), "ip digest", "the users of a JAAS file");
        auth_config.accounts = Some(Accounts { super_user: Some("super".to_owned()), ..Accounts::default() });
        assert_eq!(schemes("ann:a:b", &auth_config).unwrap(), "ip sasl digest");
        assert_eq!(schemes("super:secret", &auth_config).unwrap(), "ip sasl super digest");
        assert_eq!(schemes("bob:any", &auth_config).unwrap(), "ip digest");
        for wrong in ["ann:a", "ann", "super:wrong"] {
            assert_eq!(schemes(wrong, &auth_config), None, "{wrong}");
        }
    }

    #[test]
    fn unknown_schemes_and_too_many_identities_are_refused() {
        let mut identities = identities();
        let auth = Bytes::from_static(b"x");
        let auth_config = AuthConfig::default();
        assert_eq!(identities.add("sasl", &auth, &auth_config), Err(AuthError::UnknownScheme));
        assert_eq!(identities.add("x509", &auth, &auth_config), Err(AuthError::NoCertificate));
        let added = (0..MAX_IDENTITIES)
            .take_while(|n| identities.add("digest", &Bytes::from(format!("u{n}:p")), &auth_config).is_ok())
            .count();
        assert_eq!(added, MAX_IDENTITIES - 1);
    }

    #[test]
    fn the_total_size_of_the_identities_of_a_connection_is_limited() {
        let user = |len: usize| Bytes::from([vec![b'u'; len], b":p".to_vec()].concat());
        let (mut digest, auth_config) = (identities(), AuthConfig::default());
        assert_eq!(digest.add("digest", &user(MAX_IDENTITY_BYTES), &auth_config), Err(AuthError::TooMany));
        let half = MAX_IDENTITY_BYTES / 2;
        digest.add("digest", &user(half), &auth_config).unwrap();
        assert_eq!(digest.add("digest", &user(half - 1), &auth_config), Err(AuthError::TooMany));
        assert_eq!(
            identities().add_sasl("u".repeat(MAX_IDENTITY_BYTES), &[], &auth_config),
            Err(AuthError::TooMany)
        );
        let subject = "CN=".to_owned() + &"u".repeat(MAX_IDENTITY_BYTES);
        assert_eq!(identities().add_certificate(subject, &auth_config), Err(AuthError::TooMany));
    }

    #[test]
    fn the_key_scheme_is_refused_at_the_initial_apply_level() {
        assert_eq!(identities().add_by_key(b"5", &State::new()), Err(AuthError::SchemeTooNew));
    }

    #[test]
    fn a_client_that_names_another_ensemble_is_refused() {
        let ask = |names: Option<&[&str]>, asked: &'static str| {
            let ensembles = names.map(|names| names.iter().map(|name| (*name).to_owned()).collect());
            let auth_config = AuthConfig { ensembles, ..AuthConfig::default() };
            let mut identities = identities();
            let answer = identities.add("ensemble", &Bytes::from_static(asked.as_bytes()), &auth_config);
            assert_eq!(identities.as_slice().len(), 1);
            answer
        };
        assert_eq!(ask(None, "a"), Err(AuthError::UnknownScheme));
        assert_eq!(ask(Some(&[]), "a"), Ok(()));
        assert_eq!(ask(Some(&["a", "b"]), "b"), Ok(()));
        assert_eq!(ask(Some(&["a", "b"]), ""), Ok(()));
        assert_eq!(ask(Some(&["a", "b"]), "c"), Err(AuthError::OtherEnsemble));
    }

    #[test]
    fn the_key_scheme_accepts_only_multiples_of_the_key() {
        for (text, of) in [("25", "5"), ("0", "5"), ("-10", "5"), ("7", "0"), ("-2147483648", "-1")] {
            assert!(is_multiple(text.as_bytes(), of.as_bytes()), "{text} {of}");
        }
        for (text, of) in [("26", "5"), ("", "5"), ("x", "5"), ("25", "x"), ("25", ""), ("9999999999", "1")] {
            assert!(!is_multiple(text.as_bytes(), of.as_bytes()), "{text} {of}");
        }
        assert!(!is_multiple(b"0", &[b'0'; 1 << 20]), "a number of a megabyte is not read");
    }

    #[test]
    fn digest_can_be_switched_off() {
        let auth_config = AuthConfig { digest: Switch::Off, ..AuthConfig::default() };
        let refused = identities().add("digest", &Bytes::from_static(b"user:pass"), &auth_config);
        assert_eq!(refused, Err(AuthError::DigestOff));
    }

    #[test]
    fn certificates_and_sasl_users_can_be_super() {
        let auth_config = AuthConfig { x509_super_user: Some("CN=root".to_owned()), ..AuthConfig::default() };
        let mut root = identities();
        root.add_certificate("CN=root".to_owned(), &auth_config).unwrap();
        assert_eq!(root.as_slice()[1..], [Id::new("super", "CN=root"), Id::new("x509", "CN=root")]);
        assert_eq!(root.add("x509", &Bytes::new(), &auth_config), Ok(()));
        let mut other = identities();
        other.add_certificate("CN=roof".to_owned(), &auth_config).unwrap();
        assert_eq!(other.as_slice()[1..], [Id::new("x509", "CN=roof")]);
        other.add_sasl("al".to_owned(), &["al".to_owned()], &auth_config).unwrap();
        assert_eq!(other.as_slice()[2..], [Id::new("sasl", "al"), Id::new("super", "")]);
        assert!(other.has_any(&["sasl".to_owned()]) && !other.has_any(&["digest".to_owned()]));
    }
}
