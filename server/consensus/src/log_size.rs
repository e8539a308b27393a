//! Keeps the log within its share of the volume, whatever the size of its entries.
//!
//! Raft only counts entries. But an entry can be one small write or a batch of hundreds, so
//! the same number of entries can take a megabyte or many gigabytes. This module counts bytes, and starts all purges.
//!
//! Raft decides which entries can be purged: only those that its newest snapshot contains. It postpones a purge while
//! it sends one of these entries to a member. If the log is short of room, such streams are ended, and their members get
//! the snapshot. A quorum has these entries already.
//!
//! If a member of that quorum fails during the transfer, writes stop until it has ended. A deleted snapshot keeps its
//! space while it is still being sent, so the leader can report a shortage meanwhile.

use std::time::Duration;

use openraft::AsyncRuntime;
use openraft::async_runtime::watch::WatchReceiver;

use crate::core::Core;
use crate::leadership::Leadership;
use crate::runtime::flushes::Flushes;
use crate::space::Space;
use crate::space::log_room::LogRoom;
use crate::space::snapshot_due::LogGrowth;

/// Maximum number of entries applied since the last check for the load to count as low. Checks are at least a third of
/// a second apart.
const QUIET_ENTRIES_MAX: u64 = 32;
/// Maximum size of the entries applied since the last check for the load to count as low. A busy disk gets few entries,
/// but large ones.
const QUIET_BYTES_MAX: u64 = 64 << 10;

/// The time between two checks while entries wait for the log to become shorter, or while the volume is full.
const SHORT_INTERVAL: Duration = Duration::from_millis(20);
/// The number of checks for which a purge may wait for a member while the log is short of room: 100 ms. A healthy member
/// catches up in this time, and needs no snapshot.
const POSTPONED_CHECKS_MAX: u32 = 5;
/// The number of such checks after which the purge is requested again, for all entries in the snapshot: 300 ms. Raft
/// retries a postponed purge only on a leader with followers.
const STALLED_CHECKS_MAX: u32 = 15;

/// The minimum number of entries that are purged because of their number. Segments are only deleted as a whole, so
/// smaller purges would only cause extra writes.
const PURGED_ENTRIES_MIN: u64 = 1_024;

/// The current limits of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Limits {
    /// Bytes after the newest snapshot at which the next one is taken.
    after_snapshot: u64,
    /// Bytes before the newest snapshot that are kept, for members that were down or unreachable for a short time.
    kept: u64,
}

impl Limits {
    /// Computes the limits. If the log is `short` of room, as much as possible is purged.
    fn of(after_snapshot: u64, short: bool) -> Limits {
        if short {
            return Limits { after_snapshot: 1, kept: 0 };
        }
        Limits { after_snapshot, kept: after_snapshot / 2 }
    }
}

/// The last entry to purge so that `keep_entries` up to the `snapshot` remain. `None` if too few would be purged.
fn last_surplus_entry(snapshot: u64, purged: Option<u64>, keep_entries: u64) -> Option<u64> {
    let first = purged.map_or(0, |purged| purged + 1);
    snapshot.checked_sub(keep_entries).filter(|last| last + 1 >= first + PURGED_ENTRIES_MIN)
}

/// Whether there were few writes since the last check.
fn is_quiet(entries: u64, bytes: u64) -> bool {
    entries <= QUIET_ENTRIES_MAX && bytes <= QUIET_BYTES_MAX
}

/// Takes snapshots and purges the log when it is too long, until the process ends.
pub(crate) async fn run<R: AsyncRuntime>(
    core: &Core<R>,
    leadership: &Leadership<R>,
    space: &Space,
    log_room: &LogRoom,
    flushes: &Flushes,
) {
    let (mut applied_before, mut taken_before) = (0, 0);
    let (mut snapshot_before, mut snapshot_bytes) = (None, 0);
    let mut postponed_checks: u32 = 0;
    while !core.is_stopping() {
        let shares = space.shares();
        let snapshot = core.raft.metrics().borrow_watched().snapshot.map(|snapshot| snapshot.index);
        if snapshot.unwrap_or(0) < log_room.built_index() {
            // Raft is about to report this snapshot.
            R::sleep(SHORT_INTERVAL).await;
            continue;
        }
        // If nothing is applied yet, as after a restart, `applied` is lower than any index, and no snapshot is taken.
        let applied = core.replica.applied().0.map(|log_id| log_id.index);
        // A pending operation can free space, or make entries purgeable.
        let is_flushed = flushes.is_idle();
        let purges_nothing = snapshot.is_none_or(|snapshot| log_room.last_before(snapshot, 0).is_none());
        let log_bytes = log_room.bytes_after(snapshot.unwrap_or(0));
        let snapshot_frees_nothing = applied <= snapshot || log_bytes == 0;
        log_room.stretch(is_flushed && purges_nothing && snapshot_frees_nothing);
        if log_room.is_found(shares) {
            leadership.resume_proposals();
        }
        let short = log_room.is_short();
        postponed_checks = if short && !purges_nothing { postponed_checks.saturating_add(1) } else { 0 };
        if let Some(snapshot) = snapshot.filter(|_| postponed_checks > POSTPONED_CHECKS_MAX) {
            // An earlier purge can reach further than the one below, but not beyond the snapshot.
            log_room.reclaim(snapshot);
        }
        let tree_bytes = core.replica.summary().snapshot_bytes;
        snapshot_bytes =
            if snapshot == snapshot_before { tree_bytes.min(snapshot_bytes) } else { tree_bytes };
        let (applied_index, taken_bytes) = (applied.unwrap_or(0), log_room.taken_bytes());
        let growth = LogGrowth {
            entries: applied_index.saturating_sub(snapshot.unwrap_or(0)),
            bytes: log_bytes,
            snapshot_bytes,
            is_quiet: is_quiet(applied_index - applied_before, taken_bytes - taken_before),
        };
        (applied_before, taken_before, snapshot_before) = (applied_index, taken_bytes, snapshot);
        let limits = Limits::of(growth.bytes_max(&core.options, shares), short);
        let raft = core.raft.trigger();
        let mut outcome = Ok(());
        let unarchived = snapshot.map_or(0, |snapshot| {
            log_room.unarchived_entries(snapshot, space.limits(), core.clock.boot_ms())
        });
        let by_bytes = snapshot.and_then(|snapshot| {
            log_room.last_before(snapshot, limits.kept).min(snapshot.checked_sub(unarchived))
        });
        // A tree that is larger than the kept log takes long to load, so a restarted member misses many entries. To send
        // it a snapshot instead would take more time.
        let by_number = snapshot.filter(|_| tree_bytes < limits.kept).and_then(|snapshot| {
            last_surplus_entry(snapshot, log_room.purged_index(), core.options.keep_entries.max(unarchived))
        });
        // Raft ignores an index that is already scheduled. It replaces this one by the index of its snapshot.
        let again = (postponed_checks > STALLED_CHECKS_MAX).then_some(u64::MAX);
        if let Some(upto) = by_bytes.max(by_number).max(again) {
            outcome = raft.purge_log(upto).await;
        }
        // Raft does not start a snapshot while another one is being written.
        let is_due = log_bytes >= limits.after_snapshot || growth.is_due_early(&core.options);
        if is_due && applied > snapshot {
            tracing::debug!("the log has grown: taking a snapshot");
            outcome = outcome.and(raft.snapshot().await);
        }
        if outcome.is_err() {
            // The process ends when it notices that Raft has failed.
            return;
        }
        if short {
            R::sleep(SHORT_INTERVAL).await;
        } else {
            log_room.review_due().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn surplus_entries_are_purged_only_in_large_steps() {
        assert_eq!(
            [10, 1_042, 1_043].map(|snapshot| last_surplus_entry(snapshot, None, 20)),
            [None, None, Some(1_023)]
        );
        assert_eq!(
            [2_043, 2_044].map(|snapshot| last_surplus_entry(snapshot, Some(1_000), 20)),
            [None, Some(2_024)]
        );
    }

    #[test]
    fn many_small_or_a_few_large_entries_do_not_count_as_a_quiet_period() {
        assert!(is_quiet(0, 0) && is_quiet(32, 10_000));
        assert!(!is_quiet(200, 20_000) && !is_quiet(8, 8 << 20));
    }

    #[test]
    fn a_log_that_is_short_of_space_keeps_no_entries_covered_by_a_snapshot() {
        assert_eq!(Limits::of(100, false), Limits { after_snapshot: 100, kept: 50 });
        assert_eq!(Limits::of(100, true), Limits { after_snapshot: 1, kept: 0 });
    }
}
