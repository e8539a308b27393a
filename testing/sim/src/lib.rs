//! Simulates a whole ensemble and its clients in one thread, from one seed, with virtual time,
//! simulated disks and a simulated network.
//!
//! The members run the production code: log, Raft, links, leases and state, each driven inline. Client connections also
//! use the production code, from the handshake on. Only sockets, TLS and the listener are replaced, in [`entrance`].
//!
//! [`random::run`] starts random clients while a [`nemesis`] injects faults into disks, processes,
//! the network and the membership. The checker then judges what the clients saw. The same seed
//! gives the same run, event by event. Each other [`scenario`] interrupts one long operation.
//!
//! This crate never uses a real clock, threads, files, or randomness that does not come from the
//! seed.

pub mod chronicle;
pub mod client;
pub mod commands;
pub mod connection;
pub mod entrance;
pub mod kinds;
pub mod limits;
pub mod nemesis;
pub mod network;
mod panics;
mod process_time;
pub mod random;
pub mod scenario;
pub mod slow_disk;
pub mod stranger;
pub mod ttl;
mod witness;
pub mod world;

pub use chronicle::Chronicle;
pub use process_time::block_running_thread;
pub use world::World;
