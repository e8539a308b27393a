//! The ZooKeeper that a server replaces: its data, its files during a swap, its other servers and their clients.

pub mod export;
pub mod import;
pub mod neighbours;
pub(crate) mod old_clients;
pub(crate) mod strangers;
pub(crate) mod swap;
