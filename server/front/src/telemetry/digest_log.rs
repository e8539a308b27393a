//! Digests of the replicated state at every 128th zxid. Members that agree have the same digest for the same zxid.
//!
//! Their number and interval are those of ZooKeeper's digests. The digests themselves are computed in another way.

use std::collections::VecDeque;

use zke_tree::State;
use zke_wire::Zxid;

/// The number of zxids between two digests, as in ZooKeeper.
const INTERVAL: i64 = 128;
/// The number of digests that are kept, as in ZooKeeper.
const KEPT: usize = 1_024;

/// The latest digests of this process, the oldest first.
#[derive(Debug, Default)]
pub struct DigestLog(VecDeque<(Zxid, u64)>);

impl DigestLog {
    /// Whether the digest at this zxid is recorded.
    pub fn wants(zxid: Zxid) -> bool {
        // The first zxid of an epoch belongs to a new leader, not to a command.
        zxid.counter() > 0 && zxid.0 % INTERVAL == 0
    }

    /// Records the digest of `state`. Call it after a command that consumed a zxid for which [`wants`](Self::wants) is
    /// true.
    pub fn note(&mut self, state: &State, zxid: Zxid) {
        // A command that consumes no zxid is reported with the zxid of the command before it.
        if self.0.back().is_some_and(|(last, _)| *last >= zxid) {
            return;
        }
        if self.0.len() == KEPT {
            self.0.pop_front();
        }
        self.0.push_back((zxid, state.digest()));
    }

    pub fn iter(&self) -> impl Iterator<Item = (Zxid, u64)> {
        self.0.iter().copied()
    }
}
