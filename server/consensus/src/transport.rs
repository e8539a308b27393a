//! The streams between members: how they are addressed, opened and secured, and the messages of a link.

pub(crate) mod addresses;
pub(crate) mod dials;
pub(crate) mod direct;
mod disk_frame;
pub mod grpc;
pub(crate) mod key;
pub(crate) mod link_frame;
pub mod peer;
