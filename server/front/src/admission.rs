//! The limits that clients share: on new connections, incomplete requests, pending writes and long answers.
//!
//! The limits on the queues of a single connection are in [`crate::connection`].

pub(crate) mod partial_request;
pub mod queue;
pub mod shares;
pub mod throttle;
pub mod write_shares;
