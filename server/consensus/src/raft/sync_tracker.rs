//! Decides which members are in sync, as the operator defines it: for 5 s, they had everything that the leader had
//! committed 640 ms earlier. Slow disks get the time for their flushes in addition.
//!
//! A member that has caught up only once is not in sync, and neither is one that lags under load or is silent.
//! This module is pure.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use crate::runtime::checks::CHECK_INTERVAL_MS;

/// The time between two samples, in milliseconds.
pub const SAMPLE_INTERVAL_MS: u64 = 2 * CHECK_INTERVAL_MS;
/// The time without an answer after which a member counts as silent: about thirty heartbeats.
pub const SILENCE: Duration = Duration::from_secs(5);
/// The number of samples in a row at which a member must have kept up: 5 s.
const SAMPLES_IN_SYNC: u32 = 8;

#[derive(Clone, Debug, Default)]
pub struct SyncTracker {
    /// The commit indexes at the last samples, the newest first. The bound on the flush time limits their number.
    commit_indexes: VecDeque<u64>,
    kept_up: BTreeMap<u64, u32>,
}

impl SyncTracker {
    /// Records one sample of the members that are not silent. The leader calls this every [`SAMPLE_INTERVAL_MS`].
    pub fn sample(&mut self, commit_index: u64, matched: &BTreeMap<u64, u64>, durable_ms: u64) {
        self.commit_indexes.truncate(1 + (durable_ms / SAMPLE_INTERVAL_MS) as usize);
        let before = self.commit_indexes.back().copied();
        self.commit_indexes.push_front(commit_index);
        let Some(before) = before else { return };
        let kept_up = matched.iter().map(|(member, matched)| {
            let samples = self.kept_up.get(member).copied().unwrap_or(0);
            (*member, if *matched >= before { samples.saturating_add(1) } else { 0 })
        });
        self.kept_up = kept_up.collect();
    }

    /// Whether the member had, at the last sample, everything that was committed at the one before.
    pub fn keeps_up(&self, member: u64) -> bool {
        self.kept_up.get(&member).is_some_and(|samples| *samples > 0)
    }

    /// Whether the last sample has shown that the member is behind or silent. False before the first comparison.
    pub fn lags(&self, member: u64) -> bool {
        !self.kept_up.is_empty() && !self.keeps_up(member)
    }

    pub fn in_sync(&self, member: u64) -> bool {
        self.kept_up.get(&member).is_some_and(|samples| *samples >= SAMPLES_IN_SYNC)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_that_lags_only_by_its_slow_flushes_is_in_sync() {
        let in_sync = |durable_ms| {
            let mut tracker = SyncTracker::default();
            (3..20).for_each(|index| tracker.sample(index, &BTreeMap::from([(2, index - 3)]), durable_ms));
            tracker.in_sync(2)
        };
        assert_eq!([0, 2 * SAMPLE_INTERVAL_MS].map(in_sync), [false, true]);
    }

    #[test]
    fn a_member_is_in_sync_after_five_seconds_without_lag_and_one_miss_resets_it() {
        let mut tracker = SyncTracker::default();
        for sample in 0..=SAMPLES_IN_SYNC {
            assert!(!tracker.in_sync(2), "after {sample} samples");
            tracker.sample(100, &BTreeMap::from([(2, 100)]), 0);
        }
        assert!(tracker.in_sync(2));
        tracker.sample(500, &BTreeMap::from([(2, 100)]), 0);
        assert!(tracker.in_sync(2));
        tracker.sample(500, &BTreeMap::from([(2, 499)]), 0);
        assert!(!tracker.in_sync(2));
    }
}
