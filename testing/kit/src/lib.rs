//! Programs and servers for tests on this machine, and for the commands of `cargo xtask`.
//!
//! [`server::Server`] and [`ensemble::Ensemble`] start zkd and Apache ZooKeeper as processes, in the
//! same way for every test. The other modules build, install and run programs. Nothing here needs
//! Kubernetes.

pub mod build;
pub mod checkout;
pub mod conda;
pub mod cross;
pub mod document;
pub mod ensemble;
pub mod java;
pub mod kafka;
pub mod kazoo;
pub mod network;
pub mod packages;
pub mod ports;
pub mod process;
pub mod program;
pub mod progress;
pub mod python;
pub mod server;
pub mod stall;
pub mod stores;
pub mod strace;
pub mod wait;
pub mod zookeeper;
