//! The tests of real `zkd` processes.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod archive;
mod client;
mod console;
mod dev;
mod ensemble;
mod fetch;
mod members;
mod points;
