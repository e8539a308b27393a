//! The Deployment of the archiver. Unlike a Job, it replaces an evicted pod at once, also while the operator is down.

use std::collections::BTreeMap;

use jiff::Timestamp;
use k8s_openapi::api::apps::v1::{Deployment, DeploymentSpec, DeploymentStrategy, RollingUpdateDeployment};
use k8s_openapi::api::core::v1::{Pod, PodSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, ObjectMeta};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::api::ListParams;
use kube::{Api, Client, Resource, ResourceExt};
use zke_api::{Destination, Quantity, ZkBackupSchedule};

use crate::error::Error;
use crate::job::outcome::{self, JobFailure, job_failure};
use crate::job::outline::Outline;
use crate::job::{self, Mount, REPORT_PATH, archive, obstacle};
use crate::kubernetes::apply::{apply_checked, delete};
use crate::kubernetes::{pages, pods};
use crate::model::ensemble::Ensemble;
use crate::model::names::ADMIN_PORT;
use crate::pod::pod_template::TLS_PATH;

/// Label on the Deployment and its pod: the name of the schedule.
const LABEL: &str = "zkensemble.dev/log-archiver";
/// Annotation on the pod: the versions of the destination's Secrets. A container reads its variables only at its start.
const KEYS_ANNOTATION: &str = "zkensemble.dev/keys-revision";
/// The memory unless `jobResources` has more. It is twice what the archiver needs, whatever the size of the tree.
const MEMORY: &str = "128Mi";

pub async fn apply(
    client: &Client,
    schedule: &ZkBackupSchedule,
    ensemble: &Ensemble,
    image: String,
    keys_revision: String,
) -> Result<Deployment, Error> {
    let pod = pod(ensemble, &schedule.spec.template.destination, image);
    let taken = || Error::NameTaken {
        object: format!("Deployment {}", name(schedule)),
        ensemble: ensemble.names.name.clone(),
    };
    let must_own = |found: &ObjectMeta| is_own(found, schedule).then_some(()).ok_or_else(taken);
    apply_checked::<ZkBackupSchedule, _>(client, &build(schedule, ensemble, pod, keys_revision), must_own)
        .await
}

pub async fn remove(client: &Client, schedule: &ZkBackupSchedule) -> Result<(), Error> {
    let api: Api<Deployment> = Api::namespaced(client.clone(), &schedule.namespace().unwrap_or_default());
    match api.get_opt(&name(schedule)).await.map_err(Error::kubernetes("reading the archiver"))? {
        Some(found) if is_own(&found.metadata, schedule) => {
            delete(client, &found, "deleting the archiver").await
        }
        _ => Ok(()),
    }
}

/// Deletes the pods that were created before this time.
pub async fn replace_pods(
    client: &Client,
    deployment: &Deployment,
    created_before: Timestamp,
) -> Result<(), Error> {
    for pod in current_pods(client, deployment).await? {
        if pod.creation_timestamp().is_some_and(|created| created.0 < created_before) {
            delete(client, &pod, "replacing the pod of the archiver").await?;
        }
    }
    Ok(())
}

async fn current_pods(client: &Client, deployment: &Deployment) -> Result<Vec<Pod>, Error> {
    let api: Api<Pod> = Api::namespaced(client.clone(), &deployment.namespace().unwrap_or_default());
    let schedule = deployment.labels().get(LABEL);
    let labelled = ListParams::default().labels(&format!("{LABEL}={}", schedule.map_or("", String::as_str)));
    let is_current =
        |pod: &Pod| pod.labels().get(LABEL) == schedule && pod.metadata.deletion_timestamp.is_none();
    pages::list(&api, &labelled, is_current).await.map_err(Error::kubernetes("listing the archiver's pods"))
}

/// Returns why the pod does not run.
pub async fn obstacle(client: &Client, deployment: &Deployment) -> Result<Option<JobFailure>, Error> {
    let mut all = current_pods(client, deployment).await?;
    if all.iter().any(pods::is_serving) {
        return Ok(None);
    }
    // A container that waits for its restart has its report in the previous state.
    for container in
        all.iter_mut().filter_map(|pod| pod.status.as_mut()?.container_statuses.as_mut()).flatten()
    {
        container.state =
            container.last_state.take().filter(|last| last.terminated.is_some()).or(container.state.take());
    }
    let mut conditions = deployment.status.iter().flat_map(|status| status.conditions.iter().flatten());
    let refusal =
        conditions.find(|known| known.type_ == "ReplicaFailure").and_then(|known| known.message.as_deref());
    let problem = refusal.map(obstacle::refused).or_else(|| outcome::blocking_problem(&all, None));
    Ok(problem.map(|problem| {
        job_failure("ArchiverNotRunning", format!("Deployment {}: {problem}", deployment.name_any()))
    }))
}

pub fn name(schedule: &ZkBackupSchedule) -> String {
    format!("{}-log-archiver", schedule.name_any())
}

fn is_own(found: &ObjectMeta, schedule: &ZkBackupSchedule) -> bool {
    found.labels.as_ref().and_then(|labels| labels.get(LABEL)) == schedule.metadata.name.as_ref()
}

fn pod(ensemble: &Ensemble, destination: &Destination, image: String) -> PodSpec {
    let (names, location) = (&ensemble.names, archive::location(destination));
    let command = [
        "zkd",
        "archive-log",
        "--to",
        &location,
        "--no-backup",
        "--tls-dir",
        TLS_PATH,
        "--report",
        REPORT_PATH,
    ];
    let mut command = command.map(str::to_owned).to_vec();
    for member in
        (0..ensemble.status.replicas.unwrap_or(ensemble.spec.replicas)).map(|ordinal| names.pod(ordinal))
    {
        command.push(format!("--member={}", names.uri(&member)));
        command.push(format!("--address={}:{}", names.host(&member), ADMIN_PORT.1));
    }
    let mut resources = ensemble.spec.job_resources.clone();
    let least = Quantity(MEMORY.to_owned());
    if resources.get("memory").and_then(Quantity::as_u64) < least.as_u64() {
        resources.insert("memory".to_owned(), least);
    }
    let mut pod = job::pod(Some(ensemble), image, command, &resources);
    pod.restart_policy = None;
    archive::attach(&mut pod, destination, Mount::Writable);
    job::with_certificate(pod, names.backup_tls_secret())
}

fn build(
    schedule: &ZkBackupSchedule,
    ensemble: &Ensemble,
    pod: PodSpec,
    keys_revision: String,
) -> Deployment {
    let job = Outline {
        label: Some((LABEL, &schedule.name_any())),
        owner: schedule.controller_owner_ref(&()),
        // The labels are those of a backup, so that the same NetworkPolicies apply.
        ..Outline::new(name(schedule), "zkd-backup", &ensemble.names.namespace, &ensemble.names.name)
    }
    .build(Some(ensemble), pod);
    let mut template = job.spec.unwrap_or_default().template;
    let annotations = template.metadata.get_or_insert_default().annotations.get_or_insert_default();
    annotations.insert(KEYS_ANNOTATION.to_owned(), keys_revision);
    // A quota may have no room for a second pod, and `Recreate` would wait for a pod on a lost node.
    let in_turn = RollingUpdateDeployment {
        max_surge: Some(IntOrString::Int(0)),
        max_unavailable: Some(IntOrString::Int(1)),
    };
    let match_labels = Some(BTreeMap::from([(LABEL.to_owned(), schedule.name_any())]));
    let spec = DeploymentSpec {
        replicas: Some(1),
        revision_history_limit: Some(0),
        selector: LabelSelector { match_labels, match_expressions: None },
        strategy: Some(DeploymentStrategy { rolling_update: Some(in_turn), type_: None }),
        template,
        ..DeploymentSpec::default()
    };
    Deployment { metadata: job.metadata, spec: Some(spec), status: None }
}
