//! Divides this member between its clients. `docs/internals/admission.md` explains the model.
//!
//! Each connection belongs to an [`account`], which has a share of each [`pool`] and of the [`thread_time`].
//! [`limits`] derives the sizes of the pools, and `eviction` chooses the connection to close when slow clients hold a
//! pool. `watch_room` decides whether new watches fit, and `watch_turns` when those of a returning client are set.
//! [`crate::admission_queue`] and [`throttle`] apply before a client has a session.
//!
//! Nothing here is replicated, and nothing blocks the apply thread.

pub mod account;
pub(crate) mod eviction;
pub mod pool;
pub(crate) mod shedding;
pub mod thread_time;
pub mod throttle;
mod watch_room;
pub(crate) mod watch_turns;
pub(crate) mod write_cost;

pub use zke_config::limits;
