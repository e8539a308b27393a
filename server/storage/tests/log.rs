//! Tests the log against a model, on a disk that crashes, loses data and flips bits.

mod crash;
mod damage;
mod drivers;
mod model;
mod purge;
