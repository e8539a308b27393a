//! Decides when a snapshot is due. Pure.
//!
//! Without a setting, no snapshot is due before the log has grown in proportion to the last one. So the cost of a write
//! does not grow with the tree. Explicit settings and the log's share of the volume hold for any tree.

use crate::options::Options;
use crate::space::volume_budget::Shares;

/// Snapshots write at most this many times as much as the log. A start replays a byte of log about five times as slowly
/// as it loads a byte of snapshot, so a lower number would make the log the larger part of a start.
pub(crate) const SNAPSHOT_BYTES_PER_LOG_BYTE: u64 = 4;
/// The shortest log for which a snapshot is worth writing. A start replays it in about half a second.
const LOG_BYTES_MIN: u64 = 32 << 20;
/// Under load, a small tree gets its snapshot after this many entries, which is ZooKeeper's default, or after this many
/// bytes, which a start reads within seconds.
const USUAL_ENTRIES: u64 = 100_000;
const USUAL_LOG_BYTES: u64 = 1 << 30;

/// The growth of the log since the last snapshot.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogGrowth {
    pub entries: u64,
    pub bytes: u64,
    /// The size of the last snapshot, or of the next one if the tree has shrunk.
    pub snapshot_bytes: u64,
    /// Whether there are few writes now, which is the best moment for a snapshot.
    pub is_quiet: bool,
}

impl LogGrowth {
    /// Returns the number of bytes at which a snapshot is due under any load.
    pub fn bytes_max(self, options: &Options, shares: Shares) -> u64 {
        match options.snapshot_log_bytes {
            // The shares include the setting.
            Some(_) => shares.snapshot_after_bytes,
            None => shares.snapshot_after_bytes.min(USUAL_LOG_BYTES.max(self.proportional_bytes())),
        }
    }

    /// Whether a snapshot is due before that limit. Raft itself counts the entries of an explicit `snapCount`.
    pub fn is_due_early(self, options: &Options) -> bool {
        let has_many_entries = options.snapshot_entries.is_none() && self.entries >= USUAL_ENTRIES;
        (self.is_quiet || has_many_entries) && self.bytes >= self.proportional_bytes()
    }

    fn proportional_bytes(self) -> u64 {
        LOG_BYTES_MIN.max(self.snapshot_bytes / SNAPSHOT_BYTES_PER_LOG_BYTE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the MiB of log after which a snapshot is due.
    fn due_mib(
        options: &Options,
        volume_gib: u64,
        tree_mib: u64,
        entries_per_mib: u64,
        is_quiet: bool,
    ) -> u64 {
        let shares = Shares::of(volume_gib << 30, 64 << 20, options.snapshot_log_bytes.unwrap_or(u64::MAX));
        let is_due = |mib: &u64| {
            let log = LogGrowth {
                entries: mib * entries_per_mib,
                bytes: mib << 20,
                snapshot_bytes: tree_mib << 20,
                is_quiet,
            };
            log.bytes >= log.bytes_max(options, shares) || log.is_due_early(options)
        };
        (0..1 << 20).find(is_due).unwrap()
    }

    #[test]
    fn the_interval_grows_with_the_tree_for_small_and_large_entries() {
        let due = |entries_per_mib, is_quiet| {
            [1, 800, 8_000, 80_000]
                .map(|tree_mib| due_mib(&Options::default(), 1_000, tree_mib, entries_per_mib, is_quiet))
        };
        assert_eq!(due(2_000, false), [50, 200, 2_000, 20_000]);
        assert_eq!(due(1, false), [1_024, 1_024, 2_000, 20_000]);
        assert_eq!(due(1, true), [32, 200, 2_000, 20_000]);
    }

    #[test]
    fn settings_and_the_volume_hold_for_any_tree() {
        let sized = |mib: u64| Options { snapshot_log_bytes: Some(mib << 20), ..Options::default() };
        assert_eq!(due_mib(&sized(100), 1_000, 8_000, 1, false), 100);
        assert_eq!(due_mib(&sized(4_000), 1_000, 1, 1, false), 4_000);
        assert_eq!(due_mib(&Options::default(), 4, 8_000, 1, false), 512);
        let rare = Options { snapshot_entries: Some(3_000_000), ..Options::default() };
        assert_eq!(due_mib(&rare, 1_000, 1, 2_000, false), 1_024);
    }
}
