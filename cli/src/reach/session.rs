//! A session on the client port, over any stream.
//!
//! It never repeats a request: after a lost connection, it is unknown whether a write took effect.

use std::time::Duration;

use anyhow::{Context as _, Error, Result};
use bytes::Bytes;
use md5::{Digest as _, Md5};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::{Instant, timeout_at};
use zke_client::{Conversation, Message, new_session};
use zke_wire::{ErrorCode, Request, Response, WatcherEvent, Zxid};

use super::login::Tls;
use super::member::{Member, Stream};
use super::{Target, no_members, within};
use crate::exit::Exit;

/// The maximum number of requests that are sent together. Either the requests or their answers fit into the socket
/// buffers, so sending all of them before reading cannot deadlock.
pub const BATCH: usize = 256;
const TIMEOUT_MS: i32 = 30_000;
const READ_BYTES: usize = 64 << 10;

pub type Answer = Result<Response, ErrorCode>;

pub struct Session {
    stream: Box<dyn Stream>,
    conversation: Conversation,
    request_timeout: Duration,
    ping_interval: Duration,
    last_sent: Instant,
    /// Whether the server has answered the handshake.
    is_granted: bool,
    pub is_logged_in: bool,
}

impl Session {
    /// Opens a session on the first member that accepts it. The session sees all writes that were acknowledged earlier.
    pub async fn open(target: &Target<'_>) -> Result<Self> {
        let (login, managed) = (&target.place.login, target.managed.as_ref());
        let (tls, user) = (login.tls(managed).await?, login.user(managed).await?);
        let mut session = Err(no_members());
        // ZKE_HOSTS may name another ensemble than --data-dir does.
        let is_remote = target.place.data_dirs.is_empty();
        for member in target.members.iter().filter(|member| is_remote || member.has_socket()) {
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
            // Allow one extra pending request, so that the session can be closed during a batch.
            conversation: Conversation::begin(&new_session(TIMEOUT_MS), BATCH + 1),
            request_timeout: member.request_timeout,
            ping_interval: Duration::ZERO,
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
            Response::Sasl { token: Some(challenge) } => digest_response(&challenge, name, password),
            _ => None,
        };
        let response = response
            .ok_or_else(|| Exit::Denied.because("cannot log in: the server does not offer DIGEST-MD5"))?;
        self.is_logged_in = true;
        self.expect("log in", Request::Sasl { token: Some(response.into()) }).await.map(drop)
    }

    /// Sends a request that must succeed. `what` completes the sentence "cannot …".
    pub async fn expect(&mut self, what: &str, request: Request) -> Result<Response> {
        self.call(request)
            .await
            .with_context(|| format!("cannot {what}"))?
            .map_err(|code| refused(what, code))
    }

    pub async fn call(&mut self, request: Request) -> Result<Answer> {
        self.batch([request]).await?.pop().context("the server sent no answer")
    }

    /// Sends up to [`BATCH`] requests, and returns their answers in the same order.
    pub async fn batch(&mut self, requests: impl IntoIterator<Item = Request>) -> Result<Vec<Answer>> {
        for request in requests {
            self.conversation.send(&request)?;
        }
        self.flush().await?;
        let mut answers = Vec::new();
        while self.conversation.unanswered() > 0 {
            match self.conversation.take()? {
                Some(Message::Reply(reply)) => answers.push(reply.result),
                Some(Message::Event { .. }) => {}
                None => within(self.request_timeout, self.receive()).await?,
            }
        }
        Ok(answers)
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

    async fn flush(&mut self) -> Result<()> {
        self.last_sent = Instant::now();
        let is_granted = self.is_granted;
        let failed = |error| lost(error, is_granted);
        let (stream, outgoing) = (&mut self.stream, &mut self.conversation.outgoing);
        for chunk in outgoing.split().chunks(READ_BYTES) {
            let sent = async { stream.write_all(chunk).await.and(stream.flush().await).map_err(failed) };
            within(self.request_timeout, sent).await?;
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

/// Explains a lost connection. Before the handshake there may be no server: a forwarded port accepts every connection.
fn lost(cause: impl ToString, is_granted: bool) -> Error {
    let cause = cause.to_string();
    Exit::Unavailable.because(if is_granted {
        format!("the connection was lost: {cause}. For the reason, run zke sessions --ended")
    } else {
        format!("the connection was lost before a server answered: {cause}")
    })
}

/// Explains an error code. `what` completes the sentence "cannot …".
pub fn refused(what: &str, code: ErrorCode) -> Error {
    let (exit, why) = match code {
        ErrorCode::NoNode => (Exit::NotFound, "it does not exist"),
        ErrorCode::NoAuth => (
            Exit::Denied,
            "an ACL forbids it: repeat the command with --super, or as another user (--user, --zk-user)",
        ),
        ErrorCode::AuthFailed => (Exit::Denied, "the server refuses these credentials"),
        ErrorCode::SessionClosedRequireSaslAuth => {
            (Exit::Denied, "the server requires a valid login: see zke --help")
        }
        ErrorCode::QuotaExceeded => (Exit::Denied, "a quota is exceeded, or the servers are short of space"),
        ErrorCode::BadVersion => (Exit::Conflict, "it has another version"),
        ErrorCode::NodeExists => (Exit::Conflict, "it exists already"),
        ErrorCode::NotEmpty => (Exit::Conflict, "it has children: use --recursive"),
        ErrorCode::NoChildrenForEphemerals => (Exit::Conflict, "its parent is ephemeral"),
        ErrorCode::Unimplemented => (Exit::Failed, "the server is too old for this"),
        _ => (Exit::Failed, "the server refuses it"),
    };
    exit.because(format!("cannot {what}: {why} ({code:?})"))
}

/// Answers a challenge of DIGEST-MD5 (RFC 2831), with the realm and the service that ZooKeeper always uses.
fn digest_response(challenge: &[u8], name: &str, password: &str) -> Option<String> {
    const REALM: &str = "zk-sasl-md5";
    let nonce = str::from_utf8(challenge).ok()?.split_once("nonce=\"")?.1.split_once('"')?.0;
    let cnonce = format!("{:x}", rand::random::<u128>());
    let secret = Md5::digest(format!("{name}:{REALM}:{password}"));
    let a1 = Md5::new_with_prefix(secret).chain_update(format!(":{nonce}:{cnonce}")).finalize();
    let a2 = Md5::digest(format!("AUTHENTICATE:zookeeper/{REALM}"));
    let proof = Md5::digest(format!("{a1:x}:{nonce}:00000001:{cnonce}:auth:{a2:x}"));
    Some(format!(
        "charset=utf-8,username={name:?},realm={REALM:?},nonce={nonce:?},nc=00000001,cnonce={cnonce:?},\
         digest-uri=\"zookeeper/{REALM}\",response={proof:x},qop=auth"
    ))
}
