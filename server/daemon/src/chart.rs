//! The behaviour of a server that the Helm chart runs without the operator.
//!
//! Kubernetes updates the pods from the highest number down. It replaces the next one when the previous one is ready, and
//! does not look at the others. So the servers steer the update, by their [`readiness`] and by a delayed [`stop`].

pub(crate) mod readiness;
pub(crate) mod stop;
mod swap;
