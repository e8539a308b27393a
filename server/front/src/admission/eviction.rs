//! Chooses the connection to close when slow clients hold a pool: the slowest one of the account that holds the most.
//!
//! A client that makes progress is closed only for another account, and never if it is the only one of its own.

use std::collections::BTreeMap;
use std::time::Duration;

/// A client has stalled if it transfers no further piece of 64 to 80 KiB in this time: less than 30 KiB per second.
const STALLED_AFTER: Duration = Duration::from_secs(3);
/// The time for which an account waits for the transfers of a larger one. It is enough for 20 MiB at 100 Mbit/s, and
/// shorter than the time after which a client with the shortest usual session (4 s) disconnects.
const WAIT_MAX: Duration = Duration::from_secs(2);
/// Accounts that differ by less than this part of the capacity count as equal.
const MARGIN_DIVISOR: usize = 16;

/// One connection's use of a pool.
#[derive(Debug, Clone, Copy, Default)]
pub struct Usage {
    /// The same number for all connections of an account. Its order has no effect.
    pub account: usize,
    pub bytes: usize,
    /// For how long the connection has waited for room.
    pub waiting: Duration,
    /// For how long the member has waited for the client without interruption.
    pub transferring: Duration,
    /// The part of that time since the client's last progress.
    pub stalled: Duration,
}

#[derive(Default)]
struct Total {
    bytes: usize,
    /// The largest connection does not count as excess. Otherwise two slow clients with very long replies would cause
    /// each other to be closed forever.
    largest_bytes: usize,
    is_starved: bool,
}

/// Returns the index of the connection to close, if any. Call this only while the pool is short.
pub fn choose(connections: &[Usage], capacity: usize) -> Option<usize> {
    let mut totals: BTreeMap<usize, Total> = BTreeMap::new();
    for usage in connections {
        let total = totals.entry(usage.account).or_default();
        total.bytes += usage.bytes;
        total.largest_bytes = total.largest_bytes.max(usage.bytes);
        total.is_starved |= usage.waiting >= WAIT_MAX;
    }
    let starved_bytes = totals.values().filter(|total| total.is_starved).map(|total| total.bytes).min();
    let starves_another = |total: &Total| {
        starved_bytes
            .is_some_and(|bytes| total.bytes - total.largest_bytes > bytes + capacity / MARGIN_DIVISOR)
    };
    let is_slow = |usage: &Usage| {
        usage.stalled >= STALLED_AFTER
            || usage.transferring >= WAIT_MAX && starves_another(&totals[&usage.account])
    };
    let slow = connections.iter().enumerate().filter(|(_, usage)| usage.bytes > 0 && is_slow(usage));
    slow.max_by_key(|(_, usage)| (totals[&usage.account].bytes, usage.stalled, usage.bytes))
        .map(|(index, _)| index)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn holds(account: usize, bytes: usize) -> Usage {
        Usage { account, bytes, transferring: WAIT_MAX, ..Usage::default() }
    }

    fn stalls(account: usize, bytes: usize, seconds: u64) -> Usage {
        Usage { stalled: Duration::from_secs(seconds), ..holds(account, bytes) }
    }

    fn waits(account: usize) -> Usage {
        Usage { account, waiting: WAIT_MAX, ..Usage::default() }
    }

    #[test]
    fn the_slowest_stalled_connection_of_the_largest_account_is_closed() {
        let all = [stalls(1, 10, 9), stalls(2, 4, 5), stalls(2, 8, 4), stalls(2, 0, 9), stalls(3, 30, 2)];
        assert_eq!(choose(&all, 64), Some(1));
    }

    #[test]
    fn a_large_account_loses_a_connection_only_after_another_has_waited() {
        let mut all = [holds(1, 8), holds(1, 9), holds(1, 8), holds(2, 30), waits(3)];
        assert_eq!(choose(&all, 64), Some(1));
        all[4].waiting /= 2;
        assert_eq!(choose(&all, 64), None);
    }

    #[test]
    fn connections_that_have_completed_a_transfer_recently_are_not_closed() {
        let fast = Usage { transferring: WAIT_MAX / 2, ..holds(1, 8) };
        assert_eq!(choose(&[fast, fast, waits(2)], 64), None);
        assert_eq!(choose(&[fast, fast, holds(1, 1), waits(2)], 64), Some(2));
    }

    #[test]
    fn a_lone_client_and_clients_that_wait_for_their_own_account_are_not_closed() {
        for all in [[holds(1, 40), holds(2, 8), waits(3)], [holds(1, 24), holds(1, 24), waits(1)]] {
            assert_eq!(choose(&all, 64), None);
        }
    }
}
