//! The settings and secrets against which the credentials of clients are checked.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use parking_lot::RwLock;
pub use zke_config::options::Switch;
use zke_net::certificate::UserCertificates;

use crate::auth::digest_algorithm::DigestAlgorithm;
use crate::auth::kerberos::Acceptor;
use crate::auth::secret::Secret;
use crate::auth::token::Tokens;

/// The credentials that this server accepts, at one moment.
#[derive(Debug, Default)]
pub struct AuthConfig {
    pub digest: Switch,
    pub digest_algorithm: DigestAlgorithm,
    /// The names of this ensemble. `None` if the scheme `ensemble` is disabled.
    pub ensembles: Option<Vec<String>>,
    /// Whether the scheme `key` is enabled.
    pub has_key_scheme: bool,
    /// The digests of the super users, each as `user:digest`.
    pub super_digests: Vec<Secret>,
    pub x509_super_user: Option<String>,
    /// `skipACL`: every client has the rights of a super user.
    pub skips_acl: bool,
    /// The users of SASL. `None` if SASL is disabled.
    pub sasl_users: Option<Users>,
    /// Checks Kerberos tickets. `None` without a keytab.
    pub kerberos: Option<Arc<dyn Acceptor>>,
    /// The users in the last JAAS file that had a section for servers. A file without it revokes nobody, because each
    /// file is empty while it is overwritten.
    pub last_jaas_users: HashSet<String>,
    /// The valid certificates of ZkUsers.
    pub certificates: Option<UserCertificates>,
    /// The accounts from `zke.usersFile`. `None` if that key is not set.
    pub accounts: Option<Accounts>,
    /// The accepted service account tokens. `None` if the scheme `k8s` is disabled.
    pub tokens: Option<Tokens>,
}

/// Turns the SASL users and the super user into accounts. The password of an account is also checked for the scheme
/// `digest`, which then proves the same identity as SASL. That identity stays the same when the password changes.
#[derive(Debug, Default)]
pub struct Accounts {
    /// Identifies the content of the file.
    pub revision: String,
    pub super_user: Option<String>,
    /// Former accounts. No password is accepted for them, because ACLs may still contain the digest of an old one.
    pub removed: HashSet<String>,
}

impl AuthConfig {
    /// Whether this ACL scheme is optional and is not enabled.
    pub fn lacks_scheme(&self, scheme: &str) -> bool {
        scheme == "key" && !self.has_key_scheme || scheme == "k8s" && self.tokens.is_none()
    }

    pub(crate) fn has_sasl_user(&self, user: &str) -> bool {
        self.sasl_users.as_ref().is_some_and(|users| users.contains_key(user))
    }

    pub(crate) fn is_super_account(&self, user: &str) -> bool {
        self.accounts.as_ref().is_some_and(|accounts| accounts.super_user.as_deref() == Some(user))
    }
}

/// The credentials that are accepted now. The daemon replaces them when its files have changed.
pub type SharedCredentials = RwLock<Arc<AuthConfig>>;

/// Users of SASL by name, with their passwords.
pub type Users = HashMap<String, Secret>;
