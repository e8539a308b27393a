//! The finalizer that deletes the archive when its ZkBackup is deleted.

use jiff::Timestamp;
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::Namespace;
use kube::api::PropagationPolicy;
use kube::runtime::controller::Action;
use kube::runtime::events::EventType;
use kube::{Api, Client, ResourceExt};
use zke_api::{ARTIFACT_FINALIZER, DeletionPolicy, ENSEMBLE_ID_ANNOTATION, ZkBackup};
use zke_plan::backup::JobState;
use zke_plan::removal::{
    DeletingBackup, DestinationState, OrphanReason, Removal, RemovalJob, RemovalOutcome, removal,
};

use crate::backup::request::Request;
use crate::backup::{AGAIN, AT_ONCE, Run, in_use, job, status};
use crate::error::Error;
use crate::job::outcome::{self, JobFailure};
use crate::job::{destination, objects, obstacle};
use crate::kubernetes::events::{event, publish};
use crate::kubernetes::finalizers::{self, Finalized};
use crate::model::pod_ids::PodIds;
use crate::runtime::Context;

/// Observes a backup that is being deleted, and takes one step.
pub(super) async fn finalize(run: &Run<'_>) -> Result<Action, Error> {
    let (context, object) = (run.context, &run.object);
    if !has_finalizer(object) {
        return Ok(Action::await_change());
    }
    let client = &context.client;
    let request = Request::resolve(object.clone());
    let remover = objects::job(client, &request.namespace, &request.removal_job()).await?;
    let own = objects::job(client, &request.namespace, &request.job()).await?;
    let own = own.filter(|job| job.owner_references().iter().any(|owner| owner.uid == request.uid));
    let archive = archive(&request, own.as_ref());
    let retained = object.spec.deletion_policy == DeletionPolicy::Retain;
    let may_wait = !retained && archive.is_some() && remover.is_none();
    let restoring = if may_wait { in_use::reader(client, &request).await? } else { None };
    let problem = blocking_problem(client, remover.as_ref()).await?;
    let next = status::of_deleted(&request, restoring.as_deref(), problem.as_deref(), Timestamp::now());
    if next != request.status {
        run.write(&next).await?;
        return Ok(Action::requeue(AT_ONCE));
    }
    let since = status::in_use_changed(&next).or(object.metadata.deletion_timestamp.as_ref());
    let gone = unreachable(client, &request).await?;
    let deleting = DeletingBackup {
        since: since.map_or(Timestamp::UNIX_EPOCH, |time| time.0),
        in_use: restoring.is_some(),
        retained,
        backup_job: own.is_some(),
        archive: archive.is_some(),
        destination: if gone.is_some() { DestinationState::Gone } else { DestinationState::There },
        removal: remover.as_ref().map_or(RemovalJob::Absent, |job| match outcome::state(job) {
            JobState::Succeeded => RemovalJob::Succeeded,
            JobState::Failed => RemovalJob::Failed,
            _ => RemovalJob::Active,
        }),
    };
    let step = removal(&deleting, Timestamp::now());
    if !context.held.is_held() {
        return Err(Error::LeaseLost);
    }
    let path = archive.as_deref().unwrap_or_default();
    match step {
        Removal::Wait => {
            // The next round creates the Job again. A Job that is not blocked is kept, because its replacement may be
            // worse: without the ensemble, it has no tolerations and no pull secrets.
            if let Some(job) = &remover
                && problem.is_some()
                && job::is_outdated(job, &wanted_job(client, &request, path).await?)
            {
                objects::delete(client, job, PropagationPolicy::Background).await?;
            }
            return Ok(Action::requeue(AGAIN));
        }
        Removal::StopBackup => {
            // On a lost node, the pod of a deleted Job can stay until the time limit of the removal.
            let Some(job) = own.as_ref().filter(|job| job.metadata.deletion_timestamp.is_none()) else {
                return Ok(Action::requeue(AGAIN));
            };
            // The pods are deleted first, so that nothing writes to the archive after the Job is gone.
            objects::delete(client, job, PropagationPolicy::Foreground).await?;
        }
        Removal::Cancel => {
            if let Some(job) = &remover {
                objects::delete(client, job, PropagationPolicy::Background).await?;
            }
            remove_finalizer(client, object).await?;
        }
        Removal::Start => {
            objects::create(client, &wanted_job(client, &request, path).await?).await?;
        }
        Removal::Done(outcome_of_removal) => {
            let cause = match (&remover, outcome_of_removal) {
                (Some(job), RemovalOutcome::LeftBehind(OrphanReason::JobFailed)) => {
                    let pods = objects::pods(client, job).await?;
                    let JobFailure { reason, message } = outcome::failure_of(job, &pods);
                    Some(format!("{reason}: {message}"))
                }
                _ => gone.or(problem),
            };
            report_removal(context, object, archive.as_deref(), outcome_of_removal, cause).await;
            remove_finalizer(client, object).await?;
            tracing::info!(backup = request.name, ?outcome_of_removal, "a backup was deleted");
            // The Job's pod would prevent the deletion of the claim. A failed Job is kept for a while, so that its log
            // can be read.
            if let Some(job) = remover.filter(|job| outcome::state(job) != JobState::Failed) {
                objects::delete(client, &job, PropagationPolicy::Background).await?;
            }
            return Ok(Action::await_change());
        }
    }
    Ok(Action::requeue(AT_ONCE))
}

/// Returns the policy if it was changed and the finalizer does not match it yet. Without a change of the spec, a
/// finalizer that a user has removed is not added again.
pub fn changed_policy(object: &ZkBackup) -> Option<DeletionPolicy> {
    let observed = object.status.as_ref().and_then(|status| status.observed_generation);
    let is_changed = object.metadata.generation.unwrap_or(1) > observed.unwrap_or(1).max(1);
    let policy = object.spec.deletion_policy;
    (is_changed && has_finalizer(object) != (policy == DeletionPolicy::Delete)).then_some(policy)
}

fn has_finalizer(object: &ZkBackup) -> bool {
    finalizers::has(object, ARTIFACT_FINALIZER)
}

/// Adds the finalizer, so that the archive is removed even if the backup is deleted early.
pub async fn add_finalizer(client: &Client, object: &ZkBackup) -> Result<(), Error> {
    finalizers::add(client, object, ARTIFACT_FINALIZER).await.map(drop)
}

/// Removes the finalizer of an object, even if the rest of the object is invalid.
pub async fn remove_finalizer<K: Finalized>(client: &Client, object: &K) -> Result<(), Error> {
    finalizers::remove(client, object, ARTIFACT_FINALIZER).await.map(drop)
}

/// Returns the path of the archive, or its expected path if the Job may have written it. A copy has no archive: its
/// status may describe the archive of the original.
pub fn archive(request: &Request, job: Option<&Job>) -> Option<String> {
    if request.original.is_some() {
        return None;
    }
    let made = request.status.artifact.as_ref().map(|artifact| artifact.path.clone());
    let begun = || {
        let id = job.and_then(|job| job.annotations().get(ENSEMBLE_ID_ANNOTATION));
        id.or(request.status.ensemble_id.as_ref()).map(|id| request.archive_path(id))
    };
    made.or_else(begun)
}

/// Returns why no Job may or can remove the archive.
async fn unreachable(client: &Client, request: &Request) -> Result<Option<String>, Error> {
    match Api::<Namespace>::all(client.clone()).get_metadata(&request.namespace).await {
        Ok(namespace) if namespace.metadata.deletion_timestamp.is_some() => {
            return Ok(Some("the namespace is being deleted".to_owned()));
        }
        // This permission is optional. A namespace that is being deleted accepts no Job, and soon has no keys.
        Err(kube::Error::Api(status)) if status.code == 403 => {}
        read => drop(read.map_err(Error::kubernetes("reading the namespace"))?),
    }
    let missing = destination::missing(client, &request.namespace, &request.destination_of_removal()).await?;
    Ok(missing.map(|missing| missing.message))
}

/// Returns what prevents the progress of a Job that has not ended.
async fn blocking_problem(client: &Client, job: Option<&Job>) -> Result<Option<String>, Error> {
    let Some(job) = job.filter(|job| outcome::state(job) == JobState::Active) else { return Ok(None) };
    Ok(obstacle::explain(client, job, &objects::pods(client, job).await?).await)
}

/// Builds the Job that removes the archive, from the current spec of the ensemble.
async fn wanted_job(client: &Client, request: &Request, path: &str) -> Result<Job, Error> {
    let ensemble = objects::ensemble(client, &request.namespace, &request.spec.ensemble_ref.name).await?;
    // The image of the backup may have left its registry.
    let image = match &ensemble {
        Some(ensemble) => objects::image_of_leader(client, ensemble).await?,
        None => None,
    };
    let image = image.or_else(|| request.status.image.clone()).or_else(|| Some(ensemble.as_ref()?.image()));
    let ids = PodIds::read(client, &request.namespace).await?;
    Ok(job::with_digest(job::removal(request, ensemble.as_ref(), ids, image.unwrap_or_default(), path)))
}

async fn report_removal(
    context: &Context,
    object: &ZkBackup,
    archive: Option<&str>,
    outcome_of_removal: RemovalOutcome,
    cause: Option<String>,
) {
    let Some(archive) = archive else { return };
    let request = Request::resolve(object.clone());
    let place = request.spec.destination.to_string();
    let news = match outcome_of_removal {
        RemovalOutcome::NothingToRemove => return,
        RemovalOutcome::Removed => {
            event(EventType::Normal, "ArchiveRemoved", format!("{archive} was removed"))
        }
        RemovalOutcome::LeftBehind(why) => {
            let file = request.spec.destination.path_of(archive);
            let doubt = if request.status.artifact.is_some() { "" } else { ", if it was written," };
            let detail = cause.map(|cause| format!(" ({cause})")).unwrap_or_default();
            let why = format!("{}{detail}", why.explain());
            let note = format!("{file}{doubt} stays on {place}: {why}; remove it by hand");
            // The event is also logged, because a namespace that is being deleted accepts no events.
            tracing::warn!(
                backup = request.name,
                file,
                place,
                why,
                "cannot delete the archive of a deleted ZkBackup"
            );
            event(EventType::Warning, "ArchiveLeftBehind", note)
        }
    };
    publish(&context.recorder, object, vec![news]).await;
}
