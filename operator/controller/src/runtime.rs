//! The parts that run every reconciler: the Lease, watches, the driver with its retries, and metrics.

pub mod driver;
pub mod failure;
pub mod http;
pub mod intervals;
pub mod lease;
pub mod malformed;
pub mod metrics;
pub mod per_object;
pub mod watches;

use kube::Client;
use kube::runtime::events::Recorder;

use crate::runtime::lease::LeaseValidity;
use crate::runtime::metrics::Metrics;
use crate::runtime::watches::Watches;

/// The data that all reconciliations share.
pub struct Context {
    pub client: Client,
    pub watches: Watches,
    pub recorder: Recorder,
    pub metrics: Metrics,
    pub held: LeaseValidity,
}

/// Returns the context of an operator that holds its Lease.
#[cfg(test)]
pub async fn fake_context(client: Client) -> Context {
    use kube::runtime::events::Reporter;
    use serde_json::json;

    use crate::kubernetes::fake_api;
    use crate::runtime::lease::{Candidate, LeaseTimes};

    let leases = fake_api::client(json!({"zke": {"metadata": {"name": "zke"}}}));
    let candidate = Candidate::new(leases, "system", "zke", "me", LeaseTimes::from_seconds(3_000, 2_000, 1));
    candidate.acquire().await;
    let metrics = Metrics::new().unwrap();
    Context {
        watches: Watches { client: client.clone(), failures: metrics.watch_failures.clone() },
        recorder: Recorder::new(client.clone(), Reporter { controller: "zke".to_owned(), instance: None }),
        client,
        metrics,
        held: candidate.held(),
    }
}
