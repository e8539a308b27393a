//! The streams between members: how they are addressed, opened, secured and accepted.

pub(crate) mod acceptor;
pub(crate) mod addresses;
pub(crate) mod dials;
mod direct;
pub mod grpc;
pub mod peer;
