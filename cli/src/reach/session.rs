//! A session on the client port, over any stream.
//!
//! It never repeats a request: after a lost connection, it is unknown whether a write took effect.

use std::iter;
use std::time::Duration;

use anyhow::{Context as _, Error, Result};
use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::{Instant, timeout_at};
use zke_client::{Conversation, Message, new_session};
use zke_net::digest_md5;
use zke_wire::{ErrorCode, FrameDecoder, Request, Response, WatcherEvent, Zxid, xid};

use super::login::Tls;
use super::member::{Member, Stream};
use super::{Target, no_members, within};
use crate::exit::Exit;

/// The maximum number of requests that are sent together.
pub const BATCH: usize = 256;
/// The data after which a batch is full. A batch is in memory twice: as its znodes, and as the bytes of the connection.
pub const BATCH_BYTES: usize = 2 << 20;
/// The maximum number of pending requests: a batch, and the pings of some hours during its answers.
const PENDING_MAX: usize = BATCH + 2_000;
/// A request of this length needs no check. With a lower `jute.maxbuffer`, hardly any client works.
const SHORT_REQUEST_BYTES: usize = 512;
const TIMEOUT_MS: i32 = 30_000;
const READ_BYTES: usize = 64 << 10;

pub type Answer = Result<Response, ErrorCode>;

pub struct Session {
    stream: Box<dyn Stream>,
    conversation: Conversation,
    request_timeout: Duration,
    ping_interval: Duration,
    /// The length of the longest request that the server is known to accept.
    accepted_bytes: usize,
    last_sent: Instant,
    /// Whether the server has answered the handshake.
    is_granted: bool,
    pub is_logged_in: bool,
}

impl Session {
    /// Opens a session on the first member that accepts it. The session sees all writes that were acknowledged earlier.
    pub async fn open(target: &Target<'_>) -> Result<Self> {
        // ZKE_HOSTS may name another ensemble than --data-dir does.
        let is_remote = target.place.data_dirs.is_empty();
        Self::open_at(target, target.members.iter().filter(|member| is_remote || member.has_socket())).await
    }

    /// Like [`Self::open`], for some of the members.
    pub async fn open_at(target: &Target<'_>, members: impl IntoIterator<Item = &Member>) -> Result<Self> {
        let (login, managed) = (&target.place.login, target.deployment.managed());
        let (tls, user) = (login.tls(managed).await?, login.user(managed).await?);
        let mut session = Err(no_members());
        for member in members {
            let begun = within(member.request_timeout, Self::begin(member, tls.as_ref())).await;
            session = begun
                .with_context(|| format!("no member accepts a session (see zke status): {}", member.name));
            if session.is_ok() {
                break;
            }
        }
        let mut session = session?;
        match user {
            Some((name, password)) if login.sasl => session.sasl(&name, &password).await?,
            Some((name, password)) => session.add_auth(&format!("digest:{name}:{password}")).await?,
            None => {}
        }
        if let Some(auth) = &login.auth {
            session.add_auth(auth).await?;
        }
        session.expect("begin a session", Request::Sync { path: "/".to_owned() }).await?;
        Ok(session)
    }

    async fn begin(member: &Member, tls: Option<&Tls>) -> Result<Self> {
        let mut session = Self {
            stream: member.dial(tls).await?,
            conversation: Conversation::begin(&new_session(TIMEOUT_MS), PENDING_MAX),
            request_timeout: member.request_timeout,
            ping_interval: Duration::ZERO,
            accepted_bytes: SHORT_REQUEST_BYTES,
            last_sent: Instant::now(),
            is_granted: false,
            is_logged_in: tls.is_some_and(|tls| tls.has_certificate),
        };
        session.flush().await?;
        loop {
            let granted = session.conversation.granted();
            let granted = granted.map_err(|_| {
                Exit::Unavailable.because("the server uses another protocol: check the port and --tls")
            })?;
            if let Some(granted) = granted {
                session.ping_interval = Duration::from_millis(granted.timeout_ms.unsigned_abs().into()) / 3;
                session.is_granted = true;
                return Ok(session);
            }
            session.receive().await?;
        }
    }

    async fn add_auth(&mut self, credentials: &str) -> Result<()> {
        let (scheme, auth) =
            credentials.split_once(':').ok_or_else(|| Exit::Usage.because("write --auth SCHEME:VALUE"))?;
        self.is_logged_in = true;
        self.expect("log in", Request::Auth { scheme: scheme.to_owned(), auth: auth.to_owned().into() })
            .await
            .map(drop)
    }

    async fn sasl(&mut self, name: &str, password: &str) -> Result<()> {
        let response = match self.expect("log in", Request::Sasl { token: Some(Bytes::new()) }).await? {
            Response::Sasl { token: Some(challenge) } => {
                digest_md5::respond(&challenge, &format!("{:x}", rand::random::<u128>()), name, password)
            }
            _ => None,
        };
        let response = response
            .ok_or_else(|| Exit::Denied.because("cannot log in: the server does not offer DIGEST-MD5"))?;
        self.is_logged_in = true;
        self.expect("log in", Request::Sasl { token: Some(response.into()) }).await.map(drop)
    }

    /// Sends a request that must succeed. `what` completes the sentence "cannot …".
    pub async fn expect(&mut self, what: &str, request: Request) -> Result<Response> {
        let mut answers = Vec::new();
        self.exchange(&[request], &mut answers).await.with_context(|| format!("cannot {what}"))?;
        answers.pop().context("the server sent no answer")?.map_err(|code| match code {
            ErrorCode::SessionClosedRequireSaslAuth if self.is_logged_in => Exit::Denied.because(format!(
                "cannot {what}: the server requires a valid login, and does not accept yours: check that the server \
                 knows this user, and whether it needs --sasl; zke --help lists the other logins ({code:?})"
            )),
            _ => refused(what, code),
        })
    }

    /// Fails if `request` is too long for the server. Servers do not report their limit, and close the connection at a
    /// longer request. So this sends a read of the same length, with padding that servers ignore.
    pub async fn expect_fits(&mut self, what: &str, request: &Request) -> Result<()> {
        let bytes = request_bytes(request);
        if bytes <= self.accepted_bytes {
            return Ok(());
        }
        let length = i32::try_from(bytes)
            .with_context(|| format!("cannot {what}: it has more than 2 GiB"))?
            .to_be_bytes();
        self.conversation.send(&Request::Exists { path: "/".to_owned(), watch: false })?;
        self.conversation.outgoing.resize(length.len() + bytes, 0);
        self.conversation.outgoing[..length.len()].copy_from_slice(&length);
        self.exchange(&[], &mut Vec::new()).await.with_context(|| {
            format!(
                "cannot {what}: its request of {bytes} bytes is probably longer than the servers' jute.maxbuffer \
                 ({} by default, at most {} in zkd)",
                FrameDecoder::DEFAULT_MAX_LEN,
                FrameDecoder::REQUEST_LEN_MAX
            )
        })?;
        self.accepted_bytes = bytes;
        Ok(())
    }

    pub async fn call(&mut self, request: Request) -> Result<Answer> {
        self.batch([request]).await?.pop().context("the server sent no answer")
    }

    /// Sends up to [`BATCH`] requests, and returns their answers in the same order. An error names the first znode
    /// without an answer.
    pub async fn batch(&mut self, requests: impl IntoIterator<Item = Request>) -> Result<Vec<Answer>> {
        let (requests, mut answers) = (Vec::from_iter(requests), Vec::new());
        let Err(error) = self.exchange(&requests, &mut answers).await else { return Ok(answers) };
        Err(match requests.get(answers.len()).and_then(znode) {
            Some(path) => error.context(format!("no answer for {path}")),
            None => error,
        })
    }

    async fn exchange(&mut self, requests: &[Request], answers: &mut Vec<Answer>) -> Result<()> {
        for request in requests {
            self.conversation.send(request)?;
        }
        self.flush().await?;
        while self.conversation.unanswered() > 0 {
            match self.conversation.take()? {
                Some(Message::Reply(reply)) if reply.xid != xid::PING => answers.push(reply.result),
                Some(_) => {}
                None => {
                    within(self.request_timeout, self.receive()).await?;
                    // On a slow network, long answers take longer than the session timeout.
                    if self.conversation.incoming.len() > READ_BYTES {
                        self.keep_alive().await?;
                    }
                }
            }
        }
        Ok(())
    }

    async fn keep_alive(&mut self) -> Result<()> {
        if self.last_sent.elapsed() > self.ping_interval && self.conversation.has_room() {
            self.conversation.send(&Request::Ping)?;
            self.flush().await?;
        }
        Ok(())
    }

    /// Waits for the next event of a watch, and keeps the session alive meanwhile.
    pub async fn event(&mut self) -> Result<(Zxid, WatcherEvent)> {
        loop {
            while let Some(message) = self.conversation.take()? {
                if let Message::Event { zxid, event } = message {
                    return Ok((zxid, event));
                }
            }
            let ping_at = self.last_sent + self.ping_interval;
            if Instant::now() < ping_at {
                timeout_at(ping_at, self.receive()).await.unwrap_or(Ok(()))?;
            } else if self.conversation.unanswered() > 1 {
                return Err(Exit::Unavailable.because("the member does not answer"));
            } else {
                self.conversation.send(&Request::Ping)?;
                self.flush().await?;
            }
        }
    }

    pub async fn close(mut self) {
        // The session expires by itself if the close request fails.
        let _ = self.call(Request::Close).await;
    }

    /// Sends the queued requests. Receives meanwhile, because a server stops reading while its answers are not read.
    async fn flush(&mut self) -> Result<()> {
        let is_granted = self.is_granted;
        let failed = |error| lost(error, is_granted);
        let (mut reader, mut writer) = tokio::io::split(&mut self.stream);
        let Conversation { outgoing, incoming, .. } = &mut self.conversation;
        for chunk in outgoing.split().chunks(READ_BYTES) {
            let send = async { writer.write_all(chunk).await.and(writer.flush().await).map_err(failed) };
            let receive = async {
                while reader.read_buf(incoming).await.map_err(failed)? > 0 {}
                Err(lost("the other side closed it", is_granted))
            };
            tokio::select! {
                biased;
                sent = within(self.request_timeout, send) => sent?,
                ended = receive => return ended,
            }
            self.last_sent = Instant::now();
        }
        Ok(())
    }

    async fn receive(&mut self) -> Result<()> {
        self.conversation.incoming.reserve(READ_BYTES);
        match self.stream.read_buf(&mut self.conversation.incoming).await {
            Ok(0) => Err(lost("the other side closed it", self.is_granted)),
            Ok(_) => Ok(()),
            Err(error) => Err(lost(error, self.is_granted)),
        }
    }
}

/// Divides `items` into batches of at most [`BATCH`]. A batch ends with the item whose `bytes` fill it.
pub fn batches<T>(
    mut items: impl Iterator<Item = T>,
    bytes: impl Fn(&T) -> usize,
) -> impl Iterator<Item = Vec<T>> {
    iter::from_fn(move || {
        let (mut batch, mut batch_bytes) = (Vec::new(), 0);
        while batch.len() < BATCH
            && batch_bytes < BATCH_BYTES
            && let Some(item) = items.next()
        {
            batch_bytes += bytes(&item);
            batch.push(item);
        }
        (!batch.is_empty()).then_some(batch)
    })
}

/// Returns the length that a server compares with its `jute.maxbuffer`.
pub fn request_bytes(request: &Request) -> usize {
    let mut frame = BytesMut::new();
    request.encode(0, &mut frame);
    frame.len() - size_of::<i32>()
}

fn znode(request: &Request) -> Option<&str> {
    match request {
        Request::Create { path, .. }
        | Request::CreateContainer { path, .. }
        | Request::CreateTtl { path, .. }
        | Request::Delete { path, .. }
        | Request::Exists { path, .. }
        | Request::GetData { path, .. }
        | Request::SetData { path, .. }
        | Request::GetAcl { path }
        | Request::SetAcl { path, .. }
        | Request::GetChildren { path, .. } => Some(path),
        Request::Multi { ops } => ops.first().and_then(znode),
        _ => None,
    }
}

/// Explains a lost connection. Before the handshake there may be no server: a forwarded port accepts every connection.
fn lost(cause: impl ToString, is_granted: bool) -> Error {
    let cause = cause.to_string();
    Exit::Unavailable.because(if is_granted {
        format!("the connection was lost: {cause}. For the reason, run zke sessions --ended, or read the server's log")
    } else {
        format!("the connection was lost before a server answered: {cause}")
    })
}

/// Explains an error code. `what` completes the sentence "cannot …". The advice must suit every command and server.
pub fn refused(what: &str, code: ErrorCode) -> Error {
    let (exit, why) = match code {
        ErrorCode::NoNode => (Exit::NotFound, "it does not exist"),
        ErrorCode::NoAuth => {
            (Exit::Denied, "an ACL forbids it: log in as a user that it allows; zke --help lists the logins")
        }
        ErrorCode::AuthFailed => (Exit::Denied, "the server refuses these credentials"),
        ErrorCode::SessionClosedRequireSaslAuth => (
            Exit::Denied,
            "the server requires a valid login: add --user NAME, or with the operator --zk-user NAME; zke --help lists the other logins",
        ),
        ErrorCode::QuotaExceeded => (
            Exit::Denied,
            "a quota is exceeded, or the servers are short of memory or disk space: zke quota list shows \
             the quotas, and zke status shows a shortage",
        ),
        ErrorCode::BadVersion => (Exit::Conflict, "it has another version"),
        ErrorCode::NodeExists => (Exit::Conflict, "it exists already"),
        ErrorCode::NotEmpty => (Exit::Conflict, "it has children"),
        ErrorCode::NoChildrenForEphemerals => (Exit::Conflict, "its parent is ephemeral"),
        ErrorCode::InvalidAcl => (
            Exit::Failed,
            "the ACL is not valid: check its schemes, ids and length; the scheme auth needs a login",
        ),
        ErrorCode::Unimplemented => (Exit::Failed, "the server is too old for this"),
        _ => (Exit::Failed, "the server refuses it"),
    };
    exit.because(format!("cannot {what}: {why} ({code:?})"))
}
