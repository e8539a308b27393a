//! Detects writes that do not complete, whatever the reason.
//!
//! At most two intervals are counted for each check, so that a process that was suspended for a while does not conclude
//! that its writes are late.

use std::collections::VecDeque;
use std::ops::Range;

use crate::runtime::checks::CHECK_INTERVAL_MS;
use crate::timeouts::UNDER_WAY_MS_MAX;

/// The time for which one entry may stay uncommitted, in milliseconds. A mebibyte needs less than half of it on the slowest
/// supported network.
const UNCOMMITTED_MS_MAX: u64 = 10_000;

/// Why a write has been in progress for too long. If there are several reasons, the first one in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Stalled {
    #[error(
        "writes have waited for more than 3 seconds because the volume of the log is full: enlarge it, or remove other files \
         from it"
    )]
    Full,
    #[error(
        "a write has been pending for longer than syncLimit allows because a disk flush is taking too long: check the disk"
    )]
    Disk,
    #[error(
        "a write has been pending for more than 3 seconds: check whether the leader and a majority of the members run, \
         reach each other and have room on their volumes"
    )]
    Ensemble,
}

/// The inputs of one check for stalled writes.
#[derive(Clone, Debug)]
pub(crate) struct StallObservation {
    /// The sequences of this process's writes that are not applied yet.
    pub writes: Range<u64>,
    /// Whether entries wait for room in the log.
    pub lacks_room: bool,
    /// The time for which a flush has been in progress without any flush finishing, in milliseconds.
    pub flush_ms: u64,
    pub flush_ms_max: u64,
    /// Whether slow disks explain why writes are late.
    pub waits_for_disks: bool,
}

#[derive(Debug, Default)]
pub(crate) struct StallWatch {
    now_ms: u64,
    /// The time of each check, and the sequence of the next write at that time. Begins with the newest check that is
    /// older than the limit.
    sequences: VecDeque<(u64, u64)>,
    lacks_room_ms: u64,
    flush_ms: u64,
}

impl StallWatch {
    /// Does one check, `elapsed_ms` after the last one. Returns the reason if writes do not complete.
    pub(crate) fn check(&mut self, elapsed_ms: u64, seen: &StallObservation) -> Option<Stalled> {
        self.now_ms = count_ms(self.now_ms, elapsed_ms, u64::MAX);
        self.lacks_room_ms =
            count_ms(self.lacks_room_ms, elapsed_ms, if seen.lacks_room { u64::MAX } else { 0 });
        self.flush_ms = count_ms(self.flush_ms, elapsed_ms, seen.flush_ms);
        if seen.waits_for_disks {
            self.sequences.clear();
        }
        self.sequences.push_back((self.now_ms, seen.writes.end));
        while self.sequences.get(1).is_some_and(|(at_ms, _)| is_over(*at_ms, self.now_ms)) {
            self.sequences.pop_front();
        }
        let (at_ms, next) = self.sequences.front().copied().unwrap_or_default();
        let is_late = is_over(at_ms, self.now_ms) && seen.writes.start < next;
        if self.lacks_room_ms > UNDER_WAY_MS_MAX {
            Some(Stalled::Full)
        } else if self.flush_ms > seen.flush_ms_max {
            Some(Stalled::Disk)
        } else {
            is_late.then_some(Stalled::Ensemble)
        }
    }
}

/// Detects a log whose entries are not committed, also if none of them is a write of this process.
#[derive(Debug, Default)]
pub(crate) struct CommitWatch {
    first_uncommitted: Option<u64>,
    waited_ms: u64,
}

impl CommitWatch {
    /// Does one check, `elapsed_ms` after the last one. Returns true only once for an index, because a series of
    /// hand-overs could interrupt each snapshot transfer that the commit needs.
    pub(crate) fn is_newly_stalled(&mut self, elapsed_ms: u64, first_uncommitted: Option<u64>) -> bool {
        if first_uncommitted.is_none() || first_uncommitted != self.first_uncommitted {
            *self = CommitWatch { first_uncommitted, waited_ms: 0 };
        }
        let before_ms = self.waited_ms;
        self.waited_ms = count_ms(before_ms, elapsed_ms, u64::MAX);
        (before_ms..self.waited_ms).contains(&UNCOMMITTED_MS_MAX)
    }
}

/// Returns how long a stall has lasted, counting only the time in which this process ran. `before_ms` is the result of
/// the last check, which was `elapsed_ms` ago, and `lasts_ms` is the duration by the clock.
pub(crate) fn count_ms(before_ms: u64, elapsed_ms: u64, lasts_ms: u64) -> u64 {
    (before_ms + elapsed_ms.min(2 * CHECK_INTERVAL_MS)).min(lasts_ms)
}

fn is_over(since_ms: u64, now_ms: u64) -> bool {
    now_ms - since_ms > UNDER_WAY_MS_MAX
}

#[cfg(test)]
mod tests {
    use super::*;

    const IDLE: StallObservation = StallObservation {
        writes: 7..7,
        lacks_room: false,
        flush_ms: 0,
        flush_ms_max: 3_000,
        waits_for_disks: false,
    };

    /// Returns the first check that reports a stall, and its reason.
    fn first(seen: impl Fn(u64) -> StallObservation) -> Option<(u64, Stalled)> {
        let mut watch = StallWatch::default();
        (0..200)
            .find_map(|check| watch.check(CHECK_INTERVAL_MS, &seen(check)).map(|stalled| (check, stalled)))
    }

    #[test]
    fn an_entry_that_stays_uncommitted_is_reported_once() {
        let reports = |first_uncommitted: fn(u64) -> Option<u64>| {
            let mut watch = CommitWatch::default();
            (1..100).filter(|check| watch.is_newly_stalled(500, first_uncommitted(*check))).count()
        };
        assert_eq!([reports(|_| Some(7)), reports(|check| Some(check / 20)), reports(|_| None)], [1, 0, 0]);
    }

    #[test]
    fn neither_an_idle_nor_a_busy_member_is_stalled() {
        assert_eq!(first(|_| IDLE), None);
        assert_eq!(
            first(|check| StallObservation {
                writes: check * 10..check * 10 + 90,
                flush_ms: check % 10 * CHECK_INTERVAL_MS,
                ..IDLE
            }),
            None
        );
    }

    #[test]
    fn a_write_slower_than_three_seconds_is_a_stall_although_other_writes_complete() {
        assert_eq!(first(|_| StallObservation { writes: 7..8, ..IDLE }), Some((10, Stalled::Ensemble)));
        // Ten writes for each check, each of which takes four seconds.
        let queue =
            |check: u64| StallObservation { writes: (check * 10).saturating_sub(130)..check * 10, ..IDLE };
        assert!(matches!(first(queue), Some((10..=12, Stalled::Ensemble))));
    }

    #[test]
    fn a_stall_reports_a_hung_disk_or_a_full_volume_as_its_reason() {
        let writes = 7..8;
        assert_eq!(
            first(|check| StallObservation {
                writes: writes.clone(),
                flush_ms: check * CHECK_INTERVAL_MS,
                ..IDLE
            }),
            Some((10, Stalled::Disk))
        );
        let full = |check| StallObservation {
            writes: writes.clone(),
            flush_ms: check * CHECK_INTERVAL_MS,
            lacks_room: true,
            ..IDLE
        };
        assert_eq!(first(full), Some((9, Stalled::Full)));
        assert_eq!(first(|check| StallObservation { lacks_room: check % 10 != 0, ..IDLE }), None);
    }

    #[test]
    fn a_pause_of_the_process_does_not_count_as_a_stall() {
        let mut watch = StallWatch::default();
        assert_eq!(
            watch.check(250, &StallObservation { writes: 7..8, flush_ms: 100, lacks_room: true, ..IDLE }),
            None
        );
        assert_eq!(
            watch.check(
                60_000,
                &StallObservation { writes: 7..8, flush_ms: 60_100, lacks_room: true, ..IDLE }
            ),
            None
        );
    }
}
