//! The simulated environment: machines with disks and members, and the network between them.

mod disks;
mod processes;
mod waiting;

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;
use zke_consensus::{AsyncRuntime, Configured, MemberHandle, Memory, Options, PeerNode, Role, Serving, Swap};
use zke_front::clients::Clients;
use zke_front::options::Options as FrontOptions;
use zke_sim_runtime::SimRuntime;
use zke_storage::SimDisk;
use zke_storage::disk::{Fault, Point};
use zke_tree::Applied;
use zke_wire::{Server, SessionId};

use crate::chronicle::{Chronicle, Line};
use crate::entrance;
use crate::network::SimNetwork;
use crate::panics;
use crate::process_time::{ProcessRuntime, ProcessTime};
use crate::slow_disk::Flushes;
use crate::witness::{Watch, Witness};

pub type Member = MemberHandle<ProcessRuntime>;

/// The segment size. It is small, so that runs use several segments.
pub const SEGMENT_BYTES: u64 = 64 << 10;
/// The limit for a scenario in virtual time. It is longer than any valid scenario, and detects hangs.
const STORY_MAX: Duration = Duration::from_secs(150);
/// The time for which a first start waits for missing machines.
pub const PATIENCE: Duration = Duration::from_secs(10);
/// The time between two notes about the history of a member, as in the daemon.
pub const NOTE_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Clone)]
pub struct World {
    inner: Arc<Inner>,
}

struct Inner {
    seed: u64,
    network: SimNetwork,
    chronicle: Arc<Chronicle>,
    watch: Arc<Watch>,
    notes_histories: AtomicBool,
    front_options: Mutex<FrontOptions>,
    options: Options,
    segment_bytes: AtomicU64,
    minted: Mutex<u64>,
    machines: Mutex<Vec<Machine>>,
    outages: Mutex<Vec<Outage>>,
    /// The number of machines that the ensemble started with.
    founders: AtomicUsize,
    /// The lock that a task holds while it ends processes and starts them again.
    process_control: tokio::sync::Mutex<()>,
}

/// A machine for a member. Its disk remains when its process ends.
struct Machine {
    disk: SimDisk,
    /// The flushes of the machine's log. Their speed stays the same when the disk is replaced.
    flushes: Flushes,
    process: Option<Process>,
    /// Whether the machine's member has permanently left the ensemble.
    retired: bool,
    /// The highest apply level of the installed version.
    newest_apply_level: u32,
    /// The offset by which the wall clock is ahead of the correct time.
    wall_ahead_ms: Arc<AtomicI64>,
    /// What a process on this machine measures. `None` without a memory limit.
    memory: Arc<Mutex<Option<Memory>>>,
    /// The part of the next process in a swap.
    swap: Option<Arc<Swap>>,
    /// The uid of the PersistentVolumeClaim, if an operator names one.
    claim_uid: Option<String>,
}

/// One process of a member on its machine.
#[derive(Clone)]
pub struct Process {
    pub clients: Arc<Clients<ProcessRuntime>>,
    witness: Arc<Witness>,
    failed: Arc<AtomicBool>,
    /// The thread of the clients, and that of Raft.
    pub(crate) time: ProcessTime,
    raft_time: ProcessTime,
}

/// The way in which a process ends, and the effect on its data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum End {
    /// A normal shutdown.
    Stop,
    /// The process is killed. The machine continues, so all written data is kept.
    Kill,
    /// The machine loses power, and unsynced data is lost.
    PowerLoss,
}

/// A power loss at a certain change of a machine's disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Outage {
    pub machine: usize,
    pub point: Point,
    /// The number of disk changes at `point` that succeed before the power fails, counted since the disk was new.
    pub hits: u64,
    pub fault: Fault,
}

/// Runs `scenario` in a world made from `seed`, and returns the record. Panics if any task has panicked.
pub fn run<F: Future<Output = ()> + Send + 'static>(
    seed: u64,
    scenario: impl FnOnce(World) -> F + Send + 'static,
) -> Vec<Line> {
    run_with(seed, Options::default(), scenario)
}

/// Like [`run`], with these options instead of the daemon's.
pub fn run_with<F: Future<Output = ()> + Send + 'static>(
    seed: u64,
    options: Options,
    scenario: impl FnOnce(World) -> F + Send + 'static,
) -> Vec<Line> {
    panics::watch();
    let mut runtime = SimRuntime::with_seed(seed);
    let lines = Arc::new(Mutex::new(Vec::new()));
    let written = lines.clone();
    runtime.block_on(async move {
        let chronicle = Arc::new(Chronicle::begin());
        let inner = Inner {
            seed,
            network: SimNetwork::new(seed),
            chronicle: chronicle.clone(),
            watch: Arc::default(),
            notes_histories: AtomicBool::new(false),
            front_options: Mutex::new(entrance::options(options.session_timeout_ms_min)),
            options: Options { serve_at_once: true, ..options },
            segment_bytes: AtomicU64::new(SEGMENT_BYTES),
            minted: Mutex::default(),
            machines: Mutex::default(),
            outages: Mutex::default(),
            founders: AtomicUsize::default(),
            process_control: tokio::sync::Mutex::new(()),
        };
        let world = World { inner: Arc::new(inner) };
        let story = async {
            scenario(world.clone()).await;
            world.stop_all().await;
        };
        let ended = SimRuntime::timeout(STORY_MAX, story).await;
        assert!(ended.is_ok(), "LIVE: the scenario still waits after {STORY_MAX:?}");
        panics::expect_none();
        *written.lock() = chronicle.take();
    });
    std::mem::take(&mut *lines.lock())
}

/// The options of servers whose files list this many participants.
pub fn listing(members: usize) -> Options {
    let line = |member| format!("server.{member}=member-{member}:2888:3888");
    let server = |member: usize| Server::parse_line(&line(member)).expect("a server line");
    Options {
        configured: Configured::ByClients { first: (0..members).map(server).collect() },
        ..Options::default()
    }
}

fn address(member: usize) -> PeerNode {
    PeerNode { name: format!("server.{member}"), address: format!("member-{member}:2888") }
}

/// The machine whose member has this pod name.
pub fn machine_of(name: &str) -> Option<usize> {
    name.strip_prefix("server.")?.parse().ok()
}

impl World {
    pub fn seed(&self) -> u64 {
        self.inner.seed
    }

    pub fn network(&self) -> &SimNetwork {
        &self.inner.network
    }

    pub fn chronicle(&self) -> &Arc<Chronicle> {
        &self.inner.chronicle
    }

    pub fn note(&self, what: impl Into<String>) {
        self.inner.chronicle.note(what);
    }

    /// Calls this function for each command that a running member applies. The entries that a member applies during its
    /// start need not be committed, and are left out.
    pub fn on_applied(&self, call: impl Fn(usize, &Applied<'_>) + Send + Sync + 'static) {
        let world = self.clone();
        *self.inner.watch.on_applied.lock() = Some(Box::new(move |member, applied| {
            if world.process(member).is_some() {
                call(member, applied);
            }
        }));
    }

    /// The process on a machine, if there is one.
    pub fn process(&self, member: usize) -> Option<Process> {
        self.inner.machines.lock()[member].process.clone()
    }

    /// Whether there is a running process on this machine that has not failed.
    pub fn is_well(&self, member: usize) -> bool {
        self.process(member).is_some_and(|process| !process.failed.load(Relaxed))
    }

    /// The administration handle of one member, whose process must be running.
    pub fn member(&self, member: usize) -> Member {
        self.process(member).expect("this member runs").clients.member.clone()
    }

    /// The numbers of the running members.
    pub fn running(&self) -> Vec<usize> {
        (0..self.machines()).filter(|member| self.process(*member).is_some()).collect()
    }

    /// The address at which the other members reach a member.
    pub fn node(&self, member: usize) -> PeerNode {
        address(member)
    }

    pub fn serves(&self, member: usize) -> bool {
        let serving = |process: Process| process.clients.member.serving().get() == Serving::Yes;
        self.process(member).is_some_and(serving)
    }

    pub fn leader(&self) -> Option<usize> {
        self.running().into_iter().find(|member| self.member(*member).status().role == Role::Leader)
    }

    /// The machines of the voters, according to the leader. Empty without a leader.
    pub fn voters(&self) -> Vec<usize> {
        let Some(leader) = self.leader() else { return Vec::new() };
        let status = self.member(leader).status();
        let mut voters: Vec<usize> = status
            .voter_sets
            .iter()
            .flatten()
            .filter_map(|id| machine_of(&status.members.get(id)?.name))
            .collect();
        voters.sort_unstable();
        voters.dedup();
        voters
    }

    pub fn exists(&self, member: usize, path: &str) -> bool {
        self.member(member).state().read().exists(path, &[]).is_ok()
    }

    /// Whether the current process of a member has installed a snapshot from a leader.
    pub fn has_installed_snapshot(&self, member: usize) -> bool {
        self.process(member).is_some_and(|process| process.witness.has_installed_snapshot.load(Relaxed))
    }

    pub fn has_session(&self, member: usize, session: SessionId) -> bool {
        self.member(member).state().read().session(session).is_some()
    }
}
