//! The generated types of the admin API, mutual TLS ([`tls`]), and the permissions of each role
//! ([`roles`]).
//!
//! The server, the operator and the command line share this crate, so that they always agree on the
//! fields. TLS and roles are also used for the port between members. This crate makes no decisions:
//! the server answers, and the operator's plan chooses the steps.

pub mod accepted;
pub mod causes;
pub mod certificate;
pub mod dial;
pub mod file_name;
pub mod handshakes;
pub mod http;
pub mod incoming;
pub mod insight;
mod log_limiter;
pub mod pem;
pub mod render_queue;
pub mod resolver;
pub mod roles;
pub mod sockets;
pub mod tls;
pub mod turn;
pub mod users;

/// Types, client and server of `zkensemble.admin.v1`, generated from `proto/admin.proto`.
#[allow(clippy::all, unused_qualifications, rust_2018_idioms)]
pub mod v1 {
    tonic::include_proto!("zkensemble.admin.v1");
}
