//! The daemon: it serves clients, probes and administrators, and is a member of the ensemble.
//!
//! The path of a client: [`listener`] accepts the connection, [`entrance`] does TLS and passes the connection to
//! `server/front`, on one of the threads of [`workers`].

pub mod access;
mod admin;
mod checksum;
pub mod commands;
pub mod config;
pub mod daemon;
pub mod entrance;
pub mod figures;
mod followed_files;
pub mod four_letter;
#[cfg(any(test, fuzzing))]
pub mod hostile;
pub mod http;
mod insight;
pub mod jaas;
pub mod listener;
pub mod logging;
pub mod metrics;
mod old_data;
pub mod open_files;
mod own_line;
mod peer_port;
pub mod shutdown;
pub mod slots;
pub mod start;
pub mod tls;
pub mod turns;
pub mod view;
pub mod workers;
