//! Sends one change as a client does, over a connection in memory with a session of its own.
//!
//! Authentication, ACLs, quotas, limits and the audit log therefore apply without any code of the console.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};
use tokio::time::timeout;
use zke_front::connection::client_origin::ClientOrigin;
use zke_front::login::{Login, Scheme};
use zke_front::socket;
use zke_wire::{ConnectRequest, ErrorCode, FrameDecoder, MultiResult, Request, Response, SessionId, Zxid};

use crate::context::RequestContext;
use crate::problem::Problem;
use crate::text;

/// The time limit for each answer, and the timeout of the session. An election takes much less.
const TIMEOUT_MS: u16 = 10_000;
const PIPE_BYTES: usize = 64 << 10;
/// Maximum size of a reply. The longest reply answers a `multi` of deletes, with 13 bytes for each delete.
const REPLY_MAX_BYTES: usize = 1 << 20;

pub async fn send(context: &RequestContext, request: Request) -> Result<(), Problem> {
    let max_bytes = context.console.clients.options.max_message_len;
    // Check the length here, because the server would close the connection without an explanation.
    if context.console.clients.frames.next(&mut encode(&request)).is_err() {
        let limit = text::size(max_bytes);
        return Err(Problem::Invalid(format!("The request is longer than {limit} (jute.maxbuffer).")));
    }
    // Use a separate task, because the request must finish even if the browser disconnects.
    tokio::spawn(connect_and_send(context.clone(), request)).await.unwrap_or(Err(Problem::NoAnswer))
}

async fn connect_and_send(context: RequestContext, request: Request) -> Result<(), Problem> {
    let (near, far) = tokio::io::duplex(PIPE_BYTES);
    let (from, to) = tokio::io::split(far);
    let client_origin = ClientOrigin::plain(context.peer, context.console.clients.relay.clone());
    let connect = ConnectRequest {
        protocol_version: 0,
        last_zxid_seen: Zxid(0),
        timeout_ms: TIMEOUT_MS.into(),
        session_id: SessionId::NONE,
        password: Bytes::new(),
        read_only: None,
    };
    let server = socket::serve(&context.console.clients, client_origin, connect, BytesMut::new(), from, to);
    let client = Client { stream: near, received: BytesMut::new() };
    tokio::join!(server, client.run(context.login.as_ref(), &request)).1
}

struct Client {
    stream: DuplexStream,
    received: BytesMut,
}

impl Client {
    async fn run(mut self, login: Option<&Login>, request: &Request) -> Result<(), Problem> {
        self.open_session(login)
            .await
            .map_err(|problem| if problem == Problem::NoAnswer { Problem::NotSent } else { problem })?;
        let response = self.call(request).await;
        if response != Err(Problem::NoAnswer) {
            // The session expires by itself if the close request fails.
            let _ = self.call(&Request::Close).await;
        }
        let Response::Multi { results } = response? else { return Ok(()) };
        results.iter().try_for_each(|result| match result {
            MultiResult::Error(code) => Err((*code).into()),
            _ => Ok(()),
        })
    }

    async fn open_session(&mut self, login: Option<&Login>) -> Result<(), Problem> {
        let _session = self.exchange(&[]).await?;
        if let Some(login) = login {
            self.authenticate(login).await?;
        }
        Ok(())
    }

    async fn authenticate(&mut self, login: &Login) -> Result<Response, Problem> {
        let request = match login.scheme {
            Scheme::Digest => {
                Request::Auth { scheme: login.scheme.name().to_owned(), auth: login.digest_credentials() }
            }
            Scheme::Sasl => match self.call(&Request::Sasl { token: Some(Bytes::new()) }).await? {
                Response::Sasl { token: Some(challenge) } => {
                    Request::Sasl { token: Some(login.sasl_response(&challenge)) }
                }
                _ => return Err(ErrorCode::AuthFailed.into()),
            },
        };
        self.call(&request).await
    }

    async fn call(&mut self, request: &Request) -> Result<Response, Problem> {
        let frame = self.exchange(&encode(request)).await?;
        let (header, response) = Response::decode(request.op(), frame).map_err(|_| Problem::NoAnswer)?;
        header.err.map_or(Ok(response), |code| Err(code.into()))
    }

    /// Sends bytes and returns the next frame.
    async fn exchange(&mut self, bytes: &[u8]) -> Result<Bytes, Problem> {
        let frame = timeout(Duration::from_millis(TIMEOUT_MS.into()), async {
            self.stream.write_all(bytes).await.ok()?;
            loop {
                if let Some(frame) = FrameDecoder::new(REPLY_MAX_BYTES).next(&mut self.received).ok()? {
                    return Some(frame);
                }
                self.stream.read_buf(&mut self.received).await.ok().filter(|len| *len > 0)?;
            }
        });
        frame.await.ok().flatten().ok_or(Problem::NoAnswer)
    }
}

fn encode(request: &Request) -> BytesMut {
    let mut out = BytesMut::new();
    request.encode(1, &mut out);
    out
}
