//! Decides when the disk with the log is reported as slow, and when that is logged. Pure.
//!
//! The result is only for people: it changes neither readiness nor leadership.

use std::time::{Duration, Instant};

/// Interval between samples. Each wakes a thread of an idle server.
pub(crate) const SAMPLE_INTERVAL: Duration = Duration::from_millis(500);
/// The time for which a slow flush is reported: the usual interval between scrapes.
const REPORTED_FOR: Duration = Duration::from_secs(30);
/// The shortest time between two lines in the log.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// A longer time between two samples means that the process was paused.
const PAUSE_MIN: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct SlowDisk {
    threshold: Duration,
    sampled: Instant,
    /// The pause before the previous sample. A flush that it has interrupted may end after that sample.
    pause: Duration,
    /// The time and the value of the last sample above the threshold.
    last_slow: Option<(Instant, Duration)>,
    logged: Option<Instant>,
}

impl SlowDisk {
    pub fn new(threshold: Duration, now: Instant) -> Self {
        Self { threshold, sampled: now, pause: Duration::ZERO, last_slow: None, logged: None }
    }

    /// Records the longest flush since the previous sample, finished or not. Returns a line for the log, if one is due.
    pub fn sample(&mut self, longest: Duration, now: Instant) -> Option<String> {
        let elapsed = now.duration_since(std::mem::replace(&mut self.sampled, now));
        let pause = if elapsed > PAUSE_MIN { elapsed } else { Duration::ZERO };
        let longest = longest.saturating_sub(pause + std::mem::replace(&mut self.pause, pause));
        if longest <= self.threshold {
            return None;
        }
        self.last_slow = Some((now, longest));
        if self.logged.is_some_and(|logged| now.duration_since(logged) < LOG_INTERVAL) {
            return None;
        }
        self.logged = Some(now);
        self.warning(now)
    }

    /// Describes the last slow flush, if it is recent. The text names no path, because anonymous callers see it.
    pub fn warning(&self, now: Instant) -> Option<String> {
        let (_, took) = self.last_slow.filter(|(seen, _)| now.duration_since(*seen) < REPORTED_FOR)?;
        Some(format!(
            "the disk is slow: a flush took at least {} ms (fsync.warningthresholdms={}). Check the volume's load and \
             limits",
            took.as_millis(),
            self.threshold.as_millis()
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes samples of (second, longest flush in ms). Returns the seconds with a line, and those with a warning.
    fn run(samples: impl IntoIterator<Item = (u64, u64)>) -> (Vec<u64>, Vec<u64>) {
        let start = Instant::now();
        let mut disk = SlowDisk::new(Duration::from_secs(1), start);
        let (mut lines, mut warnings) = (Vec::new(), Vec::new());
        for (second, ms) in samples {
            let now = start + Duration::from_secs(second);
            lines.extend(disk.sample(Duration::from_millis(ms), now).map(|_| second));
            warnings.extend(disk.warning(now).map(|_| second));
        }
        (lines, warnings)
    }

    #[test]
    fn a_slow_disk_is_logged_once_a_minute_and_reported_until_it_has_recovered() {
        let samples =
            (0..300).map(|second| (second, if (10..=140).contains(&second) { 1_200 } else { 1_000 }));
        assert_eq!(run(samples), (vec![10, 70, 130], (10..170).collect()));
    }

    #[test]
    fn a_pause_of_the_process_is_not_blamed_on_the_disk() {
        assert_eq!(run([(1, 5), (7, 6_000), (8, 6_005), (9, 1_200)]), (vec![9], vec![9]));
    }
}
