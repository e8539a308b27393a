//! SASL DIGEST-MD5 (RFC 2831) as in ZooKeeper's server: one challenge, one response, no layer of encryption.
//!
//! A nonce is random and valid for one response. Comparisons with secrets take constant time, and an unknown user takes
//! as long as a wrong password. A client may name another user to act for (`authzid`), as Java's client does with its
//! own name. That has no effect: the client is the user whose password it has.
//!
//! The caller supplies the nonce, so this module needs no randomness.

use subtle::ConstantTimeEq as _;
use zke_net::digest_md5::{DIGEST_URI, REALM, Response};

use crate::auth::config::Users;
use crate::auth::kerberos::{Acceptor, FIRST_BYTE, Negotiation};
use crate::auth::secret::Secret;

/// The state of one connection's only exchange.
#[derive(Debug, Default)]
pub enum Exchange {
    #[default]
    NotBegun,
    Challenged {
        nonce: String,
    },
    Kerberos(Box<dyn Negotiation>),
    /// The exchange has succeeded or failed. A connection can authenticate only once.
    Over,
}

/// The answer to a client's message.
#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    Challenge(String),
    Authenticated { user: String, answer: String },
}

/// Why authentication failed. The message contains nothing that the client sent except principals, because that may be part of a secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SaslError {
    #[error("cannot authenticate by SASL: the response is malformed or lacks {0}")]
    Malformed(&'static str),
    #[error(
        "cannot authenticate by SASL: the response answers another challenge or requests an unsupported option: {0}"
    )]
    Mismatch(&'static str),
    #[error("cannot authenticate by SASL: unknown user or wrong password")]
    Denied,
    #[error("cannot authenticate by Kerberos: {0}")]
    Kerberos(String),
    #[error("cannot authenticate by SASL again: it is allowed only once per connection")]
    Over,
}

impl Exchange {
    /// Takes the Kerberos login that this token begins or continues. `None` if the token is for [`step`](Self::step).
    pub(crate) fn take_kerberos(
        &mut self,
        token: &[u8],
        acceptor: &dyn Acceptor,
    ) -> Option<Box<dyn Negotiation>> {
        match std::mem::replace(self, Self::Over) {
            Self::NotBegun if token.first() == Some(&FIRST_BYTE) => Some(acceptor.begin()),
            Self::Kerberos(negotiation) => Some(negotiation),
            other => {
                *self = other;
                None
            }
        }
    }

    /// Handles a message of the client. `fresh_nonce` is called for the challenge.
    ///
    /// # Errors
    /// [`SaslError`]; the exchange is over then.
    pub fn step(
        &mut self,
        token: &[u8],
        fresh_nonce: impl FnOnce() -> String,
        users: &Passwords<'_>,
    ) -> Result<Step, SaslError> {
        match std::mem::replace(self, Self::Over) {
            // The content of the first token is ignored, as in ZooKeeper.
            Self::NotBegun => {
                let nonce = fresh_nonce();
                let challenge =
                    format!("realm=\"{REALM}\",nonce=\"{nonce}\",charset=utf-8,algorithm=md5-sess");
                *self = Self::Challenged { nonce };
                Ok(Step::Challenge(challenge))
            }
            Self::Challenged { nonce } => {
                verify(Response::parse(token).map_err(SaslError::Malformed)?, &nonce, users)
            }
            Self::Kerberos(_) | Self::Over => Err(SaslError::Over),
        }
    }
}

/// The passwords of all users.
#[derive(Clone, Copy)]
pub struct Passwords<'a> {
    pub users: &'a Users,
    /// The password of the user `super`, if it is set outside of the file.
    pub of_super: Option<&'a Secret>,
}

impl Passwords<'_> {
    fn of(&self, user: &str) -> Option<&str> {
        // As in ZooKeeper, a user without a line in the file is unknown, even `super`.
        let listed = self.users.get(user)?;
        let password = self.of_super.filter(|_| user == "super").unwrap_or(listed);
        Some(password.reveal())
    }
}

fn verify(response: Response, nonce: &str, passwords: &Passwords<'_>) -> Result<Step, SaslError> {
    if !bool::from(response.nonce.as_bytes().ct_eq(nonce.as_bytes())) {
        return Err(SaslError::Mismatch("nonce"));
    }
    let fixed = [
        (response.realm == REALM, "realm"),
        (response.nonce_count == "00000001", "nc"),
        (response.quality == "auth", "qop"),
        (response.uri.eq_ignore_ascii_case(DIGEST_URI), "digest-uri"),
    ];
    if let Some((_, what)) = fixed.into_iter().find(|(fits, _)| !fits) {
        return Err(SaslError::Mismatch(what));
    }
    let password = passwords.of(&response.user);
    let secret = response.secret(password.unwrap_or_default());
    let expected = response.digest_of("AUTHENTICATE", &secret);
    let fits = bool::from(expected.as_bytes().ct_eq(response.digest.as_bytes()));
    if password.is_none() || !fits {
        return Err(SaslError::Denied);
    }
    // `rspauth` proves to the client that the server has the password, too.
    let answer = format!("rspauth={}", response.digest_of("", &secret));
    Ok(Step::Authenticated { user: response.user, answer })
}

#[cfg(test)]
mod tests {
    use zke_net::digest_md5::RESPONSE_MAX_BYTES;

    use super::*;

    const NONCE: &str = "OA6MG9tEQGm2hh";

    fn users() -> Users {
        let user = |(name, password): (&str, &str)| (name.to_owned(), Secret::new(password));
        [("chris", "secret"), ("super", "of the file"), ("jürgen", "größe"), ("anton", "čaj")]
            .map(user)
            .into_iter()
            .collect()
    }

    /// Returns the response to `nonce` of a client with this name and password.
    fn respond(user: &str, password: &str, nonce: &str, extra: &str) -> String {
        let authzid = extra.split_once("authzid=\"").map(|(_, rest)| rest.trim_end_matches('"').to_owned());
        let mut response = Response {
            user: user.to_owned(),
            realm: REALM.to_owned(),
            nonce: nonce.to_owned(),
            nonce_count: "00000001".to_owned(),
            cnonce: "OA6MHXh6VqTrRk".to_owned(),
            uri: DIGEST_URI.to_owned(),
            quality: "auth".to_owned(),
            authzid,
            digest: String::new(),
        };
        response.digest = response.digest_of("AUTHENTICATE", &response.secret(password));
        let Response { cnonce, digest, .. } = response;
        format!(
            "charset=utf-8,username=\"{user}\",realm=\"{REALM}\",nonce=\"{nonce}\",nc=00000001,\
             cnonce=\"{cnonce}\",digest-uri=\"{DIGEST_URI}\",response={digest},qop=auth{extra}"
        )
    }

    fn exchange(response: &str) -> Result<Step, SaslError> {
        let users = users();
        let passwords = Passwords { users: &users, of_super: Some(&Secret::new("set apart")) };
        let mut exchange = Exchange::default();
        exchange.step(b"", || NONCE.to_owned(), &passwords).expect("a challenge");
        let step = exchange.step(response.as_bytes(), || unreachable!("one nonce"), &passwords);
        let again = exchange.step(response.as_bytes(), || unreachable!("one nonce"), &passwords);
        assert_eq!(again, Err(SaslError::Over), "a nonce is good for one response");
        step
    }

    fn user_of(response: &str) -> Result<String, SaslError> {
        exchange(response).map(|step| match step {
            Step::Authenticated { user, .. } => user,
            Step::Challenge(_) => panic!("a second challenge"),
        })
    }

    /// The challenge as ZooKeeper 3.9.5 sends it, except for the nonce.
    #[test]
    fn the_challenge_and_the_answer_have_the_same_format_as_in_zookeeper() {
        let users = users();
        let passwords = Passwords { users: &users, of_super: None };
        let challenge = Exchange::default().step(b"", || "N".to_owned(), &passwords);
        let text = "realm=\"zk-sasl-md5\",nonce=\"N\",charset=utf-8,algorithm=md5-sess";
        assert_eq!(challenge, Ok(Step::Challenge(text.to_owned())));
        let Ok(Step::Authenticated { answer, .. }) = exchange(&respond("chris", "secret", NONCE, "")) else {
            panic!("not authenticated")
        };
        assert!(answer.starts_with("rspauth=") && answer.len() == 40, "{answer}");
    }

    #[test]
    fn a_correct_password_authenticates_its_user_and_authzid_is_ignored() {
        assert_eq!(user_of(&respond("chris", "secret", NONCE, "")).as_deref(), Ok("chris"));
        assert_eq!(user_of(&respond("chris", "secret", NONCE, ",authzid=\"super\"")).as_deref(), Ok("chris"));
        assert_eq!(user_of(&respond("jürgen", "größe", NONCE, "")).as_deref(), Ok("jürgen"));
        assert_eq!(user_of(&respond("anton", "čaj", NONCE, "")).as_deref(), Ok("anton"));
        assert_eq!(user_of(&respond("super", "set apart", NONCE, "")).as_deref(), Ok("super"));
        assert_eq!(user_of(&respond("chris", "secret", NONCE, ", x=y ,")).as_deref(), Ok("chris"));
    }

    #[test]
    fn wrong_passwords_and_unknown_users_are_denied_alike() {
        for (user, password) in [("chris", "Secret"), ("chris", ""), ("nobody", ""), ("super", "of the file")]
        {
            assert_eq!(user_of(&respond(user, password, NONCE, "")), Err(SaslError::Denied), "{user}");
        }
    }

    #[test]
    fn a_response_that_does_not_match_the_challenge_is_refused() {
        let right = respond("chris", "secret", NONCE, "");
        for (from, to, what) in [
            (NONCE, "OA6MG9tEQGm2hi", "nonce"),
            ("nc=00000001", "nc=00000002", "nc"),
            ("qop=auth", "qop=auth-conf", "qop"),
            ("zookeeper/zk", "imap/zk", "digest-uri"),
            ("realm=\"zk-sasl-md5\"", "realm=\"else\"", "realm"),
        ] {
            assert_eq!(user_of(&right.replace(from, to)), Err(SaslError::Mismatch(what)));
        }
    }

    #[test]
    fn malformed_tokens_are_refused_without_panic() {
        let users = users();
        let passwords = Passwords { users: &users, of_super: None };
        let long = vec![b'a'; RESPONSE_MAX_BYTES + 1];
        let tokens: [&[u8]; 9] = [
            b"",
            b"=",
            b"\"",
            b"a=\"",
            b"a=\"\\",
            b"\xff=\xff",
            b"username=",
            b"charset=utf-8,username=\"\xff\"",
            &long,
        ];
        for token in tokens {
            let mut exchange = Exchange::Challenged { nonce: NONCE.to_owned() };
            let refused = exchange.step(token, String::new, &passwords);
            assert!(matches!(refused, Err(SaslError::Malformed(_))), "{refused:?}");
        }
    }
}
