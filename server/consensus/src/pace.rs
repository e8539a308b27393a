//! Decides when a follower asks its leader to slow the writers, because its watchers make it apply too slowly. Pure.
//!
//! Only a member that keeps delivering events asks, so one that is stalled slows nobody. Events count when they are queued,
//! so neither does a client that does not read.

use std::collections::VecDeque;

/// The time between two samples while many events are delivered, in milliseconds.
pub(crate) const SAMPLE_MS: u64 = 20;
/// The number of deliveries after which sampling begins. They take about a millisecond.
pub(crate) const DELIVERIES_MIN: u64 = 2_048;
/// A member is behind if it has not applied what was committed this many samples ago.
const LAG_SAMPLES: usize = 2;
/// A member counts as stalled after this many samples with few deliveries. A busy machine can pause a thread for a while.
pub(crate) const SAMPLES: usize = 15;
/// The time for which a member slows the writers before it closes connections, in milliseconds.
const SLOWED_MS_MAX: u64 = 30_000;
/// The further time after it has closed some.
const SLOWED_MS_AGAIN: u64 = 5_000;
/// The slowed time is forgotten at this fraction of the real time, so a lasting but small delay closes no connection.
const FORGET_DIVISOR: u64 = 4;

#[derive(Clone, Copy)]
pub(crate) struct Sample {
    pub now_ms: u64,
    pub committed: u64,
    pub applied: u64,
    /// The number of events that were queued for connections so far.
    pub deliveries: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// There are few events, so sampling can end. Like the next step, it ends a request to slow the writers.
    Rest,
    Sample,
    SlowWriters,
    ShedWatchers,
}

#[derive(Default)]
pub(crate) struct Pace {
    recent: VecDeque<Sample>,
    slowed_ms: u64,
    last_ms: u64,
}

impl Pace {
    pub fn next(&mut self, now: Sample) -> Step {
        let elapsed_ms = now.now_ms - std::mem::replace(&mut self.last_ms, now.now_ms);
        self.slowed_ms = self.slowed_ms.saturating_sub(elapsed_ms / FORGET_DIVISOR);
        self.recent.push_back(now);
        let is_complete = self.recent.len() > SAMPLES;
        let oldest = self.recent.pop_front_if(|_| is_complete).unwrap_or(self.recent[0]);
        if now.deliveries - oldest.deliveries < DELIVERIES_MIN {
            if !is_complete {
                return Step::Sample;
            }
            self.recent.clear();
            return Step::Rest;
        }
        if self.recent.iter().nth_back(LAG_SAMPLES).is_none_or(|earlier| now.applied >= earlier.committed) {
            return Step::Sample;
        }
        self.slowed_ms += SAMPLE_MS;
        if self.slowed_ms < SLOWED_MS_MAX {
            return Step::SlowWriters;
        }
        self.slowed_ms -= SLOWED_MS_AGAIN;
        Step::ShedWatchers
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the steps of a minute, in which each sample adds these numbers.
    fn steps(committed: u64, applied: u64, deliveries: u64) -> Vec<Step> {
        let mut pace = Pace::default();
        let sample = |nth| Sample {
            now_ms: nth * SAMPLE_MS,
            committed: nth * committed,
            applied: nth * applied,
            deliveries: nth * deliveries,
        };
        (0..60_000 / SAMPLE_MS).map(|nth| pace.next(sample(nth))).collect()
    }

    #[test]
    fn only_a_member_that_is_busy_with_events_slows_the_writers_and_only_for_a_while() {
        for (case, applied, deliveries) in
            [("keeps up", 10, 50_000), ("stalled", 0, 0), ("few events", 1, 10)]
        {
            let is_quiet = |step: &Step| matches!(step, Step::Rest | Step::Sample);
            assert!(steps(10, applied, deliveries).iter().all(is_quiet), "{case}");
        }
        let mut pace = Pace::default();
        let paused = |nth: u64| Sample {
            now_ms: nth * SAMPLE_MS,
            committed: 9,
            applied: 0,
            deliveries: nth.min(3) * 50_000,
        };
        let slowed = (0..100).filter(|nth| pace.next(paused(*nth)) == Step::SlowWriters).count();
        assert_eq!(
            slowed,
            SAMPLES + 1,
            "a pause of the apply thread ends the request only after some samples"
        );
        let behind = steps(10, 1, 50_000);
        let first_ms = |step| behind.iter().position(|it| *it == step).unwrap() as u64 * SAMPLE_MS;
        assert!(first_ms(Step::SlowWriters) <= 60);
        assert!((30_000..45_000).contains(&first_ms(Step::ShedWatchers)));
    }
}
