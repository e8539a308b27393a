//! Limits the rate of log lines that callers can trigger.

use std::collections::HashMap;
use std::hash::Hash;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// The default of the minimum time between two lines.
const INTERVAL: Duration = Duration::from_secs(10);
/// Maximum number of tracked pairs of kind and address, which take about 60 KiB. Beyond it, all other addresses share
/// one line for each kind.
const LINES_MAX: usize = 1_000;

/// Allows one line per interval for each kind `K` and address. `K` must have few values.
#[derive(Debug)]
pub struct LogLimiter<K = ()> {
    interval: Duration,
    lines: Mutex<HashMap<(K, Option<IpAddr>), Line>>,
}

#[derive(Debug, Default)]
struct Line {
    written: Option<Instant>,
    left_out: u64,
}

impl<K: Eq + Hash> LogLimiter<K> {
    pub fn new(interval: Duration) -> Self {
        Self { interval, lines: Mutex::default() }
    }

    /// If a line is due `now`, returns the number of lines that were omitted since the last one.
    pub fn is_due_for(&self, kind: K, address: Option<IpAddr>, now: Instant) -> Option<u64> {
        let is_recent = |line: &Line| line.written.is_some_and(|written| now < written + self.interval);
        let mut key = (kind, address);
        let mut lines = self.lines.lock();
        if lines.len() >= LINES_MAX && !lines.contains_key(&key) {
            lines.retain(|_, line| is_recent(line));
            if lines.len() >= LINES_MAX {
                key.1 = None;
            }
        }
        let line = lines.entry(key).or_default();
        if is_recent(line) {
            line.left_out += 1;
            return None;
        }
        line.written = Some(now);
        Some(std::mem::take(&mut line.left_out))
    }
}

impl LogLimiter {
    /// Like [`Self::is_due_for`], for one line that all addresses share.
    pub fn is_due(&self, now: Instant) -> Option<u64> {
        self.is_due_for((), None, now)
    }
}

impl Default for LogLimiter {
    fn default() -> Self {
        Self::new(INTERVAL)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_line_per_interval_has_the_number_of_omitted_lines() {
        let lines = LogLimiter::default();
        let begun = Instant::now();
        let due = (0..100).filter_map(|tenth| lines.is_due(begun + INTERVAL * tenth / 10));
        assert_eq!(due.collect::<Vec<_>>(), [0, 9, 9, 9, 9, 9, 9, 9, 9, 9]);
    }

    #[test]
    fn a_flood_from_many_addresses_fills_neither_the_memory_nor_the_log() {
        let (lines, begun) = (LogLimiter::default(), Instant::now());
        let address = |n: u32| Some(IpAddr::from(n.to_be_bytes()));
        let written = |now| (0..5_000).filter_map(|n| lines.is_due_for((), address(n), now)).count();
        assert_eq!(written(begun), LINES_MAX + 1);
        assert_eq!(written(begun), 0);
        assert_eq!(lines.lines.lock().len(), LINES_MAX + 1);
        assert_eq!(lines.is_due_for((), address(9_999), begun + INTERVAL), Some(0));
        assert_eq!(lines.lines.lock().len(), 1);
    }
}
