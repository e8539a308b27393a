//! Decides which addresses are known, so that their handshakes do not compete with those of a flood.
//!
//! Before its handshake, a caller has shown only its address. A known address gives no permission: the certificate is
//! always verified.

use std::collections::VecDeque;
use std::net::IpAddr;

use parking_lot::Mutex;

/// Maximum number of remembered addresses. It is below the limit of handshakes, so that each has room for one.
const RECENT_MAX: usize = 32;

/// Returns whether a member has this address. It is called for each new connection, and must not block.
pub type MemberAddresses = Box<dyn Fn(IpAddr) -> bool + Send + Sync>;

/// The class of a caller's address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    Known,
    Unknown,
}

/// The addresses of members, and those of the last accepted callers. The first kind includes a pod that has restarted at
/// a new address. The second kind includes the operator, and members whose address is changed by NAT.
pub(super) struct KnownAddresses {
    members: Option<MemberAddresses>,
    /// The newest address is first.
    recent: Mutex<VecDeque<IpAddr>>,
}

impl KnownAddresses {
    pub(super) fn new(members: Option<MemberAddresses>) -> Self {
        Self { members, recent: Mutex::default() }
    }

    pub(super) fn origin(&self, address: IpAddr) -> Origin {
        let is_recent = self.recent.lock().contains(&address);
        // A socket for both families reports an IPv4 caller as `::ffff:a.b.c.d`.
        if is_recent || self.members.as_ref().is_some_and(|is_member| is_member(address.to_canonical())) {
            Origin::Known
        } else {
            Origin::Unknown
        }
    }

    /// Records the address of a successful handshake.
    pub(super) fn remember(&self, address: IpAddr) {
        let mut recent = self.recent.lock();
        recent.retain(|other| *other != address);
        recent.push_front(address);
        recent.truncate(RECENT_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_members_and_the_last_callers_are_known() {
        let from = |host: u8| IpAddr::from([10, 0, 0, host]);
        let known = KnownAddresses::new(Some(Box::new(move |address| address == from(200))));
        for host in 1..100 {
            known.remember(from(0));
            known.remember(from(host));
        }
        for host in [0, 69, 99, 200] {
            assert_eq!(known.origin(from(host)), Origin::Known, "{host}");
        }
        assert_eq!(known.origin(from(68)), Origin::Unknown);
        assert_eq!(known.origin("::ffff:10.0.0.200".parse().unwrap()), Origin::Known);
    }
}
