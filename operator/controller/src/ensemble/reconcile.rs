//! Reconciles an ensemble once: reads the object, observes the ensemble, plans, applies passive objects, latches the
//! step, takes it and reports it.
//!
//! The order is essential for safety: the status is read before the observation, and is written before the step, with
//! resourceVersion as the precondition.

mod deletion;
mod failures;
pub mod memory;
mod requeue;
mod round;
#[cfg(test)]
mod tests;
mod upgrade_backup;

use std::sync::Arc;
use std::time::{Duration, Instant};

use jiff::Timestamp;
use kube::api::PostParams;
use kube::core::DeserializeGuard;
use kube::runtime::controller::Action;
use kube::{Api, Client, ResourceExt};
use prometheus::HistogramTimer;
use zke_api::{DefaultImage, ZkEnsemble, ZkEnsembleStatus};
use zke_plan::{OperationKind, Step};

use crate::ensemble::act::Actor;
use crate::ensemble::build::network_policy::OperatorPods;
use crate::ensemble::initial_data::restored_image;
use crate::ensemble::observe::leadership::Leadership;
use crate::ensemble::observe::{Backups, Observation};
use crate::ensemble::plan::template::WantedTemplate;
use crate::ensemble::plan::update_slots::UpdateSlots;
use crate::ensemble::reconcile::memory::Memory;
use crate::ensemble::status::events;
use crate::error::{Error, catch_panic};
use crate::kubernetes::events::publish;
use crate::model::ensemble::Ensemble;
use crate::model::pod_ids::PodIds;
use crate::model::when_deleted;
use crate::pod::Template;
use crate::pod::settings_check::{self, Verdict};
use crate::runtime::Context;
use crate::runtime::driver::Reconciler;

/// The pause between the steps of an operation, so that the next observation sees the result of the last step.
const AFTER_STEP: Duration = Duration::from_millis(200);
/// The longest time between the observation and the step. Members may have failed since an older observation.
const OBSERVATION_AGE_MAX: Duration = Duration::from_secs(30);

pub type Guarded = DeserializeGuard<ZkEnsemble>;

/// The reconciler of ZkEnsembles, with the data that only their reconciliations share.
pub struct Ensembles {
    /// This operator's name in the logs of the ensembles.
    pub holder: String,
    /// The field manager under which this release writes statuses.
    pub release: String,
    pub pods: OperatorPods,
    pub default_image: DefaultImage,
    pub memory: Arc<Memory>,
    pub update_slots: UpdateSlots,
    pub backups: Backups,
    pub leadership: Leadership,
}

#[cfg(test)]
impl Ensembles {
    fn for_test() -> Self {
        Self {
            holder: String::new(),
            release: String::new(),
            pods: Default::default(),
            default_image: Default::default(),
            memory: Arc::new(Memory::new(Instant::now())),
            update_slots: UpdateSlots::new(1),
            backups: Default::default(),
            leadership: Default::default(),
        }
    }
}

impl Reconciler for Ensembles {
    type Kind = ZkEnsemble;

    fn admit(&self, context: &Context, object: &Guarded) -> Result<Option<HistogramTimer>, Duration> {
        let uid = object.uid().unwrap_or_default();
        self.memory.of(&uid, |known| known.rate_limit.admit(Instant::now()))?;
        context.metrics.reconciles.inc();
        Ok(Some(context.metrics.reconcile_seconds.start_timer()))
    }

    async fn reconcile(&self, context: &Context, object: &ZkEnsemble) -> Result<Action, Error> {
        let namespace = object.namespace().unwrap_or_default();
        let api: Api<ZkEnsemble> = Api::namespaced(context.client.clone(), &namespace);
        // The object is not read from a cache, because a step must not follow from an outdated latch.
        let read =
            api.get_opt(&object.name_any()).await.map_err(Error::kubernetes("reading the ZkEnsemble"))?;
        let Some(mut object) = read else { return Ok(Action::await_change()) };
        if object.metadata.deletion_timestamp.is_some() {
            return deletion::finalize(&context.client, &object).await;
        }
        let ensemble = Ensemble::resolve(object.clone());
        let policy = ensemble.spec.storage.retention.when_deleted;
        let finalizer =
            when_deleted::follow(&context.client, &mut object, policy, &ensemble.names.name).await;
        let mut run =
            Run { context, ensembles: self, api: &api, object, ensemble, settings: Verdict::Accepted };
        let reconciled = async {
            run.resolve_pods().await?;
            let held = upgrade_backup::hold(&context.client, &mut run.ensemble, Timestamp::now()).await?;
            // Without optimisation, each caller has several copies of an unboxed future on its stack.
            Box::pin(run.once(finalizer, held)).await
        };
        // A panic that is caught here appears in the status, and is retried with a back-off.
        match catch_panic(reconciled).await {
            Ok(interval) => Ok(Action::requeue(interval)),
            Err(error) => {
                self.memory.of(&run.ensemble.uid, |known| {
                    known.unobserved_since.get_or_insert_with(Timestamp::now);
                });
                Ok(Action::requeue(run.failed(&error, None).await))
            }
        }
    }

    async fn remove_finalizer(client: &Client, object: &Guarded) -> Result<(), Error> {
        when_deleted::release(client, object).await.map(drop)
    }

    fn log_failure(name: &str, error: &Error) {
        tracing::warn!(ensemble = name, error = error.chain(), "the reconciliation failed; retrying later");
    }
}

struct Run<'a> {
    context: &'a Context,
    ensembles: &'a Ensembles,
    api: &'a Api<ZkEnsemble>,
    object: ZkEnsemble,
    ensemble: Ensemble,
    /// The verdict for the version of the spec, even while the pods keep another one.
    settings: Verdict,
}

impl Run<'_> {
    /// Resolves the remaining inputs of the pod template. While the template is refused, the pods keep their version.
    async fn resolve_pods(&mut self) -> Result<(), Error> {
        let ensemble = &mut self.ensemble;
        if !ensemble.is_initialized() {
            let (mut object, default) = (self.object.clone(), &self.ensembles.default_image);
            let status = object.status.get_or_insert_default();
            status.default_image = Some(default.clone());
            if !ensemble.has_begun() {
                status.restored_image = restored_image(&self.context.client, ensemble, default).await?;
            }
            *ensemble = Ensemble::resolve(object);
        }
        ensemble.pod_ids = PodIds::read(&self.context.client, &ensemble.names.namespace).await?;
        self.settings = settings_check::check(ensemble);
        let is_refused =
            matches!(self.settings, Verdict::Refused(_)) || Template::try_render(ensemble).is_err();
        if is_refused && let Some(version) = &ensemble.status.target_version {
            ensemble.version.clone_from(version);
        }
        Ok(())
    }

    async fn take(
        &self,
        step: &Step,
        next: ZkEnsembleStatus,
        template: &WantedTemplate,
        observation: &mut Observation,
        begun: Instant,
    ) -> Result<Duration, Error> {
        let context = self.context;
        if !context.held.is_held() {
            return Err(Error::LeaseLost);
        }
        self.write(&next).await?;
        if !context.held.is_held() || begun.elapsed() >= OBSERVATION_AGE_MAX {
            // Writing the status took too long. The step is recorded there, and the next reconciliation decides whether
            // it is still right.
            return Ok(AFTER_STEP);
        }
        let mut control_epoch = self.ensembles.memory.of(&self.ensemble.uid, |known| known.control_epoch);
        let mut actor = Actor {
            client: &context.client,
            ensemble: &self.ensemble,
            template,
            observation,
            control_epoch: &mut control_epoch,
            holder: &self.ensembles.holder,
            held: &context.held,
            outdated_at: begun + OBSERVATION_AGE_MAX,
        };
        let result = actor.act(step).await;
        self.ensembles.memory.of(&self.ensemble.uid, |known| known.control_epoch = control_epoch);
        let label = if result.is_ok() { "done" } else { "failed" };
        context.metrics.steps.with_label_values(&[step.name(), label]).inc();
        if let Err(error) = result {
            return Ok(self.failed(&error, Some(step.name())).await);
        }
        self.ensembles.memory.of(&self.ensemble.uid, |known| known.failure = None);
        if matches!(step, Step::Restore { .. }) {
            self.ensembles.memory.of(&self.ensemble.uid, |known| known.is_restore_cleaned_up = false);
        }
        self.count_operation(step);
        tracing::info!(ensemble = self.ensemble.names.name, step = ?step, "completed a step of the plan");
        let target = next.operation.as_ref().and_then(|operation| operation.target.as_deref());
        publish(&context.recorder, &self.object, vec![events::of_step(step, target)]).await;
        Ok(AFTER_STEP)
    }

    /// Replaces the whole status, if it has not changed since it was read.
    async fn write(&self, next: &ZkEnsembleStatus) -> Result<(), Error> {
        let object = ZkEnsemble { status: Some(next.clone()), ..self.object.clone() };
        self.api
            .replace_status(&self.ensemble.names.name, &self.params(), &object)
            .await
            .map_err(Error::kubernetes("writing the status"))?;
        let news = events::of_change(&self.ensemble.status, next);
        publish(&self.context.recorder, &self.object, news).await;
        Ok(())
    }

    fn params(&self) -> PostParams {
        PostParams { field_manager: Some(self.ensembles.release.clone()), ..PostParams::default() }
    }

    fn count_operation(&self, step: &Step) {
        let operations = &self.context.metrics.operations;
        match step {
            Step::Begin(operation) => operations.with_label_values(&[operation.kind.name(), "begun"]).inc(),
            Step::Finish { .. } => {
                let Some(operation) = &self.ensemble.status.operation else { return };
                operations.with_label_values(&[&operation.type_, "finished"]).inc();
                let took = Timestamp::now().duration_since(operation.started_at.0);
                let seconds = self.context.metrics.operation_seconds.with_label_values(&[&operation.type_]);
                seconds.observe(took.as_secs_f64().max(0.0));
            }
            Step::PutBack { .. } => {
                operations.with_label_values(&[OperationKind::Update.name(), "put_back"]).inc();
            }
            _ => {}
        }
    }
}
