//! The room that a full tree keeps for locks and elections, so that the program that deletes nodes can run. Pure.
//!
//! The reserve lies above the smallest size that the tree has had since it became full in this term. It therefore exists
//! however far the tree exceeds its limit, and however many ephemeral nodes it has already. Deleted locks return their room.

use std::collections::BTreeMap;

use zke_wire::SessionId;

/// A session with this many ephemeral nodes may use only the first half of the reserve. A client that leaks them then
/// leaves room for the others.
const FEW_EPHEMERALS: usize = 16;

/// The reserve while one batch is measured. Sizes are those in a snapshot.
pub(crate) struct LockReserve {
    size_bytes: u64,
    used_bytes: u64,
    /// The number of writes that each session has been granted in this batch.
    granted: BTreeMap<SessionId, usize>,
}

impl LockReserve {
    /// The reserve is half of that for sessions: a 64th of the volume, or at most a 32nd of the memory.
    pub fn new(sessions_bytes_max: u64, used_bytes: u64) -> Self {
        Self { size_bytes: sessions_bytes_max / 2, used_bytes, granted: BTreeMap::new() }
    }

    /// Takes `bytes` for a session that owns `ephemerals` nodes. Returns false if there is no room for them.
    pub fn take(&mut self, session: SessionId, ephemerals: usize, bytes: u64) -> bool {
        let owned = ephemerals + self.granted.get(&session).copied().unwrap_or(0);
        let bytes_max = if owned < FEW_EPHEMERALS { self.size_bytes } else { self.size_bytes / 2 };
        let fits = self.used_bytes + bytes <= bytes_max;
        if fits {
            self.used_bytes += bytes;
            *self.granted.entry(session).or_default() += 1;
        }
        fits
    }

    pub fn is_drawn_on(&self) -> bool {
        !self.granted.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_session_gets_half_of_the_reserve_and_all_together_get_no_more_than_all_of_it() {
        let mut reserve = LockReserve::new(200_000, 10_000);
        assert_eq!((0..1_000).filter(|_| reserve.take(SessionId(1), 0, 200)).count(), 200);
        assert!(!reserve.take(SessionId(2), FEW_EPHEMERALS, 200));
        assert_eq!((3..1_000).filter(|id| reserve.take(SessionId(*id), 0, 200)).count(), 250);
    }
}
