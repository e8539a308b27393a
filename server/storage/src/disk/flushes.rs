//! Measures the duration of flushes, for monitoring the disk.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// How long a flush counts as recent, in seconds: the window of the summaries of ZooKeeper's Prometheus provider.
const RECENT_S: u64 = 600;
/// Maximum number of recent flushes: enough for the quantile 0.999, in 8 KiB.
const RECENT_MAX: usize = 1_024;

/// The flushes of one real disk since it was opened. The counters use relaxed ordering, so two
/// values that are read together may be from different moments.
#[derive(Debug)]
pub struct Flushes {
    count: AtomicU64,
    sum_us: AtomicU64,
    min_us: AtomicU64,
    max_us: AtomicU64,
    /// The longest flush since the last call of [`Flushes::take_longest`].
    longest_us: AtomicU64,
    opened: Instant,
    /// A ring of the latest flushes. The upper half of each value is the second after `opened` from which the flush is
    /// no longer recent. The lower half is its duration in microseconds.
    recent: [AtomicU64; RECENT_MAX],
}

/// The values of [`Flushes`] at one moment. All are 0 if there were no flushes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FlushTimes {
    pub count: u64,
    pub sum_us: u64,
    pub min_us: u64,
    pub max_us: u64,
}

impl Default for Flushes {
    fn default() -> Self {
        Self {
            count: AtomicU64::new(0),
            sum_us: AtomicU64::new(0),
            min_us: AtomicU64::new(u64::MAX),
            max_us: AtomicU64::new(0),
            longest_us: AtomicU64::new(0),
            opened: Instant::now(),
            recent: std::array::from_fn(|_| AtomicU64::new(0)),
        }
    }
}

impl Flushes {
    pub(super) fn record(&self, begun: Instant, took: Duration) {
        let us = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        let number = self.count.fetch_add(1, Relaxed);
        let until_s = (begun + took).duration_since(self.opened).as_secs() + RECENT_S;
        let flush = (until_s << 32) | us.min(u64::from(u32::MAX));
        self.recent[number as usize % RECENT_MAX].store(flush, Relaxed);
        self.sum_us.fetch_add(us, Relaxed);
        self.min_us.fetch_min(us, Relaxed);
        self.max_us.fetch_max(us, Relaxed);
        self.longest_us.fetch_max(us, Relaxed);
    }

    /// Returns the longest flush that has ended since the previous call, or zero. There must be only one caller.
    pub fn take_longest(&self) -> Duration {
        Duration::from_micros(self.longest_us.swap(0, Relaxed))
    }

    pub fn read(&self) -> FlushTimes {
        let count = self.count.load(Relaxed);
        let min_us = if count == 0 { 0 } else { self.min_us.load(Relaxed) };
        FlushTimes { count, sum_us: self.sum_us.load(Relaxed), min_us, max_us: self.max_us.load(Relaxed) }
    }

    /// Returns the durations of the latest 1,024 flushes of the ten minutes before `now`, in microseconds, shortest first.
    pub fn recent_us(&self, now: Instant) -> Vec<u32> {
        let now_s = now.duration_since(self.opened).as_secs();
        let flushes = self.recent.iter().map(|flush| flush.load(Relaxed));
        let mut durations: Vec<_> =
            flushes.filter(|flush| (flush >> 32) > now_s).map(|flush| flush as u32).collect();
        durations.sort_unstable();
        durations
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recent_flushes_are_limited_in_age_and_in_number() {
        let flushes = Flushes::default();
        let at = |seconds| flushes.opened + Duration::from_secs(seconds);
        assert!(flushes.recent_us(at(0)).is_empty());
        flushes.record(at(0), Duration::from_micros(30));
        flushes.record(at(100), Duration::from_micros(20));
        assert_eq!(flushes.recent_us(at(RECENT_S - 1)), [20, 30]);
        assert_eq!(flushes.recent_us(at(RECENT_S)), [20]);
        for _ in 0..RECENT_MAX {
            flushes.record(at(200), Duration::from_micros(5));
        }
        assert_eq!(flushes.recent_us(at(200)), [5; RECENT_MAX]);
    }
}
