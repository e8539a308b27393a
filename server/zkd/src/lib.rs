//! The daemon: it serves clients, probes and administrators, and is a member of the ensemble.
//!
//! The path of a client: [`listener`] accepts the connection, [`accept`] does TLS and passes the connection to
//! `server/front`, on one of the threads of [`workers`].

// The future of a client connection nests more than 128 types.
#![recursion_limit = "256"]

pub mod accept;
pub mod access;
mod admin;
mod checksum;
pub mod commands;
pub mod config;
mod conversion;
pub mod daemon;
mod fair;
pub mod figures;
mod followed_files;
pub mod four_letter;
#[cfg(any(test, fuzzing))]
pub mod hostile;
pub mod http;
mod insight;
pub mod jaas;
pub mod list_limiter;
pub mod listener;
pub mod logging;
pub mod metrics;
mod neighbours;
mod old_data;
pub mod open_files;
mod peer_port;
mod reconfig_ports;
pub mod shutdown;
pub mod slots;
pub mod start;
mod text_file;
pub mod tls;
pub mod view;
pub mod workers;
