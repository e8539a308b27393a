//! The commands that check a configuration, or ask a running server for its state.

pub(super) mod check;
pub(super) mod reach;
pub(super) mod status;
