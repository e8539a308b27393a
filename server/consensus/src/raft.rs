//! The adapters for openraft: its log, state machine and network, and the timing of messages.

pub(crate) mod barrier_starts;
pub(crate) mod followers;
pub(crate) mod log_store;
pub(crate) mod message_batching;
pub(crate) mod network;
mod placeholders;
pub(crate) mod round_trip;
pub(crate) mod server_metrics;
pub(crate) mod sole_member;
pub(crate) mod state_machine;
pub(crate) mod sync_tracker;
