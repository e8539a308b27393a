//! The measured round trip to another member, and the waiting times that are derived from it. Pure.
//!
//! A change of the leader needs new streams, and opening one takes up to three round trips: TCP, TLS and the hello. A
//! waiting time that is too short for this starts a second election, which ends the first one.

/// The number of samples. Flushes and busy processes delay single answers, so only the shortest sample counts.
const SAMPLES: usize = 4;
/// The longest round trip at which writes are accepted, in milliseconds. It bounds all derived times.
const MS_MAX: u64 = 2 * crate::options::LEADER_LEASE_MS;

/// A round trip. It is zero until there are enough samples.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RoundTrip {
    samples_ms: [u64; SAMPLES],
}

impl RoundTrip {
    pub(crate) fn of_ms(ms: u64) -> RoundTrip {
        RoundTrip { samples_ms: [ms; SAMPLES] }
    }

    pub(crate) fn record(&mut self, ms: u64) {
        self.samples_ms.rotate_right(1);
        self.samples_ms[0] = ms;
    }

    pub(crate) fn ms(self) -> u64 {
        self.samples_ms.into_iter().fold(MS_MAX, u64::min)
    }

    /// Returns the time for a request on a new stream, and for its answer.
    pub(crate) fn call_ms(self) -> u64 {
        4 * self.ms()
    }

    /// Returns the time from a vote to the first message of the elected leader: a call, the question which kind of
    /// stream the voter accepts, the comparison of their histories, and one round trip of margin.
    pub(crate) fn election_ms(self) -> u64 {
        self.call_ms() + 3 * self.ms()
    }

    /// Returns the time from a hand-over to the first message of the successor. The request to take over and the
    /// request for votes are one call each.
    pub(crate) fn transfer_ms(self) -> u64 {
        2 * self.call_ms() + self.election_ms()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lasting_delay_counts_and_it_is_bounded() {
        let mut round_trip = RoundTrip::of_ms(1);
        let measured = [900, 160, 900, 900, 900, 900, 2].map(|ms| {
            round_trip.record(ms);
            round_trip.ms()
        });
        assert_eq!(measured, [1, 1, 1, 160, 160, 400, 2]);
    }
}
