//! One request, with the identities and permissions of its login.
//!
//! Pages get the state only from here, after the checks that a client would have to pass.

use std::future::poll_fn;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use axum::body::{Body, HttpBody as _};
use axum::extract::rejection::ExtensionRejection;
use axum::extract::{ConnectInfo, FromRequestParts};
use axum::http::request::Parts;
use axum::http::{HeaderMap, Uri};
use parking_lot::RwLock;
use serde::de::DeserializeOwned;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::timeout;
use zke_consensus::{NotServing, Serving};
use zke_front::auth::identity::Identities;
use zke_front::connection::reads::{exceeds_names_limit, extent_of};
use zke_front::login::{Login, Scheme};
use zke_tree::{Children, State};
use zke_wire::{ErrorCode, Id, Stat};

use crate::problem::Problem;
use crate::{Console, Mode, gate, text};

/// Maximum size of a form that is read without waiting. The limit on connections bounds the memory of such forms. It is
/// enough for a login, which contains the address of the next page.
pub const SMALL_FORM_BYTES: usize = 64 << 10;
/// Time limit for receiving a form, including the wait for other large forms: enough for 6 MB at 1 Mbit/s.
const FORM_TIMEOUT: Duration = Duration::from_secs(60);

/// The identities with which nodes are read if `skipACL` is set. Sessions still need the real super user.
static SKIP_ACL: LazyLock<[Id; 1]> = LazyLock::new(|| [Id::new("super", "")]);

#[derive(Clone)]
pub struct RequestContext {
    pub console: Arc<Console>,
    pub peer: SocketAddr,
    pub uri: Uri,
    /// The name of the login cookie. It contains the port, because all ports of a host share cookies, and each tunnel
    /// leads to a different member.
    pub cookie_name: String,
    pub token: Option<u128>,
    pub login: Option<Login>,
    identities: Arc<Identities>,
    /// The permit for a large form. Clones share it, because their work continues if the browser disconnects.
    _permit: Option<Arc<OwnedSemaphorePermit>>,
}

/// The state, and the identities with which it must be read.
#[derive(Clone, Copy)]
pub struct Reader<'a> {
    pub state: &'a RwLock<State>,
    pub identities: &'a [Id],
}

impl Reader<'_> {
    /// Returns the stat of a node, or `None` if the node exists but cannot be read.
    pub fn stat(self, path: &str) -> Result<Option<Stat>, ErrorCode> {
        match self.state.read().exists(path, self.identities) {
            Err(ErrorCode::NoAuth) => Ok(None),
            stat => stat.map(Some),
        }
    }

    /// Returns the names of a node's children. As for a client, the error is `MarshallingError` if they are too long to
    /// be copied under the lock.
    pub fn children(self, path: &str) -> Result<Children, ErrorCode> {
        let state = self.state.read();
        let (count, name_bytes) = extent_of(&state.child_names(path, self.identities)?.0);
        if exceeds_names_limit(count, name_bytes) {
            return Err(ErrorCode::MarshallingError);
        }
        Ok(state.children(path, self.identities)?.0)
    }
}

impl FromRequestParts<Arc<Console>> for RequestContext {
    type Rejection = ExtensionRejection;

    async fn from_request_parts(parts: &mut Parts, console: &Arc<Console>) -> Result<Self, Self::Rejection> {
        let ConnectInfo(mut peer) = ConnectInfo::<SocketAddr>::from_request_parts(parts, console).await?;
        peer.set_ip(peer.ip().to_canonical());
        let port = gate::host(&parts.headers).and_then(|host| host.port_u16()).unwrap_or(80);
        let cookie_name = format!("zke-console-{port}");
        let token = token(&parts.headers, &cookie_name);
        let (identities, login) = token.and_then(|token| prove(console, token, peer.ip())).unzip();
        let identities = Arc::new(identities.unwrap_or_else(|| Identities::of(peer.ip())));
        let (console, uri) = (Arc::clone(console), parts.uri.clone());
        Ok(Self { console, peer, uri, cookie_name, token, login, identities, _permit: None })
    }
}

impl RequestContext {
    pub fn query<T: DeserializeOwned>(&self) -> Result<T, Problem> {
        decode(self.uri.query().unwrap_or_default().as_bytes())
    }

    /// Receives a form of at most `max_bytes`. A large form first waits for a permit.
    pub async fn read_form(&mut self, mut body: Body, max_bytes: usize) -> Result<Vec<u8>, Problem> {
        let announced = body.size_hint().upper().unwrap_or(u64::MAX);
        let read = async move {
            if announced.min(max_bytes as u64) > SMALL_FORM_BYTES as u64 {
                let Console { large_forms, large_form_without_login, .. } = &*self.console;
                let permits =
                    if self.admits(&self.identities) { large_forms } else { large_form_without_login };
                self._permit = Arc::clone(permits).acquire_owned().await.ok().map(Arc::new);
            }
            // Copy each part at once: a list of very short parts would take many times the size of the form.
            let mut form = Vec::new();
            while let Some(frame) = poll_fn(|task| Pin::new(&mut body).poll_frame(task)).await {
                let Ok(frame) = frame else {
                    return Err(Problem::Invalid("The form is incomplete. Send it again.".to_owned()));
                };
                form.extend_from_slice(&frame.into_data().unwrap_or_default());
                if form.len() > max_bytes {
                    let limit = text::size(max_bytes);
                    return Err(Problem::Invalid(format!(
                        "The form is longer than {limit}. Send less text."
                    )));
                }
            }
            Ok(form)
        };
        timeout(FORM_TIMEOUT, read).await.unwrap_or(Err(Problem::Busy))
    }

    /// Whether this browser had a login, and has none now.
    pub fn has_lost_login(&self) -> bool {
        self.token.is_some() && self.login.is_none()
    }

    pub fn is_super(&self) -> bool {
        self.identities.as_slice().iter().any(|id| id.scheme == "super")
    }

    pub fn may_write(&self) -> bool {
        self.console.settings.mode == Mode::Write
    }

    /// Fails if no login can satisfy `enforce.auth` and the TLS settings.
    pub fn expect_passwords(&self) -> Result<(), Problem> {
        let required = &self.console.clients.options.required_schemes;
        let has_password = |name: &String| Scheme::ALL.iter().any(|scheme| scheme.name() == name);
        let is_possible = self.admits(&self.identities) || required.iter().any(has_password);
        if is_possible && !self.console.settings.needs_certificate {
            Ok(())
        } else {
            Err(Problem::NoPasswords)
        }
    }

    /// Whether these identities satisfy `enforce.auth`.
    pub fn admits(&self, identities: &Identities) -> bool {
        let required = &self.console.clients.options.required_schemes;
        required.is_empty() || identities.has_any(required)
    }

    /// Grants access to the tree, if a client with the same credentials would be served now.
    pub fn reader(&self) -> Result<Reader<'_>, Problem> {
        let clients = &self.console.clients;
        self.expect_passwords()?;
        if !self.admits(&self.identities) {
            return Err(Problem::LoginNeeded);
        }
        match clients.member.serving().get() {
            _ if clients.hub.is_read_only() && !clients.member.is_loading() => {}
            Serving::Yes if clients.member.lease_holds() => {}
            Serving::Yes => return Err(Problem::NotServing(NotServing::NoLease)),
            Serving::No(reason) => return Err(Problem::NotServing(reason)),
        }
        let identities =
            if clients.auth_config().skips_acl { &*SKIP_ACL } else { self.identities.as_slice() };
        Ok(Reader { state: clients.member.state(), identities })
    }

    /// Like [`reader`](Self::reader), for the sessions and watches of other clients.
    pub fn super_reader(&self) -> Result<Reader<'_>, Problem> {
        let reader = self.reader()?;
        if self.is_super() { Ok(reader) } else { Err(Problem::SuperUserNeeded) }
    }

    /// Like [`reader`](Self::reader), to prepare a change.
    pub fn writer(&self) -> Result<Reader<'_>, Problem> {
        if self.may_write() { self.reader() } else { Err(Problem::ReadOnly) }
    }

    /// Runs `work` after all earlier requests, on a thread that serves neither clients nor probes.
    pub async fn run_queued<T: Send + 'static>(
        &self,
        work: impl FnOnce(&RequestContext) -> Result<T, Problem> + Send + 'static,
    ) -> Result<T, Problem> {
        let context = self.clone();
        self.console.render_queue.run(move || work(&context)).await.map_err(|_| Problem::Busy)?
    }
}

/// Checks the credentials of a login against the current users, and ends the login if they are no longer valid.
pub fn prove(console: &Console, token: u128, peer: IpAddr) -> Option<(Identities, Login)> {
    let login = console.logins.lock().find(token, Instant::now())?;
    let identities = login.identities(peer, &console.clients).ok();
    let mut logins = console.logins.lock();
    // The scheme `digest` accepts unknown users, so the login of a revoked user does not always fail.
    let identities = identities.filter(|identities| identities.is_verified() || !logins.was_verified(token));
    if identities.is_none() {
        logins.remove(token);
    }
    Some((identities?, login))
}

/// Decodes a query or a form.
pub fn decode<T: DeserializeOwned>(fields: &[u8]) -> Result<T, Problem> {
    serde_urlencoded::from_bytes(fields)
        .map_err(|error| Problem::Invalid(format!("Cannot read the request: {error}.")))
}

fn token(headers: &HeaderMap, name: &str) -> Option<u128> {
    // The cookies of other programs on localhost may contain any bytes.
    let cookies = String::from_utf8_lossy(headers.get("cookie")?.as_bytes());
    let value = cookies.split(';').find_map(|cookie| cookie.trim().strip_prefix(name)?.strip_prefix('='))?;
    u128::from_str_radix(value, 16).ok()
}
