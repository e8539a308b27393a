//! Protects the attempts of a Job from evictions. Pure.
//!
//! This is added when the Job is created. So the names that depend on a Job's spec stay, and the archiver, which shares the
//! pod template, can still be moved.

use k8s_openapi::api::batch::v1::{
    Job, PodFailurePolicy, PodFailurePolicyOnPodConditionsPattern, PodFailurePolicyRule,
};

/// The annotation that keeps Karpenter from removing the node. The Cluster Autoscaler's `safe-to-evict` is not set, because
/// GKE Autopilot starts a node for each pod that has it.
const KEEP_NODE: &str = "karpenter.sh/do-not-disrupt";

pub fn protected(job: &Job) -> Job {
    let mut job = job.clone();
    let spec = job.spec.get_or_insert_default();
    let annotations = spec.template.metadata.get_or_insert_default().annotations.get_or_insert_default();
    annotations.entry(KEEP_NODE.to_owned()).or_insert_with(|| "true".to_owned());
    // Clients wait for a safety backup, so it has no retries, and must end at its first failure.
    if spec.backoff_limit > Some(0) {
        let disrupted = PodFailurePolicyOnPodConditionsPattern {
            type_: "DisruptionTarget".to_owned(),
            status: "True".to_owned(),
        };
        let rule = PodFailurePolicyRule {
            action: "Ignore".to_owned(),
            on_pod_conditions: Some(vec![disrupted]),
            on_exit_codes: None,
        };
        spec.pod_failure_policy = Some(PodFailurePolicy { rules: vec![rule] });
    }
    job
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_eviction_costs_no_attempt_unless_the_job_has_no_retries() {
        for (retries, action) in [(2, json!("Ignore")), (0, json!(null))] {
            let own = json!({"metadata": {"annotations": {"karpenter.sh/do-not-disrupt": "false"}}});
            let job =
                serde_json::from_value(json!({"spec": {"backoffLimit": retries, "template": own}})).unwrap();
            let spec = json!(protected(&job).spec);
            assert_eq!(spec["podFailurePolicy"]["rules"][0]["action"], action);
            let expected = json!({"karpenter.sh/do-not-disrupt": "false"});
            assert_eq!(spec["template"]["metadata"]["annotations"], expected);
        }
    }
}
