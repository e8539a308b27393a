//! The client front: everything between the first message of a client and the ensemble.
//!
//! The path of a request: [`socket::handshake`] attaches the connection to a session, and [`socket`] turns bytes into
//! [`requests`]. A write goes to the ensemble and returns through [`hub`] when it is applied. A read is evaluated
//! against this member's state. [`connection`] keeps both in the session's order with its [`connection::fifo`].
//!
//! Clients are served only within the ensemble's serving lease, except for reads in read-only mode. The thread that
//! applies the log is never blocked.
//!
//! The caller supplies time, randomness and streams, so that the daemon and the simulation (`testing/sim`) run the same
//! code.

pub mod admission;
pub mod admission_queue;
pub mod auth;
pub mod clients;
pub mod connection;
pub mod endings;
pub mod faults;
pub mod hub;
pub mod login;
pub mod relay;
pub mod requests;
pub mod session_details;
pub mod socket;
pub mod telemetry;
mod verdict;

pub use zke_config::options;
