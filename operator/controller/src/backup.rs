//! Reconciles ZkBackups: read from the API server, decide, act, write the status. These are the same stages as for an
//! ensemble.
//!
//! The Job is created before the status mentions it, and always has the same name. If the operator stops in between, it
//! finds the Job again and creates no second one. The result of the Job becomes the status, which is then final.

mod finalizer;
mod in_use;
mod job;
pub mod metrics;
mod observe;
mod origin;
mod request;
mod retry;
mod status;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{Patch, PostParams, PropagationPolicy};
use kube::core::DeserializeGuard;
use kube::runtime::controller::{Action, Controller};
use kube::runtime::events::EventType;
use kube::runtime::reflector::ObjectRef;
use kube::{Api, Client, ResourceExt};
use zke_api::{BackupPhase, DeletionPolicy, ZkBackup, ZkBackupStatus};
use zke_plan::backup::{JobState, Verdict, judge};

use crate::backup::metrics::EnsembleBackups;
use crate::backup::observe::Observation;
use crate::backup::request::Request;
use crate::error::Error;
use crate::job::{objects, outcome};
use crate::kubernetes::apply::patch_params;
use crate::kubernetes::events::{event, publish};
use crate::kubernetes::{FIELD_MANAGER, MANAGED_BY_LABEL};
use crate::runtime::Context;
use crate::runtime::driver::{self, Reconciler};
use crate::runtime::watches::{self, changes};

/// The pause after a step, so that the next round sees its result.
const AT_ONCE: Duration = Duration::from_millis(200);
/// The pause for changes that no watch reports: the backup is next in the queue, an ensemble becomes available, a pod
/// is refused.
const AGAIN: Duration = Duration::from_secs(5);

type Guarded = DeserializeGuard<ZkBackup>;

/// Reconciles the backups of these namespaces until the future is dropped. A single `None` means all namespaces.
pub async fn watch(namespaces: &[Option<&str>], context: &Arc<Context>) {
    let controllers: Vec<_> = namespaces.iter().map(|namespace| controller(context, *namespace)).collect();
    let stores = controllers.iter().map(Controller::store).collect();
    let collector = EnsembleBackups::new(stores, context.metrics.backups.clone());
    let registered = collector.and_then(|collector| context.metrics.register(collector));
    if let Err(error) = &registered {
        tracing::error!(%error, "cannot register the metrics of the backups; they are not exported");
    }
    driver::run(Backups, controllers, context).await;
}

fn controller(context: &Context, namespace: Option<&str>) -> Controller<Guarded> {
    let client = &context.watches;
    let jobs = changes::<Job>(client, namespace, &format!("{MANAGED_BY_LABEL}={FIELD_MANAGER}"));
    let pods = changes::<Pod>(client, namespace, job::BACKUP_LABEL);
    watches::controller(client, namespace).watches_stream(jobs, backup_of).watches_stream(pods, backup_of)
}

fn backup_of<K: ResourceExt>(object: K) -> Option<ObjectRef<Guarded>> {
    let name = object.labels().get(job::BACKUP_LABEL)?;
    Some(ObjectRef::new(name).within(&object.namespace()?))
}

pub(crate) struct Backups;

impl Reconciler for Backups {
    type Kind = ZkBackup;

    async fn reconcile(&self, context: &Context, object: &ZkBackup) -> Result<Action, Error> {
        let namespace = object.namespace().unwrap_or_default();
        let backups: Api<ZkBackup> = Api::namespaced(context.client.clone(), &namespace);
        let read =
            backups.get_opt(&object.name_any()).await.map_err(Error::kubernetes("reading the backup"))?;
        let Some(object) = read else { return Ok(Action::await_change()) };
        let request = Request::resolve(object.clone());
        let run = Run { context, backups: &backups, object, request };
        let result = match run.object.metadata.deletion_timestamp {
            Some(_) => finalizer::finalize(&run).await,
            None => run.once().await,
        };
        match result {
            Err(error) if error.is_transient() => {
                tracing::info!(
                    backup = run.request.name,
                    error = error.chain(),
                    "a temporary error interrupted the reconciliation; retrying"
                );
                Ok(Action::requeue(AT_ONCE))
            }
            Err(error) => {
                run.report_failure(&error).await;
                Err(error)
            }
            done => done,
        }
    }

    async fn remove_finalizer(client: &Client, object: &Guarded) -> Result<(), Error> {
        finalizer::remove_finalizer(client, object).await
    }

    fn log_failure(name: &str, error: &Error) {
        tracing::warn!(backup = name, error = error.chain(), "the reconciliation failed; retrying later");
    }
}

struct Run<'a> {
    context: &'a Context,
    backups: &'a Api<ZkBackup>,
    object: ZkBackup,
    request: Request,
}

impl Run<'_> {
    async fn once(&self) -> Result<Action, Error> {
        let (client, request) = (&self.context.client, &self.request);
        if let Some(patch) = origin::correction(&self.object) {
            return self.annotate(patch).await;
        }
        if let Some(policy) = finalizer::changed_policy(&self.object) {
            match policy {
                DeletionPolicy::Delete => finalizer::add_finalizer(client, &self.object).await?,
                DeletionPolicy::Retain => finalizer::remove_finalizer(client, &self.object).await?,
            }
            return Ok(Action::requeue(AT_ONCE));
        }
        if request.phase().is_final() {
            self.write(&status::of_ended(request)).await?;
            return self.clean_up().await;
        }
        let now = Timestamp::now();
        let observation = Observation::take(client, request).await?;
        if let Some((patch, failure)) = retry::note(request, &observation) {
            let news = event(EventType::Warning, &failure.reason, failure.message);
            publish(&self.context.recorder, &self.object, vec![news]).await;
            return self.annotate(patch).await;
        }
        let sources = observation.sources(request);
        let verdict = judge(&observation.attempt(request, &sources), now);
        match verdict {
            Verdict::Start(member) => {
                self.start(&observation, member, now).await?;
                Ok(Action::requeue(AT_ONCE))
            }
            Verdict::Restart if !observation.is_job_being_deleted() => {
                if !self.context.held.is_held() {
                    return Err(Error::LeaseLost);
                }
                // The status is written first, because a backup is lost if its status names a Job that does not exist.
                self.write(&status::next(request, &observation, &Verdict::Restart, now)).await?;
                if let Some(job) = observation.own_job(request) {
                    objects::delete(client, job, PropagationPolicy::Background).await?;
                }
                Ok(Action::requeue(AT_ONCE))
            }
            verdict => {
                let next = status::next(request, &observation, &verdict, now);
                self.write(&next).await?;
                let ended = next.phase.is_some_and(BackupPhase::is_final);
                Ok(Action::requeue(if ended { AT_ONCE } else { AGAIN }))
            }
        }
    }

    async fn annotate(&self, patch: serde_json::Value) -> Result<Action, Error> {
        self.backups
            .patch_metadata(&self.request.name, &patch_params(), &Patch::Merge(patch))
            .await
            .map_err(Error::kubernetes("annotating the backup"))?;
        Ok(Action::requeue(AT_ONCE))
    }

    async fn start(&self, observation: &Observation, member: &str, now: Timestamp) -> Result<(), Error> {
        let (client, request) = (&self.context.client, &self.request);
        let Some(ensemble) = &observation.ensemble else { return Ok(()) };
        if !self.context.held.is_held() {
            return Err(Error::LeaseLost);
        }
        if request.spec.deletion_policy == DeletionPolicy::Delete {
            finalizer::add_finalizer(client, &self.object).await?;
        }
        let mut job = job::backup(request, ensemble, member, now);
        if let Some(pod) = objects::member(client, ensemble, member).await? {
            job::copy_image_and_placement(&mut job, request, &pod);
        }
        job::record_spec(&mut job, ensemble);
        objects::create(client, &job).await?;
        tracing::info!(backup = request.name, member, "created the Job of a backup");
        Ok(())
    }

    /// Deletes the Job of a backup that has ended. A failed Job is kept for the logs of its pods. Pods that are left
    /// would prevent the deletion of their claim.
    async fn clean_up(&self) -> Result<Action, Error> {
        let (client, request) = (&self.context.client, &self.request);
        let job = objects::job(client, &request.namespace, &request.job()).await?;
        let job = job.filter(|job| job.owner_references().iter().any(|owner| owner.uid == request.uid));
        let useless =
            |job: &Job| request.phase() == BackupPhase::Succeeded || outcome::state(job) == JobState::Active;
        if let Some(job) = job.filter(useless) {
            objects::delete(client, &job, PropagationPolicy::Background).await?;
        }
        Ok(Action::await_change())
    }

    /// Replaces the whole status, if it has not changed since it was read, and publishes an event about the change.
    async fn write(&self, next: &ZkBackupStatus) -> Result<(), Error> {
        let before = &self.request.status;
        if before == next {
            return Ok(());
        }
        let object = ZkBackup { status: Some(next.clone()), ..self.object.clone() };
        self.backups
            .replace_status(&self.request.name, &PostParams::default(), &object)
            .await
            .map_err(Error::kubernetes("writing the status"))?;
        publish(
            &self.context.recorder,
            &self.object,
            status::events_for_change(before, next).into_iter().collect(),
        )
        .await;
        self.count(next);
        Ok(())
    }

    async fn report_failure(&self, error: &Error) {
        if self.request.phase().is_final() || self.object.metadata.deletion_timestamp.is_some() {
            return;
        }
        let next = status::observation_failed(&self.request, error, Timestamp::now());
        if let Err(error) = self.write(&next).await {
            tracing::debug!(error = error.chain(), "cannot write the failure to the status of the ZkBackup");
        }
    }

    fn count(&self, next: &ZkBackupStatus) {
        let result = match next.phase {
            _ if self.request.phase().is_final() => return,
            Some(BackupPhase::Succeeded) => "succeeded",
            Some(BackupPhase::Failed) => "failed",
            _ => return,
        };
        let metrics = &self.context.metrics;
        let ensemble = &self.request.spec.ensemble_ref.name;
        metrics.backups.with_label_values(&[self.request.namespace.as_str(), ensemble, result]).inc();
        if let (Some(start), Some(end)) = (&next.start_time, &next.completion_time) {
            let took_ms = end.0.as_millisecond().saturating_sub(start.0.as_millisecond());
            let seconds = Duration::from_millis(u64::try_from(took_ms).unwrap_or(0)).as_secs_f64();
            metrics.backup_seconds.observe(seconds);
        }
    }
}
