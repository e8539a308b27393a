//! The age of the ensemble (see [`zke_tree::Age`]), also between the log entries that contain it.
//!
//! Each member starts from the last age that it applied and continues with its own monotonic clock. So a new leader
//! continues where the last one ended, and the age also rises while nobody writes. Each entry of another leader sets
//! the clock forward or back, because a restarted leader has a lower age than members that kept running. An entry is
//! stamped before it is applied, so a member is then never ahead of that leader.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed};

use zke_tree::Age;

use crate::runtime::clock::Clock;

/// Marks that no entry has contained an age yet: the ensemble is below apply level 2.
const UNKNOWN: i64 = i64::MIN;

pub(crate) struct AgeClock {
    clock: Arc<dyn Clock>,
    /// The offset of the age from [`Clock::boot_ms`]: positive if the age is ahead.
    ahead_ms: AtomicI64,
    /// The last term in which this process has stamped entries. 0 if there is none.
    own_term: AtomicU64,
}

impl AgeClock {
    pub fn new(clock: Arc<dyn Clock>) -> AgeClock {
        AgeClock { clock, ahead_ms: AtomicI64::new(UNKNOWN), own_term: AtomicU64::new(0) }
    }

    pub fn now(&self) -> Option<Age> {
        let ahead_ms = self.ahead_ms.load(Relaxed);
        let age_ms = self.own_ms().saturating_add(ahead_ms);
        (ahead_ms != UNKNOWN).then(|| Age::from_ms(u64::try_from(age_ms).unwrap_or(0)))
    }

    /// Records that this process is the leader of `term`, and so writes the age into its entries.
    pub fn lead(&self, term: u64) {
        self.own_term.store(term, Relaxed);
    }

    /// Sets the clock to the age of a loaded state.
    pub fn set(&self, age: Option<Age>) {
        if let Some(ahead_ms) = self.offset_of(age) {
            self.ahead_ms.store(ahead_ms, Relaxed);
        }
    }

    /// Sets the clock to the age in an applied entry of `term`. This process's own entries never set the clock back,
    /// because the clock would lose their commit time.
    pub fn follow(&self, age: Option<Age>, term: u64) {
        if term != self.own_term.load(Relaxed) {
            self.set(age);
        } else if let Some(ahead_ms) = self.offset_of(age) {
            self.ahead_ms.fetch_max(ahead_ms, Relaxed);
        }
    }

    fn offset_of(&self, age: Option<Age>) -> Option<i64> {
        Some(i64::try_from(age?.ms()).ok()?.saturating_sub(self.own_ms()))
    }

    fn own_ms(&self) -> i64 {
        #[cfg(feature = "fault")]
        if zke_tree::fault::is_on("clock-followed-blindly") {
            return self.clock.wall_ms();
        }
        i64::try_from(self.clock.boot_ms()).unwrap_or(i64::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A clock whose wall time is always wrong.
    #[derive(Default)]
    struct Set(AtomicU64);

    impl Clock for Set {
        fn boot_ms(&self) -> u64 {
            self.0.load(Relaxed)
        }

        fn wall_ms(&self) -> i64 {
            i64::MAX
        }
    }

    #[test]
    fn the_age_continues_by_the_monotonic_clock_and_only_other_leaders_set_it_back() {
        let machine = Arc::new(Set::default());
        let age = AgeClock::new(machine.clone());
        let (follow, now) = (|ms, term| age.follow(Some(Age::from_ms(ms)), term), || age.now().map(Age::ms));
        machine.0.store(5_000, Relaxed);
        age.set(None);
        assert_eq!(now(), None);
        age.lead(1);
        follow(0, 1);
        assert_eq!(now(), Some(0));
        machine.0.store(5_300, Relaxed);
        assert_eq!(now(), Some(300));
        follow(200, 1);
        assert_eq!(now(), Some(300));
        follow(250, 2);
        assert_eq!(now(), Some(250));
        follow(9_000, 2);
        machine.0.store(5_301, Relaxed);
        assert_eq!(now(), Some(9_001));
    }
}
