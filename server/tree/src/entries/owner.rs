//! The owner of a znode, which also determines when the node is deleted automatically.
//!
//! The encoding is that of ZooKeeper's `EphemeralType`: 0 for no owner, `i64::MIN` for a container,
//! the top byte 0xff for a TTL in milliseconds (in the low 40 bits), and any other value for the
//! session of an ephemeral node. ZooKeeper's snapshots use it too.

use zke_wire::SessionId;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Owner {
    Nobody,
    /// An ephemeral node: deleted when its session ends.
    Session(SessionId),
    /// A container: deleted some time after its last child is deleted.
    Container,
    /// A TTL node: deleted when it has no children and was not written to for this time, from 1 to
    /// `TTL_MS_MAX`.
    Ttl {
        ttl_ms: i64,
    },
}

/// The longest TTL: about 34 years.
pub(crate) const TTL_MS_MAX: i64 = (1 << 40) - 1;

const CONTAINER: i64 = i64::MIN;
const TTL: i64 = 0xff << 56;

impl Owner {
    pub fn from_stored(stored: i64) -> Owner {
        match stored {
            0 => Owner::Nobody,
            CONTAINER => Owner::Container,
            ttl if ttl & TTL == TTL => Owner::Ttl { ttl_ms: ttl & TTL_MS_MAX },
            session => Owner::Session(SessionId(session)),
        }
    }

    /// Like [`from_stored`](Self::from_stored), for untrusted input. `None` if no node can have this value.
    pub(crate) fn checked(stored: i64) -> Option<Owner> {
        Some(Owner::from_stored(stored))
            .filter(|owner| *owner != Owner::Ttl { ttl_ms: 0 } && owner.stored() == stored)
    }

    pub fn stored(self) -> i64 {
        match self {
            Owner::Nobody => 0,
            Owner::Container => CONTAINER,
            Owner::Ttl { ttl_ms } => {
                assert!((1..=TTL_MS_MAX).contains(&ttl_ms), "the caller checks the range");
                TTL | ttl_ms
            }
            Owner::Session(session) => session.0,
        }
    }

    pub fn session(self) -> Option<SessionId> {
        match self {
            Owner::Session(session) => Some(session),
            Owner::Nobody | Owner::Container | Owner::Ttl { .. } => None,
        }
    }

    /// Whether this id can be encoded as the owner of an ephemeral node without being mistaken for
    /// another kind of owner.
    pub fn may_be(session: SessionId) -> bool {
        Owner::from_stored(session.0) == Owner::Session(session)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_owner_is_read_back_as_it_was_stored() {
        for ttl_ms in [1, 1_500, TTL_MS_MAX] {
            let owner = Owner::Ttl { ttl_ms };
            assert_eq!(Owner::from_stored(owner.stored()), owner);
        }
        for owner in [Owner::Nobody, Owner::Container, Owner::Session(SessionId(-7 << 56))] {
            assert_eq!(Owner::from_stored(owner.stored()), owner);
        }
        assert_eq!(Owner::Ttl { ttl_ms: 0x1234 }.stored() as u64, 0xff00_0000_0000_1234);
    }

    #[test]
    fn session_ids_that_would_encode_another_owner_are_refused() {
        for id in [0, i64::MIN, -1, 0xff << 56] {
            assert!(!Owner::may_be(SessionId(id)), "{id:#x}");
        }
        for id in [1, i64::MAX, 0xfe << 56] {
            assert!(Owner::may_be(SessionId(id)), "{id:#x}");
        }
    }
}
