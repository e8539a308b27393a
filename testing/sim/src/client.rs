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
use rand::RngExt;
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

/// The settings of a client that keeps its session and its member. If it loses its connection, that is a finding.
#[derive(Clone, Copy, Debug)]
pub struct Steady {
    pub member: usize,
    pub timeout_ms: u64,
    /// The longest time between two requests.
    pub pause_ms: u64,
}

pub struct Client {
    world: World,
    load: Arc<Load>,
    number: usize,
    choices: Choices,
    handle: Handle,
    steady: Option<Steady>,
    /// When the last message arrived.
    heard_us: u64,
}

impl Client {
    pub fn new(world: World, load: Arc<Load>, number: usize, habit: Habit, steady: Option<Steady>) -> Client {
        let choices = Choices::new(world.seed(), number, habit);
        Client {
            world,
            load,
            number,
            choices,
            handle: Handle::new(format!("c{number}")),
            steady,
            heard_us: 0,
        }
    }

    /// Runs until the load is over.
    pub async fn run(mut self) {
        while !self.load.is_over() {
            if let Some((stream, conversation)) = self.connect().await {
                self.use_connection(stream, conversation).await;
            }
            if let Some(Steady { member, .. }) = self.steady.filter(|_| !self.load.is_over()) {
                let (chronicle, name) = (self.world.chronicle(), self.handle.name());
                let (at_ms, heard_ms) = (chronicle.now_us() / 1_000, self.heard_us / 1_000);
                chronicle.find(format!(
                    "QUIET: {name} lost its connection to member {member} at {at_ms} ms, after silence from {heard_ms} ms on"
                ));
            }
            let pause_ms = self.choices.random.random_range(1..100);
            SimRuntime::sleep(Duration::from_millis(pause_ms)).await;
        }
    }

    /// Gets a session from some member, and reconnects the old one if possible.
    async fn connect(&mut self) -> Option<(FrameStream, Conversation)> {
        let member = self.choices.random.random_range(0..self.world.machines());
        let member = self.steady.map_or(member, |steady| steady.member);
        let timeout_ms = if self.handle.has_session() { 0 } else { self.some_timeout_ms() };
        let asked = self.handle.connect_request(timeout_ms);
        let (near, conversation, granted) = open(&self.world, self.number, member, asked).await?;
        let at_us = self.world.chronicle().now_us();
        if granted.session_id == SessionId::NONE {
            self.world.chronicle().saw(self.handle.expired(at_us));
            return None;
        }
        self.world.chronicle().saw(self.handle.connected(at_us, granted, format!("m{member}")));
        self.heard_us = at_us;
        Some((near, conversation))
    }

    /// Returns a session timeout, which is the minimum in half of the cases. With a short timeout, a wrong expiry
    /// happens while the client still uses the session.
    fn some_timeout_ms(&mut self) -> i32 {
        if let Some(steady) = self.steady {
            return i32::try_from(steady.timeout_ms).expect("some seconds");
        }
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
        let mut think = Box::pin(SimRuntime::sleep(self.pause()));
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
                    think = Box::pin(SimRuntime::sleep(self.pause()));
                    let over = self.load.is_over();
                    if over && self.handle.unanswered() == 0 || self.has_timed_out() {
                        break;
                    }
                    if !over && !closing && self.handle.unanswered() < WINDOW {
                        let op = self.choices.op(&self.next_tag());
                        if self.steady.is_some() && op == (Op::Close {}) {
                            continue;
                        }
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

    fn pause(&mut self) -> Duration {
        let Some(Steady { pause_ms, .. }) = self.steady else { return self.choices.pause(true) };
        Duration::from_millis(self.choices.random.random_range(pause_ms * 3 / 4..=pause_ms))
    }

    fn has_timed_out(&self) -> bool {
        let now_us = self.world.chronicle().now_us();
        match self.steady {
            Some(steady) => now_us - self.heard_us > steady.timeout_ms * 1_000 * 2 / 3,
            None => self.handle.has_timed_out(now_us),
        }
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
        self.heard_us = at_us;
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
