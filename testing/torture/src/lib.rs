//! Fault tests with real processes, judged by the checker.
//!
//! A run is one [`Row`](rows::Row) of the test plan with one seed. It starts several `zkd`
//! processes, each in its own network namespace, with random clients, and injects faults at random
//! times. At the end it repairs everything. All members must serve, every client must be able to
//! write, and the tree is read from every member. Then [`zke_check`] judges what the clients saw.
//!
//! Everything that a run creates is in its own namespaces ([`isolation`]) and is removed with its
//! process. Only its folder remains. A run with a finding keeps the history and the logs.
//!
//! A run never causes faults outside of its own namespaces. This crate is never part of a release
//! image.

pub mod campaign;
pub mod checked_load;
pub mod isolation;
pub mod rows;
pub mod run;

mod admin;
mod client;
mod ensemble;
mod judge;
mod load;
mod loop_disk;
mod record;
mod scene;
mod wall_clock;

pub use zke_kit::network;
