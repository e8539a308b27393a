//! Runs a program on one server or ensemble and records what each client sees.
//!
//! After each batch of steps, all members catch up and every client sends a ping. Before its reply,
//! a server has queued every event that the batch caused. The order of events and replies therefore
//! depends only on the server, not on timing.

use std::net::SocketAddr;

use anyhow::{Context, Result};
use bytes::{BufMut as _, Bytes, BytesMut};
use zke_client::new_session;
use zke_test_client::raw::{Next, Raw};
use zke_wire::{Acl, ConnectRequest, ConnectResponse, OpCode, Request, SessionId, Zxid, xid};

use crate::control::dial;
use crate::members::Members;
use crate::program::{Action, Credentials, Program, Step};
use crate::show::{Message, Names, Unanswered};

/// The observation for a session that was reconnected while its previous connection stayed open.
pub const LEFT_OPEN: &str = "the previous connection stays open";

/// A session timeout below the servers' minimum, so that they grant that minimum.
const SHORTEST_MS: i32 = 1;

/// An observation, which must be the same on both servers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Observation {
    /// The number of the last step of the batch. `None` for nodes that remained at the end.
    pub step: Option<usize>,
    pub client: usize,
    pub text: String,
}

/// Runs a program and returns what its clients saw.
///
/// # Errors
/// If a member cannot be used at all. Wrong replies are recorded instead.
pub fn run(members: &mut Members, program: &Program) -> Result<Vec<Observation>> {
    let base = members.control(0).begin(&program.root)?;
    let clients = (0..program.clients()).map(|_| Client::default()).collect();
    let mut run = Run { members, program, names: Names::since(base), clients, seen: Vec::new() };
    for batch in program.batches() {
        run.batch(batch).with_context(|| format!("run {batch:?}"))?;
    }
    run.close_sessions()?;
    for member in 0..program.members {
        run.dump(member)?;
    }
    run.members.control(0).clear(&program.root)?;
    Ok(run.seen)
}

struct Run<'a> {
    members: &'a mut Members,
    program: &'a Program,
    names: Names,
    clients: Vec<Client>,
    seen: Vec<Observation>,
}

#[derive(Default)]
struct Client {
    /// The session as the server granted it, until it is known to have ended.
    session: Option<ConnectResponse>,
    connection: Option<Raw>,
    /// The member that last granted the session.
    server: Option<SocketAddr>,
    xid: i32,
    asked: Unanswered,
    messages: Vec<Message>,
}

impl Run<'_> {
    fn batch(&mut self, batch: &[(usize, Step)]) -> Result<()> {
        let Some((number, step)) = batch.last() else { return Ok(()) };
        let client = step.client;
        let server = self.members.address(self.program.member(*number, client));
        match &step.action {
            Action::Connect { timeout_ms, read_only } => {
                if self.clients[client].session.is_none() {
                    let request = ConnectRequest { read_only: *read_only, ..new_session(*timeout_ms) };
                    self.clients[client].connect(server, &request, &mut self.names)?;
                }
            }
            Action::Reconnect { timeout_ms, as_who } => {
                self.clients[client].reconnect(server, *timeout_ms, *as_who, &mut self.names)?;
            }
            Action::Disconnect => self.clients[client].connection = None,
            Action::Expire => self.expire(client, server)?,
            Action::Ask(_) | Action::Malformed { .. } | Action::Bytes(_) => {
                self.clients[client].ask(batch.iter().map(|(_, step)| &step.action), &mut self.names);
            }
        }
        self.settle()?;
        let unordered = batch.iter().any(|(_, step)| step.action.ends_a_session());
        self.record(Some(*number), unordered);
        Ok(())
    }

    fn settle(&mut self) -> Result<()> {
        self.members.catch_up()?;
        for client in &mut self.clients {
            client.settle(&mut self.names);
        }
        Ok(())
    }

    /// Reconnects with the shortest timeout, creates an ephemeral node that shows the session's
    /// existence, and disconnects.
    fn expire(&mut self, client: usize, server: SocketAddr) -> Result<()> {
        let own = &mut self.clients[client];
        if own.session.is_none() {
            return Ok(());
        }
        own.connection = None;
        own.reconnect(server, SHORTEST_MS, Credentials::Itself, &mut self.names)?;
        let path = format!("{}-expires", self.program.root);
        let create = Request::Create {
            path: path.clone(),
            data: None,
            acl: vec![Acl::open()],
            flags: 1,
            with_stat: false,
        };
        own.ask([&Action::Ask(create)].into_iter(), &mut self.names);
        own.settle(&mut self.names);
        own.connection = None;
        self.members.catch_up()?;
        self.members.control(0).wait_gone(&path)
    }

    /// Closes the remaining sessions, which would otherwise expire during a later program.
    fn close_sessions(&mut self) -> Result<()> {
        for at in 0..self.clients.len() {
            let client = &mut self.clients[at];
            if client.session.is_some() && client.connection.is_none() {
                client.reconnect(self.members.address(0), 30_000, Credentials::Itself, &mut self.names)?;
            }
            if client.connection.is_some() {
                client.ask([&Action::Ask(Request::Close)].into_iter(), &mut self.names);
            }
            self.settle()?;
            self.record(None, true);
        }
        Ok(())
    }

    fn dump(&mut self, member: usize) -> Result<()> {
        for reply in self.members.control(member).dump(&self.program.root)? {
            let mut asked = Unanswered::from([(reply.xid, reply.request.op())]);
            let message = self.names.message(&reply.frame, &mut asked);
            // Remove the xid: the runner's own xids differ if one server needed more attempts.
            let text = message.text.replacen(&format!("xid {} ", reply.xid), "", 1);
            let text = format!("member {member}, {:?}: {text}", reply.request);
            self.seen.push(Observation { step: None, client: self.clients.len(), text });
        }
        Ok(())
    }

    fn record(&mut self, step: Option<usize>, unordered: bool) {
        for (number, client) in self.clients.iter_mut().enumerate() {
            if unordered {
                sort_events_of_one_zxid(&mut client.messages);
            }
            let messages = client.messages.drain(..);
            self.seen.extend(messages.map(|Message { text, .. }| Observation { step, client: number, text }));
        }
    }
}

impl Client {
    fn connect(&mut self, server: SocketAddr, request: &ConnectRequest, names: &mut Names) -> Result<()> {
        let mut connection = dial(server)?;
        let mut out = BytesMut::new();
        request.encode(&mut out);
        connection.try_write(&out);
        let frame = match connection.receive() {
            Next::Frame(frame) => frame,
            next => {
                self.note(format!("no session: {next:?}"));
                return Ok(());
            }
        };
        let length = frame.len();
        let Ok(granted) = ConnectResponse::decode(frame.clone()) else {
            self.note(format!("a grant that cannot be read: {frame:x}"));
            return Ok(());
        };
        let (timeout_ms, read_only) = (granted.timeout_ms, granted.read_only);
        if granted.session_id == SessionId::NONE {
            let zeros = granted.password == [0; 16];
            self.note(format!(
                "no such session, {length} bytes, {timeout_ms} ms, {read_only:?}, zeros {zeros}"
            ));
            if connection.receive() != Next::HungUp {
                self.note("the connection was not closed after that");
            }
            return Ok(());
        }
        if request.session_id == SessionId::NONE {
            names.sessions.push(granted.session_id);
        }
        let number = names.sessions.iter().position(|session| *session == granted.session_id);
        self.note(format!("session {number:?}, {length} bytes, {timeout_ms} ms, {read_only:?}"));
        self.session = Some(granted);
        self.server = Some(server);
        self.connection = Some(connection);
        self.asked.clear();
        Ok(())
    }

    fn reconnect(
        &mut self,
        server: SocketAddr,
        timeout_ms: i32,
        as_who: Credentials,
        names: &mut Names,
    ) -> Result<()> {
        let Some(granted) = &self.session else { return Ok(()) };
        let mut password = granted.password;
        let mut last_zxid_seen = names.base;
        match as_who {
            Credentials::Itself => {}
            Credentials::Impostor => password[0] ^= 1,
            Credentials::FromTheFuture => last_zxid_seen = Zxid(i64::MAX),
        }
        let request = ConnectRequest {
            session_id: granted.session_id,
            password: Bytes::copy_from_slice(&password),
            last_zxid_seen,
            ..new_session(timeout_ms)
        };
        let before = self.connection.take();
        let moves = self.server != Some(server);
        self.connect(server, &request, names)?;
        match (before, as_who) {
            // ZooKeeper closes the session's connection before it checks the password; zkd does
            // not. So the program closes that connection on both servers.
            (None, _) | (Some(_), Credentials::Impostor) => {}
            (Some(before), Credentials::FromTheFuture) if self.connection.is_none() => {
                self.connection = Some(before)
            }
            // ZooKeeper leaves a connection to another member open until its next write.
            (Some(_), _) if moves => {}
            (Some(before), _) => self.read_to_end(before, names),
        }
        if self.connection.is_none() && as_who == Credentials::Itself {
            self.session = None;
        }
        Ok(())
    }

    /// Reads the messages that the session's previous connection received before the server closed it.
    fn read_to_end(&mut self, mut before: Raw, names: &mut Names) {
        loop {
            match before.receive() {
                Next::Frame(frame) => {
                    let message = names.message(&frame, &mut self.asked);
                    self.messages.push(message);
                }
                Next::HungUp => break,
                Next::Silent => {
                    self.note(LEFT_OPEN);
                    break;
                }
            }
        }
    }

    /// Sends the requests of these actions at once, and reads until each is answered or the server
    /// closes the connection.
    fn ask<'a>(&mut self, actions: impl Iterator<Item = &'a Action>, names: &mut Names) {
        let Some(connection) = &mut self.connection else { return };
        let mut out = BytesMut::new();
        let (mut closes, mut hangs_up) = (false, false);
        for action in actions {
            self.xid += 1;
            hangs_up |= action.hangs_up();
            match action {
                Action::Ask(request) => {
                    with_zxid(request, names).encode(self.xid, &mut out);
                    self.asked.push_back((self.xid, request.op()));
                    closes |= *request == Request::Close;
                }
                Action::Malformed { op, body } => {
                    out.put_i32(8 + body.len() as i32);
                    out.put_i32(self.xid);
                    out.put_i32(*op);
                    out.put_slice(body);
                    self.asked.push_back((self.xid, OpCode::from_i32(*op).unwrap_or(OpCode::Check)));
                }
                Action::Bytes(bytes) => out.put_slice(bytes),
                _ => {}
            }
        }
        connection.try_write(&out);
        while !self.asked.is_empty() && self.read(names) {}
        if closes {
            self.session = None;
        }
        // ZooKeeper may answer further requests before it closes the connection.
        if closes || hangs_up {
            while self.read(names) {}
        }
    }

    /// Reads everything that has arrived until now.
    fn settle(&mut self, names: &mut Names) {
        let Some(connection) = &mut self.connection else { return };
        let mut out = BytesMut::new();
        Request::Ping.encode(xid::PING, &mut out);
        connection.try_write(&out);
        self.asked.push_back((xid::PING, OpCode::Ping));
        while !self.asked.is_empty() && self.read(names) {}
        // The reply to the ping itself is always the same, and its zxid is also in the next reply.
    }

    /// Processes the next message. Returns false if there is none.
    fn read(&mut self, names: &mut Names) -> bool {
        let Some(connection) = &mut self.connection else { return false };
        let end = match connection.receive() {
            Next::Frame(frame) => {
                let message = names.message(&frame, &mut self.asked);
                self.messages.push(message);
                return true;
            }
            Next::HungUp => "hung up",
            Next::Silent => "silent",
        };
        self.note(end);
        self.connection = None;
        self.asked.clear();
        false
    }

    fn note(&mut self, text: impl Into<String>) {
        self.messages.push(Message::note(text));
    }
}

/// Converts a relative zxid of a program into an absolute one.
fn with_zxid(request: &Request, names: &Names) -> Request {
    let mut request = request.clone();
    if let Request::SetWatches { relative_zxid, .. } | Request::SetWatches2 { relative_zxid, .. } =
        &mut request
    {
        *relative_zxid = names.nth_zxid(*relative_zxid);
    }
    request
}

fn sort_events_of_one_zxid(messages: &mut [Message]) {
    for events in messages.chunk_by_mut(|first, second| first.event_zxid == second.event_zxid) {
        if events.first().is_some_and(|event| event.event_zxid.is_some()) {
            events.sort_unstable();
        }
    }
}
