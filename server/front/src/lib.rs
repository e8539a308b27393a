//! The client front: everything between the first message of a client and the ensemble.
//!
//! The path of a request: [`handshake`] attaches the connection to a session, and [`socket`] turns bytes into
//! [`requests`]. A write goes to the ensemble and returns through [`hub`] when it is applied. A read is evaluated
//! against this member's state. [`connection`] keeps both in the session's order with its [`fifo`].
//!
//! Clients are served only within the ensemble's serving lease, except for reads in read-only mode. The thread that
//! applies the log is never blocked.
//!
//! The caller supplies time, randomness and streams, so that the daemon and the simulation (`testing/sim`) run the same
//! code.

pub mod activity;
pub mod admission_queue;
pub mod audit;
pub mod auth_config;
pub mod barriers;
pub mod busy_paths;
pub mod client_origin;
pub mod clients;
pub mod connection;
pub mod digest_algorithm;
pub mod digest_log;
pub mod endings;
pub mod fifo;
pub mod handshake;
pub mod hub;
pub mod identity;
pub mod login;
pub mod options;
mod partial_request;
pub mod pending;
mod quota_log;
mod read_ahead;
mod read_buffer;
pub mod reads;
pub mod refusal_log;
pub mod relay;
pub mod replies;
pub mod requests;
pub mod revocation;
pub mod sasl;
pub mod secret;
pub mod shares;
pub mod socket;
pub mod stats;
pub mod throttle;
pub mod token;
pub mod write_shares;
