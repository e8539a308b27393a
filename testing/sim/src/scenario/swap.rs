//! zkd replaces ZooKeeper on its volumes, hands the data back, and replaces it again.
//!
//! At any moment, a machine can be rolled back, crash, lose its power at any write, or be cut off. Neither side may serve
//! without an acknowledged write, and the two never serve together. When the faults end, each step must finish.

mod site;
mod zookeeper;

use std::ops::Range;

use rand::Rng as _;
use rand::seq::SliceRandom as _;
use zke_consensus::{HandBack, Options};

use self::site::Program::{self, Zkd, ZooKeeper};
use self::site::Site;
use self::zookeeper::Folder;
use crate::random::{self, Outcome};
use crate::world::listing;

/// Time limit for a step without further faults: 40 s.
const TICKS_MAX: usize = 800;

pub(super) fn run(seed: u64) -> Outcome {
    let servers = [1, 3, 3, 3, 3, 5][(seed % 6) as usize];
    let options = Options { first_start_needs_all: true, ..listing(servers) };
    random::judged(seed, options, move |world| async move {
        let mut site = Site::new(world, servers);
        site.pass(10).await;
        let early_copy = site.folders[0].lock().clone();
        site.swap_in().await;
        if servers > 1 && site.random.random_bool(0.3) {
            site.replace_volume(early_copy).await;
        }
        site.hand_back().await;
        site.swap_in().await;
        site.misuse().await;
    })
}

impl Site {
    async fn swap_in(&mut self) {
        if self.leader.is_some() && self.folders.len() > 1 && self.random.random_bool(0.3) {
            let machine = self.random.random_range(self.machines());
            self.install(machine, Zkd).await;
            match self.random.random() {
                true => self.folders[machine].lock().is_damaged = true,
                false => self.give_volume(machine, Folder::default()),
            }
        }
        for _ in 0..3 {
            self.roll(Zkd).await;
            self.disturb(true).await;
        }
        self.wait_for_zkd().await;
    }

    /// Gives one member an empty volume, or one from before the swap.
    async fn replace_volume(&mut self, early_copy: Folder) {
        let machine = self.random.random_range(self.machines());
        self.install(machine, Zkd).await;
        let folder = if self.random.random() { early_copy } else { Folder::default() };
        let imported = self.folders.iter().filter_map(|folder| folder.lock().intact_position()).max();
        let is_ahead = folder
            .intact_position()
            .zip(imported)
            .is_some_and(|(own, other)| own > other && own.zxid != other.zxid);
        self.give_volume(machine, folder);
        if is_ahead {
            self.expect_refusal(machine).await;
            self.install(machine, Zkd).await;
            self.give_volume(machine, Folder::default());
        }
        self.wait_for_zkd().await;
    }

    /// Checks a machine whose files have a write that the ensemble lacks. No file shows whether it was acknowledged.
    async fn expect_refusal(&mut self, machine: usize) {
        self.wait("the newer files are refused", |site| {
            assert!(!site.folders[machine].lock().is_fenced, "MODEL: newer files of ZooKeeper are fenced");
            let problem = site.world.process(machine).and_then(|it| it.clients.member.swap()?.problem());
            problem.is_some_and(|problem| problem.contains("give this server an empty volume"))
        })
        .await;
    }

    async fn hand_back(&mut self) {
        let (first, rolls_back_early) =
            (self.random.random_range(self.machines()), self.random.random_bool(0.4));
        self.wait_for_state(first, HandBack::Possible).await;
        match self.random.random() {
            true => self.world.cut_off(first),
            false => self.disturb_once(false).await,
        }
        loop {
            if let Some(process) = self.world.process(first)
                && process.clients.member.begin_hand_back().await.is_ok()
            {
                break;
            }
            self.tick().await;
        }
        let member = self.world.member(first);
        self.disturb(rolls_back_early).await;
        self.roll(Zkd).await;
        // If ZooKeeper has started on one export, the next swap begins by itself.
        let old = member.status().identity.ensemble;
        let is_over = |site: &Site, machine: usize| {
            !site.folders[machine].lock().is_fenced
                || site
                    .world
                    .process(machine)
                    .is_some_and(|it| it.clients.member.status().identity.ensemble != old)
        };
        self.wait("the fences are removed", |site| site.machines().all(|machine| is_over(site, machine)))
            .await;
        if !rolls_back_early {
            self.wait_for_state(first, HandBack::Done).await;
            for folder in &self.folders {
                folder.lock().data.clone().unwrap_or_default().expect_all(&self.acknowledged.lock());
            }
            self.disturb(false).await;
            self.expect_silence("before ZooKeeper has run on the export").await;
        }
        self.roll(ZooKeeper).await;
        self.pass(5).await;
        assert!(rolls_back_early || self.leader.is_some(), "LIVE: ZooKeeper does not serve the export");
    }

    /// Deletes the files of zkd, or the fences. zkd must then serve neither the old tree nor its own.
    async fn misuse(&mut self) {
        for machine in self.machines() {
            self.install(machine, ZooKeeper).await;
        }
        self.pass(2).await;
        if self.random.random() {
            self.machines().for_each(|machine| self.world.lose_disk(machine));
        } else {
            self.acknowledged.lock().clear();
            self.folders.iter().for_each(|folder| folder.lock().is_fenced = false);
            self.wait("ZooKeeper acknowledges a write", |site| !site.acknowledged.lock().is_empty()).await;
        }
        self.roll(Zkd).await;
        self.expect_silence("an outdated tree").await;
    }

    /// Installs a program on the machines that lack it, in any order.
    async fn roll(&mut self, program: Program) {
        let mut order: Vec<_> = self.machines().filter(|machine| !self.has(*machine, program)).collect();
        order.shuffle(&mut self.random);
        for machine in order {
            self.pause().await;
            self.install(machine, program).await;
        }
    }

    async fn disturb(&mut self, with_rollbacks: bool) {
        for _ in 0..self.random.random_range(0..6) {
            self.pause().await;
            self.disturb_once(with_rollbacks).await;
        }
        self.pause().await;
        self.world.heal();
    }

    async fn disturb_once(&mut self, with_rollbacks: bool) {
        let machine = self.random.random_range(self.machines());
        match self.random.random_range(0..if with_rollbacks { 7 } else { 4 }) {
            0 => self.install(machine, Zkd).await,
            1 => self.world.cut_off(machine),
            2 | 3 => self.world.lose_power_after(machine, self.random.random_range(0..40)),
            4 | 5 => self.install(machine, ZooKeeper).await,
            _ => self.roll(ZooKeeper).await,
        }
    }

    async fn wait_for_zkd(&mut self) {
        self.roll(Zkd).await;
        self.wait("zkd serves", |site| site.machines().all(|machine| site.world.serves(machine))).await;
        assert!(
            self.folders.iter().all(|folder| folder.lock().is_fenced),
            "MODEL: zkd serves without a fence"
        );
        self.pass(10).await;
    }

    async fn wait_for_state(&mut self, machine: usize, wanted: HandBack) {
        let mut found = None;
        for _ in 0..TICKS_MAX {
            self.tick().await;
            let Some(process) = self.world.process(machine) else { continue };
            match process.clients.member.check_hand_back(&self.listed()).await {
                Ok(state) if state == wanted => return,
                other => found = Some(other),
            }
        }
        panic!("LIVE: the hand-back is {found:?} instead of {wanted:?}");
    }

    async fn wait(&mut self, what: &str, holds: impl Fn(&Site) -> bool) {
        for _ in 0..TICKS_MAX {
            if holds(self) {
                return self.world.note(format!("swap: {what}"));
            }
            self.tick().await;
        }
        let problem = |machine| self.world.member(machine).swap().and_then(|swap| swap.problem());
        panic!(
            "LIVE: not in time: {what}: {:?}",
            Vec::from_iter(self.world.running().into_iter().map(problem))
        );
    }

    async fn expect_silence(&mut self, what: &str) {
        for _ in 0..80 {
            self.tick().await;
            assert!(!self.machines().any(|machine| self.world.serves(machine)), "MODEL: zkd serves {what}");
        }
    }

    fn give_volume(&mut self, machine: usize, folder: Folder) {
        self.world.lose_disk(machine);
        *self.folders[machine].lock() = folder;
    }

    /// Mostly short, because the steps of a swap follow each other within a few ticks.
    async fn pause(&mut self) {
        let ticks = [0, 1, 1, 2, 3, 5, 20][self.random.random_range(0..7)];
        self.pass(ticks).await;
    }

    async fn pass(&mut self, ticks: usize) {
        for _ in 0..ticks {
            self.tick().await;
        }
    }

    fn machines(&self) -> Range<usize> {
        0..self.folders.len()
    }
}
