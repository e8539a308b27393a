//! Measures how long one thread has not run while another one has. Pure.
//!
//! Both threads stop while the process is suspended. So the times are those of a clock that only the watching thread
//! advances, by a limited step.

/// The longest time between two ticks of the watching thread, in milliseconds.
pub(crate) const TICK_MS_MAX: u64 = 1_000;

#[derive(Debug)]
pub(crate) struct Pulse {
    /// The last tick by the caller's clock, and the time for which the process had run by then.
    tick_ms: u64,
    run_ms: u64,
    /// The time for which the process had run at the last beat.
    beat_ms: u64,
}

impl Pulse {
    pub(crate) fn new(now_ms: u64) -> Pulse {
        Pulse { tick_ms: now_ms, run_ms: 0, beat_ms: 0 }
    }

    /// Called by the watching thread.
    pub(crate) fn tick(&mut self, now_ms: u64) {
        (self.run_ms, self.tick_ms) = (self.run_ms(now_ms), now_ms);
    }

    /// Called by the watched thread.
    pub(crate) fn beat(&mut self, now_ms: u64) {
        self.beat_ms = self.run_ms(now_ms);
    }

    /// Returns the time since the last beat. A suspension of any length counts as at most [`TICK_MS_MAX`].
    pub(crate) fn silent_ms(&self, now_ms: u64) -> u64 {
        self.run_ms(now_ms).saturating_sub(self.beat_ms)
    }

    fn run_ms(&self, now_ms: u64) -> u64 {
        self.run_ms + now_ms.saturating_sub(self.tick_ms).min(TICK_MS_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_time_in_which_the_process_runs_counts_as_silence() {
        let mut pulse = Pulse::new(5_000);
        pulse.beat(5_200);
        [6_000, 6_500, 7_500].into_iter().for_each(|now_ms| pulse.tick(now_ms));
        assert_eq!([7_500, 8_000, 60_000].map(|now_ms| pulse.silent_ms(now_ms)), [2_300, 2_800, 3_300]);
        pulse.tick(60_000);
        assert_eq!(pulse.silent_ms(60_100), 3_400);
        pulse.beat(60_100);
        assert_eq!(pulse.silent_ms(60_400), 300);
    }
}
