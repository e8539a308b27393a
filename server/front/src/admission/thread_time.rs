//! Divides the time of one thread between accounts, by deficit round robin.
//!
//! Limits on bytes cannot cover every request that is short but costly. So each step of a connection is charged to its
//! account, and an account that has used its slice pauses while the thread serves the others. It therefore delays
//! them by one slice and one step, however many connections it has. The caller measures the time and runs the rounds.

use std::mem;
use std::task::Waker;
use std::time::{Duration, Instant};

/// The time of an account in each round: about a hundred single requests, so that a pause costs little.
const SLICE: Duration = Duration::from_millis(2);
/// Added to the slice for each waiting connection: twenty times the cost of waking it in vain.
const SLICE_PER_CONNECTION: Duration = Duration::from_micros(4);
/// A step counts at most this long, because the process may have been suspended during it.
const STEP_MAX: Duration = Duration::from_millis(100);
/// This part of the time between two steps is credited, so that an account with a light load never pauses.
const IDLE_DIVISOR: u32 = 8;

/// One account's use of one thread.
#[derive(Debug, Default)]
pub struct ThreadTime {
    used: Duration,
    extra_slice: Duration,
    last_step_end: Option<Instant>,
    /// The connections that wait, during a pause. `STEP_MAX` bounds its rounds, and so this list.
    paused: Option<Vec<Waker>>,
}

impl ThreadTime {
    /// Whether a connection may take a step. If not, [`end_round`](Self::end_round) returns its waker.
    pub fn may_run(&mut self, waker: &Waker) -> bool {
        self.paused.as_mut().map(|waiting| waiting.push(waker.clone())).is_none()
    }

    /// Charges a step, and returns whether a pause begins. An account that is alone has nobody to wait for.
    pub fn charge(&mut self, start: Instant, end: Instant, is_alone: impl FnOnce() -> bool) -> bool {
        let idle = start - self.last_step_end.replace(end).unwrap_or(start);
        self.used = self.used.saturating_sub(idle / IDLE_DIVISOR) + (end - start).min(STEP_MAX);
        if self.used < SLICE + self.extra_slice {
            return false;
        }
        if is_alone() {
            self.used = Duration::ZERO;
            return false;
        }
        self.paused = Some(Vec::new());
        true
    }

    /// Records that the thread has served the other accounts. If this ends the pause, returns the connections to wake,
    /// in the order in which they began to wait.
    pub fn end_round(&mut self) -> Option<Vec<Waker>> {
        self.used = self.used.saturating_sub(SLICE + mem::take(&mut self.extra_slice));
        let waiting = self.paused.take_if(|_| self.used < SLICE)?;
        self.extra_slice = SLICE_PER_CONNECTION * u32::try_from(waiting.len()).unwrap_or(u32::MAX);
        Some(waiting)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the steps until the first pause and the rounds of that pause, if 10,000 steps cause one.
    fn first_pause(step_us: u64, idle_us: u64, is_alone: bool) -> Option<(u32, usize)> {
        let (mut time, began) = (ThreadTime::default(), Instant::now());
        let steps = (1..10_000).find(|number| {
            let start = began + Duration::from_micros(step_us + idle_us) * *number;
            time.charge(start, start + Duration::from_micros(step_us), || is_alone)
        })?;
        assert!(!time.may_run(Waker::noop()));
        let rounds = (1..100).find(|_| time.end_round().is_some_and(|waiting| waiting.len() == 1));
        assert!(time.may_run(Waker::noop()));
        Some((steps, rounds?))
    }

    #[test]
    fn short_steps_add_up_and_a_long_step_costs_several_rounds() {
        assert_eq!(first_pause(20, 0, false), Some((100, 1)));
        assert_eq!(first_pause(30_000, 0, false), Some((1, 15)));
        assert_eq!(first_pause(60_000_000, 0, false), Some((1, 50)));
    }

    #[test]
    fn an_account_with_a_light_load_or_without_competition_never_pauses() {
        assert_eq!((first_pause(20, 200, false), first_pause(30_000, 0, true)), (None, None));
    }
}
