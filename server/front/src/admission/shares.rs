//! Divides the memory for long answers between client addresses when it is short.
//!
//! While an address within its share waits for memory, addresses above their share get no long answers. So freed memory
//! is not taken by them again, not even by a new connection. If that does not help, their slow connections are
//! closed.
//!
//! Never restricts an address with one connection, or clients that wait only for others of their own address.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

/// The unwritten bytes that an address may always hold in addition to its largest connection: four nodes of the maximum
/// size. The largest connection does not count, because two slow clients with very long answers would otherwise cause
/// each other to be closed forever.
const SHARE_BYTES: usize = 4 << 20;
/// The time that a restricted address has to read its answers. It is enough for 20 MiB at 100 Mbit/s, and shorter than
/// the time after which a waiting client with the shortest usual session (4 s) disconnects.
const RESTRICTED_TIMEOUT: Duration = Duration::from_secs(2);

/// The memory use of one connection.
#[derive(Debug, Clone, Copy)]
pub struct Usage {
    pub address: IpAddr,
    pub unwritten_bytes: usize,
    /// The time since which the connection has had unwritten bytes without interruption.
    pub unwritten_since: Option<Duration>,
    pub waits_for_room: bool,
}

/// Whether an address gets long answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Share {
    Open,
    Restricted,
}

/// The restricted addresses, each with the time at which its restriction began.
#[derive(Debug, Default)]
pub struct Shares(BTreeMap<IpAddr, Duration>);

/// The memory use of all connections of one address.
#[derive(Default)]
struct Total {
    bytes: usize,
    largest_bytes: usize,
    waits_for_room: bool,
}

impl Shares {
    pub fn of(&self, address: IpAddr) -> Share {
        if self.0.contains_key(&address) { Share::Restricted } else { Share::Open }
    }

    /// Decides which addresses are restricted until the next call. Returns the index of a connection that must be
    /// closed: the largest slow connection among the addresses restricted for `RESTRICTED_TIMEOUT` or longer.
    pub fn update(&mut self, connections: &[Usage], now: Duration) -> Option<usize> {
        let mut totals: BTreeMap<IpAddr, Total> = BTreeMap::new();
        for usage in connections {
            let total = totals.entry(usage.address).or_default();
            total.bytes += usage.unwritten_bytes;
            total.largest_bytes = total.largest_bytes.max(usage.unwritten_bytes);
            total.waits_for_room |= usage.waits_for_room;
        }
        let is_needed = totals.values().any(|total| total.waits_for_room && !total.exceeds_share());
        totals.retain(|_, total| is_needed && total.exceeds_share());
        self.0.retain(|address, _| totals.contains_key(address));
        for address in totals.into_keys() {
            self.0.entry(address).or_insert(now);
        }
        let is_over = |since: &Duration| now.saturating_sub(*since) >= RESTRICTED_TIMEOUT;
        let slow = connections.iter().enumerate().filter(|(_, usage)| {
            self.0.get(&usage.address).is_some_and(is_over)
                && usage.unwritten_since.as_ref().is_some_and(is_over)
        });
        slow.max_by_key(|(_, usage)| usage.unwritten_bytes).map(|(index, _)| index)
    }

    /// Ends all restrictions.
    pub fn clear(&mut self) {
        self.0.clear();
    }
}

impl Total {
    fn exceeds_share(&self) -> bool {
        self.bytes - self.largest_bytes > SHARE_BYTES
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn holds(host: u8, mib: usize) -> Usage {
        Usage {
            address: [10, 0, 0, host].into(),
            unwritten_bytes: mib << 20,
            unwritten_since: Some(Duration::ZERO),
            waits_for_room: false,
        }
    }

    fn waits(host: u8) -> Usage {
        Usage { waits_for_room: true, ..holds(host, 0) }
    }

    #[test]
    fn an_address_above_its_share_is_first_restricted_and_then_loses_its_largest_connection() {
        let mut shares = Shares::default();
        let all = [holds(1, 8), holds(1, 9), holds(1, 8), holds(2, 20), waits(3)];
        assert_eq!(shares.update(&all, Duration::ZERO), None);
        assert_eq!((shares.of(all[0].address), shares.of(all[3].address)), (Share::Restricted, Share::Open));
        assert_eq!(shares.update(&all, RESTRICTED_TIMEOUT), Some(1));
        assert_eq!(shares.update(&all[..4], RESTRICTED_TIMEOUT), None);
        assert_eq!(shares.of(all[0].address), Share::Open);
    }

    #[test]
    fn connections_that_have_read_all_their_answers_recently_are_not_closed() {
        let mut shares = Shares::default();
        let fast = Usage { unwritten_since: Some(RESTRICTED_TIMEOUT), ..holds(1, 8) };
        assert_eq!(shares.update(&[fast, fast, waits(2)], Duration::ZERO), None);
        assert_eq!(shares.update(&[fast, fast, waits(2)], RESTRICTED_TIMEOUT), None);
        assert_eq!(shares.update(&[fast, fast, holds(1, 1), waits(2)], RESTRICTED_TIMEOUT), Some(2));
    }

    #[test]
    fn a_lone_client_and_clients_that_wait_for_their_own_address_are_not_closed() {
        for all in [[holds(1, 40), holds(2, 8), waits(3)], [holds(1, 24), holds(1, 24), waits(1)]] {
            let mut shares = Shares::default();
            assert_eq!(shares.update(&all, Duration::ZERO), None);
            assert_eq!(shares.update(&all, RESTRICTED_TIMEOUT), None);
            assert_eq!(shares.of(all[0].address), Share::Open);
        }
    }
}
