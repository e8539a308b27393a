//! Moves from three real ZooKeeper servers, with the commands of docs/tasks/take-over.md.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod applications;
mod benchmark;
mod faults;
mod kubernetes;
mod load;
mod page;
mod peers;
mod proof;
mod proxy;
mod rehearsal;
mod same_ports;
mod scene;
