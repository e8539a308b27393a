//! A random client on real sockets. It has one session at a time, on any member that accepts it.
//!
//! Like a client library, it sets its watches again after a reconnect, disconnects from a silent member after two
//! thirds of its timeout, and creates a new session if the old one has expired. Unlike a library, it sometimes stays
//! silent for longer than its session timeout, and closes its session while requests are unanswered.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use rand::RngExt;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use zke_check::event::Op;
use zke_client::{ClientError, Message};
use zke_handle::{Choices, Effect, Habit, Handle, TIMEOUTS_MS, requests};
use zke_test_client::Connection;

use crate::load::Shared;

/// The number of unanswered requests per client. It is small, because the result of each may become
/// unknown, which makes the history hard to judge.
const WINDOW: usize = 2;
/// Maximum number of unanswered requests, including setWatches, which is sent before all others.
const MAX_UNANSWERED: usize = WINDOW + 1;
/// Time limit for connecting. It is longer than the time for which a member delays a client that has seen a later zxid.
const CONNECT_DEADLINE: Duration = Duration::from_millis(1_500);

pub struct Client {
    load: Arc<Shared>,
    number: usize,
    choices: Choices,
    handle: Handle,
}

impl Client {
    pub fn new(load: Arc<Shared>, number: usize, habit: Habit, seed: u64) -> Client {
        let choices = Choices::new(seed, number, habit);
        Client { load, number, choices, handle: Handle::new(format!("c{number}")) }
    }

    /// Runs until the load is over.
    pub async fn run(mut self) {
        while !self.load.is_over() {
            if let Some(connection) = self.connect().await {
                self.use_connection(connection).await;
            }
            let pause_ms = self.choices.random.random_range(1..100);
            sleep(Duration::from_millis(pause_ms)).await;
        }
    }

    /// Gets a session from some member, and reconnects the old one if possible.
    async fn connect(&mut self) -> Option<Connection> {
        let member = self.choices.random.random_range(0..self.load.addresses.len());
        let request = self.handle.connect_request(self.choices.random.random_range(TIMEOUTS_MS));
        let opening = Connection::open(self.load.addresses[member], &request, MAX_UNANSWERED);
        let opened = timeout(CONNECT_DEADLINE, opening).await.ok()?;
        let at_us = self.load.record.now_us();
        match opened {
            Ok(connection) => {
                let granted = connection.granted().clone();
                self.load.record.add_event(self.handle.connected(at_us, granted, format!("m{member}")));
                Some(connection)
            }
            Err(ClientError::SessionExpired) => {
                self.load.record.add_event(self.handle.expired(at_us));
                None
            }
            Err(error) => {
                self.report(&error);
                None
            }
        }
    }

    /// Sends requests and receives replies until the connection ends.
    async fn use_connection(&mut self, mut connection: Connection) {
        self.choices.begin_connection();
        if let Some(set) = self.handle.set_watches() {
            self.ask(&mut connection, set);
        }
        let mut closing = false;
        let mut think = Instant::now() + self.choices.pause(!self.load.is_over());
        loop {
            tokio::select! {
                biased;
                message = connection.next() => match message {
                    Ok(message) => {
                        if self.handle_message(message).is_break() {
                            return;
                        }
                    }
                    Err(error) => {
                        self.report(&error);
                        break;
                    }
                },
                () = sleep_until(think) => {
                    think = Instant::now() + self.choices.pause(!self.load.is_over());
                    if self.handle.has_timed_out(self.load.record.now_us()) {
                        break;
                    }
                    if !closing && self.handle.unanswered() < WINDOW {
                        let op = self.next_op();
                        closing = op == (Op::Close {});
                        self.ask(&mut connection, op);
                    }
                }
            }
        }
        let at_us = self.load.record.now_us();
        self.handle.lost(at_us).into_iter().for_each(|event| self.load.record.add_event(event));
    }

    /// The next request. The last one closes the session, so that none of its nodes remain.
    fn next_op(&mut self) -> Op {
        if self.load.is_over() {
            return Op::Close {};
        }
        let tag = format!("{}-{}", self.handle.name(), self.load.next_id());
        self.choices.op(&tag)
    }

    fn ask(&mut self, connection: &mut Connection, op: Op) {
        let request = requests::to_wire(&op);
        let event = self.handle.ask(self.load.record.now_us(), self.load.next_id(), op);
        self.load.record.add_event(event);
        if let Err(error) = connection.send(&request) {
            self.load.finding(format!("{}: the client sent too many requests: {error}", self.handle.name()));
        }
    }

    /// Handles a message. Returns `Break` after the client has closed its session.
    fn handle_message(&mut self, message: Message) -> ControlFlow<()> {
        let at_us = self.load.record.now_us();
        let reply = match message {
            // The harness changes the membership, which is not in the history.
            Message::Event { event, .. } if event.path.as_ref().starts_with("/zookeeper") => {
                return ControlFlow::Continue(());
            }
            Message::Event { zxid, event } => {
                match self.handle.event(at_us, zxid, &event) {
                    Some(event) => self.load.record.add_event(event),
                    None => self.load.finding(format!("{}: unexpected event {event:?}", self.handle.name())),
                }
                return ControlFlow::Continue(());
            }
            Message::Reply(reply) => reply,
        };
        // The connection has already matched the reply to a request.
        let Some((event, heard)) = self.handle.replied(at_us, reply.zxid, reply.result) else {
            return ControlFlow::Continue(());
        };
        self.load.record.add_event(event);
        match heard {
            Effect::Acknowledged { asked_us } => self.load.acknowledged(self.number, asked_us),
            Effect::Closed => return ControlFlow::Break(()),
            Effect::Other => {}
        }
        ControlFlow::Continue(())
    }

    /// Reports errors that violate the protocol. Lost connections are expected here.
    fn report(&self, error: &ClientError) {
        let wrong =
            matches!(error, ClientError::Frame(_) | ClientError::Decode(_) | ClientError::OutOfOrder { .. });
        if wrong {
            self.load.finding(format!("{}: {error}", self.handle.name()));
        }
    }
}
