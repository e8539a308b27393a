//! Authenticates clients. As in ZooKeeper, such a request is answered at once, before pending requests.

use bytes::Bytes;
use zke_consensus::{AsyncRuntime, MemberHandle};
use zke_tree::{Command, State};
use zke_wire::{ErrorCode, Response, Zxid};

use super::{AttachedSession, CloseStage, Connection, Inner};
use crate::auth::Random;
use crate::auth::config::AuthConfig;
use crate::auth::identity::{self, AuthError, Identities};
use crate::auth::kerberos::{self, Acceptor, Negotiation};
use crate::auth::sasl::{Exchange, Passwords, SaslError, Step};
use crate::auth::token::{TokenError, Tokens};
use crate::options::SaslOptions;
use crate::verdict::{Cause, CloseReason};

/// Maximum number of wrong passwords that are ignored after a reconnect. It equals the limit on the identities of a
/// connection. Without a limit, a client could guess passwords as fast as it can send them.
const IGNORED_PASSWORDS_MAX: u8 = 64;

pub enum SaslInput<'a> {
    /// A token of DIGEST-MD5.
    Digest(&'a [u8]),
    /// The result for a token of Kerberos.
    Kerberos(Result<kerberos::Step, String>),
}

/// Only the reader task adds identities.
impl Connection {
    /// Adds an identity and answers at once, before pending requests. Wrong credentials end the connection after the
    /// answer, except for a few wrong passwords after a reconnect.
    pub fn authenticate(
        &self,
        xid: i32,
        scheme: &str,
        auth: &Bytes,
        auth_config: &AuthConfig,
    ) -> Result<(), AuthError> {
        self.add_identity(xid, |identities| identities.add(scheme, auth, auth_config))
    }

    /// Like [`authenticate`](Self::authenticate), for the scheme `key`.
    pub fn authenticate_by_key(&self, xid: i32, auth: &Bytes, state: &State) -> Result<(), AuthError> {
        self.add_identity(xid, |identities| identities.add_by_key(auth, state))
    }

    /// Like [`authenticate`](Self::authenticate), for the scheme `k8s`.
    pub fn authenticate_by_token<R: AsyncRuntime>(
        &self,
        xid: i32,
        token: &Bytes,
        tokens: &Tokens,
        member: &MemberHandle<R>,
    ) -> Result<(), AuthError> {
        if !member.state().read().has_scheme("k8s") {
            return self.add_identity(xid, |_| Err(AuthError::SchemeTooNew));
        }
        self.add_identity(xid, |identities| identities.add_by_token(token, tokens))
    }

    fn add_identity(
        &self,
        xid: i32,
        add: impl FnOnce(&mut Identities) -> Result<(), AuthError>,
    ) -> Result<(), AuthError> {
        // Hashing a long password takes milliseconds, and the apply thread needs the lock for each event. The copy stays
        // current, because only the reader task adds identities.
        let mut identities = self.inner.lock().identities.clone();
        let added = add(&mut identities);
        let mut inner = self.inner.lock();
        inner.identities = identities;
        let is_reconnect = inner.session.is_some_and(|session| session.is_resumed);
        let added = match added {
            // After a reconnect, clients repeat all credentials that they were ever given, and give up at the first
            // refusal. Outdated credentials prove nothing, and must not keep the client from sending the current ones.
            Err(AuthError::Token(TokenError::Expired)) if is_reconnect => Ok(()),
            Err(AuthError::WrongPassword)
                if is_reconnect && inner.ignored_passwords < IGNORED_PASSWORDS_MAX =>
            {
                inner.ignored_passwords += 1;
                self.answer_credentials(&mut inner, xid, &Response::Empty);
                return Err(AuthError::WrongPassword);
            }
            added => added,
        };
        if matches!(added, Err(AuthError::OtherEnsemble | AuthError::SchemeTooNew)) {
            // As in ZooKeeper: after AuthFailed the client would give up. Without an answer it tries the next server.
            inner.trace.record_cause(Cause::Member(CloseReason::Credentials));
            inner.end(CloseStage::Cut, &self.signals, &self.stats);
            return added;
        }
        let response = match added {
            Ok(()) => Response::Empty,
            Err(_) => Response::Error(ErrorCode::AuthFailed),
        };
        self.answer_credentials(&mut inner, xid, &response);
        if added.is_err() {
            inner.trace.record_cause(Cause::Member(CloseReason::Credentials));
            inner.end(CloseStage::Flushing, &self.signals, &self.stats);
        }
        added
    }

    /// Takes the Kerberos login to which a token belongs. Pass the result of its step to [`sasl`](Self::sasl).
    pub(crate) fn take_kerberos(
        &self,
        token: &[u8],
        acceptor: &dyn Acceptor,
    ) -> Option<Box<dyn Negotiation>> {
        self.inner.lock().sasl.take_kerberos(token, acceptor)
    }

    /// Takes a SASL token, and answers as [`authenticate`](Self::authenticate) does. A server without users sends an
    /// empty answer, as ZooKeeper does, and the identities of the client stay as they are.
    ///
    /// # Errors
    /// [`SaslError`]; the connection ends with `refusal`, unless the configuration lets it stay.
    pub fn sasl(
        &self,
        xid: i32,
        input: SaslInput<'_>,
        options: Option<&SaslOptions>,
        auth_config: &AuthConfig,
        refusal: ErrorCode,
        random: &Random,
    ) -> Result<(), SaslError> {
        let mut inner = self.inner.lock();
        let inner = &mut *inner;
        let (Some(options), Some(users)) = (options, &auth_config.sasl_users) else {
            self.answer_credentials(inner, xid, &Response::Sasl { token: None });
            return Ok(());
        };
        let passwords = Passwords { users, of_super: options.super_password.as_ref() };
        let mut add = |user| {
            inner.identities.add_sasl(user, &options.super_users, auth_config).map_err(|_| SaslError::Over)
        };
        let step: Result<Option<Bytes>, _> = match input {
            SaslInput::Digest(token) => match inner.sasl.step(token, || fresh_nonce(random), &passwords) {
                Ok(Step::Challenge(challenge)) => Ok(Some(challenge.into())),
                Ok(Step::Authenticated { user, answer }) => add(user).map(|()| Some(answer.into())),
                Err(error) => Err(error),
            },
            SaslInput::Kerberos(Ok(kerberos::Step::Challenge(challenge, next))) => {
                inner.sasl = Exchange::Kerberos(next);
                Ok(Some(challenge))
            }
            // Java's client waits for a null token.
            SaslInput::Kerberos(Ok(kerberos::Step::Authenticated { user })) => add(user).map(|()| None),
            SaslInput::Kerberos(Err(cause)) => Err(SaslError::Kerberos(cause)),
        };
        let token = match &step {
            Ok(token) => token.clone(),
            Err(_) if options.failed_clients_stay && refusal == ErrorCode::AuthFailed => None,
            Err(_) => {
                inner.traffic.errors += 1;
                self.push(inner, 1, |_, out| Response::encode_sasl_error(refusal, xid, out));
                inner.trace.record_cause(Cause::Member(CloseReason::Credentials));
                inner.end(CloseStage::Flushing, &self.signals, &self.stats);
                return step.map(|_| ());
            }
        };
        self.answer_credentials(inner, xid, &Response::Sasl { token });
        step.map(|_| ())
    }

    /// Returns the names of the client's logins, or `anonymous`.
    pub fn users(&self) -> Vec<String> {
        self.inner.lock().identities.users()
    }

    pub(crate) fn is_super_user(&self) -> bool {
        self.inner.lock().identities.is_super_user()
    }

    pub(crate) fn has_any_scheme(&self, schemes: &[String]) -> bool {
        self.is_logged_in(&self.inner.lock().identities, schemes)
    }

    /// The certificate of a ZkUser is a login even where other certificates do not replace a password.
    fn is_logged_in(&self, identities: &Identities, schemes: &[String]) -> bool {
        identities.has_any(schemes) || self.certificate.as_ref().is_some_and(|own| own.is_of_user())
    }

    /// Whether the client needs one of these `schemes` to keep its session, and its login was revoked or refused.
    pub(crate) fn has_lost_login(&self, schemes: &[String]) -> bool {
        let inner = self.inner.lock();
        if schemes.is_empty() || inner.session.is_none() || self.is_read_only() {
            return false;
        }
        let is_refused =
            inner.ignored_passwords > 0 || inner.trace.cause == Some(Cause::Member(CloseReason::Credentials));
        inner.trace.cause == Some(Cause::Member(CloseReason::Revoked))
            || is_refused && !self.is_logged_in(&inner.identities, schemes)
    }

    /// Whether the client has authenticated by one of these schemes. If not, the request `xid` is refused and the
    /// connection ends.
    pub fn check_authenticated(&self, xid: i32, schemes: &[String]) -> bool {
        let mut inner = self.inner.lock();
        if self.is_logged_in(&inner.identities, schemes) {
            return true;
        }
        self.answer_credentials(&mut inner, xid, &Response::Error(ErrorCode::SessionClosedRequireSaslAuth));
        inner.trace.record_cause(Cause::Member(CloseReason::Credentials));
        inner.end(CloseStage::Flushing, &self.signals, &self.stats);
        false
    }

    /// Adds the identities that need no request, such as the subject of a certificate. Call this before the session is
    /// attached.
    ///
    /// # Errors
    /// [`AuthError::TooMany`]; the caller ends the connection.
    pub fn add_first_identities(
        &self,
        subject: Option<String>,
        auth_config: &AuthConfig,
    ) -> Result<(), AuthError> {
        let identities = &mut self.inner.lock().identities;
        if auth_config.skips_acl {
            identities.skip_acl()?;
        }
        subject.map_or(Ok(()), |subject| identities.add_certificate(subject, auth_config))
    }

    /// Cuts the connection if one of its logins is revoked, and returns whether it did. The session continues.
    pub(crate) fn close_if_revoked(&self, now: &AuthConfig) -> bool {
        let identities = self.inner.lock().identities.clone();
        let is_revoked =
            identities.is_revoked(now) || self.certificate.as_ref().is_some_and(|own| own.is_revoked(now));
        if is_revoked {
            self.record_cause(Cause::Member(CloseReason::Revoked));
            self.end(CloseStage::Cut);
        }
        is_revoked
    }

    /// Removes the identities of a disconnected client from the replicated state, where they would stay until its
    /// session ends. Otherwise a client that connects again and again could fill the memory of all members. The few
    /// bytes that most clients have are not worth a log entry, unless snapshots have no room for them.
    pub fn withdraw_identities<R: AsyncRuntime>(&self, member: &MemberHandle<R>) {
        /// Enough for an address, the subject of a certificate and a few users.
        const FEW_BYTES: u64 = 256;
        let kept_bytes_max = if member.is_low_on_space() { 0 } else { FEW_BYTES };
        let inner = self.inner.lock();
        let Some(AttachedSession { id: session, epoch: attach_epoch, .. }) = inner.session else { return };
        let in_log = &inner.identities.as_slice()[..inner.identities_in_log.unwrap_or(0).into()];
        let bytes = identity::bytes(in_log);
        self.stats.identities_bytes.sub(bytes);
        if bytes > kept_bytes_max {
            member.propose_last(Command::Identify { session, attach_epoch, identities: Vec::new() });
        }
    }

    /// Queues the reply to credentials, which always has zxid 0.
    fn answer_credentials(&self, inner: &mut Inner, xid: i32, response: &Response) {
        inner.traffic.errors += u64::from(matches!(response, Response::Error(_)));
        self.push(inner, 1, |_, out| response.encode(xid, Zxid(0), out));
    }
}

/// Returns a nonce that cannot be guessed, in characters that need no quoting.
fn fresh_nonce(random: &Random) -> String {
    use base64::Engine as _;
    let mut nonce = [0; 30];
    random(&mut nonce);
    base64::engine::general_purpose::STANDARD.encode(nonce)
}

#[cfg(test)]
mod tests {
    use zke_wire::{ConnectRequest, Id, SessionId};

    use super::*;
    use crate::connection::Access;

    #[test]
    fn in_read_only_mode_a_few_wrong_passwords_are_ignored_only_for_a_resumed_session() {
        for (session_id, ignored) in [(SessionId::NONE, 0), (SessionId(1), IGNORED_PASSWORDS_MAX)] {
            let connection = Connection::lone(Access::ReadOnly);
            let request = ConnectRequest {
                protocol_version: 0,
                last_zxid_seen: Zxid(0),
                timeout_ms: 4_000,
                session_id,
                password: Bytes::new(),
                read_only: Some(true),
            };
            connection.attach_read_only(&request, SessionId(1), [1; 16], 4_000);
            for guess in 0..=ignored {
                // The caller logs and counts each error.
                let added = connection.add_identity(1, |_| Err(AuthError::WrongPassword));
                assert_eq!((added, connection.is_open()), (Err(AuthError::WrongPassword), guess < ignored));
            }
        }
    }

    #[test]
    fn credentials_are_checked_without_the_lock_that_events_need() {
        let connection = Connection::lone(Access::Full);
        let added = connection.add_identity(1, |identities| {
            assert!(!connection.inner.is_locked());
            identities.add_super()
        });
        assert_eq!(added, Ok(()));
        assert_eq!(connection.identities(), [Id::new("ip", "127.0.0.1"), Id::new("super", "")]);
    }
}
