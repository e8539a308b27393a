//! The faults whose effects are measured.

use zke_kit::stall::Stall;

/// The faults.
#[derive(clap::ValueEnum, Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Scenario {
    /// Kills a follower.
    FollowerKill,
    /// Kills the leader.
    LeaderKill,
    /// Shuts down the leader, and starts it again when it has ended.
    LeaderRestart,
    /// Suspends the leader until the others have written for a while.
    LeaderHang,
    /// Causes no fault in a member, but runs twenty other processes that use all the CPU time that
    /// they get.
    BusyMachine,
    /// Suspends the leader for six seconds.
    LeaderProcessStall,
    /// Suspends all members for six seconds.
    AllProcessesStall,
    /// Blocks the leader's flushes for six seconds.
    LeaderDiskStall,
    /// Blocks the flushes of all members for six seconds.
    AllDisksStall,
    /// Drops the packets of the leader for six seconds.
    LeaderLinkStall,
    /// Drops the packets of all members for six seconds.
    AllLinksStall,
}

impl Scenario {
    pub fn all() -> impl Iterator<Item = Scenario> {
        <Self as clap::ValueEnum>::value_variants().iter().copied()
    }

    /// The part that stalls, if the fault is a stall.
    pub fn stall(self) -> Option<Stall> {
        match self {
            Scenario::LeaderProcessStall | Scenario::AllProcessesStall => Some(Stall::Process),
            Scenario::LeaderDiskStall | Scenario::AllDisksStall => Some(Stall::Disk),
            Scenario::LeaderLinkStall | Scenario::AllLinksStall => Some(Stall::Link),
            _ => None,
        }
    }

    pub fn affects_all(self) -> bool {
        matches!(self, Scenario::AllProcessesStall | Scenario::AllDisksStall | Scenario::AllLinksStall)
    }

    /// The name for the report.
    pub fn name(self) -> &'static str {
        match self {
            Scenario::FollowerKill => "follower, kill -9",
            Scenario::LeaderKill => "leader, kill -9",
            Scenario::LeaderRestart => "leader, planned restart",
            Scenario::LeaderHang => "leader, SIGSTOP",
            Scenario::BusyMachine => "a busy machine",
            Scenario::LeaderProcessStall => "stall, leader's process",
            Scenario::AllProcessesStall => "stall, all processes",
            Scenario::LeaderDiskStall => "stall, leader's disk",
            Scenario::AllDisksStall => "stall, all disks",
            Scenario::LeaderLinkStall => "stall, leader's link",
            Scenario::AllLinksStall => "stall, all links",
        }
    }
}
