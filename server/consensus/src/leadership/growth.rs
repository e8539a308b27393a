//! Counts how much the batches that are appended, but not applied yet, can add to the tree.
//!
//! The count is an upper bound, so it never causes a refusal. A batch that does not fit beside the others is dropped,
//! and is sent again after they are applied. Pure, and valid for one term: a term begins after all earlier entries are
//! applied.

use std::collections::BTreeSet;

use zke_tree::Origin;

/// The possible growth of the tree by the appends whose result is not known yet.
#[derive(Debug, Default)]
pub(super) struct UnappliedGrowth {
    bytes: u64,
    /// Whether all batches are dropped until `bytes` is 0. If a small batch overtook a large one, its origin would send
    /// both again at once.
    is_paused: bool,
    /// The origins whose next batch did not fit. Rough bounds of other batches must not take its room again.
    waiting: BTreeSet<Origin>,
}

impl UnappliedGrowth {
    /// Whether a rough bound of `bytes` is good enough for a batch, if the tree is `free_bytes` below its limit. The
    /// other half of the room remains for batches that are measured exactly.
    pub(super) fn is_far(&self, bytes: u64, free_bytes: u64) -> bool {
        self.waiting.is_empty() && self.bytes + bytes <= free_bytes / 2
    }

    pub(super) fn is_paused(&self) -> bool {
        self.is_paused
    }

    /// Counts the next batch of `origin`, if the applied tree has room for it and the others. Otherwise pauses.
    pub(super) fn admit(&mut self, origin: Origin, bytes: u64, room_bytes: u64) -> bool {
        if bytes > 0 && self.bytes > 0 && self.bytes + bytes > room_bytes {
            self.is_paused = true;
            self.waiting.insert(origin);
            return false;
        }
        self.bytes += bytes;
        self.waiting.remove(&origin);
        true
    }

    /// Removes a batch that was applied, or refused by Raft. Returns true if this ends a pause.
    pub(super) fn resolved(&mut self, bytes: u64) -> bool {
        self.bytes -= bytes;
        self.bytes == 0 && std::mem::take(&mut self.is_paused)
    }
}

#[cfg(test)]
mod tests {
    use zke_tree::MemberId;

    use super::*;

    #[test]
    fn a_batch_that_does_not_fit_waits_until_the_others_are_applied() {
        let [one, other] = [1, 2].map(|id| Origin { member: MemberId(id), incarnation: 1 });
        let mut growth = UnappliedGrowth::default();
        assert!(growth.is_far(50, 100) && !growth.is_far(51, 100));
        assert!(growth.admit(one, 60, 100) && growth.admit(one, 40, 100) && growth.admit(one, 0, 10));
        assert!(!growth.admit(other, 1, 100) && growth.is_paused());
        assert_eq!([60, 40, 0].map(|bytes| growth.resolved(bytes)), [false, true, false]);
        assert!(!growth.is_paused() && !growth.is_far(1, 100));
        assert!(growth.admit(other, 1, 100) && growth.is_far(1, 100));
    }
}
