//! Slows elections down while they fail. Pure.
//!
//! With slow disks or distant members, an election takes longer than the time after which the next one begins, and each
//! one would end the previous one. Pre-votes without a quorum begin no term, so they slow nothing down.

/// The largest factor for the waiting times. It gives an election 2.4 s, enough for flushes of a second.
const FACTOR_MAX: u64 = 16;
/// The time for which a term must have a leader to count as a success, in milliseconds. It is longer than the silence
/// after which a leader is replaced.
const STABLE_MS: u64 = 1_000;

#[derive(Debug, Default)]
pub(super) struct Backoff {
    term: Option<u64>,
    /// The number of terms that this member has seen since the last successful one.
    attempts: u32,
    /// The time for which the present term has had a leader, in milliseconds.
    led_ms: u64,
}

impl Backoff {
    /// Does one check after a sleep of `slept_ms`, and returns the factor for the waiting times. The first election
    /// after a successful term is not slowed down.
    pub(super) fn factor(&mut self, slept_ms: u64, term: u64, has_leader: bool) -> u64 {
        let is_new = self.term.replace(term).is_some_and(|before| before != term);
        self.led_ms = if has_leader && !is_new { self.led_ms + slept_ms } else { 0 };
        self.attempts =
            if self.led_ms >= STABLE_MS { 0 } else { self.attempts.saturating_add(is_new.into()) };
        2_u64.saturating_pow(self.attempts.saturating_sub(1)).min(FACTOR_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_further_failed_term_doubles_the_waiting_times_until_a_leader_lasts() {
        let mut backoff = Backoff::default();
        let factors = [7, 7, 8, 8, 9, 10, 11, 12, 13].map(|term| backoff.factor(200, term, false));
        assert_eq!(factors, [1, 1, 1, 1, 2, 4, 8, 16, 16]);
        assert_eq!([14; 4].map(|term| backoff.factor(400, term, true)), [16, 16, 16, 1]);
    }
}
