//! The faults that `zkd dev` causes for the tests of applications. An ordinary server has none.

use zke_wire::SessionId;

/// The requested faults of a whole ensemble. The apply thread calls these methods, so they must return quickly.
pub trait Faults: Send + Sync {
    /// Whether the connections of this session are refused now.
    fn is_disconnected(&self, session: SessionId) -> bool;

    /// Whether the expiry of this session was requested.
    fn is_expired(&self, session: SessionId) -> bool;

    /// Returns whether the reply to the write that was just applied must be lost. For each request, only one call on
    /// one member returns true.
    fn take_lost_reply(&self, session: SessionId) -> bool;
}
