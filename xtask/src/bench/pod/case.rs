//! The loads of `bench --pod`.

use serde::Serialize;

use super::cpu_limit::Cpu;

#[derive(clap::ValueEnum, Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Case {
    /// 256 clients with 10 % writes.
    Highest,
    /// The same at half of the slowest product's highest rate.
    Fixed,
    /// Like `fixed`, while all members write snapshots of a large tree.
    Snapshots,
    /// 256 writers.
    Writes,
    /// One writer at the leader. This case and the following ones have no CPU limit.
    Lone,
    /// One writer at a follower.
    AtFollower,
    /// Two writers.
    Two,
    /// Ten writers.
    Ten,
    /// No client.
    Idle,
    /// Nine clients call `sync`, and then read.
    Sync,
    /// The same with one client at a follower.
    SyncAtFollower,
    /// Nine clients connect, read and close.
    Visits,
    /// Nine clients compete for a lock.
    Lock,
    /// A writer at the leader changes a node, and one watcher at a follower reads it.
    Watcher,
    /// 150 watchers list 500 children after each change.
    Registry,
    /// 150 watchers read 20 kB after each change.
    Configuration,
    /// Nine clients compete for a lock on a single server.
    Single,
    /// Ten writers of 1 kB.
    TenOfKb,
    /// 32 writers of 100 kB.
    Burst,
    /// Ten writers of 1 kB, from five seconds after `burst`.
    TenAfterBurst,
}

/// The member that gets the first connection.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum First {
    Leader,
    Follower,
}

/// The patterns of applications. They need sessions, watches or `sync`, so etcd does not get them.
pub const PATTERNS: [Case; 7] = [
    Case::Sync,
    Case::SyncAtFollower,
    Case::Visits,
    Case::Lock,
    Case::Watcher,
    Case::Registry,
    Case::Configuration,
];

impl Case {
    /// Returns the arguments for the load generator.
    pub fn arguments(self, fixed_rate: u32) -> String {
        let load = match self {
            Case::Highest => "--op mixed --connections 256",
            Case::Fixed | Case::Snapshots => &format!("--op mixed --connections 256 --rate {fixed_rate}"),
            Case::Writes => "--op set --connections 256",
            Case::Lone | Case::AtFollower => "--op set --connections 1",
            Case::Two => "--op set --connections 2",
            Case::Ten => "--op set --connections 10",
            Case::Idle => "--op idle",
            Case::Watcher => "--op watch --connections 1",
            Case::Sync => "--op sync --connections 9",
            Case::SyncAtFollower => "--op sync --connections 1",
            Case::Visits => "--op visit --connections 9",
            Case::Lock | Case::Single => "--op lock --connections 9",
            Case::Registry => "--op list --connections 150 --keys 500",
            Case::Configuration => "--op watch --connections 150 --bytes 20000",
            Case::TenOfKb | Case::TenAfterBurst => "--op set --connections 10 --bytes 1000 --keys 100",
            Case::Burst => "--op set --connections 32 --bytes 100000 --keys 32",
        };
        format!("{load} --window 1")
    }

    pub fn cpu(self) -> Cpu {
        match self {
            Case::Highest | Case::Fixed | Case::Snapshots | Case::Writes => Cpu::HalfCore,
            _ => Cpu::Unlimited,
        }
    }

    pub fn first(self) -> First {
        if matches!(self, Case::AtFollower | Case::SyncAtFollower) { First::Follower } else { First::Leader }
    }

    /// Whether the table shows a 99th percentile, which needs a longer measurement.
    pub fn has_percentile(self) -> bool {
        matches!(self, Case::Fixed | Case::Snapshots)
    }

    /// Whether this case runs: if none is selected, if it is, or if a selected one needs it.
    pub fn runs(self, selected: &[Case]) -> bool {
        let needs = |case: &Case| match case {
            Case::Fixed | Case::Snapshots => self == Case::Highest,
            Case::TenAfterBurst => self == Case::Burst,
            _ => false,
        };
        selected.is_empty() || selected.contains(&self) || selected.iter().any(needs)
    }
}
