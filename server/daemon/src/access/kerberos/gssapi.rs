//! SASL GSSAPI (RFC 4752) with MIT's library, without a security layer, as in ZooKeeper.
//!
//! The library checks keys, times and replays. The identity comes from the ticket: the one that the client asks for in
//! its last token is ignored.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use libgssapi::context::{SecurityContext as _, ServerCtx};
use libgssapi::credential::{Cred, CredUsage};
use libgssapi::error::Error;
use libgssapi::name::Name;
use libgssapi::oid::{GSS_MECH_KRB5, GSS_NT_KRB5_PRINCIPAL, OidSet};
use tokio::sync::Semaphore;
use zke_front::auth::kerberos::{Acceptor, Negotiation, Step};

use crate::config::kerberos::Kerberos;
use crate::config::kerberos::names::Names;

/// The longest token of Active Directory, whose tickets list the groups of a user.
const TOKEN_MAX_BYTES: usize = 64 << 10;
/// The longest cause in the log. It may quote the name of a service, which the client chooses.
const CAUSE_MAX_CHARS: usize = 400;
const NO_SECURITY_LAYER: u8 = 1;

/// One thread checks all tokens, in their order. So logins cannot take all cores, or all threads if the keytab's volume
/// hangs. Each connection has at most one waiting token.
static THREAD: Semaphore = Semaphore::const_new(1);

/// Fails if the rules or the keytab are unusable.
pub fn acceptor(settings: &Kerberos) -> Result<Arc<dyn Acceptor>, String> {
    credentials().map_err(cause)?;
    let probe = Name::new(b"probe", Some(GSS_NT_KRB5_PRINCIPAL))
        .and_then(|name| name.canonicalize(Some(GSS_MECH_KRB5)));
    Ok(Arc::new(Service { names: Arc::new(Names::new(settings)?), default_realm: realm(probe).ok() }))
}

#[derive(Debug, Clone)]
struct Service {
    names: Arc<Names>,
    /// The one from `krb5.conf`. Without it, the realm of the server's key is the default.
    default_realm: Option<String>,
}

impl Acceptor for Service {
    fn begin(&self) -> Box<dyn Negotiation> {
        Box::new(Login { service: self.clone(), expected: Expected::Ticket })
    }
}

#[derive(Debug)]
struct Login {
    service: Service,
    expected: Expected,
}

/// The next token of the client.
#[derive(Debug)]
enum Expected {
    Ticket,
    /// An empty token, after the server has proved its own identity.
    Acknowledgement(ServerCtx),
    SecurityLayer(ServerCtx),
}

impl Negotiation for Login {
    fn step(self: Box<Self>, token: Bytes) -> BoxFuture<'static, Result<Step, String>> {
        Box::pin(async move {
            if token.len() > TOKEN_MAX_BYTES {
                return Err(format!("the token has more than {TOKEN_MAX_BYTES} bytes"));
            }
            let turn = THREAD.acquire().await;
            let checked = tokio::task::spawn_blocking(move || {
                let _turn = turn;
                self.check(&token)
            });
            checked.await.map_err(|error| error.to_string())?
        })
    }
}

impl Login {
    fn check(self, token: &[u8]) -> Result<Step, String> {
        let Self { service, expected } = self;
        let (challenge, expected) = match expected {
            Expected::Ticket => {
                let mut context = ServerCtx::new(Some(credentials().map_err(cause)?));
                match context.step(token, None).map_err(cause)? {
                    _ if !context.is_complete() => return Err("the token has no ticket".to_owned()),
                    Some(proof) => (Bytes::copy_from_slice(&proof), Expected::Acknowledgement(context)),
                    None => offer(context)?,
                }
            }
            Expected::Acknowledgement(context) => offer(context)?,
            Expected::SecurityLayer(mut context) => {
                if context.unwrap(token).map_err(cause)?.first() != Some(&NO_SECURITY_LAYER) {
                    return Err("the client asks for a security layer: use the QOP auth, and TLS".to_owned());
                }
                let default_realm = service.default_realm.map_or_else(|| realm(context.target_name()), Ok)?;
                return Ok(Step::Authenticated {
                    user: service.names.identity(&text(context.source_name())?, &default_realm)?,
                });
            }
        };
        Ok(Step::Challenge(challenge, Box::new(Self { service, expected })))
    }
}

/// Returns ZooKeeper's offer: no security layer, and a buffer of 65,536 bytes.
fn offer(mut context: ServerCtx) -> Result<(Bytes, Expected), String> {
    let offer = context.wrap(false, &[NO_SECURITY_LAYER, 1, 0, 0]).map_err(cause)?;
    Ok((Bytes::copy_from_slice(&offer), Expected::SecurityLayer(context)))
}

/// Returns the credentials for every principal and key version in the keytab.
fn credentials() -> Result<Cred, Error> {
    Cred::acquire(None, None, CredUsage::Accept, Some(&OidSet::singleton(GSS_MECH_KRB5)?))
}

fn text(name: Result<Name, Error>) -> Result<String, String> {
    let bytes = name.and_then(|name| name.display_name()).map_err(cause)?;
    String::from_utf8(bytes.to_vec()).map_err(|_| "a principal is not UTF-8".to_owned())
}

fn realm(name: Result<Name, Error>) -> Result<String, String> {
    Ok(text(name)?.rsplit('@').next().unwrap_or_default().to_owned())
}

/// Call this on the thread that got the error: the library keeps the details there.
fn cause(error: Error) -> String {
    let text = error.to_string();
    let detail = text.split_once("more information (").and_then(|(_, detail)| detail.strip_suffix(')'));
    match detail.unwrap_or(&text) {
        // The library has no error code for this case.
        "Success" => "the token is malformed".to_owned(),
        detail => detail.chars().filter(|letter| !letter.is_control()).take(CAUSE_MAX_CHARS).collect(),
    }
}
