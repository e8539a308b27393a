//! `connection_throttle_*`: how many clients may connect in a given time.
//!
//! A bucket holds tokens. Each connection takes one, and new ones are added at a steady rate. If the bucket is large
//! enough, all clients of a failed member can connect at once, and further ones only at that rate.

use std::time::Duration;

pub use zke_config::options::ConnectionThrottle;

/// A token bucket that limits the rate of new connections.
#[derive(Debug)]
pub struct Bucket {
    throttle: ConnectionThrottle,
    tokens: u32,
    /// The time up to which tokens were added.
    filled: Duration,
}

impl Bucket {
    pub fn new(throttle: ConnectionThrottle) -> Self {
        Self { throttle, tokens: throttle.tokens_max.get(), filled: Duration::ZERO }
    }

    /// Takes a token at `now`, the time since the bucket was created. Returns false if there is none.
    pub fn take(&mut self, now: Duration) -> bool {
        let ConnectionThrottle { tokens_max, fill_count, fill_time_ms } = self.throttle;
        let times = now.saturating_sub(self.filled).as_millis() / u128::from(fill_time_ms.get());
        if times > 0 {
            let come = u32::try_from(times.saturating_mul(fill_count.into())).unwrap_or(u32::MAX);
            self.tokens = self.tokens.saturating_add(come).min(tokens_max.get());
            self.filled = now;
        }
        let taken = self.tokens.checked_sub(1);
        self.tokens = taken.unwrap_or_default();
        taken.is_some()
    }
}

#[cfg(test)]
mod tests {
    use std::num::NonZeroU32;

    use super::*;

    #[test]
    fn the_throttle_admits_a_burst_and_then_a_steady_rate() {
        let number = |number| NonZeroU32::new(number).unwrap();
        let throttle = ConnectionThrottle { tokens_max: number(5), fill_count: 2, fill_time_ms: number(100) };
        let mut bucket = Bucket::new(throttle);
        let mut passed = |ms| (0..10).filter(|_| bucket.take(Duration::from_millis(ms))).count();
        assert_eq!([0, 99, 100, 199, 250, 1_000_000].map(&mut passed), [5, 0, 2, 0, 2, 5]);
    }
}
