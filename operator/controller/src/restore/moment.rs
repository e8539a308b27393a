//! `spec.until`: runs the replay, and records its archive in the status. All later steps use only that record.

use k8s_openapi::api::batch::v1::Job;
use kube::api::PropagationPolicy::Background;
use kube::{Api, Client};
use zke_api::RestorePhase::{Failed, Pending};
use zke_api::{StoredArchive, ZkBackup, ZkRestore, ZkRestoreStatus};

use crate::error::Error;
use crate::job::outcome::{JobFailure, job_failure};
use crate::job::replay::{self, History, Progress, Timeline};
use crate::job::{check, objects, schedules};
use crate::model::ensemble::Ensemble;
use crate::model::restores::{names_backup, object_name};
use crate::restore::jobs;
use crate::restore::verdict::{Stop, Verdict};

/// Returns the archive to restore: the named one, or the result of the replay. `backup` is that of `backupRef`.
pub async fn archive(
    client: &Client,
    restore: &ZkRestore,
    ensemble: &Ensemble,
    backup: Option<&ZkBackup>,
    status: &mut ZkRestoreStatus,
) -> Result<StoredArchive, Stop> {
    let Some(until) = &restore.spec.source.until else { return jobs::archive(client, restore, backup).await };
    if let Some(replayed) = &status.replayed {
        jobs::require(client, restore, &replayed.archive.destination, "the archive cannot be read").await?;
        return Ok(replayed.archive.clone());
    }
    let job = find_or_start(client, restore, ensemble, backup, until).await?;
    let message = match replay::read(client, ensemble, &job).await? {
        Progress::Running(problem) => {
            jobs::describe(&job, &format!("replays the log until {until}"), problem)
        }
        Progress::Lost => {
            objects::delete(client, &job, Background).await?;
            "the replay is repeated, because its pod was deleted".to_owned()
        }
        Progress::Outgrown(larger) => {
            objects::replace(client, &job, &larger).await?;
            "the replay is repeated with more memory".to_owned()
        }
        Progress::Done(replayed) => {
            format!("the tree is stored as {}", status.replayed.insert(*replayed).archive)
        }
        Progress::Failed(failure) => return Err(failed(&failure)),
    };
    Err(Verdict::new(Pending, "Replaying", message).into())
}

async fn find_or_start(
    client: &Client,
    restore: &ZkRestore,
    ensemble: &Ensemble,
    backup: Option<&ZkBackup>,
    until: &str,
) -> Result<Job, Stop> {
    let name = object_name(restore, "replay", "");
    if let Some(job) = objects::job(client, &ensemble.names.namespace, &name).await? {
        return Ok(job);
    }
    let history = if names_backup(&restore.spec) {
        History::of_archive(jobs::archive(client, restore, backup).await?).map_err(|it| failed(&it))?
    } else {
        of_schedule(client, restore, ensemble).await?
    };
    let pod = history.pod(ensemble, check::image(client, ensemble).await?, until, &name);
    Ok(objects::create(client, &history.mark(jobs::build(restore, ensemble, &name, pod))).await?)
}

async fn of_schedule(client: &Client, restore: &ZkRestore, ensemble: &Ensemble) -> Result<History, Stop> {
    let (namespace, name) = (&ensemble.names.namespace, &ensemble.names.name);
    let schedule = schedules::with_log(client, namespace, name).await?.ok_or_else(|| {
        let message = format!(
            "no ZkBackupSchedule of {name} has spec.log. If the log was archived earlier, name a backup of that time with backupRef, s3, azure or gcs"
        );
        failed(&job_failure("NoLogArchive", message))
    })?;
    let destination = schedule.spec.template.destination;
    jobs::require(client, restore, &destination, "the log cannot be read").await?;
    let backups: Api<ZkBackup> = Api::namespaced(client.clone(), namespace);
    let newest = match schedule.status.and_then(|status| status.last_successful_backup) {
        Some(name) => backups.get_opt(&name).await.map_err(Error::kubernetes("reading the newest backup"))?,
        None => None,
    };
    let tree_bytes = newest.and_then(|backup| backup.archive()?.memory_bytes);
    Ok(History { destination, of: Timeline::Ensemble(format!("{namespace}/{name}")), tree_bytes })
}

fn failed(JobFailure { reason, message }: &JobFailure) -> Stop {
    let message = format!(
        "cannot replay the log: {message}. Nothing was changed. To try again, create another ZkRestore"
    );
    Verdict::new(Failed, reason, message).into()
}
