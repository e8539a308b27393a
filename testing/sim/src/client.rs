//! A random client. It has one session at a time, on any member that accepts it, sends random
//! requests and records the replies.
//!
//! Like a client library, it sets its watches again after a reconnect, disconnects from a silent member after two
//! thirds of its timeout, and creates a new session if the old one has expired. Unlike a library, it sometimes stays
//! silent for longer than its session timeout, and closes its session while requests are unanswered.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use rand::Rng;
use zke_check::event::Op;
use zke_client::{Conversation, Message, new_session};
use zke_consensus::AsyncRuntime;
use zke_consensus::transport::peer::FrameStream;
use zke_front::connection::MAX_OUTSTANDING;
use zke_handle::{Choices, Effect, Habit, Handle, TIMEOUTS_MS, requests};
use zke_sim_runtime::SimRuntime;
use zke_wire::{ConnectRequest, ConnectResponse, Request, SessionId};

use crate::connection::Connection;
use crate::entrance;
use crate::network::FIRST_CLIENT;
use crate::world::World;

/// Time limit for a member to grant a session.
const CONNECT_DEADLINE: Duration = Duration::from_secs(3);

/// The state that all clients of a run share.
#[derive(Default)]
pub struct Load {
    over: AtomicBool,
    next_id: AtomicU64,
    /// For each client, the virtual time of its last acknowledged write, or of the last reply if it
    /// only reads.
    served_us: Mutex<Vec<u64>>,
}

impl Load {
    pub fn for_clients(count: usize) -> Arc<Load> {
        Arc::new(Load { served_us: Mutex::new(vec![0; count]), ..Load::default() })
    }

    /// Stops new requests. Clients still wait for the replies to pending ones.
    pub fn end(&self) {
        self.over.store(true, Relaxed);
    }

    /// Whether every client got a reply after this moment, and an acknowledged write if it writes.
    pub fn all_served_since(&self, since_us: u64) -> bool {
        self.served_us.lock().iter().all(|at_us| *at_us > since_us)
    }

    fn served(&self, client: usize, at_us: u64) {
        self.served_us.lock()[client] = at_us;
    }

    fn is_over(&self) -> bool {
        self.over.load(Relaxed)
    }
}

pub struct Client {
    world: World,
    load: Arc<Load>,
    number: usize,
    choices: Choices,
    handle: Handle,
}

impl Client {
    pub fn new(world: World, load: Arc<Load>, number: usize, habit: Habit) -> Client {
        let choices = Choices::new(world.seed(), number, habit);
        Client { world, load, number, choices, handle: Handle::new(format!("c{number}")) }
    }

    /// Runs until the load is over.
    pub async fn run(mut self) {
        while !self.load.is_over() {
            if let Some((stream, conversation)) = self.connect().await {
                self.use_connection(stream, conversation).await;
            }
            let pause_ms = self.choices.random.random_range(1..100);
            SimRuntime::sleep(Duration::from_millis(pause_ms)).await;
        }
    }

    /// Gets a session from some member, and reconnects the old one if possible.
    async fn connect(&mut self) -> Option<(FrameStream, Conversation)> {
        let member = self.choices.random.random_range(0..self.world.machines());
        let timeout_ms = if self.handle.has_session() { 0 } else { self.some_timeout_ms() };
        let asked = self.handle.connect_request(timeout_ms);
        let (near, conversation, granted) = open(&self.world, self.number, member, asked).await?;
        let at_us = self.world.chronicle().now_us();
        if granted.session_id == SessionId::NONE {
            self.world.chronicle().saw(self.handle.expired(at_us));
            return None;
        }
        self.world.chronicle().saw(self.handle.connected(at_us, granted, format!("m{member}")));
        Some((near, conversation))
    }

    /// Returns a session timeout, which is the minimum in half of the cases. With a short timeout, a wrong expiry
    /// happens while the client still uses the session.
    fn some_timeout_ms(&mut self) -> i32 {
        if self.choices.random.random_bool(0.5) {
            return TIMEOUTS_MS.start;
        }
        self.choices.random.random_range(TIMEOUTS_MS)
    }

    /// Sends requests and receives replies until the connection ends.
    async fn use_connection(&mut self, stream: FrameStream, mut conversation: Conversation) {
        let FrameStream { outgoing, mut incoming } = stream;
        self.choices.begin_connection();
        if let Some(set) = self.handle.set_watches()
            && outgoing.send(self.ask(&mut conversation, set)).await.is_err()
        {
            return self.lost();
        }
        let mut closing = false;
        let mut think = Box::pin(SimRuntime::sleep(self.choices.pause(true)));
        loop {
            tokio::select! {
                biased;
                chunk = incoming.recv() => {
                    let Some(chunk) = chunk else { break };
                    conversation.incoming.extend_from_slice(&chunk);
                    while let Some(message) = conversation.take().expect("a server answers each request in order") {
                        if self.hear(message).is_break() {
                            return;
                        }
                    }
                }
                () = &mut think => {
                    think = Box::pin(SimRuntime::sleep(self.choices.pause(true)));
                    let over = self.load.is_over();
                    if over && self.handle.unanswered() == 0 || self.has_timed_out() {
                        break;
                    }
                    if !over && !closing && self.handle.unanswered() < WINDOW {
                        let op = self.choices.op(&self.next_tag());
                        closing = op == (Op::Close {});
                        if outgoing.send(self.ask(&mut conversation, op)).await.is_err() {
                            break;
                        }
                    }
                }
            }
        }
        self.lost();
    }

    /// The tag for the data of the next request.
    fn next_tag(&self) -> String {
        format!("{}-{}", self.handle.name(), self.load.next_id.load(Relaxed) + 1)
    }

    fn has_timed_out(&self) -> bool {
        self.handle.has_timed_out(self.world.chronicle().now_us())
    }

    fn ask(&mut self, conversation: &mut Conversation, op: Op) -> Bytes {
        conversation.send(&requests::to_wire(&op)).expect("at most WINDOW requests are unanswered");
        let id = self.load.next_id.fetch_add(1, Relaxed) + 1;
        let chronicle = self.world.chronicle();
        chronicle.saw(self.handle.ask(chronicle.now_us(), id, op));
        conversation.outgoing.split().freeze()
    }

    /// Handles a message. Returns `Break` after the client has closed its session.
    fn hear(&mut self, message: Message) -> ControlFlow<()> {
        let at_us = self.world.chronicle().now_us();
        let reply = match message {
            Message::Event { zxid, event } => {
                let event = self.handle.event(at_us, zxid, &event).expect("a server tells of nodes");
                self.world.chronicle().saw(event);
                return ControlFlow::Continue(());
            }
            Message::Reply(reply) => reply,
        };
        let (event, heard) =
            self.handle.replied(at_us, reply.zxid, reply.result).expect("it waits for this answer");
        self.world.chronicle().saw(event);
        match heard {
            Effect::Acknowledged { .. } => self.load.served(self.number, at_us),
            Effect::Closed => return ControlFlow::Break(()),
            Effect::Other if self.choices.habit == Habit::Looks => self.load.served(self.number, at_us),
            Effect::Other => {}
        }
        ControlFlow::Continue(())
    }

    /// Records a lost connection. The session may still exist.
    fn lost(&mut self) {
        let at_us = self.world.chronicle().now_us();
        self.handle.lost(at_us).into_iter().for_each(|event| self.world.chronicle().saw(event));
    }
}

/// The number of unanswered requests per random client.
const WINDOW: usize = 3;
/// The number of unanswered requests per connection: enough to exceed the limit of a member.
const UNANSWERED_MAX: usize = 2 * MAX_OUTSTANDING;

/// Opens a connection and waits for the reply to the client's first message.
pub async fn open(
    world: &World,
    client: usize,
    member: usize,
    asked: ConnectRequest,
) -> Option<(FrameStream, Conversation, ConnectResponse)> {
    let process = world.process(member)?;
    let dialled = world.network().connect(FIRST_CLIENT + client, member);
    let (mut near, far) = SimRuntime::timeout(CONNECT_DEADLINE, dialled).await.ok()?.ok()?;
    let time = process.time.clone();
    SimRuntime::spawn(time.run(entrance::serve(process, client, far)));
    let mut conversation = Conversation::begin(&asked, UNANSWERED_MAX);
    near.outgoing.send(conversation.outgoing.split().freeze()).await.ok()?;
    let granted = granted(&mut near, &mut conversation);
    let granted = SimRuntime::timeout(CONNECT_DEADLINE, granted).await.ok()??;
    Some((near, conversation, granted))
}

/// Sends a `sync` to one member as a new client, and waits for the reply. The history does not
/// contain this client.
pub async fn sync(world: &World, client: usize, member: usize) -> Option<()> {
    let mut connection = Connection::open(world, client, member, new_session(TIMEOUTS_MS.start)).await?;
    let replies = connection.call(&[Request::Sync { path: "/".to_owned() }]).await;
    (!replies.is_empty()).then_some(())
}

async fn granted(stream: &mut FrameStream, conversation: &mut Conversation) -> Option<ConnectResponse> {
    loop {
        if let Some(granted) = conversation.granted().ok()? {
            return Some(granted);
        }
        conversation.incoming.extend_from_slice(&stream.incoming.recv().await?);
    }
}
