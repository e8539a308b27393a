//! Creates and observes the backup of the data that a restore in place replaces. It has no owner and belongs to no
//! schedule, so only a user deletes it.

use kube::api::ObjectMeta;
use kube::{Api, Client};
use zke_api::{
    BackupPhase, BackupSource, DeletionPolicy, Destination, EnsembleRef, RESTORE_LABEL, RestoreRecord,
    ZkBackup, ZkBackupSpec, condition,
};
use zke_plan::JobState;

use crate::error::Error;
use crate::job::objects;
use crate::kubernetes::apply::post_params;
use crate::model::ensemble::Ensemble;
use crate::model::metadata::inherit_untracked;
use crate::model::restores::AFTER_STOP_ANNOTATION;

#[derive(Clone, Debug, Default)]
pub struct SafetyBackup {
    pub state: JobState,
    /// What the backup waits for, or why it has failed.
    pub message: Option<String>,
}

impl SafetyBackup {
    /// Observes the backup of the restore that is being prepared.
    pub async fn read(client: &Client, ensemble: &Ensemble) -> Result<Self, Error> {
        let Some(RestoreRecord { safety_backup: Some(name), .. }) = ensemble.status.restores.last() else {
            return Ok(Self::default());
        };
        let namespace = &ensemble.names.namespace;
        let api: Api<ZkBackup> = Api::namespaced(client.clone(), namespace);
        let backup = api.get_opt(name).await.map_err(Error::kubernetes("reading the safety backup"))?;
        let unstarted = if backup.is_some() { JobState::Waiting } else { JobState::Absent };
        let status = backup.and_then(|backup| backup.status).unwrap_or_default();
        let (state, what) = match status.phase {
            Some(BackupPhase::Succeeded) => (JobState::Succeeded, "has succeeded".to_owned()),
            Some(BackupPhase::Failed) => (JobState::Failed, "has failed".to_owned()),
            _ if has_started(client, namespace, status.job.as_deref()).await? => {
                (JobState::Running, "has not finished".to_owned())
            }
            _ => (unstarted, "has not started".to_owned()),
        };
        let ready = status.conditions.iter().find(|known| known.type_ == condition::READY);
        let why = ready.map(|ready| format!(": {}: {}", ready.reason, ready.message)).unwrap_or_default();
        Ok(Self { state, message: Some(format!("ZkBackup {name} {what}{why}")) })
    }
}

pub async fn create(
    client: &Client,
    ensemble: &Ensemble,
    record: &RestoreRecord,
    destination: &Destination,
) -> Result<(), Error> {
    let metadata = ObjectMeta {
        name: record.safety_backup.clone(),
        labels: Some([(RESTORE_LABEL.to_owned(), record.name.clone())].into()),
        annotations: Some([(AFTER_STOP_ANNOTATION.to_owned(), "true".to_owned())].into()),
        ..ObjectMeta::default()
    };
    let spec = ZkBackupSpec {
        ensemble_ref: EnsembleRef { name: ensemble.names.name.clone() },
        destination: destination.clone(),
        // These are the limits of the field.
        deadline_seconds: ensemble.spec.progress_deadline_seconds.clamp(10, 86_400),
        deletion_policy: DeletionPolicy::Retain,
        source: BackupSource::default(),
    };
    let backup = ZkBackup { metadata: inherit_untracked(ensemble, metadata), spec, status: None };
    let api = Api::namespaced(client.clone(), &ensemble.names.namespace);
    api.create(&post_params(), &backup)
        .await
        .map(drop)
        .map_err(Error::kubernetes("creating the safety backup"))
}

/// Whether a pod runs or has succeeded. Clients are not stopped for one that has failed.
async fn has_started(client: &Client, namespace: &str, job: Option<&str>) -> Result<bool, Error> {
    let Some(name) = job else { return Ok(false) };
    // The Job of a backup that has just succeeded may be deleted already.
    let Some(job) = objects::job(client, namespace, name).await? else { return Ok(true) };
    let pods = objects::pods(client, &job).await?;
    Ok(pods
        .into_iter()
        .filter_map(|pod| pod.status?.phase)
        .any(|phase| phase == "Running" || phase == "Succeeded"))
}
