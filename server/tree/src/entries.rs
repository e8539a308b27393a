//! The content of log entries: commands, identifiers, times, and the apply level that selects their behaviour.

pub(crate) mod age;
pub(crate) mod command;
pub(crate) mod command_codec;
pub(crate) mod configuration;
pub(crate) mod follow_codec;
pub(crate) mod follow_step;
pub(crate) mod ids;
pub(crate) mod level;
pub(crate) mod owner;
pub(crate) mod proposal;
pub(crate) mod subtree_batch;
