//! The times in log entries: a wall clock for people to read, and the age of the ensemble for TTLs.

use std::fmt;
use std::num::NonZeroU64;

/// The age of an ensemble, in milliseconds.
///
/// Each leader advances the age from the replicated value, with its own monotonic clock. The age therefore does not
/// jump when a wall clock is set, and continues after restarts and elections. It starts when the ensemble reaches apply
/// level 2.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Age(
    /// The milliseconds plus one. Because the value is never 0, `Option<Extra>` of a znode stays
    /// small.
    NonZeroU64,
);

impl Age {
    pub const ZERO: Age = Age(NonZeroU64::MIN);

    pub fn from_ms(ms: u64) -> Age {
        Age(NonZeroU64::MIN.saturating_add(ms))
    }

    pub fn ms(self) -> u64 {
        self.0.get() - 1
    }
}

impl Default for Age {
    fn default() -> Self {
        Age::ZERO
    }
}

impl fmt::Debug for Age {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Age({} ms)", self.ms())
    }
}

/// The leader's clocks at one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Now {
    /// The wall clock, in ms since the Unix epoch: what clients see in a Stat. It may jump.
    pub wall_ms: i64,
    /// `None` before apply level 2, where TTLs are measured with the wall clock.
    pub age: Option<Age>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn milliseconds_are_converted_and_saturate() {
        for ms in [0, 1, u64::MAX - 1] {
            assert_eq!(Age::from_ms(ms).ms(), ms);
        }
        assert_eq!(Age::from_ms(u64::MAX), Age::from_ms(u64::MAX - 1));
        assert_eq!(format!("{:?}", Age::from_ms(7)), "Age(7 ms)");
    }
}
