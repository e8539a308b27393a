//! Keeps a value for each object between its reconciliations, and drops the values of deleted objects.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The time for which an entry is kept. It exceeds the longest pause between two reconciliations, so that only entries
/// of deleted objects are dropped.
const KEPT: Duration = Duration::from_secs(1_200);

/// The value of each object by uid, with the time of the last access.
#[derive(Debug, Default)]
pub struct PerObject<V>(Mutex<HashMap<String, (Instant, V)>>);

impl<V: Default> PerObject<V> {
    /// Reads or changes the value of the object with this uid.
    pub fn of<T>(&self, uid: &str, access: impl FnOnce(&mut V) -> T) -> T {
        self.at(Instant::now(), uid, access)
    }

    /// Drops the values for which `keep` returns false.
    pub fn retain(&self, mut keep: impl FnMut(&mut V) -> bool) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).retain(|_, (_, value)| keep(value));
    }

    fn at<T>(&self, now: Instant, uid: &str, access: impl FnOnce(&mut V) -> T) -> T {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, (looked, _)| now.duration_since(*looked) < KEPT);
        let (looked, remembered) = all.entry(uid.to_owned()).or_insert_with(|| (now, V::default()));
        *looked = now;
        access(remembered)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deleted_object_is_forgotten() {
        let (memory, start) = (PerObject::<Option<u64>>::default(), Instant::now());
        memory.at(start, "deleted", |remembered| *remembered = Some(3));
        for looks in 1..4 {
            let now = start + KEPT / 2 * looks;
            memory.at(now, "present", |remembered| *remembered = Some(7));
        }
        assert_eq!(memory.0.lock().unwrap().len(), 1);
        assert_eq!(memory.of("present", |remembered| *remembered), Some(7));
    }
}
