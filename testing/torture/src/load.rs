//! The random clients of a run, and their shared state.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use parking_lot::Mutex;
use tokio::runtime::Runtime;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use zke_handle::Habit;

use crate::client::Client;
use crate::record::Record;

/// The number of writing clients: two for each of three members, so that there are clients on each side of a partition.
pub const CLIENTS: usize = 6;
/// Additional clients that only read. A disconnected member continues to answer them until its
/// lease ends.
const LOOKERS: usize = 3;
/// Time limit for clients to end. A client disconnects from a silent member after two thirds of five seconds, and then
/// ends.
const END_LIMIT: Duration = Duration::from_secs(20);
/// Maximum number of recorded findings.
const FINDINGS_MAX: usize = 20;

pub struct Load {
    shared: Arc<Shared>,
    clients: Vec<JoinHandle<()>>,
}

pub struct Shared {
    pub record: Arc<Record>,
    pub addresses: Vec<SocketAddr>,
    over: AtomicBool,
    last_id: AtomicU64,
    /// For each writing client, the time at which its latest acknowledged write was sent.
    asked_us: Mutex<Vec<u64>>,
    findings: Mutex<Vec<String>>,
}

impl Load {
    pub fn start(runtime: &Runtime, record: Arc<Record>, addresses: Vec<SocketAddr>, seed: u64) -> Load {
        let shared = Arc::new(Shared {
            record,
            addresses,
            over: AtomicBool::new(false),
            last_id: AtomicU64::new(0),
            asked_us: Mutex::new(vec![0; CLIENTS]),
            findings: Mutex::default(),
        });
        let spawn = |number| {
            let habit = if number < CLIENTS { Habit::Everything } else { Habit::Looks };
            runtime.spawn(Client::new(shared.clone(), number, habit, seed).run())
        };
        let clients = (0..CLIENTS + LOOKERS).map(spawn).collect();
        Load { shared, clients }
    }

    /// Whether any client got an acknowledgement for a write that it sent after this moment.
    pub fn any_wrote_since(&self, since_us: u64) -> bool {
        self.shared.asked_us.lock().iter().any(|asked_us| *asked_us > since_us)
    }

    /// Whether every writing client got an acknowledgement for a write that it sent after this moment.
    pub fn all_wrote_since(&self, since_us: u64) -> bool {
        self.shared.asked_us.lock().iter().all(|asked_us| *asked_us > since_us)
    }

    /// Lets the clients close their sessions. Returns the findings that are not in the history.
    pub fn end(self, runtime: &Runtime) -> Result<Vec<String>> {
        let Load { shared, clients } = self;
        shared.over.store(true, Relaxed);
        runtime.block_on(async {
            for client in clients {
                match timeout(END_LIMIT, client).await {
                    Ok(ended) => ended.context("a client panicked")?,
                    Err(_) => bail!("a client does not end"),
                }
            }
            Ok(shared.findings.lock().clone())
        })
    }
}

impl Shared {
    pub fn is_over(&self) -> bool {
        self.over.load(Relaxed)
    }

    pub fn next_id(&self) -> u64 {
        self.last_id.fetch_add(1, Relaxed) + 1
    }

    pub fn acknowledged(&self, client: usize, asked_us: u64) {
        let mut all = self.asked_us.lock();
        all[client] = all[client].max(asked_us);
    }

    /// Records a finding that does not depend on the rest of the history.
    pub fn finding(&self, what: String) {
        let mut findings = self.findings.lock();
        if findings.len() < FINDINGS_MAX {
            findings.push(what);
        }
    }
}
