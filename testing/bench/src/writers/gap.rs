//! Measures the longest time between two acknowledged writes of one session.
//!
//! A gap counts if it ends after the mark. The gap that contains the fault therefore counts in
//! full, from the write before it. A writer without further acknowledgements has a gap up to the
//! end.

use std::time::{Duration, Instant};

#[derive(Debug, Default)]
pub struct Gap {
    last: Option<Instant>,
    is_marked: bool,
    longest: Duration,
}

impl Gap {
    /// Records an acknowledged write.
    pub fn acknowledged(&mut self, now: Instant) {
        if self.is_marked {
            self.longest = self.longest.max(self.open(now));
        }
        self.last = Some(now);
    }

    /// Counts only gaps that end after this moment. If there was no write before, the first gap
    /// starts here.
    pub fn mark(&mut self, now: Instant) {
        self.is_marked = true;
        self.last.get_or_insert(now);
    }

    /// The longest gap, if no further write is acknowledged until `end`.
    pub fn longest(&self, end: Instant) -> Duration {
        self.longest.max(self.open(end))
    }

    pub fn last(&self) -> Option<Instant> {
        self.last
    }

    fn open(&self, now: Instant) -> Duration {
        self.last.map_or(Duration::ZERO, |last| now.saturating_duration_since(last))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    #[test]
    fn the_gap_around_the_fault_starts_at_the_write_before_it() {
        let begin = Instant::now();
        let mut gap = Gap::default();
        gap.acknowledged(begin);
        // A long gap before the fault.
        gap.acknowledged(begin + ms(900));
        gap.mark(begin + ms(910));
        gap.acknowledged(begin + ms(1_100));
        gap.acknowledged(begin + ms(1_110));
        assert_eq!(gap.longest(begin + ms(1_120)), ms(200));
    }

    #[test]
    fn the_longest_of_several_gaps_is_reported() {
        let begin = Instant::now();
        let mut gap = Gap::default();
        gap.acknowledged(begin);
        gap.mark(begin);
        for at in [10, 60, 65, 95] {
            gap.acknowledged(begin + ms(at));
        }
        assert_eq!(gap.longest(begin + ms(96)), ms(50));
    }

    #[test]
    fn without_further_acknowledgements_the_gap_lasts_to_the_end() {
        let begin = Instant::now();
        let mut gap = Gap::default();
        gap.acknowledged(begin);
        gap.mark(begin + ms(5));
        gap.acknowledged(begin + ms(10));
        assert_eq!(gap.longest(begin + ms(3_010)), ms(3_000));
        let mut never = Gap::default();
        never.mark(begin);
        assert_eq!(never.longest(begin + ms(40)), ms(40));
    }
}
