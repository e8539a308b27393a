//! An administrator who does what the messages of waiting and refusing servers say.
//!
//! Afterwards zkd must serve with every acknowledged write, except those that the message gives up.

use std::mem;

use rand::RngExt as _;

use super::TICKS_MAX;
use super::folder::Folder;
use super::site::Program::{Zkd, ZooKeeper};
use super::site::{OldClients, Site};

/// The time for which a message must last before its advice is followed: 3 s.
const LASTING_TICKS: usize = 60;
/// More than the number of mistakes that a scenario makes at once.
const ROUNDS_MAX: usize = 6;

/// The data that the administrator keeps, if a message offers a choice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keep {
    /// Nothing has happened that could justify giving up a write.
    Everything,
    Zkd,
    ZooKeeper,
}

impl Site {
    /// Installs zkd everywhere, and follows its advice until it serves.
    pub(super) async fn finish_swap(&mut self, keep: Keep) {
        let (mut rounds, mut lasting, mut before) = (0, 0, Vec::new());
        self.roll(Zkd).await;
        while !self.machines().all(|machine| self.world.serves(machine)) {
            self.tick().await;
            let messages = Vec::from_iter(self.machines().map(|machine| self.message(machine)));
            lasting = if mem::replace(&mut before, messages) == before { lasting + 1 } else { 0 };
            if lasting > 0 && lasting % LASTING_TICKS == 0 && self.follow_any(&before, keep).await {
                (rounds, lasting) = (rounds + 1, 0);
                self.roll(Zkd).await;
            }
            assert!(
                rounds <= ROUNDS_MAX && lasting < TICKS_MAX,
                "LIVE: the advice does not help: {before:?}"
            );
        }
        assert!(
            self.folders.iter().all(|folder| folder.lock().is_fenced),
            "MODEL: zkd serves without a fence"
        );
        self.mislaid = None;
        self.pass(10).await;
    }

    async fn follow_any(&mut self, messages: &[Option<String>], keep: Keep) -> bool {
        for (machine, message) in messages.iter().enumerate() {
            if let Some(message) = message
                && self.follow(machine, message, keep).await
            {
                self.world.note(format!("swap: followed the advice of machine {machine}: {message}"));
                return true;
            }
        }
        false
    }

    async fn follow(&mut self, machine: usize, message: &str, keep: Keep) -> bool {
        assert!(
            !message.contains("delete") && !message.contains("empty volume"),
            "MODEL: harmful advice: {message}"
        );
        let says = |words| message.contains(words);
        if says("which gives up") {
            match keep {
                Keep::Everything => return false,
                Keep::Zkd if says("move version-2 aside") => {
                    self.stop_zookeeper();
                    self.install(machine, Zkd).await;
                    *self.folders[machine].lock() = Folder::default();
                }
                Keep::ZooKeeper if says("move the files of zkd and the fence") => {
                    self.return_to_old_files().await
                }
                _ => return false,
            }
            return true;
        }
        if says("stop ZooKeeper on this server") {
            self.zookeepers.running.remove(&machine);
            self.install(machine, Zkd).await;
            return true;
        }
        if says("Correct that") {
            let mut folder = self.folders[machine].lock();
            folder.is_damaged = false;
            if self.zookeepers.voters() > 1 && self.random.random() {
                folder.is_fenced = false;
                self.mislaid = Some((machine, mem::take(&mut folder)));
            }
            return true;
        }
        if !says("zke.acceptWrongDigest=true") && !says("check dataDir") && !says("check dataLogDir") {
            return false;
        }
        if says("move the files of zkd and the fence") {
            self.move_zkd_aside().await;
        }
        self.accepts_wrong_digest |= says("zke.acceptWrongDigest=true");
        if says("check dataDir")
            && let Some((machine, folder)) = self.mislaid.take()
        {
            self.install(machine, Zkd).await;
            // ZooKeeper may have filled the other directory meanwhile.
            let mut present = self.folders[machine].lock();
            if present.is_damaged || present.data.is_none() {
                *present = folder;
            }
        }
        if says("check dataLogDir") {
            self.folders.iter().for_each(|folder| folder.lock().has_stale_log_dir = false);
        }
        let program = if says("connect a client") { ZooKeeper } else { Zkd };
        for machine in self.machines() {
            self.install(machine, program).await;
        }
        self.run_zookeeper(1.0);
        true
    }

    fn stop_zookeeper(&mut self) {
        self.leaves_orphans = false;
        self.zookeepers.running.clear();
    }

    async fn move_zkd_aside(&mut self) {
        for machine in self.machines() {
            self.install(machine, Zkd).await;
            self.world.lose_disk(machine);
            self.folders[machine].lock().is_fenced = false;
        }
    }

    /// Gives up the writes that only zkd has.
    async fn return_to_old_files(&mut self) {
        self.stop_zookeeper();
        self.move_zkd_aside().await;
        // Replies may still be on their way.
        self.world.sleep(super::site::TICK).await;
        let is_old = |path: &String| {
            self.folders
                .iter()
                .any(|folder| folder.lock().data.as_ref().is_some_and(|it| it.paths.contains(path)))
        };
        let mut acknowledged = self.acknowledged.lock();
        // Only the paths of zkd's clients name a machine.
        acknowledged.retain(|path| !path.contains('-') || is_old(path));
        if let OldClients::Compete(mut competing) = mem::replace(&mut self.old_clients, OldClients::Write) {
            acknowledged.append(&mut competing);
        }
    }
}
