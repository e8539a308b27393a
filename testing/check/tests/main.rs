//! The tests of the checker.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod histories;
mod random;
