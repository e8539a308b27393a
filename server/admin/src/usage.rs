//! The load that a user, an address, a connection or a subtree causes.

use std::cmp::Reverse;
use std::ops::AddAssign;

use serde::{Deserialize, Serialize};

/// In an answer, requests, bytes, errors and new connections are per second.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Usage {
    pub requests: u64,
    /// The size of requests, replies and events.
    pub bytes: u64,
    pub errors: u64,
    /// The connections that were open at some time of the measurement.
    pub connections: u64,
    /// The watches at its end.
    pub watches: u64,
    /// The connections that were opened during the measurement.
    pub new_connections: u64,
}

/// The usage of a user, an address or a subtree.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Sum {
    pub name: String,
    #[serde(flatten)]
    pub usage: Usage,
}

impl Usage {
    /// Returns the fields in their order.
    pub fn figures(self) -> [u64; 6] {
        [self.requests, self.bytes, self.errors, self.connections, self.watches, self.new_connections]
    }

    pub fn saturating_sub(self, other: Self) -> Self {
        self.combine(other, u64::saturating_sub)
    }

    fn combine(self, other: Self, with: fn(u64, u64) -> u64) -> Self {
        let [requests, bytes, errors, connections, watches, new_connections] =
            std::array::from_fn(|figure| with(self.figures()[figure], other.figures()[figure]));
        Self { requests, bytes, errors, connections, watches, new_connections }
    }
}

impl AddAssign for Usage {
    fn add_assign(&mut self, other: Self) {
        *self = self.combine(other, u64::saturating_add);
    }
}

/// Keeps `count` rows for each figure in turn, which include the largest ones. Of equal rows, the smaller keys stay, so a
/// subtree stays before its parts.
pub fn keep_largest<K: Ord>(rows: &mut Vec<(K, Usage)>, count: usize) {
    let mut kept = 0;
    for figure in 0..Usage::default().figures().len() {
        let rest = &mut rows[kept..];
        if rest.len() <= count {
            return;
        }
        let rank = |usage: &Usage| Reverse((usage.figures()[figure], usage.requests));
        rest.select_nth_unstable_by(count, |a, b| (rank(&a.1), &a.0).cmp(&(rank(&b.1), &b.0)));
        kept += count;
    }
    rows.truncate(kept);
}
