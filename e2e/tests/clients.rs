//! Tests real client libraries in Rust, Python and Java with three members that restart one after
//! the other.
//!
//! No Kubernetes cluster is needed. Missing tools (kazoo, Maven, a JDK) are installed.

mod command_line;
mod dev;
mod examples;
mod group;
mod programs;
mod recipes;
