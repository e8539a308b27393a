//! Divides a member's memory between the tree and everything else. Pure, so that every size can be tested.
//!
//! The tree's share follows from the limit alone. Members with the same limit therefore agree, a restart changes nothing,
//! and deletes end a refusal although the allocator keeps its pages. The measured use matters only if watches,
//! connections or partly used pages take more than the rest.

use std::sync::Arc;

/// The memory of this process at one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Memory {
    pub limit_bytes: u64,
    /// The memory that the kernel cannot reclaim. 0 if it is not known.
    pub used_bytes: u64,
    /// The part of `used_bytes` that is counted for watches.
    pub watches_bytes: u64,
}

/// Measures the memory. Returns `None` if there is no limit. It is called twice a second at most, and may block.
pub type MeasureMemory = Arc<dyn Fn() -> Option<Memory> + Send + Sync>;

/// The memory for the program, its buffers, and the free pages that the allocator keeps. While clients write at full
/// speed, a member with 128 MiB needs 22 to 41 MiB beside its tree.
const FIXED_BYTES: u64 = 32 << 20;
/// The smallest buffer for log entries: two replication requests.
const BUFFER_BYTES_MIN: u64 = 2 << 20;
/// The memory that each entry takes in the index of the log.
const INDEX_ENTRY_BYTES: u64 = 16;
/// The number of entries that are kept for the archiver with any amount of memory.
const UNARCHIVED_ENTRIES_MAX: u64 = 4_000_000;

impl Memory {
    /// The memory up to which the tree may grow, if it needs `tree_bytes` now.
    pub(crate) fn tree_bytes_max(self, tree_bytes: u64) -> u64 {
        let Memory { limit_bytes, used_bytes, .. } = self;
        let share = (limit_bytes / 5 * 4).saturating_sub(FIXED_BYTES).max(limit_bytes / 4);
        // Watches are refused at nine tenths too.
        let left = (tree_bytes + limit_bytes / 10 * 9).saturating_sub(used_bytes);
        // Clients that fill their pools must not stop the writes to a small tree.
        left.clamp(share / 2, share)
    }

    /// Whether the process is about to be killed, whatever holds its memory. This begins at 15 sixteenths of the limit, well
    /// above the nine tenths at which watches and a large tree stop growing. If it `was` so, it ends at 92 %.
    pub(crate) fn is_critical(self, was: bool) -> bool {
        self.used_bytes > if was { self.limit_bytes / 100 * 92 } else { self.limit_bytes / 16 * 15 }
    }

    /// The memory above 85 % of the limit. Freeing it ends the danger, and leaves room for some growth.
    pub(crate) fn excess_bytes(self) -> u64 {
        self.used_bytes.saturating_sub(self.limit_bytes / 100 * 85)
    }

    pub(crate) fn without_watches(self) -> Memory {
        Memory { used_bytes: self.used_bytes.saturating_sub(self.watches_bytes), watches_bytes: 0, ..self }
    }

    /// The size in a snapshot up to which sessions may be added to a full tree. They need twelve times as much memory,
    /// which is a twentieth of the limit.
    pub(crate) fn sessions_bytes_max(self) -> u64 {
        self.limit_bytes / 256
    }

    /// The size of each buffer for log entries: the cache of the log, and the unanswered requests to one member.
    pub(crate) fn buffer_bytes(self) -> usize {
        usize::try_from((self.limit_bytes / 64).max(BUFFER_BYTES_MIN)).unwrap_or(usize::MAX)
    }
}

/// The number of entries that may be kept for the archiver. Their index takes at most a 32nd of the limit.
pub(crate) fn unarchived_entries_max(memory: Option<Memory>) -> u64 {
    memory.map_or(u64::MAX, |it| it.limit_bytes / 32 / INDEX_ENTRY_BYTES).min(UNARCHIVED_ENTRIES_MAX)
}

/// Whether a member with this limit can begin with a tree that needs `tree_bytes` of memory. The tree may exceed its
/// share by an eighth, because writes in progress can take it there before a backup.
pub fn memory_holds(limit_bytes: u64, tree_bytes: u64) -> bool {
    let share = Memory { limit_bytes, used_bytes: 0, watches_bytes: 0 }.tree_bytes_max(0);
    tree_bytes <= share + share / 8
}

/// The limit of which a tree with `tree_bytes` of memory just fills its share.
pub fn memory_limit_for(tree_bytes: u64) -> u64 {
    (tree_bytes + FIXED_BYTES).div_ceil(4) * 5
}

#[cfg(test)]
mod tests {
    use super::*;

    fn max_mib(limit_mib: u64, tree_mib: u64, used_mib: u64) -> u64 {
        Memory { limit_bytes: limit_mib << 20, used_bytes: used_mib << 20, watches_bytes: 0 }
            .tree_bytes_max(tree_mib << 20)
            >> 20
    }

    #[test]
    fn the_manual_has_these_shares() {
        let page = include_str!("../../../../docs/reference/sizing.md");
        for (name, limit_mib) in [("128Mi", 128), ("512Mi", 512), ("1Gi", 1_024), ("8Gi", 8_192)] {
            let row = format!("| {name} | {} MiB |", max_mib(limit_mib, 0, 0));
            assert!(page.replace(',', "").contains(&row), "{row}");
        }
    }

    #[test]
    fn the_share_shrinks_only_for_a_process_near_its_limit_and_at_most_by_half() {
        let share = max_mib(1_000, 0, 0);
        assert_eq!(max_mib(1_000, 700, 750), share);
        assert_eq!([850, 900, 950].map(|used| max_mib(1_000, 500, used)), [550, 500, 450]);
        assert_eq!(max_mib(1_000, 1, 2_000), share / 2);
    }

    #[test]
    fn a_small_member_keeps_fewer_entries_for_the_archiver() {
        let of = |mib: u64| Some(Memory { limit_bytes: mib << 20, used_bytes: 0, watches_bytes: 0 });
        assert_eq!([of(128), of(2_048), None].map(unarchived_entries_max), [262_144, 4_000_000, 4_000_000]);
    }

    #[test]
    fn the_smallest_limit_has_room_for_a_tree() {
        assert_eq!(max_mib(16, 0, 0), 4);
    }
}
