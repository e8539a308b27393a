//! The serving lease: for how long a member may serve its clients without hearing from the leader.
//!
//! It starts when the member *sent* the request that the leader answers, by the member's own clock. So the clocks of
//! two machines are never compared. It lasts a third of the smallest session timeout, but at least 200 ms. The leader
//! adds the same length to every session's timeout before it expires the session. So no member still serves a client
//! whose session the leader has already expired.
//!
//! This module is pure: the caller supplies the member's clock (CLOCK_BOOTTIME, which includes the time in which the
//! machine was suspended).

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::checks::CHECK_INTERVAL_MS;

/// Maximum number of pending lease requests of one member. The lease ends before the member can send more.
const REQUESTS_WAITING_MAX: usize = 8;

/// Returns the time between two requests for a lease, in milliseconds. Three of them may be lost before the lease ends.
/// There are at least several per second, because they also report the sessions whose clients have sent something.
pub fn renew_interval_ms(lease_ms: u64) -> u64 {
    (lease_ms / 4).min(CHECK_INTERVAL_MS)
}

/// The requests of one member that the leader has not granted yet.
///
/// A request is granted when it is certain that no other member led when the request arrived. That may be late, because
/// on a busy machine the other members are slow to acknowledge the leader.
#[derive(Debug)]
pub struct LeaseRequests<I> {
    /// The pending requests: the time when each was sent, by the member's clock, and the time when it arrived.
    waiting: VecDeque<(u64, I)>,
}

impl<I: Copy + Ord> LeaseRequests<I> {
    pub fn new() -> Self {
        LeaseRequests { waiting: VecDeque::new() }
    }

    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    pub fn add(&mut self, sent_ms: u64, arrived: I) {
        if self.waiting.len() == REQUESTS_WAITING_MAX {
            self.waiting.pop_front();
        }
        self.waiting.push_back((sent_ms, arrived));
    }

    /// Removes the requests that arrived before `alone_until`, and returns when the last of them was sent. No other
    /// member can have led before `alone_until`.
    pub fn grant(&mut self, alone_until: I) -> Option<u64> {
        let granted = self.waiting.partition_point(|(_, arrived)| *arrived < alone_until);
        self.waiting.drain(..granted).last().map(|(sent_ms, _)| sent_ms)
    }
}

/// The serving lease of this member. Many threads check it before every read.
#[derive(Debug, Default)]
pub struct ServingLease {
    /// The end of the lease by the member's clock, or 0 before the first grant. It only rises, and no other data
    /// depends on the order of its changes.
    until_ms: AtomicU64,
}

impl ServingLease {
    /// Extends the lease after the leader has granted the request that was sent at `sent_ms`. Older answers never
    /// shorten it.
    pub fn granted(&self, sent_ms: u64, lease_ms: u64) {
        self.until_ms.fetch_max(sent_ms + lease_ms, Ordering::Relaxed);
    }

    pub fn holds(&self, now_ms: u64) -> bool {
        self.left_ms(now_ms) > 0
    }

    /// Returns how long the lease still holds, in milliseconds.
    pub fn left_ms(&self, now_ms: u64) -> u64 {
        self.until_ms.load(Ordering::Relaxed).saturating_sub(now_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_counts_from_when_its_request_was_sent() {
        let lease = ServingLease::default();
        assert!(!lease.holds(0));
        lease.granted(1_000, 300);
        assert!(lease.holds(1_299) && !lease.holds(1_300));
        lease.granted(900, 300);
        assert!(lease.holds(1_299));
    }

    #[test]
    fn a_lease_is_granted_once_leadership_is_confirmed_after_its_request_arrived() {
        let mut requests = LeaseRequests::new();
        (0..4).for_each(|request| requests.add(request * 250, 1_000 + request * 250));
        assert_eq!(requests.grant(1_000), None);
        assert_eq!(requests.grant(1_251), Some(250));
        assert_eq!(requests.grant(1_251), None);
        assert_eq!(requests.grant(9_000), Some(750));
        assert!(requests.is_empty());
    }
}
