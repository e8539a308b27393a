//! Finds members that have lost their disk or their node, and measures for how long.
//!
//! A lost disk does not come back. A node that is only away comes back with its disk, so it gets more time.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use crate::{DiskState, NodeState, Observed, ReplacePolicy};

/// The time after which a lost disk is replaced. A person can still undo a wrong mount or taint before.
pub const LOST_AFTER: Duration = Duration::from_secs(120);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The pod runs on a disk that does not have the member's data.
    DiskBlank,
    DiskCorrupt,
    ClaimLost,
    NodeGone,
    /// The node is not ready, and the leader does not hear the member.
    NodeAway,
    /// The node is away and cordoned.
    Maintenance,
    /// The nodes of several members are away.
    Outage,
}

impl Fault {
    /// The time after which the member is replaced. `None` if a person decides.
    pub(crate) fn patience(self, policy: ReplacePolicy) -> Option<Duration> {
        let ReplacePolicy::Automatic { node_lost_after } = policy else { return None };
        match self {
            Self::DiskBlank | Self::DiskCorrupt | Self::ClaimLost | Self::NodeGone => Some(LOST_AFTER),
            Self::NodeAway => Some(node_lost_after),
            Self::Maintenance | Self::Outage => None,
        }
    }

    /// Whether the volume itself can be used for the next member.
    pub(crate) fn spares_claim(self) -> bool {
        matches!(self, Self::DiskBlank | Self::DiskCorrupt)
    }
}

impl Observed {
    /// Returns what is wrong with the disk or the node of this member.
    pub(crate) fn fault(&self, ordinal: u32) -> Option<Fault> {
        if self.claims.get(&ordinal).is_some_and(|claim| claim.lost) {
            return Some(Fault::ClaimLost);
        }
        if let Some(disk) = self.disks.get(&ordinal) {
            let is_another = match self.leader() {
                Some(leader) => leader.member_at(ordinal).is_some() && !leader.names(disk.member_id),
                None => disk.state == DiskState::Blank,
            };
            let is_corrupt = disk.state == DiskState::Corrupt;
            return is_corrupt.then_some(Fault::DiskCorrupt).or(is_another.then_some(Fault::DiskBlank));
        }
        Some(match self.nodes.get(&ordinal)? {
            NodeState::Gone => Fault::NodeGone,
            _ if !self.is_away(ordinal) => return None,
            NodeState::Cordoned => Fault::Maintenance,
            _ if self.nodes.keys().any(|other| *other != ordinal && self.is_away(*other)) => Fault::Outage,
            NodeState::NotReady => Fault::NodeAway,
        })
    }

    fn is_away(&self, ordinal: u32) -> bool {
        let mut members = self.leader().into_iter().flat_map(|leader| leader.members.values());
        let is_heard = members.any(|member| member.ordinal == ordinal && !member.silent);
        !is_heard && self.nodes.get(&ordinal).is_some_and(|node| *node != NodeState::Gone)
    }
}

/// Since when each member has had its fault. An operator that has just started counts from zero, which only delays.
#[derive(Clone, Debug, Default)]
pub struct FaultClocks(BTreeMap<(u32, String), (Fault, Duration)>);

impl FaultClocks {
    /// Records the faults in `observed`, and sets its `fault_ages`. `now` is the time on a monotonic clock.
    pub fn note(&mut self, observed: &mut Observed, now: Duration) {
        let faults = observed.claims.iter().filter_map(|(ordinal, claim)| {
            let (key, fault) = ((*ordinal, claim.uid.clone()), observed.fault(*ordinal)?);
            let same = self.0.get(&key).copied().filter(|(known, _)| *known == fault);
            Some((key, same.unwrap_or((fault, now))))
        });
        self.0 = faults.collect();
        let ages = self.0.iter().map(|((ordinal, _), (_, since))| (*ordinal, now.saturating_sub(*since)));
        observed.fault_ages = ages.collect();
    }
}

/// The text continues "member 1 …".
impl fmt::Display for Fault {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::DiskBlank => "came back with an empty volume",
            Self::DiskCorrupt => "cannot read its volume",
            Self::ClaimLost => "has a claim whose volume was deleted",
            Self::NodeGone => "has its volume on a node that was deleted or is out of service",
            Self::NodeAway => "is on a node that is not ready",
            Self::Maintenance => "is on a node that is cordoned and not ready",
            Self::Outage => "is on a node that is not ready, and so is another member",
        })
    }
}
