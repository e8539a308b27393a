//! The ports for clients and members.

pub mod accept;
pub(crate) mod client_ports;
mod fair;
pub mod listener;
pub(crate) mod peer_port;
pub(crate) mod reconfig_ports;
