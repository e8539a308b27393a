//! Detects that the disk of a leader hangs.
//!
//! The other members commit without the leader's own disk, so nothing else would end the term. But this member could no
//! longer save a vote, and its disk may never recover. A hand-over stops the member's reads until its vote is saved, so a
//! short hang and a disk that is only slow are not reported, unless they fill the [queue](crate::log_queue) of the log. That
//! stops the writes of all members.
//!
//! [`Flushes`] measures how long a flush hangs, even while the disk blocks the thread that Raft and this watch run on.
//! [`FlushWatch`] is pure. It counts at most two intervals for each check, so that a process that was suspended for a
//! while does not conclude that its disk hangs.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::leadership::monitors::stall::{Stalled, count_ms};
use crate::leadership::succession::Hang;
use crate::runtime::flushes::Flushes;
use crate::timeouts::{HANG_MS_MAX, SUCCESSOR_WAIT_MS, UNDER_WAY_MS_MAX};

/// Whether the log waits for space on its volume.
pub(crate) type IsFull = Box<dyn Fn() -> bool + Send + Sync>;

/// The inputs of one check.
#[derive(Clone, Copy, Debug)]
pub(super) struct FlushObservation {
    /// [`Flushes::without_progress_ms`], or 0 if this member does not lead.
    pub(super) flush_ms: u64,
    pub(super) flush_ms_max: u64,
    pub(super) log_is_full: bool,
    pub(super) queue_is_full: bool,
    pub(super) has_healthier_quorum: bool,
    /// Whether this leader waits for its disk to save the vote for another member.
    pub(super) is_replaced: bool,
}

/// Measures how long the disk hangs while this member leads.
#[derive(Debug, Default)]
pub(super) struct FlushWatch {
    hung_ms: u64,
    /// The last part of that time, in which the others had better disks. Shared storage does not recover for all at once.
    alone_ms: u64,
    /// The value of `hung_ms` at which this hang was reported.
    reported_ms: Option<u64>,
    /// The time for which the queue has been full while the others had better disks.
    queue_ms: u64,
    /// Whether the full queue was reported, and this member has since neither recovered nor saved a vote.
    has_given_way: bool,
}

impl FlushWatch {
    /// Does one check, `elapsed_ms` after the last one. If the log waits for room, the result is never [`Hang::Lasting`].
    pub(super) fn check(&mut self, elapsed_ms: u64, seen: FlushObservation) -> Hang {
        let before_ms = self.hung_ms;
        self.hung_ms = count_ms(before_ms, elapsed_ms, seen.flush_ms);
        if seen.log_is_full {
            *self = FlushWatch { hung_ms: self.hung_ms.min(HANG_MS_MAX + 1), ..FlushWatch::default() };
            return if (before_ms..self.hung_ms).contains(&HANG_MS_MAX) { Hang::Begun } else { Hang::None };
        }
        // A leader that was replaced gets no further reports about the other disks, so the last ones stay valid.
        self.has_given_way &= seen.is_replaced || seen.queue_is_full;
        let others_work = seen.has_healthier_quorum || self.has_given_way && seen.is_replaced;
        self.alone_ms = if others_work { count_ms(self.alone_ms, elapsed_ms, self.hung_ms) } else { 0 };
        let stops_writes = seen.queue_is_full && seen.has_healthier_quorum;
        let queue_before_ms = self.queue_ms;
        self.queue_ms = if stops_writes { count_ms(queue_before_ms, elapsed_ms, u64::MAX) } else { 0 };
        self.reported_ms.take_if(|_| self.hung_ms < before_ms);
        match self.reported_ms {
            Some(reported_ms) if self.hung_ms > reported_ms + SUCCESSOR_WAIT_MS => Hang::Lasting,
            None if self.hung_ms > seen.flush_ms_max && self.alone_ms > HANG_MS_MAX => {
                self.reported_ms = Some(self.hung_ms);
                Hang::Begun
            }
            None if (queue_before_ms..self.queue_ms).contains(&HANG_MS_MAX) => {
                self.has_given_way = true;
                Hang::Begun
            }
            _ => Hang::None,
        }
    }
}

/// The stalls that the watch has found, shared with the other parts of the process.
pub(crate) struct Stalls {
    pub(super) flushes: Arc<Flushes>,
    /// The reason for the stall at the last check, if any.
    reason: Mutex<Option<Stalled>>,
    /// Notified when the disk does not respond while this member leads and there is no other known leader. Raft cannot
    /// learn of another leader while it waits for the disk to save a vote.
    pub(super) hung: Notify,
}

impl Stalls {
    pub(crate) fn new(flushes: Arc<Flushes>) -> Stalls {
        Stalls { flushes, reason: Mutex::new(None), hung: Notify::new() }
    }

    /// Completes when the process must end, so that the other members elect a leader with another disk.
    pub(crate) async fn hung(&self) {
        self.hung.notified().await;
    }

    /// Returns the reason if writes have not completed for too long. Also works while the disk blocks
    /// the thread that Raft and this watch run on, as the disk of a single server does.
    pub(crate) fn stalled(&self) -> Option<Stalled> {
        let hangs = self.flushes.without_progress_ms() > self.flushes.timeouts().unready_ms();
        self.reason.lock().or_else(|| hangs.then_some(Stalled::Disk))
    }

    /// Returns a lower bound on how long writes have waited for a flush or for room in the log, in milliseconds.
    pub(crate) fn disk_ms(&self) -> u64 {
        let full_ms = if *self.reason.lock() == Some(Stalled::Full) { UNDER_WAY_MS_MAX } else { 0 };
        self.flushes.without_progress_ms().max(full_ms)
    }

    /// Records the reason. Returns true if writes are stalled now and were not before.
    pub(super) fn note(&self, stalled: Option<Stalled>) -> bool {
        let before = std::mem::replace(&mut *self.reason.lock(), stalled);
        match (before, stalled) {
            (None, Some(reason)) => tracing::error!("{reason}"),
            (Some(_), None) => tracing::info!("writes are no longer stalled"),
            _ => {}
        }
        before.is_none() && stalled.is_some()
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::*;
    use crate::runtime::checks::CHECK_INTERVAL_MS;
    use crate::runtime::clock::Clock;
    use crate::timeouts::Timeouts;

    /// A hang of the leader's disk alone, with the smallest `syncLimit`.
    fn hang(flush_ms: u64) -> FlushObservation {
        FlushObservation {
            flush_ms,
            flush_ms_max: HANG_MS_MAX,
            log_is_full: false,
            queue_is_full: false,
            has_healthier_quorum: true,
            is_replaced: false,
        }
    }

    /// Returns the reports of a series of checks as (milliseconds, report), without [`Hang::None`]. `checks` returns
    /// `flush_ms` and whether this member leads at that time.
    fn reports(checks: impl Fn(u64) -> (u64, bool)) -> Vec<(u64, Hang)> {
        let mut watch = FlushWatch::default();
        let times = (0..50).map(|check| check * CHECK_INTERVAL_MS);
        let reported = times.map(|now_ms| {
            let (flush_ms, leads) = checks(now_ms);
            (now_ms, watch.check(CHECK_INTERVAL_MS, hang(if leads { flush_ms } else { 0 })))
        });
        reported.filter(|(_, hang)| *hang != Hang::None).collect()
    }

    #[test]
    fn a_leader_with_a_hung_disk_tries_one_leadership_transfer_and_then_shuts_down() {
        let hung = reports(|now_ms| (now_ms, now_ms <= 3_520));
        assert_eq!(hung, [(1_280, Hang::Begun), (3_520, Hang::Lasting)]);
    }

    /// Like [`reports`] with the default `syncLimit`, for a flush that hangs and fills the queue in `full_ms`.
    fn queue_reports(full_ms: Range<u64>, change: impl Fn(u64, &mut FlushObservation)) -> Vec<(u64, Hang)> {
        let mut watch = FlushWatch::default();
        let reported = (0..40).map(|check| check * CHECK_INTERVAL_MS).map(|now_ms| {
            let queue_is_full = full_ms.contains(&now_ms);
            let mut seen = FlushObservation { flush_ms_max: 10_000, queue_is_full, ..hang(now_ms) };
            change(now_ms, &mut seen);
            (now_ms, watch.check(CHECK_INTERVAL_MS, seen))
        });
        reported.filter(|(_, hang)| *hang != Hang::None).collect()
    }

    #[test]
    fn a_full_queue_makes_a_leader_hand_over_early_but_not_exit_early() {
        let replaced = |now_ms, seen: &mut FlushObservation| {
            (seen.is_replaced, seen.has_healthier_quorum) = (now_ms > 3_200, now_ms < 4_000);
        };
        let late = [(10_240, Hang::Begun), (12_480, Hang::Lasting)];
        assert_eq!(queue_reports(2_000..20_000, replaced), [(3_200, Hang::Begun), late[0], late[1]]);
        assert_eq!(queue_reports(0..0, replaced), [], "an election has replaced it");
        assert_eq!(queue_reports(2_000..2_900, |_, _| {}), late, "a burst");
        assert_eq!(queue_reports(2_000..20_000, |_, seen| seen.has_healthier_quorum = false), []);
    }

    #[test]
    fn a_follower_waits_for_its_disk() {
        assert_eq!(reports(|now_ms| (now_ms, false)), []);
        // A member that becomes leader during the hang gets as much time as any leader.
        assert_eq!(reports(|now_ms| (now_ms, (5_000..6_400).contains(&now_ms))), [(6_080, Hang::Begun)]);
    }

    #[test]
    fn a_leader_with_a_hung_disk_does_not_shut_down_after_it_is_replaced() {
        assert_eq!(reports(|now_ms| (now_ms, now_ms < 1_500)), [(1_280, Hang::Begun)]);
    }

    #[test]
    fn a_slow_disk_that_makes_progress_is_not_hung() {
        assert_eq!(reports(|now_ms| (now_ms % 1_000, true)), []);
    }

    #[test]
    fn a_pause_of_the_process_does_not_count_as_a_hung_disk() {
        let mut watch = FlushWatch::default();
        assert_eq!(watch.check(CHECK_INTERVAL_MS, hang(100)), Hang::None);
        assert_eq!(watch.check(60_000, hang(60_100)), Hang::None);
    }

    #[test]
    fn a_hung_leader_does_not_shut_down_if_a_restart_would_not_help() {
        let mut watch = FlushWatch::default();
        let checks = (0..100).map(|check| {
            watch.check(
                CHECK_INTERVAL_MS,
                FlushObservation { log_is_full: true, ..hang(check * CHECK_INTERVAL_MS) },
            )
        });
        let reported: Vec<_> = checks.filter(|hang| *hang != Hang::None).collect();
        assert_eq!(reported, [Hang::Begun]);
    }

    #[test]
    fn a_completed_flush_counts_as_progress() {
        let clock = Arc::new(SetClock::default());
        let flushes = Flushes::new(clock.clone(), Timeouts::default());
        let at = |ms| clock.0.store(ms, Ordering::Relaxed);
        at(10_000);
        flushes.begin();
        at(12_000);
        flushes.begin();
        assert_eq!(flushes.without_progress_ms(), 2_000);
        flushes.end(10_000);
        at(12_500);
        assert_eq!(flushes.without_progress_ms(), 500);
        flushes.end(12_000);
        assert_eq!(flushes.without_progress_ms(), 0);
    }

    #[derive(Default)]
    struct SetClock(AtomicU64);

    impl Clock for SetClock {
        fn boot_ms(&self) -> u64 {
            self.0.load(Ordering::Relaxed)
        }

        fn wall_ms(&self) -> i64 {
            0
        }
    }
}
