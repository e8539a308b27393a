//! Finds the archive of a ZkRestore, and creates and describes the Jobs that the ZkRestore owns.

use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::PodSpec;
use kube::{Client, Resource, ResourceExt};
use zke_api::RestorePhase::{Failed, Pending};
use zke_api::{Destination, RESTORE_LABEL, StoredArchive, Unresolved, ZkBackup, ZkRestore};

use crate::error::Error;
use crate::job::outline::Outline;
use crate::job::{destination, objects};
use crate::model::ensemble::Ensemble;
use crate::restore::verdict::{Stop, Verdict};

/// The time for which a finished Job is kept for its log. Its pod prevents the deletion of the claim with the archive.
const KEPT_S: i32 = 86_400;

/// Returns the ZkBackup of `backupRef`, if it exists.
pub async fn named_backup(client: &Client, restore: &ZkRestore) -> Result<Option<ZkBackup>, Error> {
    objects::named_backup(client, &restore.namespace().unwrap_or_default(), &restore.spec.source).await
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
    objects::create(client, &build(restore, ensemble, name, pod)).await
}

pub fn build(restore: &ZkRestore, ensemble: &Ensemble, name: &str, pod: PodSpec) -> Job {
    let (names, restore_name) = (&ensemble.names, restore.name_any());
    let outline = Outline {
        label: Some((RESTORE_LABEL, &restore_name)),
        owner: restore.controller_owner_ref(&()),
        kept_s: Some(KEPT_S),
        ..Outline::new(name.to_owned(), "zkd-restore-in-place", &names.namespace, &names.name)
    };
    outline.build(Some(ensemble), pod)
}

/// Returns what an unfinished Job does, and what hinders it.
pub fn describe(job: &Job, task: &str, problem: Option<String>) -> String {
    let problem = problem.map(|problem| format!(": {problem}"));
    format!("Job {} {task}{}", job.name_any(), problem.unwrap_or_default())
}
