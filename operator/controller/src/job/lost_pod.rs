//! Removes the pod of a Job that stays terminating. A Job with a `podFailurePolicy` replaces a pod only after its node has
//! reported its end, which a lost node never does.
//!
//! The process may still run beside the next attempt. Each Job with retries tolerates that: a folder is locked, an upload
//! has a marker, a member accepts an archive only on the named blank disk, and a subtree has a token. A Job without retries
//! has counted the pod as failed, and starts no other.

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{DeleteParams, Patch, Preconditions};
use kube::{Api, ResourceExt};
use serde_json::json;

use crate::kubernetes::apply::patch_params;
use crate::kubernetes::pods;

/// The time after the grace period in which a working node reports the end of a pod.
const REPORT_TIME: SignedDuration = SignedDuration::from_mins(1);
/// The finalizer that the Job controller keeps until that report. It also holds a pod that is deleted by force.
const TRACKING: &str = "batch.kubernetes.io/job-tracking";

/// Removes the lost ones among `pods`. After a failure, the next observation of the Job tries again.
pub async fn remove_all(api: &Api<Pod>, job: &Job, pods: &[Pod]) {
    for lost in pods.iter().filter(|pod| is_lost(pod, job, Timestamp::now())) {
        let pod = lost.name_any();
        match remove(api, lost).await {
            Ok(()) => {
                tracing::info!(pod, "removed the pod of a Job, because its node has not reported its end")
            }
            Err(error) => tracing::warn!(pod, %error, "cannot remove the lost pod of a Job; retrying later"),
        }
    }
}

fn is_lost(pod: &Pod, job: &Job, now: Timestamp) -> bool {
    // Only the finalizer of another controller holds such a pod.
    let is_removed = pod.metadata.deletion_grace_period_seconds == Some(0)
        && pod.finalizers().iter().all(|name| name != TRACKING);
    pod.metadata.deletion_timestamp.as_ref().is_some_and(|end| now.duration_since(end.0) > REPORT_TIME)
        && pod.owner_references().iter().any(|owner| Some(&owner.uid) == job.metadata.uid.as_ref())
        && !pods::has_ended(pod)
        && !is_removed
}

async fn remove(api: &Api<Pod>, pod: &Pod) -> kube::Result<()> {
    let others: Vec<_> = pod.finalizers().iter().filter(|name| *name != TRACKING).collect();
    let patch = json!({"metadata": {"resourceVersion": pod.resource_version(), "finalizers": others}});
    api.patch(&pod.name_any(), &patch_params(), &Patch::Merge(patch)).await?;
    let same = Preconditions { uid: pod.uid(), resource_version: None };
    match api.delete(&pod.name_any(), &DeleteParams::default().grace_period(0).preconditions(same)).await {
        Err(kube::Error::Api(status)) if status.is_not_found() => Ok(()),
        deleted => deleted.map(drop),
    }
}
