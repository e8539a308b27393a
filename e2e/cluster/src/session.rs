//! A blocking ZooKeeper session from this machine, with one request at a time.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use zke_client::{Conversation, Message, Reply, new_session};
use zke_kit::wait::wait_for;
use zke_wire::{Acl, ConnectRequest, ConnectResponse, Request, Response};

/// The timeout of a new session. It outlasts an election and the restart of a pod.
pub const TIMEOUT_MS: i32 = 15_000;
/// Time limit for a connection and for each reply. A lost packet then costs a third of the session's timeout.
const SILENCE_LIMIT: Duration = Duration::from_secs(5);
/// Time limit for a server to accept a session, for example after its Service has changed.
const OPEN_LIMIT: Duration = Duration::from_secs(60);

pub struct Session {
    stream: TcpStream,
    conversation: Conversation,
}

impl Session {
    /// Makes one attempt to connect to `IP:PORT`. The session in the answer is 0 if the requested one has expired.
    pub fn connect(address: &str, request: &ConnectRequest) -> Result<(Self, ConnectResponse)> {
        let stream = TcpStream::connect_timeout(&address.parse()?, SILENCE_LIMIT)?;
        stream.set_read_timeout(Some(SILENCE_LIMIT))?;
        let mut session = Self { stream, conversation: Conversation::begin(request, 1) };
        loop {
            match session.conversation.granted()? {
                Some(granted) => return Ok((session, granted)),
                None => session.exchange()?,
            }
        }
    }

    /// Runs `work` in a new session, and closes that. Begins again after any error.
    pub fn retrying<T>(address: &str, mut work: impl FnMut(&mut Self) -> Result<T>) -> Result<T> {
        wait_for(&format!("a session at {address}"), OPEN_LIMIT, || {
            let (mut session, _) = Self::connect(address, &new_session(TIMEOUT_MS))?;
            let outcome = work(&mut session)?;
            session.call(&Request::Close).map(|_| Some(outcome))
        })
    }

    /// Sends a request, and waits for its reply. After an error, the connection cannot be used.
    pub fn ask(&mut self, request: &Request) -> Result<Reply> {
        self.conversation.send(request)?;
        loop {
            match self.conversation.take()? {
                Some(Message::Reply(reply)) => return Ok(reply),
                Some(Message::Event { .. }) => {}
                None => self.exchange()?,
            }
        }
    }

    /// Like [`Self::ask`], but a refusal is an error too.
    pub fn call(&mut self, request: &Request) -> Result<Response> {
        self.ask(request)?.result.map_err(|code| anyhow!("the server answers {request:?} with {code:?}"))
    }

    /// Creates a node, reads it and deletes it. Returns a description for the user.
    pub fn say_hello(&mut self) -> Result<String> {
        const EPHEMERAL_SEQUENTIAL: i32 = 3;
        let (path, data, acl) = ("/hello-".to_owned(), Some("world".into()), vec![Acl::open()]);
        let create = Request::Create { path, data, acl, flags: EPHEMERAL_SEQUENTIAL, with_stat: false };
        let Response::Create { path } = self.call(&create)? else { return Err(anyhow!("no path")) };
        let read = self.call(&Request::GetData { path: path.clone(), watch: false })?;
        ensure!(
            matches!(&read, Response::Data { data: Some(data), .. } if *data == "world"),
            "read {read:?}"
        );
        self.call(&Request::Delete { path: path.clone(), version: -1 })?;
        Ok(format!("created {path}, read 'world' back, and deleted it"))
    }

    fn exchange(&mut self) -> Result<()> {
        self.stream.write_all(&self.conversation.outgoing.split()).context("send to the server")?;
        let mut bytes = [0; 4_096];
        let count = self.stream.read(&mut bytes).context("read from the server")?;
        ensure!(count > 0, "the server has closed the connection");
        self.conversation.incoming.extend_from_slice(&bytes[..count]);
        Ok(())
    }
}
