//! The behaviour of a server that the Helm chart runs without the operator.
//!
//! Kubernetes updates the pods from the highest number down. It replaces the next one when the previous one is ready, and
//! does not look at the others. So the servers steer the update, by their [`readiness`] and by a delayed [`stop`].

pub(crate) mod readiness;
pub(crate) mod stop;
mod swap;

use std::time::Duration;

/// The time after which an outdated DNS answer is no longer the cause of a silence. Clusters cache answers for 30 seconds.
const DNS_DELAY_MAX: Duration = Duration::from_secs(45);
