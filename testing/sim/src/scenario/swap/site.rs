//! Machines on which ZooKeeper or zkd is installed, their clients, and the rules that hold at every moment.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use rand::{Rng as _, SeedableRng as _};
use zke_consensus::{AsyncRuntime as _, InitialServer, Swap};
use zke_sim_runtime::SimRuntime;
use zke_test_client::raw;
use zke_tree::EnsembleId;

use super::zookeeper::{self, Data, Files, Folder, SharedFolder};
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

pub struct Site {
    pub world: World,
    pub random: StdRng,
    pub folders: Vec<SharedFolder>,
    pub acknowledged: Acknowledged,
    programs: Vec<Program>,
    /// The machines on which ZooKeeper runs, and the data of its leader while it has a quorum.
    running: Vec<usize>,
    pub leader: Option<Data>,
}

impl Site {
    pub fn new(world: World, servers: usize) -> Site {
        world.add_founders(servers);
        world.allow_several_histories();
        let acknowledged = Acknowledged::default();
        (0..servers)
            .for_each(|machine| world.spawn(keep_writing(world.clone(), machine, acknowledged.clone())));
        Site {
            random: StdRng::seed_from_u64(world.seed()),
            folders: (0..servers).map(|_| Arc::new(Mutex::new(Folder::with(Data::default())))).collect(),
            programs: vec![Program::ZooKeeper; servers],
            running: Vec::new(),
            leader: None,
            acknowledged,
            world,
        }
    }

    pub fn listed(&self) -> Vec<InitialServer> {
        (0..self.folders.len())
            .map(|machine| InitialServer { node: self.world.node(machine), votes: true })
            .collect()
    }

    /// Ends the program on a machine. `next` starts at the next tick.
    pub async fn install(&mut self, machine: usize, next: Program) {
        self.world.note(format!("swap: machine {machine} gets {next:?}"));
        let how =
            if self.world.has_power(machine) && self.random.random() { End::Kill } else { End::PowerLoss };
        self.world.end(machine, how).await;
        self.programs[machine] = next;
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
        self.run_zookeeper();
        self.world.sleep(TICK).await;
    }

    async fn start_zkd(&mut self, machine: usize) {
        let (world, folder) = (self.world.clone(), self.folders[machine].clone());
        if !world.has_power(machine) {
            world.replace_disk(machine, world.disk(machine).crash());
        }
        let disk = world.disk(machine);
        let opened = Swap::open(&disk, Arc::new(Files { folder: folder.clone(), disk: disk.clone() }));
        let offered = opened.and_then(|swap| {
            if swap.is_undecided() {
                let (examined, tree) = folder.lock().examine();
                swap.offer(examined, tree)?;
            }
            Ok(Arc::new(swap))
        });
        match offered {
            Ok(swap) => world.set_swap(machine, swap),
            Err(error) => return world.note(format!("swap: machine {machine} does not start: {error}")),
        }
        world.starts(machine).await;
        let Some(process) = world.process(machine) else { return };
        let (listed, ensemble) = (self.listed(), EnsembleId(self.random.random()));
        self.world.spawn(async move {
            let member = &process.clients.member;
            let joining = async {
                let joined = member.first_start(ensemble, &listed, PATIENCE, |_| async { None }).await;
                world.note(format!("swap: the first start of machine {machine} ends with {joined:?}"));
            };
            process
                .clients
                .stop
                .run_until_cancelled(futures::future::join(joining, member.run_hand_back(&listed)))
                .await;
        });
    }

    fn run_zookeeper(&mut self) {
        let starts = |folder: &Folder| !folder.is_fenced && !folder.is_damaged;
        let runs = |machine: &usize| {
            self.has(*machine, Program::ZooKeeper) && starts(&self.folders[*machine].lock())
        };
        let (servers, running) = (self.folders.len(), Vec::from_iter((0..self.folders.len()).filter(runs)));
        let mut folders: Vec<_> = running.iter().map(|machine| &self.folders[*machine]).collect();
        folders.iter().for_each(|folder| folder.lock().was_started = true);
        if running != self.running {
            (self.leader, self.running) = (zookeeper::elect(&folders, servers), running);
        }
        let Some(leader) = &mut self.leader else { return };
        assert!(
            !(0..servers).any(|machine| self.world.serves(machine)),
            "MODEL: ZooKeeper and zkd both serve"
        );
        leader.expect_all(&self.acknowledged.lock());
        let path = format!("/w{}", self.world.chronicle().now_us());
        leader.create(path.clone());
        folders.shuffle(&mut self.random);
        folders.truncate(self.random.random_range(1..=servers));
        folders.iter().for_each(|folder| folder.lock().data = Some(leader.clone()));
        if 2 * folders.len() > servers {
            self.acknowledged.lock().insert(path);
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
