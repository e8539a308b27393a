//! zkd replaces ZooKeeper on its volumes, hands the data back, and replaces it again.
//!
//! At any moment, a machine can be rolled back, crash, lose its power at any write, or be cut off. Neither side may serve
//! without an acknowledged write, and the two never serve together. When the faults end, each step must finish.
//!
//! Users also make mistakes: with directories, with jobs that delete files, and with containers that keep running. zkd must
//! notice each, and its advice must lead to a serving ensemble.

mod advice;
mod folder;
mod site;
mod zookeeper;

use std::collections::BTreeSet;
use std::ops::Range;

use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use zke_consensus::{Configured, HandBack, Options};
use zke_wire::Role;

use self::advice::Keep;
use self::folder::Folder;
use self::site::Program::{self, Zkd, ZooKeeper};
use self::site::{OldClients, Site};
use crate::random::{self, Outcome};
use crate::world::listing;

/// Time limit for a step without further faults: 40 s.
const TICKS_MAX: usize = 800;

pub(super) fn run(seed: u64) -> Outcome {
    let mut random = StdRng::seed_from_u64(!seed);
    let voters = [1, 3, 3, 3, 3, 5][(seed % 6) as usize];
    let mut weights = vec![1; voters];
    if voters > 1 && random.random_bool(0.3) {
        weights[random.random_range(0..voters)] = voters;
    }
    weights.extend(random.random_bool(0.2).then_some(0));
    let mut options = Options { first_start_needs_all: true, ..listing(weights.len()) };
    if let Configured::ByClients { first } = &mut options.configured {
        first[voters..].iter_mut().for_each(|server| server.role = Role::Observer);
    }
    random::judged(seed, options, move |world| async move {
        let mut site = Site::new(world, weights);
        site.pass(10).await;
        let early_copy = site.folders[0].lock().clone();
        site.swap_in().await;
        if voters > 1 && site.random.random_bool(0.3) {
            site.replace_volume(early_copy).await;
        }
        if site.random.random_bool(0.3) {
            site.delete_old_logs().await;
        }
        site.hand_back().await;
        if site.zookeepers.running.len() == site.folders.len() && site.random.random_bool(0.4) {
            site.swap_beside_orphans().await;
        } else {
            site.swap_in().await;
            site.misuse().await;
        }
    })
}

impl Site {
    async fn swap_in(&mut self) {
        let is_fresh =
            self.zookeepers.leader.is_some() && self.folders.iter().all(|folder| !folder.lock().is_fenced);
        let has_spare = self.zookeepers.voters() > 1;
        match self.random.random_range(0..10) {
            0..4 if is_fresh && has_spare => self.mislay_folder().await,
            4 | 5 if is_fresh => {
                let chance = if self.random.random() { 1.0 } else { 0.5 };
                for folder in &self.folders {
                    folder.lock().has_stale_log_dir = self.random.random_bool(chance);
                }
            }
            6 if is_fresh => self.folders.iter().for_each(|folder| folder.lock().has_wrong_digest = true),
            7 if is_fresh && has_spare && !self.zookeepers.has_weights() => {
                return self.lose_importer().await;
            }
            8 if is_fresh && self.zookeepers.running.len() == self.folders.len() => {
                return self.damage_behind_fence().await;
            }
            _ => {}
        }
        for _ in 0..3 {
            self.roll(Zkd).await;
            self.disturb(true).await;
        }
        self.finish_swap(Keep::Everything).await;
    }

    /// Gives one machine damaged files, or none. It is often the one that ZooKeeper's quorum depends on most.
    async fn mislay_folder(&mut self) {
        let heaviest = self.machines().max_by_key(|machine| self.zookeepers.weights[*machine]);
        let machine =
            heaviest.filter(|_| self.random.random()).unwrap_or(self.random.random_range(self.machines()));
        // With weights, it then acknowledges writes alone.
        if self.zookeepers.weights[machine] > 1 {
            for other in self.machines().filter(|other| *other != machine) {
                self.install(other, Zkd).await;
            }
            self.run_zookeeper(1.0);
        }
        self.install(machine, Zkd).await;
        self.mislaid = Some((machine, self.folders[machine].lock().clone()));
        match self.random.random() {
            true => self.folders[machine].lock().is_damaged = true,
            false => self.give_volume(machine, Folder::default()),
        }
    }

    /// Takes the disk of the server that has imported, before another one has the data.
    async fn lose_importer(&mut self) {
        self.run_zookeeper(1.0);
        for machine in self.machines() {
            self.install(machine, Zkd).await;
        }
        let members = |site: &Site| {
            let has_ensemble =
                |machine: &usize| site.world.member(*machine).status().identity.ensemble.is_some();
            Vec::from_iter(site.world.running().into_iter().filter(has_ensemble))
        };
        let old = members(self);
        self.wait("a server imports", |site| site.world.running().len() > 1 && members(site) != old).await;
        let [importer] = members(self)[..] else { return self.finish_swap(Keep::Everything).await };
        // Its process answers the others, but does not restart to lead them.
        self.world.sleep(site::TICK * self.random.random_range(0..10)).await;
        if members(self) != [importer] {
            return self.finish_swap(Keep::Everything).await;
        }
        self.install(importer, Zkd).await;
        self.give_volume(importer, Folder::default());
        self.world.note("swap: the importer has lost its disk".to_owned());
        self.finish_swap(Keep::ZooKeeper).await;
    }

    /// Damages the files of a server that may already have told the others that they are intact.
    async fn damage_behind_fence(&mut self) {
        self.run_zookeeper(1.0);
        for machine in self.machines() {
            self.install(machine, Zkd).await;
        }
        let machine = self.random.random_range(self.machines());
        self.wait("a fence is added", |site| site.folders[machine].lock().is_fenced).await;
        self.install(machine, Zkd).await;
        self.folders[machine].lock().is_damaged = true;
        self.finish_swap(Keep::Everything).await;
        // Later steps start ZooKeeper on these files.
        self.folders[machine].lock().is_damaged = false;
    }

    /// Gives one member an empty volume, one from before the swap, or one with a write that the swap has not seen.
    async fn replace_volume(&mut self, mut folder: Folder) {
        let machine = self.random.random_range(self.machines());
        self.install(machine, Zkd).await;
        match self.random.random_range(0..3) {
            0 => self.give_volume(machine, Folder::default()),
            1 => self.give_volume(machine, folder),
            _ => {
                let copies = self.folders.iter().filter_map(|folder| folder.lock().data.clone());
                let mut newest = copies.max_by_key(|data| data.position).unwrap_or_default();
                newest.create("/w-unseen".to_owned());
                folder.receive_log(&newest);
                self.give_volume(machine, folder);
                // No file shows whether that write was acknowledged.
                self.wait("the newer files are refused", |site| {
                    assert!(
                        !site.folders[machine].lock().is_fenced,
                        "MODEL: newer files of ZooKeeper are fenced"
                    );
                    site.message(machine).is_some_and(|message| message.contains("may have writes"))
                })
                .await;
            }
        }
        self.finish_swap(Keep::Zkd).await;
    }

    /// Runs a job from ZooKeeper's days while zkd serves. It is no reason for an alarm.
    async fn delete_old_logs(&mut self) {
        for folder in self.folders.iter().filter(|_| self.random.random_bool(0.7)) {
            folder.lock().delete_logs();
        }
        self.disturb(false).await;
        self.wait("the fences are back", |site| site.folders.iter().all(|folder| folder.lock().is_fenced))
            .await;
        self.finish_swap(Keep::Everything).await;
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
            assert!(
                self.folders.iter().all(|it| !it.lock().is_fenced),
                "MODEL: a fence is back after the hand-back"
            );
        }
        self.roll(ZooKeeper).await;
        self.pass(5).await;
        assert!(
            rolls_back_early || self.zookeepers.leader.is_some(),
            "LIVE: ZooKeeper does not serve the export"
        );
    }

    /// Deletes the files of zkd, or most fences. zkd must then serve neither the old tree nor its own, until a side is chosen.
    async fn misuse(&mut self) {
        // With weights, ZooKeeper's side may be lost with the files of one server.
        if self.zookeepers.has_weights() && self.folders.iter().any(|folder| folder.lock().data.is_none()) {
            return;
        }
        for machine in self.machines() {
            self.install(machine, ZooKeeper).await;
        }
        self.pass(2).await;
        if self.random.random() {
            self.machines().for_each(|machine| self.world.lose_disk(machine));
            self.roll(Zkd).await;
            self.expect_silence("an outdated tree").await;
            return self.finish_swap(Keep::ZooKeeper).await;
        }
        self.old_clients = OldClients::Compete(BTreeSet::new());
        let spared = self.random.random_range(self.machines());
        self.machines().filter(|it| *it != spared).for_each(|it| self.folders[it].lock().is_fenced = false);
        self.pass(2).await;
        self.folders[spared].lock().is_fenced &= self.zookeepers.leader.is_some();
        self.wait_for_competing_write().await;
        self.roll(Zkd).await;
        self.expect_refusals_and_choose().await;
    }

    /// Starts zkd while ZooKeeper continues in other containers. Its clients write again after the swap.
    async fn swap_beside_orphans(&mut self) {
        self.run_zookeeper(1.0);
        self.leaves_orphans = true;
        if self.zookeepers.voters() > 1 && self.random.random() {
            // The files of this server change after it has read them.
            self.install(0, Zkd).await;
            self.pass(3).await;
            self.run_zookeeper(1.0);
        }
        self.old_clients = OldClients::Pause;
        self.finish_swap(Keep::Everything).await;
        if self.zookeepers.leader.is_none() {
            return;
        }
        self.old_clients = OldClients::Compete(BTreeSet::new());
        self.wait_for_competing_write().await;
        let machine = self.overtaken()[0];
        let alarm =
            |site: &Site| site.world.process(machine)?.clients.member.swap().map(|swap| swap.is_overtaken());
        self.wait("a running server notices", |site| alarm(site) != Some(false)).await;
        if let Some(process) = self.world.process(machine) {
            let checked = process.clients.member.check_hand_back(&self.listed(), |_| async { None }).await;
            assert!(checked.is_err(), "MODEL: a hand-back would set the writes of ZooKeeper aside");
        }
        self.leaves_orphans = false;
        for machine in self.machines() {
            self.install(machine, Zkd).await;
        }
        self.expect_refusals_and_choose().await;
    }

    async fn wait_for_competing_write(&mut self) {
        self.wait("ZooKeeper acknowledges a write", |site| !site.overtaken().is_empty()).await;
    }

    /// The machines whose files have a write that ZooKeeper has acknowledged after the swap.
    fn overtaken(&self) -> Vec<usize> {
        let OldClients::Compete(acknowledged) = &self.old_clients else { return Vec::new() };
        let has_one =
            |folder: &Folder| folder.visible().is_some_and(|data| !data.paths.is_disjoint(acknowledged));
        self.machines().filter(|machine| has_one(&self.folders[*machine].lock())).collect()
    }

    async fn expect_refusals_and_choose(&mut self) {
        self.pass(10).await;
        let started = self.overtaken().into_iter().find(|machine| self.world.process(*machine).is_some());
        assert!(started.is_none(), "MODEL: machine {started:?} starts beside newer files of ZooKeeper");
        let keep = if self.random.random() { Keep::Zkd } else { Keep::ZooKeeper };
        self.finish_swap(keep).await;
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

    async fn wait_for_state(&mut self, machine: usize, wanted: HandBack) {
        let mut found = None;
        for _ in 0..TICKS_MAX {
            self.tick().await;
            let Some(process) = self.world.process(machine) else { continue };
            match process.clients.member.check_hand_back(&self.listed(), |_| async { None }).await {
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
        panic!("LIVE: not in time: {what}: {:?}", Vec::from_iter(self.machines().map(|it| self.message(it))));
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
