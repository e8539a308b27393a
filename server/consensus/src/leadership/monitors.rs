//! The monitors that make a leader give up its leadership: for a hanging disk, stalled writes, a full volume, or a
//! distant quorum.

mod distance;
pub(crate) mod flush_watch;
pub(crate) mod stall;
pub(crate) mod volume_watch;
