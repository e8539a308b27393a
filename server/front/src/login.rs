//! A user and a password that arrive without a client connection, as in the console.
//!
//! They are checked by the same code as the credentials of a client. Nothing is compared with a secret here.

use std::net::IpAddr;

use bytes::Bytes;
use zke_net::digest_md5;

use crate::auth::identity::{AuthError, Identities};
use crate::auth::sasl::{Exchange, Passwords, SaslError, Step};
use crate::auth::secret::Secret;
use crate::clients::Clients;

#[derive(Debug, Clone)]
pub struct Login {
    pub scheme: Scheme,
    pub user: String,
    pub password: Secret,
}

/// The schemes that have passwords.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scheme {
    Digest,
    Sasl,
}

impl Scheme {
    pub const ALL: [Scheme; 2] = [Scheme::Digest, Scheme::Sasl];

    pub fn name(self) -> &'static str {
        match self {
            Scheme::Digest => "digest",
            Scheme::Sasl => "sasl",
        }
    }
}

#[derive(Debug, thiserror::Error)]
pub enum LoginError {
    #[error(transparent)]
    Auth(#[from] AuthError),
    #[error(transparent)]
    Sasl(#[from] SaslError),
}

impl Login {
    /// Returns the identities that a client at `address` would get now with these credentials.
    ///
    /// # Errors
    /// [`LoginError`] if that client would be refused.
    pub fn identities(&self, address: IpAddr, clients: &Clients) -> Result<Identities, LoginError> {
        let (mut identities, auth_config) = (Identities::of(address), clients.auth_config());
        if self.scheme == Scheme::Digest {
            identities.add(self.scheme.name(), &self.digest_credentials(), &auth_config)?;
            return Ok(identities);
        }
        let served = clients.options.sasl.as_ref().zip(auth_config.sasl_users.as_ref());
        let (options, users) = served.ok_or(SaslError::Denied)?;
        let passwords = Passwords { users, of_super: options.super_password.as_ref() };
        let (mut exchange, mut token) = (Exchange::default(), Bytes::new());
        let user = loop {
            match exchange.step(&token, String::new, &passwords)? {
                Step::Challenge(challenge) => token = self.sasl_response(challenge.as_bytes()),
                Step::Authenticated { user, .. } => break user,
            }
        };
        identities.add_sasl(user, &options.super_users, &auth_config)?;
        Ok(identities)
    }

    /// The content of an `auth` request.
    pub fn digest_credentials(&self) -> Bytes {
        format!("{}:{}", self.user, self.password.reveal()).into()
    }

    /// The token that answers a SASL challenge of this process.
    pub fn sasl_response(&self, challenge: &[u8]) -> Bytes {
        // The response never leaves the process, so the client's nonce can be a constant.
        digest_md5::respond(challenge, "login", &self.user, self.password.reveal()).unwrap_or_default().into()
    }
}
