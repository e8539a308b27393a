//! The speed of the disks, as the members report it to each other with heartbeats. Pure.

use crate::timeouts::HANG_MS_MAX;

/// The flush time from which a few writes in a row can look like a stall, in milliseconds.
const SLOW_MS: u64 = 250;

/// The state of the disk with one member's log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct DiskHealth {
    /// The duration of the current flush so far, or 0 without one.
    pub(crate) pending_ms: u64,
    /// The usual duration of a flush. A single stall does not change it.
    pub(crate) flush_ms: u64,
}

impl DiskHealth {
    pub(crate) fn delay_ms(self) -> u64 {
        self.pending_ms.max(self.flush_ms)
    }

    pub(crate) fn is_slow(self) -> bool {
        self.delay_ms() > SLOW_MS
    }

    /// Whether the current flush takes much longer than is usual for this disk.
    pub(crate) fn hangs(self) -> bool {
        self.pending_ms > HANG_MS_MAX + self.flush_ms
    }

    /// Whether this disk is clearly faster than `other`. Reports are a little old, so a small difference shows nothing.
    pub(crate) fn is_healthier_than(self, other: DiskHealth) -> bool {
        !self.hangs() && other.is_slow() && 2 * self.delay_ms() < other.delay_ms()
    }
}

/// The disks of all voters, as their leader sees them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct EnsembleDisks {
    /// The largest [`DiskHealth::flush_ms`].
    pub(crate) flush_ms: u64,
    /// Whether commits wait for a slow disk, within the tolerated time. Another leader would have to wait as well.
    pub(crate) delay_commits: bool,
}
