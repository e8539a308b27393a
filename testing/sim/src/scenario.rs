//! The scenarios that run with random seeds. Together, they apply all [`kinds`](crate::kinds) of commands.
//!
//! The checker judges those with random clients. The folder has the others, which compare the members with a model of
//! their own, and the `driver` that interrupts their steps.

mod driver;
mod follow;
mod hangs;
mod old_disks;
mod rare_commands;
mod stalls;
mod subtree;
mod swap;

use zke_handle::Habit;

use crate::random::{self, Outcome};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scenario {
    /// Random clients under random faults.
    Clients,
    /// The same, with the writes of ClickHouse Keeper, and with logs so short that members need snapshots.
    KeeperClients,
    /// Restores of subtrees.
    Subtree,
    /// The move from a ZooKeeper, from the first copy to the take-over.
    Follow,
    /// The commands that no other scenario is certain to propose.
    RareCommands,
    /// Disks that return to earlier copies.
    OldDisks,
    /// Short stalls and slow disks, which must disturb no client.
    Stalls,
    /// Long hangs of disks and of Raft's thread under large writes, of which clients must be told in time.
    Hangs,
    /// The replacement of ZooKeeper on its volumes, and the way back.
    Swap,
}

impl Scenario {
    /// Runs one seed and judges it.
    pub fn run(self, seed: u64) -> Outcome {
        match self {
            Scenario::Clients => random::run(seed),
            Scenario::KeeperClients => random::run_with(seed, Habit::Keeper),
            Scenario::Subtree => subtree::run(seed),
            Scenario::Follow => follow::run(seed),
            Scenario::RareCommands => rare_commands::run(seed),
            Scenario::OldDisks => old_disks::run(seed),
            Scenario::Stalls => stalls::run(seed),
            Scenario::Hangs => hangs::run(seed),
            Scenario::Swap => swap::run(seed),
        }
    }
}
