//! The tests of the log, snapshots and archives.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod archive;
mod log;
mod snapshot;
mod transfer;
