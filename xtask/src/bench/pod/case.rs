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
    /// 32 writers of 10 kB.
    LargeWrites,
    /// Like `highest`. This case and the following ones have no CPU limit.
    Unlimited,
    /// One writer at the leader.
    Lone,
    /// One writer at a follower.
    AtFollower,
    /// Ten writers.
    Ten,
    /// Ten writers of 1 kB.
    TenOfKb,
    /// 1,000 writes per second.
    Thousand,
    /// 32 writers of 100 kB.
    Burst,
    /// Ten writers of 1 kB, from five seconds after `burst`.
    TenAfterBurst,
    /// One writer of 20 kB, after the same burst.
    LoneAfterBurst,
}

/// The member that gets the first connection.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum First {
    Leader,
    Follower,
}

impl Case {
    /// Returns the arguments for the load generator.
    pub fn arguments(self, fixed_rate: u32) -> String {
        let load = match self {
            Case::Highest | Case::Unlimited => "--op mixed --connections 256",
            Case::Fixed | Case::Snapshots => &format!("--op mixed --connections 256 --rate {fixed_rate}"),
            Case::Writes => "--op set --connections 256",
            Case::LargeWrites => "--op set --connections 32 --bytes 10000 --keys 100",
            Case::Lone | Case::AtFollower => "--op set --connections 1",
            Case::Ten => "--op set --connections 10",
            Case::TenOfKb | Case::TenAfterBurst => "--op set --connections 10 --bytes 1000 --keys 100",
            Case::Thousand => "--op set --connections 256 --rate 1000",
            Case::Burst => "--op set --connections 32 --bytes 100000 --keys 32",
            Case::LoneAfterBurst => "--op set --connections 1 --bytes 20000 --keys 10",
        };
        format!("{load} --window 1")
    }

    pub fn cpu(self) -> Cpu {
        match self {
            Case::Highest | Case::Fixed | Case::Snapshots | Case::Writes | Case::LargeWrites => Cpu::HalfCore,
            _ => Cpu::Unlimited,
        }
    }

    pub fn first(self) -> First {
        if self == Case::AtFollower { First::Follower } else { First::Leader }
    }

    /// Whether the table shows a 99th percentile, which needs a longer measurement.
    pub fn has_percentile(self) -> bool {
        matches!(self, Case::Fixed | Case::Snapshots | Case::Thousand)
    }

    /// Whether this case runs: if none is selected, if it is, or if a selected one needs it.
    pub fn runs(self, selected: &[Case]) -> bool {
        let needs = |case: &Case| match case {
            Case::Fixed | Case::Snapshots => self == Case::Highest,
            Case::TenAfterBurst | Case::LoneAfterBurst => self == Case::Burst,
            _ => false,
        };
        selected.is_empty() || selected.contains(&self) || selected.iter().any(needs)
    }
}
