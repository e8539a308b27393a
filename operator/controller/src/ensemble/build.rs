//! Builds the objects of an ensemble, with one file for each kind. Pure: no clock, no cluster.

pub mod budget;
pub mod config_map;
pub mod controller_revision;
pub mod discovery;
pub mod member_pod;
pub mod network_policy;
pub mod pod_monitor;
pub mod service_account;
pub mod services;
pub mod stateful_set;

#[cfg(test)]
mod tests;
