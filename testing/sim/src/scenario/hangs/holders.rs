//! One client at each member that could hold a lock. Like kazoo with asynchronous reads, it has no time limit of its own:
//! it sends a read at intervals, and trusts its session for as long as its connection is open.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;
use zke_client::new_session;
use zke_consensus::AsyncRuntime;
use zke_consensus::runtime::clock::Instant as _;
use zke_sim_runtime::{SimInstant, SimRuntime};
use zke_test_client::raw::exists;
use zke_tree::Command;
use zke_wire::SessionId;

use crate::connection::Connection;
use crate::world::World;

/// The number of the first holder, above those of the random clients.
const FIRST_NUMBER: usize = 50;
const RECONNECT_PAUSE: Duration = Duration::from_millis(200);

#[derive(Clone, Default)]
pub(super) struct Holders {
    /// The open connection at each member.
    open: Arc<Mutex<BTreeMap<usize, Open>>>,
    is_over: Arc<AtomicBool>,
}

struct Open {
    session: SessionId,
    /// When each unanswered read was sent.
    unanswered: VecDeque<SimInstant>,
}

impl Holders {
    /// Starts the clients, and reports each of their sessions that ends while its connection is open.
    pub(super) fn start(world: &World, timeout_ms: u64, pause_ms: u64) -> Holders {
        let holders = Holders::default();
        for member in world.running() {
            world.spawn(holders.clone().run(world.clone(), member, timeout_ms, pause_ms));
        }
        let (open, chronicle) = (holders.open.clone(), world.chronicle().clone());
        world.on_applied(move |_, applied| {
            if let (Command::CloseSession { session, .. }, Ok(_)) = (applied.command, &applied.result)
                && let Some((member, _)) = open.lock().iter().find(|(_, open)| open.session == *session)
            {
                let at_ms = chronicle.now_us() / 1_000;
                chronicle.find(format!(
                    "TOLD: a session expires at {at_ms} ms, but is still connected to member {member}"
                ));
            }
        });
        holders
    }

    pub(super) fn stop(&self) {
        self.is_over.store(true, Relaxed);
    }

    pub(super) fn is_connected(&self, member: usize) -> bool {
        self.waited(member).is_some()
    }

    /// Returns the age of the oldest unanswered read at a member, or `None` without a connection.
    pub(super) fn waited(&self, member: usize) -> Option<Duration> {
        Some(self.open.lock().get(&member)?.unanswered.front().map_or(Duration::ZERO, SimInstant::elapsed))
    }

    /// Begins a new session after each disconnect, and leaves the old one to expire.
    async fn run(self, world: World, member: usize, timeout_ms: u64, pause_ms: u64) {
        let asked = new_session(i32::try_from(timeout_ms).expect("some seconds"));
        while !self.is_over.load(Relaxed) {
            if let Some(connection) =
                Connection::open(&world, FIRST_NUMBER + member, member, asked.clone()).await
            {
                let open = Open { session: connection.granted.session_id, unanswered: VecDeque::new() };
                self.open.lock().insert(member, open);
                self.read(member, connection, Duration::from_millis(pause_ms)).await;
                self.open.lock().remove(&member);
                world.note(format!("stalls: the holder at {member} is disconnected"));
            }
            world.sleep(RECONNECT_PAUSE).await;
        }
    }

    /// Reads until the member closes the connection.
    async fn read(&self, member: usize, mut connection: Connection, pause: Duration) {
        let mut due = SimInstant::now();
        while !self.is_over.load(Relaxed) {
            let received = SimRuntime::timeout_at(due, connection.receive()).await;
            let change = |change: &dyn Fn(&mut VecDeque<SimInstant>)| {
                change(&mut self.open.lock().get_mut(&member).expect("it is open").unanswered);
            };
            match received {
                Ok(None) => return,
                Ok(Some(replies)) => change(&|unanswered| drop(unanswered.drain(..replies.len()))),
                Err(_) => {
                    change(&|unanswered| unanswered.push_back(SimInstant::now()));
                    due = SimInstant::now() + pause;
                    if !connection.send(&[exists("/")]).await {
                        return;
                    }
                }
            }
        }
    }
}
