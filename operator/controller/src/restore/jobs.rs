//! Finds the archive of a ZkRestore, and creates and describes the Jobs that the ZkRestore owns.

use std::collections::BTreeMap;

use k8s_openapi::api::batch::v1::{Job, JobSpec};
use k8s_openapi::api::core::v1::{Pod, PodSpec};
use kube::api::ObjectMeta;
use kube::{Api, Client, Resource, ResourceExt};
use zke_api::RestorePhase::{Failed, Pending};
use zke_api::{Destination, RESTORE_LABEL, StoredArchive, Unresolved, ZkBackup, ZkRestore};

use crate::error::Error;
use crate::job::{self, destination, objects, obstacle, outcome};
use crate::kubernetes::apply::post_params;
use crate::kubernetes::{FIELD_MANAGER, MANAGED_BY_LABEL};
use crate::model::ensemble::Ensemble;
use crate::model::metadata::inherit;
use crate::model::names::ENSEMBLE_LABEL;
use crate::restore::verdict::{Stop, Verdict};

/// The time limit of a Job. It also ends a Job whose pod cannot start.
const DEADLINE_S: i64 = 3_600;
/// The time for which a finished Job is kept for its log. Its pod prevents the deletion of the claim with the archive.
const KEPT_S: i32 = 86_400;

/// Returns the ZkBackup of `backupRef`, if it exists.
pub async fn named_backup(client: &Client, restore: &ZkRestore) -> Result<Option<ZkBackup>, Error> {
    let Some(reference) = &restore.spec.source.backup_ref else { return Ok(None) };
    let backups: Api<ZkBackup> = Api::namespaced(client.clone(), &restore.namespace().unwrap_or_default());
    backups.get_opt(&reference.name).await.map_err(Error::kubernetes("reading the ZkBackup to restore"))
}

/// Returns the archive, once everything exists that a Job needs to read it.
pub async fn archive(
    client: &Client,
    restore: &ZkRestore,
    backup: Option<&ZkBackup>,
) -> Result<StoredArchive, Stop> {
    let archive = restore.spec.source.resolve(backup).map_err(|unresolved| match unresolved {
        Unresolved::NotYet(message) => Verdict::new(Pending, "BackupPending", message),
        Unresolved::Never(message) => Verdict::new(Failed, "BackupFailed", message),
    })?;
    require(client, restore, &archive.destination, "the archive cannot be read").await?;
    Ok(objects::with_writer(client, &restore.namespace().unwrap_or_default(), archive).await?)
}

/// Waits for the claim or the Secrets of a destination. `effect` begins the message.
pub async fn require(
    client: &Client,
    restore: &ZkRestore,
    destination: &Destination,
    effect: &str,
) -> Result<(), Stop> {
    match destination::missing(client, &restore.namespace().unwrap_or_default(), destination).await? {
        Some(missing) => {
            Err(Verdict::new(Pending, &missing.reason, format!("{effect}: {}", missing.message)).into())
        }
        None => Ok(()),
    }
}

/// Creates a Job. The NetworkPolicy of the members admits its pods by their labels.
pub async fn create(
    client: &Client,
    restore: &ZkRestore,
    ensemble: &Ensemble,
    name: &str,
    pod: PodSpec,
) -> Result<Job, Error> {
    let labels: BTreeMap<_, _> = [
        ("app.kubernetes.io/name", "zkd-restore-in-place"),
        (MANAGED_BY_LABEL, FIELD_MANAGER),
        (ENSEMBLE_LABEL, &ensemble.names.name),
        (RESTORE_LABEL, &restore.name_any()),
    ]
    .map(|(key, value)| (key.to_owned(), value.to_owned()))
    .into();
    let metadata = ObjectMeta {
        name: Some(name.to_owned()),
        labels: Some(labels.clone()),
        owner_references: restore.controller_owner_ref(&()).map(|owner| vec![owner]),
        ..ObjectMeta::default()
    };
    let spec = JobSpec {
        active_deadline_seconds: Some(DEADLINE_S),
        ttl_seconds_after_finished: Some(KEPT_S),
        ..job::spec(Some(ensemble), labels, pod)
    };
    let job = Job { metadata: inherit(Some(ensemble), metadata), spec: Some(spec), status: None };
    let api = Api::namespaced(client.clone(), &ensemble.names.namespace);
    api.create(&post_params(), &job).await.map_err(Error::kubernetes(format!("creating Job {name}")))
}

pub async fn pods(client: &Client, job: &Job) -> Result<Vec<Pod>, Error> {
    objects::pods(client, &job.namespace().unwrap_or_default(), &job.uid().unwrap_or_default()).await
}

/// Returns what an unfinished Job does, and what hinders it.
pub async fn describe(client: &Client, job: &Job, pods: &[Pod], task: &str) -> String {
    let told = obstacle::read(client, job, pods).await;
    let problem = outcome::blocking_problem(pods, told.as_deref()).map(|problem| format!(": {problem}"));
    format!("Job {} {task}{}", job.name_any(), problem.unwrap_or_default())
}
