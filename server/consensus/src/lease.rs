//! The serving lease: for how long a member may serve its clients without hearing from the leader.
//!
//! It starts when the member *sent* the request that the leader answers, by the member's own clock. So the clocks of
//! two machines are never compared. It lasts a third of the smallest session timeout, but at least 200 ms. The leader
//! adds the same length to every session's timeout before it expires the session. So a member that is cut off has
//! stopped serving before its sessions expire, except those that had already been silent for nearly their timeout. Such
//! a session may expire first, and can still read until the lease ends.
//!
//! A member may also reach the leader and still receive no entries, for example with a full volume. Each grant therefore
//! comes with the index that the leader has applied, or that a follower may have committed before it. The lease ends if the
//! member does not apply that index in time.
//!
//! This module is pure: the caller supplies the member's clock (CLOCK_BOOTTIME, which includes the time in which the
//! machine was suspended).

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use zke_wire::SessionId;

use crate::runtime::checks::CHECK_INTERVAL_MS;

/// Maximum number of pending lease requests of one member. The lease ends before the member can send more.
const REQUESTS_WAITING_MAX: usize = 8;

/// Returns the time between two requests for a lease, in milliseconds. Three of them may be lost before the lease ends.
/// There are at least several per second, because they also report the sessions whose clients have sent something.
pub fn renew_interval_ms(lease_ms: u64) -> u64 {
    (lease_ms / 4).min(CHECK_INTERVAL_MS)
}

/// The news about one session in a request for a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Touch {
    pub activity: Activity,
    pub session: SessionId,
}

/// What the client of a session has done. A leader handles the news of one request in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Activity {
    /// It has sent something, and has logged in or needs no login.
    Active,
    /// It must log in, but its reconnect waits for stalled writes.
    Reconnecting,
    /// It must log in, and its login was revoked or refused.
    Refused,
}

impl Activity {
    pub fn of(self, session: SessionId) -> Touch {
        Touch { activity: self, session }
    }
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
    /// The end of the newest grant by the member's clock, or 0 before the first one. It only rises.
    granted_until_ms: AtomicU64,
    /// The time until which the applied entries are recent enough. It only rises. Readers get the entries through the
    /// lock of the state, so the order of its changes does not matter.
    recent_until_ms: AtomicU64,
    /// The grants whose index is not known to be applied. Those that have ended are removed, so there are only as many
    /// as the member requests during one lease and one renewal interval.
    unapplied: Mutex<Vec<Grant>>,
}

#[derive(Debug)]
struct Grant {
    index: u64,
    recent_until_ms: u64,
}

impl ServingLease {
    /// Records that the leader has granted the request that was sent at `sent_ms`, after it had applied `index`. Older
    /// answers never shorten the lease.
    pub fn granted(&self, sent_ms: u64, lease_ms: u64, index: u64) {
        // The member has a whole lease to apply the index of the next grant, which is requested one interval later.
        let recent_until_ms = sent_ms + renew_interval_ms(lease_ms) + lease_ms;
        let mut unapplied = self.unapplied.lock();
        unapplied.retain(|grant| grant.recent_until_ms > sent_ms);
        unapplied.push(Grant { index, recent_until_ms });
        self.granted_until_ms.fetch_max(sent_ms + lease_ms, Ordering::Relaxed);
    }

    /// Records that this member has applied the log up to `index`.
    pub fn applied(&self, index: u64) {
        let mut unapplied = self.unapplied.lock();
        for grant in unapplied.iter().filter(|grant| grant.index <= index) {
            self.recent_until_ms.fetch_max(grant.recent_until_ms, Ordering::Relaxed);
        }
        unapplied.retain(|grant| grant.index > index);
    }

    /// Whether the lease would hold if this member had applied everything.
    pub fn is_granted(&self, now_ms: u64) -> bool {
        now_ms < self.granted_until_ms.load(Ordering::Relaxed)
    }

    pub fn holds(&self, now_ms: u64) -> bool {
        self.left_ms(now_ms) > 0
    }

    /// Returns how long the lease still holds, in milliseconds.
    pub fn left_ms(&self, now_ms: u64) -> u64 {
        self.end_ms().saturating_sub(now_ms)
    }

    /// Returns when the lease ends, or has ended.
    pub fn end_ms(&self) -> u64 {
        self.granted_until_ms.load(Ordering::Relaxed).min(self.recent_until_ms.load(Ordering::Relaxed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_counts_from_when_its_request_was_sent() {
        let lease = ServingLease::default();
        assert!(!lease.holds(0));
        lease.granted(1_000, 300, 0);
        lease.applied(0);
        assert!(lease.holds(1_299) && !lease.holds(1_300));
        lease.granted(900, 300, 0);
        lease.applied(0);
        assert!(lease.holds(1_299));
    }

    #[test]
    fn a_member_keeps_its_lease_only_while_it_lags_by_less_than_a_lease() {
        // The leader applies one entry per millisecond.
        let served_ms = |lag_ms: u64| {
            let (lease, mut served_ms) = (ServingLease::default(), 0);
            for now_ms in 10_000..20_000_u64 {
                if now_ms.is_multiple_of(renew_interval_ms(1_000)) {
                    lease.granted(now_ms, 1_000, now_ms);
                }
                lease.applied(now_ms - lag_ms);
                served_ms += u64::from(lease.holds(now_ms));
                assert!(lease.is_granted(now_ms) && lease.unapplied.lock().len() <= 5);
            }
            served_ms
        };
        // The first lease begins when its index is applied.
        assert_eq!([0, 400, 999, 1_250, 9_000].map(served_ms), [10_000, 9_600, 9_001, 0, 0]);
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
