//! Machines on which ZooKeeper or zkd is installed, their clients, and the rules that hold at every moment.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use zke_consensus::swap_verdict::{self, RunningZooKeeper, Settings};
use zke_consensus::{AsyncRuntime as _, Condition, InitialServer, Swap};
use zke_sim_runtime::SimRuntime;
use zke_test_client::raw;
use zke_tree::EnsembleId;

use super::folder::{Files, Folder, SharedFolder};
use super::zookeeper::ZooKeepers;
use crate::connection::Connection;
use crate::world::{End, PATIENCE, World};

pub const TICK: Duration = Duration::from_millis(50);
const WRITE_INTERVAL: Duration = Duration::from_millis(200);
const ANSWER_LIMIT: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Program {
    ZooKeeper,
    Zkd,
}

/// The paths whose creation either side has acknowledged.
type Acknowledged = Arc<Mutex<BTreeSet<String>>>;

/// What the clients of ZooKeeper do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OldClients {
    Write,
    Pause,
    /// They write although zkd has taken the data, because somebody has overcome the fence. These writes were acknowledged.
    Compete(BTreeSet<String>),
}

pub struct Site {
    pub world: World,
    pub random: StdRng,
    pub folders: Vec<SharedFolder>,
    pub acknowledged: Acknowledged,
    pub zookeepers: ZooKeepers,
    pub old_clients: OldClients,
    /// Whether ZooKeeper continues in another container when a machine gets zkd.
    pub leaves_orphans: bool,
    pub accepts_wrong_digest: bool,
    /// The files of a machine that has another directory in their place.
    pub mislaid: Option<(usize, Folder)>,
    programs: Vec<Program>,
    /// The error with which zkd has last ended on each machine, until it starts again.
    refusals: Arc<Mutex<Vec<Option<String>>>>,
}

impl Site {
    /// `weights` are those of [`ZooKeepers`].
    pub fn new(world: World, weights: Vec<usize>) -> Site {
        let servers = weights.len();
        world.add_founders(servers);
        world.allow_several_histories();
        let acknowledged = Acknowledged::default();
        (0..servers)
            .for_each(|machine| world.spawn(keep_writing(world.clone(), machine, acknowledged.clone())));
        Site {
            random: StdRng::seed_from_u64(world.seed()),
            folders: weights.iter().map(|weight| Arc::new(Mutex::new(Folder::new(*weight > 0)))).collect(),
            zookeepers: ZooKeepers::new(weights),
            old_clients: OldClients::Write,
            leaves_orphans: false,
            accepts_wrong_digest: false,
            mislaid: None,
            programs: vec![Program::ZooKeeper; servers],
            refusals: Arc::new(Mutex::new(vec![None; servers])),
            acknowledged,
            world,
        }
    }

    pub fn listed(&self) -> Vec<InitialServer> {
        let server = |(machine, weight): (usize, &usize)| InitialServer {
            node: self.world.node(machine),
            votes: *weight > 0,
        };
        self.zookeepers.weights.iter().enumerate().map(server).collect()
    }

    /// Why zkd waits or does not start on a machine.
    pub fn message(&self, machine: usize) -> Option<String> {
        let problem = || self.world.process(machine)?.clients.member.swap()?.problem();
        self.refusals.lock()[machine].clone().or_else(problem)
    }

    /// Ends the program on a machine. `next` starts at the next tick.
    pub async fn install(&mut self, machine: usize, next: Program) {
        self.world.note(format!("swap: machine {machine} gets {next:?}"));
        let how =
            if self.world.has_power(machine) && self.random.random() { End::Kill } else { End::PowerLoss };
        self.world.end(machine, how).await;
        self.programs[machine] = next;
        if !self.leaves_orphans {
            self.zookeepers.running.remove(&machine);
        }
    }

    pub fn has(&self, machine: usize, program: Program) -> bool {
        self.programs[machine] == program
    }

    /// Restarts what has ended, and lets ZooKeeper make one write.
    pub async fn tick(&mut self) {
        for machine in 0..self.folders.len() {
            let restarts = |world: &World| world.member(machine).restart_wanted().now_or_never().is_some();
            let world = &self.world;
            if self.has(machine, Program::Zkd)
                && (!world.is_well(machine) || !world.has_power(machine) || restarts(world))
            {
                self.install(machine, Program::Zkd).await;
                self.start_zkd(machine).await;
            }
        }
        self.run_zookeeper(0.7);
        self.world.sleep(TICK).await;
    }

    async fn start_zkd(&mut self, machine: usize) {
        let world = self.world.clone();
        if !world.has_power(machine) {
            world.replace_disk(machine, world.disk(machine).crash());
        }
        let opened = self.open(machine);
        self.refusals.lock()[machine] = opened.as_ref().err().cloned();
        match opened {
            Ok(swap) => world.set_swap(machine, Arc::new(swap)),
            Err(error) => return world.note(format!("swap: machine {machine} does not start: {error}")),
        }
        world.starts(machine).await;
        let Some(process) = world.process(machine) else { return };
        let (listed, ensemble, refusals) =
            (self.listed(), EnsembleId(self.random.random()), self.refusals.clone());
        self.world.spawn(async move {
            let member = &process.clients.member;
            let joining = async {
                let joined = member.first_start(ensemble, &listed, PATIENCE, |_| async { None }).await;
                world.note(format!("swap: the first start of machine {machine} ends with {joined:?}"));
                refusals.lock()[machine] = joined.err().map(|error| error.to_string());
            };
            process
                .clients
                .stop
                .run_until_cancelled(futures::future::join(joining, member.run_swap(&listed)))
                .await;
        });
    }

    /// Does what the daemon does before it starts its member.
    fn open(&self, machine: usize) -> Result<Swap, String> {
        let (folder, disk) = (&self.folders[machine], self.world.disk(machine));
        let files = Files { folder: folder.clone(), disk: disk.clone() };
        let identity = zke_storage::Identity::load(&disk).map_err(|error| error.to_string())?;
        let swap = Swap::resume(&disk, identity.is_some_and(|it| it.ensemble.is_some()), Some(&files))
            .and_then(|resumed| Swap::open(&disk, Arc::new(files), resumed))
            .map_err(|error| error.to_string())?;
        if swap.is_undecided() {
            let ZooKeepers { weights, leader, .. } = &self.zookeepers;
            let running =
                RunningZooKeeper { serves: leader.is_some() && weights.len() > 1, ..Default::default() };
            let settings = Settings {
                voters: self.zookeepers.voters(),
                is_observer: weights[machine] == 0,
                is_fenced: swap.is_fenced(),
                has_weights: self.zookeepers.has_weights(),
                accepts_wrong_digest: self.accepts_wrong_digest,
                ..Settings::default()
            };
            let (reading, tree) = folder.lock().read();
            let examined = swap_verdict::judge(reading, &running, &settings)?.examined;
            let tree = tree.filter(|_| examined.condition == Condition::Intact);
            swap.offer(examined, tree).map_err(|error| error.to_string())?;
        }
        Ok(swap)
    }

    /// Starts ZooKeeper where it can start, and makes one write, which reaches each server with this `chance`.
    pub fn run_zookeeper(&mut self, chance: f64) {
        for (machine, folder) in self.folders.iter().enumerate() {
            let mut folder = folder.lock();
            if self.programs[machine] == Program::ZooKeeper && !folder.is_fenced && !folder.is_damaged {
                folder.was_started = true;
                self.zookeepers.running.insert(machine);
            }
        }
        if self.zookeepers.elect(&self.folders, &mut self.random) {
            let ZooKeepers { running, leader, .. } = &self.zookeepers;
            let position = leader.as_ref().map(|leader| leader.position);
            self.world
                .note(format!("swap: ZooKeeper runs on {running:?}, and its leader is at {position:x?}"));
        }
        let Some(leader) = &self.zookeepers.leader else { return };
        let (path, mut acknowledged) =
            (format!("/w{}", self.world.chronicle().now_us()), self.acknowledged.lock());
        let acknowledged = match &mut self.old_clients {
            OldClients::Pause => return,
            OldClients::Compete(acknowledged) => acknowledged,
            OldClients::Write => {
                let zkd_serves = (0..self.folders.len()).any(|machine| self.world.serves(machine));
                assert!(!zkd_serves, "MODEL: ZooKeeper and zkd both serve");
                leader.expect_all(&acknowledged);
                &mut *acknowledged
            }
        };
        if self.zookeepers.write(&path, chance, &self.folders, &mut self.random) {
            acknowledged.insert(path);
        }
    }
}

async fn keep_writing(world: World, machine: usize, acknowledged: Acknowledged) {
    loop {
        world.sleep(TICK).await;
        if world.serves(machine) {
            write_in_one_session(&world, machine, &acknowledged).await;
        }
    }
}

async fn write_in_one_session(world: &World, machine: usize, acknowledged: &Acknowledged) -> Option<()> {
    let (before, member) = (acknowledged.lock().clone(), world.member(machine));
    let mut connection = Connection::open(world, machine, machine, zke_client::new_session(4_000)).await?;
    if let Some(lost) = before.iter().find(|path| member.state().read().exists(path, &[]).is_err()) {
        world.chronicle().find(format!("DUR: machine {machine} serves without {lost}"));
    }
    loop {
        let path = format!("/w{}-{machine}", world.chronicle().now_us());
        let replies =
            SimRuntime::timeout(ANSWER_LIMIT, connection.call(&[raw::create(&path, "", 0)])).await.ok()?;
        replies.first()?.result.as_ref().ok()?;
        acknowledged.lock().insert(path);
        world.sleep(WRITE_INTERVAL).await;
    }
}
