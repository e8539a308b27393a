//! Reads the problems of a Job that only events report: why the API server refuses its pods (a quota, a LimitRange, Pod
//! Security or a webhook), and why the container of a pod is not created.

use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::Pod;
use kube::{Api, Client, ResourceExt};

use crate::job::outcome;
use crate::kubernetes::warnings::{OF_CONTAINERS, OF_PODS, about, lacks_containers, newest};

/// Returns the problem, if there is one. `pods` are those of the Job. Best effort: a status without this text is better
/// than none.
pub async fn read(client: &Client, job: &Job, pods: &[Pod]) -> Option<String> {
    let events = Api::namespaced(client.clone(), &job.namespace().unwrap_or_default());
    if pods.is_empty() {
        let refusal = newest(&about(&events, job).await, OF_PODS, None)?;
        return Some(refused(&refusal));
    }
    let pod = pods.iter().find(|pod| lacks_containers(pod))?;
    let why = newest(&about(&events, pod).await, OF_CONTAINERS, None)?;
    Some(format!("its pod cannot start yet: {why}"))
}

/// Returns what hinders an unfinished Job, according to its pods and to events.
pub async fn explain(client: &Client, job: &Job, pods: &[Pod]) -> Option<String> {
    outcome::blocking_problem(pods, read(client, job, pods).await.as_deref())
}

/// Describes the refusal of a pod.
pub fn refused(message: &str) -> String {
    format!("the API server refuses its pod: {}", without_pod(message))
}

/// Removes the name of the pod from a message. Each attempt has a pod of another name, which would make the same cause
/// look new.
fn without_pod(message: &str) -> &str {
    message.split_once("is forbidden: ").map_or(message, |(_, why)| why)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pod_name_is_removed_from_a_refusal_message() {
        let quota = "Error creating: pods \"first-backup-x7k2p\" is forbidden: exceeded quota: small, requested: pods=1";
        assert_eq!(without_pod(quota), "exceeded quota: small, requested: pods=1");
        let webhook = "Error creating: Internal error occurred: failed calling webhook \"w\"";
        assert_eq!(without_pod(webhook), webhook);
    }
}
