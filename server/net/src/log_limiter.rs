//! Limits the rate of log lines that unauthenticated callers can trigger.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// The minimum time between two lines of the same kind.
const INTERVAL: Duration = Duration::from_secs(10);

/// Decides when the next log line of one kind is due.
#[derive(Debug, Default)]
pub(crate) struct LogLimiter(Mutex<Lines>);

#[derive(Debug, Default)]
struct Lines {
    written: Option<Instant>,
    left_out: u64,
}

impl LogLimiter {
    /// If a line is due `now`, returns the number of lines that were omitted since the last one.
    pub fn is_due(&self, now: Instant) -> Option<u64> {
        let mut lines = self.0.lock();
        if lines.written.is_some_and(|written| now.saturating_duration_since(written) < INTERVAL) {
            lines.left_out += 1;
            return None;
        }
        lines.written = Some(now);
        Some(std::mem::take(&mut lines.left_out))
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
}
