//! The daemon: it serves clients, probes and administrators, and is a member of the ensemble.
//! The program, with its commands for backups and disks, is in `server/zkd`.
//!
//! The path of a client: [`ports::listener`] accepts the connection, [`ports::accept`] does TLS and passes the
//! connection to `server/front`, on one of the threads of [`process::workers`].

// The future of a client connection nests more than 128 types.
#![recursion_limit = "256"]

pub mod access;
pub mod admin;
mod chart;
pub mod config;
pub mod daemon;
pub mod files;
pub mod follow;
#[cfg(any(test, fuzzing))]
pub mod hostile;
pub mod membership;
pub mod monitoring;
pub mod ports;
pub mod process;
pub mod sockets;
pub mod start;
pub mod tls;
pub mod volume;
pub mod zookeeper;
