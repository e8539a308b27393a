//! The commands of an ensemble that follows ZooKeeper.

use std::sync::Arc;

use bytes::Bytes;
use zke_wire::{Acl, StoredStat, Zxid};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FollowStep {
    /// Makes a new ensemble a follower.
    Begin,
    /// A step of the leader's connection to ZooKeeper. `turn` must equal [`Follow::turn`](crate::Follow::turn).
    Copy {
        turn: u64,
        step: CopyStep,
    },
    Note {
        notes: Notes,
    },
    /// Requests a full comparison.
    Compare,
    /// Begins the next attempt to take over, and ends any earlier one.
    Prepare {
        attempt: u64,
    },
    /// Adds transactions from the log of a stopped server.
    Append {
        attempt: u64,
        transactions: Vec<Bytes>,
    },
    /// Ends the following, if the tree is at `zxid`.
    TakeOver {
        attempt: u64,
        zxid: Zxid,
        epoch: u32,
    },
    /// Ends every attempt. Fails only after a take-over.
    Abort,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CopyStep {
    /// Marks the copy as stale, and removes some of its nodes.
    Discard { paths: Vec<String> },
    /// Begins a fuzzy copy in an empty tree.
    Start { zxid: Zxid },
    /// Adds sessions, each with its timeout, and nodes.
    Parts { sessions: Vec<(i64, i32)>, nodes: Vec<CopiedNode> },
    /// Transactions in ZooKeeper's encoding. An empty list means that there is no lag.
    Replay { transactions: Vec<Bytes> },
    /// The copy is exact from here on.
    Joined { configuration: String },
    /// The result of a full comparison at the current zxid.
    Compared { difference: Option<Finding> },
}

/// A node of ZooKeeper. The path of the root is empty.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CopiedNode {
    pub path: String,
    pub data: Option<Bytes>,
    pub acl: Arc<[Acl]>,
    pub stat: StoredStat,
}

impl CopiedNode {
    /// The approximate size in the log.
    pub fn size_hint(&self) -> usize {
        let acl: usize = self.acl.iter().map(|entry| 8 + entry.id.scheme.len() + entry.id.id.len()).sum();
        size_of::<StoredStat>() + self.path.len() + self.data.as_ref().map_or(0, Bytes::len) + acl
    }
}

impl FollowStep {
    /// The approximate size of the parts that can make the tree larger.
    pub(crate) fn data_bytes(&self) -> usize {
        match self {
            Self::Copy { step: CopyStep::Parts { sessions, nodes }, .. } => {
                size_of_val(&sessions[..]) + nodes.iter().map(CopiedNode::size_hint).sum::<usize>()
            }
            Self::Copy { step: CopyStep::Replay { transactions }, .. }
            | Self::Append { transactions, .. } => transactions.iter().map(Bytes::len).sum(),
            _ => 0,
        }
    }
}

/// What the leader has observed outside of the log.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Notes {
    /// Why no transactions arrive; after the take-over, which old servers run again. Empty if all is well.
    pub problem: String,
    /// What zkd would refuse after the move.
    pub warnings: Vec<Finding>,
}

/// A sentence that everybody may see, and the node that it concerns, or an empty path.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Finding {
    pub text: String,
    pub path: String,
}
