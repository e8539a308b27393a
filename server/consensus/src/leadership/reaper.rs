//! Finds expired containers and TTL nodes, like ZooKeeper's `ContainerManager`. Pure.
//!
//! The leader searches for them at regular intervals and proposes to delete a few at a time, so that many of
//! them do not delay clients. Apply checks each node again, and keeps those that are used again.

use std::collections::VecDeque;

use zke_tree::ExpiredNodes;

use crate::runtime::checks::CHECK_INTERVAL_MS;

/// Maximum number of removals that are proposed at one check. With a check every 320 ms, that is 96,000 a minute,
/// in one log entry for each check. ZooKeeper's default is 10,000.
const REMOVALS_PER_CHECK_MAX: usize = 512;
/// The longest interval that gets a timer of its own, in milliseconds. With a longer one, a search waits for the next
/// periodic check of the member: this delays it by about 1% at most, and does not wake an idle leader.
const EXACT_INTERVAL_MS_MAX: u64 = 100 * CHECK_INTERVAL_MS;

/// The search for expired nodes during one term of leadership.
#[derive(Debug)]
pub(crate) struct Reaper {
    interval_ms: u64,
    since_search_ms: u64,
    /// The position at which the current search continues. `None` between two searches.
    next: Option<u32>,
    due: VecDeque<String>,
}

impl Reaper {
    /// Creates a reaper that starts a search every `interval_ms`.
    pub fn new(interval_ms: u64) -> Reaper {
        Reaper { interval_ms, since_search_ms: 0, next: None, due: VecDeque::new() }
    }

    /// Returns the longest time until the next call of [`Reaper::check`], in milliseconds.
    pub fn pause_ms(&self) -> u64 {
        if self.next.is_some() || self.interval_ms > EXACT_INTERVAL_MS_MAX {
            return self.interval_ms;
        }
        self.interval_ms.saturating_sub(self.since_search_ms).max(1)
    }

    /// Returns what to remove now, `elapsed_ms` after the last check. `search` does one step of a search. It returns
    /// `None` while the state is busy, and is called again at the next check.
    pub fn check(
        &mut self,
        elapsed_ms: u64,
        search: impl FnOnce(u32) -> Option<ExpiredNodes>,
    ) -> impl Iterator<Item = String> {
        self.since_search_ms += elapsed_ms;
        if self.next.is_none() && self.since_search_ms >= self.interval_ms {
            self.since_search_ms = 0;
            self.next = Some(0);
            // The new search finds the remaining nodes again.
            self.due.clear();
        }
        if self.due.len() < REMOVALS_PER_CHECK_MAX
            && let Some(found) = self.next.and_then(search)
        {
            self.next = found.next;
            self.due.extend(found.paths);
        }
        self.due.drain(..self.due.len().min(REMOVALS_PER_CHECK_MAX))
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;

    fn paths(numbers: Range<usize>) -> Vec<String> {
        numbers.map(|number| format!("/{number}")).collect()
    }

    fn found(numbers: Range<usize>, next: Option<u32>) -> Option<ExpiredNodes> {
        Some(ExpiredNodes { paths: paths(numbers), next })
    }

    /// Returns what is removed at a check a tenth of a second after the last one.
    fn removed(reaper: &mut Reaper, search: impl FnOnce(u32) -> Option<ExpiredNodes>) -> Vec<String> {
        reaper.check(100, search).collect()
    }

    #[test]
    fn the_reaper_searches_once_per_interval() {
        let mut reaper = Reaper::new(1_000);
        for _ in 0..9 {
            assert_eq!(removed(&mut reaper, |_| panic!("too early")), paths(0..0));
        }
        assert_eq!(removed(&mut reaper, |_| None), paths(0..0), "the state is busy");
        assert_eq!(removed(&mut reaper, |_| found(0..1, None)), paths(0..1));
        assert_eq!(removed(&mut reaper, |_| panic!("too early again")), paths(0..0));
    }

    #[test]
    fn only_a_short_interval_needs_a_timer() {
        let pauses = |interval_ms, checks| {
            let mut reaper = Reaper::new(interval_ms);
            let wait = |_| {
                let pause_ms = reaper.pause_ms().min(CHECK_INTERVAL_MS);
                assert_eq!(reaper.check(pause_ms, |_| found(0..0, None)).count(), 0);
                pause_ms
            };
            (0..checks).map(wait).collect::<Vec<_>>()
        };
        assert_eq!(pauses(1, 3), [1, 1, 1]);
        assert_eq!(pauses(500, 4), [320, 180, 320, 180]);
        let default_ms = crate::Options::default().container_check_interval_ms;
        assert_eq!(pauses(default_ms, 400), [CHECK_INTERVAL_MS; 400]);
    }

    #[test]
    fn many_nodes_are_deleted_in_limited_steps_in_order_and_only_once() {
        let mut reaper = Reaper::new(100);
        let mut gone = removed(&mut reaper, |from| found(0..1_100, Some(from + 7)));
        assert_eq!(gone.len(), REMOVALS_PER_CHECK_MAX);
        gone.extend(removed(&mut reaper, |_| panic!("enough are waiting")));
        // The search continues where it stopped, although the next one should have started.
        gone.extend(removed(&mut reaper, |from| found(1_100..1_100 + from as usize, None)));
        assert_eq!(gone, paths(0..1_107));
    }
}
