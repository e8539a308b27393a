//! Tests of the state machine through its public API.

mod determinism;
mod ensemble;
mod follow;
mod growth;
mod identities;
mod lists;
mod model;
mod quota;
mod random;
mod script;
mod snapshot;
mod subtree;
