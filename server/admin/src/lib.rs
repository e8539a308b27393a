//! The admin API: its generated types, the permissions of each role ([`roles`]), and the JSON of reports and users.
//!
//! The server, the operator and the command line share this crate, so that they always agree on the
//! fields. The roles are also used for the port between members. This crate makes no decisions:
//! the server answers, and the operator's plan chooses the steps.

pub mod briefing;
pub mod follow;
pub mod insight;
pub mod leader_change;
pub mod roles;
pub mod usage;
pub mod users;

/// Types, client and server of `zkensemble.admin.v1`, which `cargo xtask protos` generates from `proto/admin.proto`.
#[allow(clippy::all, unused_qualifications, rust_2018_idioms)]
pub mod v1 {
    include!("../proto/zkensemble.admin.v1.rs");
}
