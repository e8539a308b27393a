//! Observes a restore in place: its ZkRestore, its safety backup, and the Job that writes the archive to the first disk.
//! After the new id is recorded, the Job depends only on the status of the ensemble.

use jiff::Timestamp;
use kube::api::ListParams;
use kube::core::DeserializeGuard;
use kube::{Api, Client, ResourceExt};
use zke_api::{CheckedArchive, Destination, RESTORE_LABEL, RestorePhase, ZkRestore};
use zke_plan::{EnsembleId, JobState, MemberId, OperationKind, RestoreRequest};

use crate::ensemble::initial_data::safety_backup::{self, SafetyBackup};
use crate::ensemble::initial_data::{
    Data, Files, TARGET_ANNOTATION, clean_up, create, explain, is_due_again, is_outdated, jobs, state,
};
use crate::error::Error;
use crate::job::objects;
use crate::kubernetes::pages;
use crate::model::ensemble::Ensemble;
use crate::model::restores::{end_of_restore_wait, record_of, safety_destination};

/// A ZkRestore of the whole tree that confirms the present id.
#[derive(Clone, Debug)]
pub struct Request {
    pub restore: ZkRestore,
    pub checked: CheckedArchive,
}

#[derive(Clone, Debug, Default)]
pub struct InPlace {
    pub request: Option<Request>,
    pub safety_backup: SafetyBackup,
    /// The state of the Job. `None` unless the operation `Restore` is latched.
    pub job: Option<JobState>,
    /// Why the Job waits or has failed.
    pub job_message: Option<String>,
    /// See [`super::target`].
    target: Option<String>,
}

impl InPlace {
    /// Makes the observation. `target` identifies the pod and the volume of the chosen disk.
    pub async fn read(client: &Client, ensemble: &Ensemble, target: Option<String>) -> Result<Self, Error> {
        let mut seen = Self { target, ..Self::default() };
        if ensemble.is_in(OperationKind::PrepareRestore) {
            seen.request = prepared_request(client, ensemble).await?;
            seen.safety_backup = SafetyBackup::read(client, ensemble).await?;
        } else if ensemble.is_initialized() {
            seen.request = oldest_request(client, ensemble).await;
        }
        if ensemble.is_in(OperationKind::Restore) {
            let job = objects::job(client, &ensemble.names.namespace, &job_name(ensemble)).await?;
            let job = job.filter(|job| !is_outdated(job, seen.target.as_ref()) && !is_due_again(job));
            seen.job = Some(state(job.as_ref()));
            if let Some(job) = &job {
                seen.job_message = explain(client, job).await?;
            }
        }
        Ok(seen)
    }

    /// Returns the input for the plan.
    pub fn observed(&self, ensemble: &Ensemble, now: Timestamp) -> zke_plan::InPlace {
        let status = &ensemble.status;
        let request =
            self.request.as_ref().map(|Request { restore: ZkRestore { spec, .. }, .. }| RestoreRequest {
                can_back_up: self.destination().is_some(),
                skips_backup: spec.skip_safety_backup,
                accepts_loss: spec.accept_data_loss
                    && end_of_restore_wait(status, spec).is_some_and(|end| end <= now),
            });
        let stopped =
            status.restores.iter().filter(|record| record.ensemble_id.is_some() && !record.majority_lost);
        zke_plan::InPlace {
            request,
            safety_backup: self.safety_backup.state,
            overdue: status.operation.as_ref().is_some_and(|operation| operation.deadline.0 < now),
            stopped_ids: stopped.filter_map(|record| record.previous_ensemble_id.parse().ok()).collect(),
            has_ready_member: false,
        }
    }

    pub async fn create_safety_backup(&self, client: &Client, ensemble: &Ensemble) -> Result<(), Error> {
        let known = ensemble.status.restores.last().zip(self.destination());
        let (record, destination) = known.ok_or_else(|| gone(ensemble))?;
        safety_backup::create(client, ensemble, record, destination).await
    }

    /// Creates the Job. Earlier ones are deleted first, because their pods can hold the volume with the archive.
    pub async fn restore(
        &self,
        client: &Client,
        ensemble: &Ensemble,
        ordinal: u32,
        member_id: MemberId,
        ensemble_id: EnsembleId,
    ) -> Result<(), Error> {
        let known = ensemble.status.restores.last().zip(ensemble.status.restoring.as_ref());
        let (record, restoring) = known.ok_or_else(|| gone(ensemble))?;
        let files = Files::Archive(Box::new(restoring.source.archive.clone()));
        let data = Data { files, epoch_above: restoring.epoch_above };
        let mut job = jobs::restore(ensemble, &data, (ordinal, None), member_id, ensemble_id);
        job.metadata.name = Some(job_name(ensemble));
        job.annotations_mut()
            .extend(self.target.clone().map(|target| (TARGET_ANNOTATION.to_owned(), target)));
        let template = &mut job.spec.get_or_insert_default().template;
        template.spec.get_or_insert_default().containers[0].image = Some(restoring.source.image.clone());
        for metadata in [&mut job.metadata, template.metadata.get_or_insert_default()] {
            metadata.labels.get_or_insert_default().insert(RESTORE_LABEL.to_owned(), record.name.clone());
        }
        clean_up(client, ensemble).await?;
        create(client, ensemble, job).await
    }

    fn destination(&self) -> Option<&Destination> {
        self.request.as_ref().and_then(|request| safety_destination(&request.restore.spec, &request.checked))
    }
}

impl Request {
    fn of(restore: ZkRestore, ensemble: &Ensemble) -> Option<Self> {
        let checked = restore.status.as_ref().filter(|status| !status.phase.is_final())?.checked.clone()?;
        let applies = restore.metadata.deletion_timestamp.is_none()
            && restore.spec.path.is_none()
            && restore.spec.ensemble_ref.name == ensemble.names.name
            && restore.spec.confirm_ensemble_id == ensemble.status.ensemble_id;
        applies.then_some(Self { restore, checked })
    }
}

async fn prepared_request(client: &Client, ensemble: &Ensemble) -> Result<Option<Request>, Error> {
    let Some(record) = ensemble.status.restores.last() else { return Ok(None) };
    let found = api(client, ensemble)
        .get_opt(&record.name)
        .await
        .map_err(Error::kubernetes("reading the ZkRestore"))?;
    let same = found.and_then(|found| found.0.ok()).filter(|found| found.uid().as_ref() == Some(&record.uid));
    Ok(same.and_then(|restore| Request::of(restore, ensemble)))
}

/// Returns the oldest request that has not been tried. `None` if ZkRestores cannot be listed: their CRD may be missing.
async fn oldest_request(client: &Client, ensemble: &Ensemble) -> Option<Request> {
    let is_running = |restore: &DeserializeGuard<ZkRestore>| {
        let Ok(ZkRestore { metadata, status: Some(status), .. }) = &restore.0 else { return false };
        status.phase == RestorePhase::Running && status.observed_generation == metadata.generation
    };
    let running = pages::list(&api(client, ensemble), &ListParams::default(), is_running).await.ok()?;
    let requests = running.into_iter().filter_map(|restore| Request::of(restore.0.ok()?, ensemble));
    requests
        .filter(|request| record_of(&request.restore, &ensemble.status).is_none())
        .min_by_key(|request| request.restore.creation_timestamp())
}

fn api(client: &Client, ensemble: &Ensemble) -> Api<DeserializeGuard<ZkRestore>> {
    Api::namespaced(client.clone(), &ensemble.names.namespace)
}

fn job_name(ensemble: &Ensemble) -> String {
    ensemble.names.restore_in_place_job(ensemble.status.ensemble_id.as_deref().unwrap_or_default())
}

fn gone(ensemble: &Ensemble) -> Error {
    Error::ArchiveGone { ensemble: ensemble.names.name.clone() }
}
