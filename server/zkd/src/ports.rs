//! The ports for clients and members, and the threads that serve the accepted clients.

pub mod accept;
mod fair;
pub mod listener;
pub(crate) mod peer_port;
pub(crate) mod reconfig_ports;
pub mod workers;
