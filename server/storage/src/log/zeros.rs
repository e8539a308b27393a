//! Decides from the recent flushes how the next segment gets its zeros. Pure: the caller supplies the time.
//!
//! A flush into blocks that were never written also commits the file system's journal, so it waits for three writes of
//! the device instead of one. Written zeros avoid that, but take half of the volume's throughput. They are therefore left
//! out only during a burst, in which the throughput limits the log.

use std::time::Duration;

/// The shortest period in which flushes are counted. It contains dozens of them even on a slow volume.
pub(super) const PERIOD: Duration = Duration::from_millis(250);
/// The time after which a burst counts as ended. A stall of the volume is usually shorter.
const CALM: Duration = Duration::from_secs(1);
/// The smallest average flush of a burst. A cloud volume with 125 MB/s needs 2 ms for it, as long as its latency.
const BURST_FLUSH_BYTES: u64 = 256 << 10;
/// A disk that can flush within this time is local, so its journal adds little latency.
const LOCAL_FLUSH: Duration = Duration::from_micros(500);
/// The smallest average flush of a burst on a local disk: the size of a commit of the journal.
const LOCAL_BURST_FLUSH_BYTES: u64 = 16 << 10;
/// The lowest rate of a burst. Below it, even a small volume has throughput left for the zeros.
const BURST_BYTES_PER_S: u64 = 16 << 20;

/// The way in which a segment gets its zeros.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Zeros {
    /// Every byte is written twice, but no flush of the log needs a commit of the file system's journal.
    Written,
    /// The file system only marks the blocks as empty.
    Marked,
}

/// The recent flushes of a log.
#[derive(Default)]
pub(super) struct Load {
    /// The start of the period that `bytes` and `flushes` cover.
    since: Duration,
    bytes: u64,
    flushes: u64,
    /// Whether a flush of this period or burst was faster than [`LOCAL_FLUSH`].
    is_local: bool,
    /// The last time at which the current burst was seen.
    burst: Option<Duration>,
}

impl Load {
    pub fn add_flush(&mut self, bytes: u64) {
        self.bytes += bytes;
        self.flushes += 1;
    }

    pub fn add_flush_time(&mut self, time: Duration) {
        self.is_local |= time < LOCAL_FLUSH;
    }

    /// Ends the period and returns true, unless it is shorter than [`PERIOD`].
    pub fn end_period(&mut self, now: Duration) -> bool {
        let period = now.saturating_sub(self.since);
        if period < PERIOD {
            return false;
        }
        let flush_bytes = if self.is_local { LOCAL_BURST_FLUSH_BYTES } else { BURST_FLUSH_BYTES };
        let is_burst = self.bytes >= self.flushes * flush_bytes
            && self.bytes as f64 >= BURST_BYTES_PER_S as f64 * period.as_secs_f64();
        let burst = if is_burst { Some(now) } else { self.burst.filter(|seen| now < *seen + CALM) };
        *self = Load { since: now, bytes: 0, flushes: 0, is_local: self.is_local && burst.is_some(), burst };
        true
    }

    /// Returns the zeros that suit this load.
    pub fn zeros(&self) -> Zeros {
        if self.burst.is_some() { Zeros::Marked } else { Zeros::Written }
    }
}

#[cfg(test)]
mod tests {
    use super::Zeros::*;
    use super::*;

    fn after_period(load: &mut Load, flushes: u64, bytes: u64) -> Zeros {
        (0..flushes).for_each(|_| load.add_flush(bytes));
        assert!(load.end_period(load.since + PERIOD));
        load.zeros()
    }

    #[test]
    fn only_large_flushes_at_a_high_rate_are_a_burst() {
        let zeros = |(flushes, bytes)| after_period(&mut Load::default(), flushes, bytes);
        assert_eq!([(100, 100_000), (1, 1 << 20), (20, 1 << 20)].map(zeros), [Written, Written, Marked]);
    }

    #[test]
    fn smaller_flushes_are_a_burst_only_on_a_local_disk() {
        let zeros = |flush_us| {
            let mut load = Load::default();
            load.add_flush_time(Duration::from_micros(flush_us));
            after_period(&mut load, 100, 100_000)
        };
        assert_eq!([200, 1_000].map(zeros), [Marked, Written]);
    }

    #[test]
    fn a_burst_outlasts_a_stall_but_not_a_calm_second() {
        let mut load = Load::default();
        let zeros = [20, 0, 0, 0, 0].map(|flushes| after_period(&mut load, flushes, 1 << 20));
        assert_eq!(zeros, [Marked, Marked, Marked, Marked, Written]);
    }
}
