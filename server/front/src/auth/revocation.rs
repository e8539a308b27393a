//! Decides whether the current users still permit the logins of an open connection.
//!
//! Only names are compared. A changed password, a renewed certificate or an expired token revokes nothing.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use zke_net::certificate::holder;

use crate::auth::config::AuthConfig;

/// An entry in the lists of users on which a login depends.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Grant {
    /// A user of SASL, or an account.
    User(String),
    /// The super account, or the user of a super digest.
    SuperUser(String),
    /// The namespace of a service account.
    Namespace(String),
}

impl Grant {
    pub fn is_revoked(&self, now: &AuthConfig) -> bool {
        !match self {
            Self::User(user) => {
                now.has_sasl_user(user) || now.last_jaas_users.contains(user) || now.is_super_account(user)
            }
            Self::SuperUser(user) => {
                now.is_super_account(user)
                    || now.super_digests.iter().any(|digest| owner(digest.reveal()) == user)
            }
            Self::Namespace(namespace) => now.tokens.as_ref().is_some_and(|tokens| tokens.admits(namespace)),
        }
    }
}

/// Returns the user of `user:digest`, or the namespace of `namespace:serviceaccount`.
pub(crate) fn owner(id: &str) -> &str {
    id.split(':').next().unwrap_or_default()
}

/// The verified certificate of a client.
pub struct ClientCertificate {
    der: Box<[u8]>,
    /// Whether it has belonged to a ZkUser. After the CA of ZkUsers is replaced, the signature no longer shows that.
    was_listed: AtomicBool,
}

impl ClientCertificate {
    pub fn new(der: &[u8], now: &AuthConfig) -> Self {
        Self { der: der.into(), was_listed: is_listed(der, now).into() }
    }

    pub(crate) fn is_of_user(&self) -> bool {
        self.was_listed.load(Relaxed)
    }

    pub(crate) fn is_revoked(&self, now: &AuthConfig) -> bool {
        let Some(users) = &now.certificates else { return false };
        if is_listed(&self.der, now) {
            self.was_listed.store(true, Relaxed);
            return false;
        }
        self.was_listed.load(Relaxed) || users.is_revoked(&self.der.as_ref().into())
    }
}

fn is_listed(der: &[u8], now: &AuthConfig) -> bool {
    let Some(users) = &now.certificates else { return false };
    holder(&der.into()).is_some_and(|holder| users.holders.contains(&holder))
}
