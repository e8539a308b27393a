//! Builds every Job of the operator around its pod. Pure.

use std::collections::BTreeMap;

use k8s_openapi::api::batch::v1::{Job, JobSpec};
use k8s_openapi::api::core::v1::{PodSpec, PodTemplateSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use zke_api::ENSEMBLE_LABEL;
use zke_api::pod_access::{AZURE_IDENTITY_LABEL, needs_azure_identity};

use crate::job::{BACKOFF_LIMIT, claims, members};
use crate::kubernetes::{FIELD_MANAGER, MANAGED_BY_LABEL};
use crate::model::ensemble::Ensemble;
use crate::model::metadata::inherit;

/// The default time limit. Reading an archive takes seconds per gigabyte. The limit also ends a Job whose pod cannot
/// start.
pub const DEADLINE_S: i64 = 3_600;
/// The labels and annotations that switch the sidecars of Istio and Linkerd off.
const NO_SIDECAR: [(&str, &str); 2] =
    [("sidecar.istio.io/inject", "false"), ("linkerd.io/inject", "disabled")];

/// A Job without its pod.
pub struct Outline<'a> {
    pub name: String,
    /// The value of the label `app.kubernetes.io/name`. NetworkPolicies select the pods by their labels.
    pub app: &'static str,
    pub namespace: &'a str,
    pub ensemble_name: &'a str,
    /// The label that names the ZkBackup, ZkRestore or schedule for which the Job runs.
    pub label: Option<(&'static str, &'a str)>,
    pub annotations: BTreeMap<String, String>,
    pub owner: Option<OwnerReference>,
    pub deadline_s: i64,
    pub retries: i32,
    /// The time after which Kubernetes deletes the finished Job.
    pub kept_s: Option<i32>,
}

impl<'a> Outline<'a> {
    pub fn new(name: String, app: &'static str, namespace: &'a str, ensemble_name: &'a str) -> Self {
        Self {
            name,
            app,
            namespace,
            ensemble_name,
            label: None,
            annotations: BTreeMap::new(),
            owner: None,
            deadline_s: DEADLINE_S,
            retries: BACKOFF_LIMIT,
            kept_s: None,
        }
    }

    /// Builds the Job. It inherits metadata from the ensemble, if that still exists.
    pub fn build(self, ensemble: Option<&Ensemble>, mut pod: PodSpec) -> Job {
        if let Some(ensemble) = ensemble {
            claims::prepare(&mut pod, self.namespace, ensemble.pod_ids);
        }
        let common = [
            ("app.kubernetes.io/name", self.app),
            (MANAGED_BY_LABEL, FIELD_MANAGER),
            (ENSEMBLE_LABEL, self.ensemble_name),
        ];
        let labels = common.into_iter().chain(self.label);
        let labels: BTreeMap<_, _> = labels.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        let metadata = ObjectMeta {
            name: Some(self.name),
            namespace: Some(self.namespace.to_owned()),
            labels: Some(labels.clone()),
            annotations: Some(self.annotations).filter(|all| !all.is_empty()),
            owner_references: self.owner.map(|owner| vec![owner]),
            ..ObjectMeta::default()
        };
        let spec = JobSpec {
            active_deadline_seconds: Some(self.deadline_s),
            backoff_limit: Some(self.retries),
            ttl_seconds_after_finished: self.kept_s,
            template: template(ensemble, labels, pod),
            ..JobSpec::default()
        };
        Job { metadata: inherit(ensemble, metadata), spec: Some(spec), status: None }
    }
}

/// Builds the pod template of a Job. If the members opt out of a service mesh, the Job does too, because a sidecar that
/// keeps running prevents it from completing.
fn template(
    ensemble: Option<&Ensemble>,
    mut labels: BTreeMap<String, String>,
    pod: PodSpec,
) -> PodTemplateSpec {
    let members = ensemble.and_then(|ensemble| members(ensemble).metadata).unwrap_or_default();
    let switches = |all: Option<BTreeMap<String, String>>| {
        all.into_iter().flatten().filter(|(key, value)| NO_SIDECAR.contains(&(key, value)))
    };
    labels.extend(switches(members.labels));
    if needs_azure_identity(&pod) {
        labels.insert(AZURE_IDENTITY_LABEL.to_owned(), "true".to_owned());
    }
    let annotations =
        Some(switches(members.annotations).collect()).filter(|all: &BTreeMap<_, _>| !all.is_empty());
    let metadata = ObjectMeta { labels: Some(labels), annotations, ..ObjectMeta::default() };
    PodTemplateSpec { metadata: Some(inherit(ensemble, metadata)), spec: Some(pod) }
}
