//! Removes pods, so that new ones are created from the present template, resizes them, or has them probed.
//!
//! Each removal has the uid of the observed pod as its precondition. The Eviction API also respects the budgets. A
//! deletion ignores them, so it has the observed version as a second precondition.

use futures::future::join_all;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::policy::v1::Eviction;
use k8s_openapi::apimachinery::pkg::apis::meta::v1 as meta;
use kube::api::{DeleteParams, ObjectMeta, PostParams, Preconditions};
use kube::core::Status;
use kube::{Api, ResourceExt};
use serde_json::json;
use zke_plan::{Removal, RemovalBy, Revision};

use crate::ensemble::act::{Actor, resize};
use crate::error::Error;

/// Annotation on a pod: the time at which the members last began to serve again.
const RESUMED_ANNOTATION: &str = "zkensemble.dev/resumed-at";

impl Actor<'_> {
    pub(super) async fn remove_pod(&self, removal: &Removal, by: RemovalBy) -> Result<(), Error> {
        match by {
            RemovalBy::Eviction => self.evict(removal).await,
            RemovalBy::Deletion => self.delete_pod(removal.ordinal, &removal.pod_uid).await,
        }
    }

    /// Deletes a pod if it still has the observed version. A pod whose process has started since then is therefore not
    /// deleted.
    pub(super) async fn delete_pod(&self, ordinal: u32, uid: &str) -> Result<(), Error> {
        let seen = self.observation.pods.get(&ordinal).and_then(ResourceExt::resource_version);
        let params = DeleteParams::default()
            .preconditions(Preconditions { uid: Some(uid.to_owned()), resource_version: seen });
        self.pods()
            .delete(&self.ensemble.names.pod(ordinal), &params)
            .await
            .map(drop)
            .map_err(Error::kubernetes("deleting a pod"))
    }

    /// Evicts a pod. The client library's own call does not send the precondition, because it misspells
    /// `deleteOptions`.
    async fn evict(&self, removal: &Removal) -> Result<(), Error> {
        let pod = self.ensemble.names.pod(removal.ordinal);
        let eviction = Eviction {
            metadata: ObjectMeta { name: Some(pod.clone()), ..ObjectMeta::default() },
            delete_options: Some(meta::DeleteOptions {
                preconditions: Some(meta::Preconditions {
                    uid: Some(removal.pod_uid.clone()),
                    ..meta::Preconditions::default()
                }),
                ..meta::DeleteOptions::default()
            }),
        };
        let evicted: kube::Result<meta::Status> =
            self.pods().create_subresource("eviction", &pod, &PostParams::default(), &eviction).await;
        match evicted {
            Ok(_) => Ok(()),
            Err(kube::Error::Api(status)) if let Some(message) = refusal(&status) => {
                Err(Error::Budget { pod, message })
            }
            Err(error) => Err(Error::kubernetes("evicting a pod")(error)),
        }
    }

    pub(super) async fn resize_pod(&self, ordinal: u32) -> Result<(), Error> {
        let Some(pod) = self.observation.pods.get(&ordinal) else { return Ok(()) };
        resize::begin(&self.pods(), pod, self.template).await
    }

    pub(super) async fn mark_resized(&self, ordinal: u32, revision: &Revision) -> Result<(), Error> {
        let Some(pod) = self.observation.pods.get(&ordinal) else { return Ok(()) };
        resize::finish(&self.pods(), pod, revision).await
    }

    /// Brings the members back into the client Service before their next regular probe: when a pod that is not ready
    /// changes, its node probes it at once.
    pub(super) async fn request_probes(&self) {
        let (api, annotation) = (self.pods(), json!({RESUMED_ANNOTATION: Timestamp::now().to_string()}));
        let calls = self.observation.pods.values().map(|pod| resize::annotate(&api, pod, annotation.clone()));
        for error in join_all(calls).await.into_iter().filter_map(Result::err) {
            tracing::debug!(error = error.chain(), "cannot annotate a pod: it is ready after its next probe");
        }
    }

    pub(super) fn pods(&self) -> Api<Pod> {
        Api::namespaced(self.client.clone(), &self.ensemble.names.namespace)
    }
}

/// Returns the names of the budgets if the Eviction API refused because of them. `None` for any other answer, for
/// example if the API server has too many requests.
fn refusal(status: &Status) -> Option<String> {
    let causes = status.details.iter().flat_map(|details| &details.causes);
    let budgets =
        causes.filter(|cause| cause.reason == "DisruptionBudget").map(|cause| cause.message.as_str());
    let budgets = budgets.collect::<Vec<_>>().join(", ");
    if !budgets.is_empty() {
        return Some(budgets);
    }
    // This message means that another PodDisruptionBudget selects the same pods as ours.
    let several = status.message.contains("more than one PodDisruptionBudget");
    several.then(|| status.message.trim_end_matches('.').to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_eviction_refusal_names_the_disruption_budget() {
        let answer = r#"{"code": 429, "reason": "TooManyRequests",
            "message": "Cannot evict pod as it would violate the pod's disruption budget.", "details": {"causes": [
            {"reason": "DisruptionBudget", "message": "The disruption budget freeze needs 3 healthy pods and has 3 currently"}]}}"#;
        let status: Status = serde_json::from_str(answer).unwrap();
        let message = "The disruption budget freeze needs 3 healthy pods and has 3 currently";
        assert_eq!(refusal(&status).as_deref(), Some(message));
        assert_eq!(refusal(&Status::failure("too many requests", "TooManyRequests").with_code(429)), None);
    }
}
