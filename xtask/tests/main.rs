//! The tests of the development commands, and of rules for the whole repository.

mod bench;
mod compiler;
mod empty_cluster;
mod gitops;
mod install;
mod layers;
mod life_cycle;
mod named_tests;
mod plain;
mod registry;
mod release;
mod targets;
