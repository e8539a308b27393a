//! Reconciles an ensemble once: reads the object, observes the ensemble, plans, applies passive objects, latches the
//! step, takes it and reports it.
//!
//! The order is essential for safety: the status is read before the observation, and is written before the step, with
//! resourceVersion as the precondition.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use jiff::Timestamp;
use kube::api::PostParams;
use kube::core::DeserializeGuard;
use kube::runtime::controller::Action;
use kube::runtime::events::Recorder;
use kube::{Api, Client, Resource, ResourceExt};
use zke_api::{ZkEnsemble, ZkEnsembleStatus};
use zke_plan::{Decision, Desired, EnsembleId, OperationKind, Step, plan};

use crate::act::Actor;
use crate::apply::{apply, apply_for_clients, apply_passive, patch_claim_owners};
use crate::balance::close_connections;
use crate::build;
use crate::build::network_policy::OperatorPods;
use crate::ensemble::Ensemble;
use crate::error::Error;
use crate::leadership::Leadership;
use crate::lease::LeaseValidity;
use crate::memory::Memory;
use crate::metrics::Metrics;
use crate::observe::{Backups, Observation};
use crate::pod_ids::PodIds;
use crate::status::{Failure, StepOutcome};
use crate::template::{Revisions, Template, WantedTemplate, effective_ensemble};
use crate::update_gate::{self, UpdateSlots};
use crate::{
    access, claims, events, malformed, monitoring, network_policies, requeue, resize, restore, secrets,
    set_renewal, status,
};

/// The pause between the steps of an operation, so that the next observation sees the result of the last step.
const AFTER_STEP: Duration = Duration::from_millis(200);
/// The pause after a member did not answer once. It is asked again before anything is reported.
const AFTER_MISSED_ANSWER: Duration = Duration::from_secs(2);
/// The longest time between the observation and the step. Members may have failed since an older observation.
const OBSERVATION_AGE_MAX: Duration = Duration::from_secs(30);
const AFTER_ERROR: Duration = Duration::from_secs(5);
/// The number of attempts to write a status. Another writer of the same status usually writes only once.
const WRITES_MAX: usize = 3;

/// The data that all reconciliations share.
pub struct Context {
    pub client: Client,
    /// The client for watches, which have no deadline.
    pub watches: Client,
    pub recorder: Recorder,
    pub metrics: Metrics,
    pub held: LeaseValidity,
    /// This operator's name in the logs of the ensembles.
    pub holder: String,
    /// The field manager under which this release writes statuses.
    pub release: String,
    pub pods: OperatorPods,
    pub memory: Arc<Memory>,
    pub update_slots: UpdateSlots,
    pub backups: Backups,
    pub leadership: Leadership,
}

/// Reconciles one ensemble. The controller runtime calls this function.
pub async fn reconcile(
    object: Arc<DeserializeGuard<ZkEnsemble>>,
    context: Arc<Context>,
) -> Result<Action, Error> {
    let _duration = context.metrics.reconcile_seconds.start_timer();
    context.metrics.reconciles.inc();
    if let Err(invalid) = &object.0 {
        let error = Error::Invalid(Box::new(invalid.clone()));
        malformed::report_error(&context, &object, &error).await;
        return Err(error);
    }
    let namespace = object.namespace().unwrap_or_default();
    let api: Api<ZkEnsemble> = Api::namespaced(context.client.clone(), &namespace);
    // The object is not read from a cache, because a step must not follow from an outdated latch.
    let read = api.get_opt(&object.name_any()).await.map_err(Error::kubernetes("reading the ZkEnsemble"))?;
    let Some(object) = read.filter(|object| object.metadata.deletion_timestamp.is_none()) else {
        return Ok(Action::await_change());
    };
    let ensemble = Ensemble::resolve(object.clone());
    let mut run = Run { context: &context, api: &api, object, ensemble };
    let reconciled = async {
        run.resolve_pods().await?;
        run.once().await
    };
    match reconciled.await {
        Ok(interval) => Ok(Action::requeue(interval)),
        Err(error) => Ok(Action::requeue(run.failed(&error, None).await)),
    }
}

/// Returns when to try again if the ZkEnsemble itself could not be read.
pub fn after_error(
    object: Arc<DeserializeGuard<ZkEnsemble>>,
    error: &Error,
    context: Arc<Context>,
) -> Action {
    context.metrics.errors.with_label_values(&[error.reason()]).inc();
    let name = object.meta().name.clone().unwrap_or_default();
    tracing::warn!(ensemble = name, error = error.chain(), "the reconciliation failed; retrying later");
    match error {
        Error::Invalid(_) => Action::requeue(malformed::AGAIN),
        _ => Action::requeue(AFTER_ERROR),
    }
}

struct Run<'a> {
    context: &'a Context,
    api: &'a Api<ZkEnsemble>,
    object: ZkEnsemble,
    ensemble: Ensemble,
}

impl Run<'_> {
    /// Resolves the remaining inputs of the pod template. While the template is refused, the pods keep their version.
    async fn resolve_pods(&mut self) -> Result<(), Error> {
        let ensemble = &mut self.ensemble;
        ensemble.pod_ids = PodIds::read(&self.context.client, &ensemble.names.namespace).await?;
        if let (Err(_), Some(version)) = (Template::try_render(ensemble), &ensemble.status.target_version) {
            ensemble.version.clone_from(version);
        }
        Ok(())
    }

    /// Returns when to reconcile again.
    async fn once(&self) -> Result<Duration, Error> {
        let (client, ensemble, memory) = (&self.context.client, &self.ensemble, &self.context.memory);
        let (now, begun) = (Timestamp::now(), Instant::now());
        let keys = secrets::ensure(client, ensemble, now).await?;
        let (mut observation, just_silent) = self.observe(&keys).await?;
        let revisions = Revisions::list(client, ensemble, observation.stateful_set.as_ref()).await?;
        let access = access::follow(client, ensemble, &observation, now).await;
        let access_report = access.as_ref().ok().and_then(Option::as_ref);
        let (template, accepted) = self.choose_template(&observation, &revisions, access_report)?;
        observation.resizes = resize::examine(client, ensemble, &observation, &template).await;
        let guarded = match self.guard_ports(&template, &mut observation).await {
            // A new ensemble must not start with ports open that its spec closes. A running one must still be repaired.
            Err(error) if !ensemble.has_begun() => return Err(error),
            guarded => guarded,
        };
        // Setting the owners of claims protects data, so it must not depend on the other calls. If the API server
        // refuses it, the other calls are still made.
        let tied = patch_claim_owners(client, ensemble, &observation).await;
        let passive = apply_passive(client, ensemble, &template, &revisions, &observation).await;
        let renewable = set_renewal::check(client, ensemble, &template, &observation).await;
        observation.is_next_set_refused = set_renewal::is_due(ensemble, &observation)
            && (access.is_err() || passive.is_err() || renewable.is_err() || !observation.taken.is_empty());
        let decision = self.decide(&observation, &template, begun, now);

        let adjusted = claims::adjust(client, ensemble, &observation).await;
        let certificates = match pods_needing_certificates(&observation, &decision) {
            Some(present) => keys.follow_members(client, ensemble, &present, &observation.answers, now).await,
            None => Ok(None),
        };
        let prepared = certificates.and_then(|certificates| passive.map(|()| certificates));
        let (prepared, offered) = match apply_for_clients(client, ensemble).await {
            // A new ensemble waits until clients can find it. An existing one must still wake up and be updated.
            Err(error) if !ensemble.has_begun() => (prepared.and(Err(error)), Ok(())),
            offered => (prepared, offered),
        };
        let (access, prepared) = match access {
            Ok(report) => (report, prepared),
            Err(error) => (None, prepared.and(Err(error))),
        };
        // If the API server refuses the pod template, everything else continues.
        let applied = match &decision {
            Decision::Act(Step::SetReplicas { .. }) => Ok(()),
            _ if prepared.is_err() || ensemble.spec.suspend => Ok(()),
            Decision::Done => self.clean_up(&template, &observation).await,
            _ => self.apply_template(&template, &observation).await,
        };
        let step = match &decision {
            Decision::Act(step) => Some(step),
            _ => None,
        };
        // An object that the API server refuses, such as a new ConfigMap, must not block the replacement of a lost
        // disk.
        let latched = status::latched(&ensemble.names, &ensemble.status);
        let is_repair = step.is_some_and(|step| step.is_repair(latched.as_ref()));
        let (prepared, applied) = match prepared {
            Err(error) if is_repair && !matches!(error, Error::NoCertificate(_)) => (Ok(None), Err(error)),
            prepared => (prepared, applied),
        };
        let failure = match &prepared {
            Ok(_) => self.previous_failure(step),
            Err(error) => Some(self.remember(error, None, now)),
        };
        let windows = update_gate::check(&ensemble.spec.update_policy, now);
        let problem = accepted
            .and(tied)
            .and(guarded)
            .and(applied)
            .and(offered)
            .and(renewable)
            .and(adjusted)
            .and(windows)
            .err()
            .or_else(|| keys.blocking_error())
            .or_else(|| observation.foreign_claim_error(ensemble));
        let failures: Vec<_> = self.record_problem(problem, now).into_iter().chain(failure.clone()).collect();
        let due = failure.is_none_or(|failure| failure.wait(now).is_zero());
        let recent = begun.elapsed() < OBSERVATION_AGE_MAX;
        let chosen =
            if prepared.is_ok() && due && recent { StepOutcome::Taken } else { StepOutcome::HeldBack };
        let mut next = status::next(ensemble, &observation, &template, &decision, chosen, &failures, now);
        if let Ok(Some(certificates)) = &prepared {
            next.tls = Some(certificates.status.clone());
        }
        monitoring::follow(client, ensemble, &mut next.conditions, now).await;
        access::Report::write(access.as_ref(), &mut next, ensemble, now);
        let fields = self.object.managed_fields();
        let unchanged = memory.of(&ensemble.uid, |known| {
            known.writers.report(fields, &self.context.release, &mut next, (now, begun));
            known.decision_age.note(ensemble.generation, &decision, begun)
        });
        if let (Some(step), StepOutcome::Taken) = (step, chosen) {
            return self.take(step, next, &template, &mut observation, begun).await;
        }
        self.without_step(&observation, now).await;
        let doubtful = status::needs_confirmation(ensemble, &observation, &just_silent);
        if status::has_relevant_change(&ensemble.status, &next) && !doubtful {
            self.write(&next).await?;
        }
        let arriving = matches!(&prepared, Ok(Some(certificates)) if certificates.is_pending);
        let interval = requeue::after(&decision, &next, unchanged, arriving, rand::random(), now);
        let attempts = failures.iter().map(|failure| failure.wait(now).max(AFTER_STEP));
        let outdated = (step.is_some() && !recent).then_some(AFTER_STEP);
        let again = doubtful.then_some(AFTER_MISSED_ANSWER);
        let sources = access.and_then(|_| access::Report::requeue_after(&next, now));
        Ok(attempts.chain(sources).chain(outdated).chain(again).fold(interval, Duration::min))
    }

    /// Returns an observation, and the members that did not answer for the first time.
    async fn observe(&self, keys: &secrets::Keys) -> Result<(Observation, Vec<u32>), Error> {
        let (Context { client, memory, backups, .. }, ensemble) = (self.context, &self.ensemble);
        let mut silences = memory.of(&ensemble.uid, |known| std::mem::take(&mut known.silences));
        let observation = Observation::take(client, ensemble, &keys.identity, backups, &mut silences).await;
        let just_silent = silences.iter().filter(|(_, silence)| silence.is_new());
        let just_silent = just_silent.map(|(ordinal, _)| *ordinal).collect();
        memory.of(&ensemble.uid, |known| known.silences = silences);
        Ok((observation?, just_silent))
    }

    /// Returns the template for the pods, and whether the spec's template was accepted. If it was refused, the pods keep
    /// the latched one, so that repairs and certificate renewals continue.
    fn choose_template(
        &self,
        observation: &Observation,
        revisions: &Revisions,
        access: Option<&access::Report>,
    ) -> Result<(WantedTemplate, Result<(), Error>), Error> {
        let mut asked = effective_ensemble(&self.ensemble, observation, revisions);
        asked.spec.tls.client.take_if(|_| access.is_some_and(|report| !report.has_certificate()));
        let (rendered, accepted) = match (Template::try_render(&asked), revisions.latched(&self.ensemble)) {
            (Err(refusal), Some(latched)) => (latched, Err(refusal)),
            (rendered, _) => (rendered?, Ok(())),
        };
        Ok((WantedTemplate::choose(&asked, rendered, revisions, observation), accepted))
    }

    /// Completes a reconciliation in which no step is taken.
    async fn without_step(&self, observation: &Observation, now: Timestamp) {
        let (context, ensemble) = (self.context, &self.ensemble);
        if !ensemble.is_updating(now) {
            // An update that cannot begin has no deadline, so it would delay the other ensembles for ever.
            context.update_slots.release(&ensemble.uid);
        }
        context.leadership.follow(ensemble, observation);
        if let Some(event) = close_connections(ensemble, observation).await {
            events::publish(&context.recorder, &self.object, vec![event]).await;
        }
    }

    fn decide(
        &self,
        observation: &Observation,
        template: &WantedTemplate,
        begun: Instant,
        now: Timestamp,
    ) -> Decision {
        let (context, ensemble) = (self.context, &self.ensemble);
        let observed = context.memory.of(&ensemble.uid, |known| {
            known.pods.note(
                &observation.pods,
                observation.replicas().unwrap_or(0),
                ensemble.is_initialized(),
                begun,
            );
            let mut observed = observation.observed(
                ensemble,
                template,
                EnsembleId(rand::random()),
                &known.pods,
                (begun, now),
            );
            known.faults.note(&mut observed, begun.duration_since(context.memory.started));
            observed
        });
        let (desired, operation) =
            (ensemble.desired(now), status::latched(&ensemble.names, &ensemble.status));
        context.update_slots.decide(&ensemble.uid, ensemble.is_updating(now), begun, |has_update_slot| {
            plan(&observed, &Desired { has_update_slot, ..desired }, operation.as_ref())
        })
    }

    /// Applies the NetworkPolicy of the members.
    async fn guard_ports(
        &self,
        template: &WantedTemplate,
        observation: &mut Observation,
    ) -> Result<(), Error> {
        let Context { client, pods, recorder, .. } = self.context;
        let news =
            network_policies::ensure(client, &self.ensemble, pods, &template.pods, observation).await?;
        events::publish(recorder, &self.object, news.into_iter().collect()).await;
        Ok(())
    }

    /// Returns the failure of an earlier attempt, if it belongs to the same step of the same spec.
    fn previous_failure(&self, step: Option<&Step>) -> Option<Failure> {
        let generation = self.ensemble.generation;
        self.context.memory.of(&self.ensemble.uid, |known| {
            known.failure.take_if(|failure| !failure.concerns(step.map(Step::name), generation));
            known.failure.clone()
        })
    }

    /// Remembers a problem that does not stop any step.
    fn record_problem(&self, error: Option<Error>, now: Timestamp) -> Option<Failure> {
        if let Some(error) = &error {
            self.context.metrics.errors.with_label_values(&[error.reason()]).inc();
            let name = &self.ensemble.names.name;
            tracing::info!(ensemble = name, error = error.chain(), "a part of the spec cannot be applied");
        }
        self.context.memory.of(&self.ensemble.uid, |known| {
            let new = |error| self.failure(known.problem.as_ref(), &error, None, now);
            known.problem = error.map(new);
            known.problem.clone()
        })
    }

    fn failure(
        &self,
        earlier: Option<&Failure>,
        error: &Error,
        step: Option<&'static str>,
        now: Timestamp,
    ) -> Failure {
        let ensemble = &self.ensemble;
        Failure::new(earlier, error, step, ensemble.generation, now).of_ready(ensemble.is_ready())
    }

    fn remember(&self, error: &Error, step: Option<&'static str>, now: Timestamp) -> Failure {
        self.context.metrics.errors.with_label_values(&[error.reason()]).inc();
        let failure = self.context.memory.of(&self.ensemble.uid, |known| {
            let failure = self.failure(known.failure.as_ref(), error, step, now);
            known.failure.insert(failure).clone()
        });
        let (name, text) = (&self.ensemble.names.name, error.chain());
        if failure.should_report(now) {
            tracing::warn!(ensemble = name, error = text, "the reconciliation failed; retrying later");
        } else {
            tracing::info!(
                ensemble = name,
                error = text,
                "the reconciliation failed, perhaps only temporarily; retrying"
            );
        }
        failure
    }

    /// Updates the template of the StatefulSet. With OnDelete this replaces no pod. The number of pods stays as
    /// observed, and a set that has changed since then is not touched. (`SetReplicas` also updates the template.)
    async fn apply_template(
        &self,
        template: &WantedTemplate,
        observation: &Observation,
    ) -> Result<(), Error> {
        let (Some(live), Some(replicas)) = (&observation.stateful_set, observation.replicas()) else {
            return Ok(());
        };
        let mut set = build::stateful_set::next(&self.ensemble, template, replicas, observation);
        set.metadata.uid = live.uid();
        set.metadata.resource_version = live.resource_version();
        match apply(&self.context.client, &self.ensemble, &set).await {
            // The StatefulSet's controller has written a status in between. A later round updates the template, which
            // is soon enough.
            Err(error) if error.is_transient() => Ok(()),
            applied => applied.map(drop),
        }
    }

    /// Deletes objects that are no longer needed once the ensemble matches the spec.
    async fn clean_up(&self, template: &WantedTemplate, observation: &Observation) -> Result<(), Error> {
        self.apply_template(template, observation).await?;
        restore::clean_up(&self.context.client, &self.ensemble).await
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
            return Err(Error::LeaseLost { step: step.name() });
        }
        self.write(&next).await?;
        if !context.held.is_held() || begun.elapsed() >= OBSERVATION_AGE_MAX {
            // Writing the status took too long. The step is recorded there, and the next reconciliation decides whether
            // it is still right.
            return Ok(AFTER_STEP);
        }
        let mut control_epoch = context.memory.of(&self.ensemble.uid, |known| known.control_epoch);
        let mut actor = Actor {
            client: &context.client,
            ensemble: &self.ensemble,
            template,
            observation,
            control_epoch: &mut control_epoch,
            holder: &context.holder,
        };
        let result = actor.act(step).await;
        context.memory.of(&self.ensemble.uid, |known| known.control_epoch = control_epoch);
        let label = if result.is_ok() { "done" } else { "failed" };
        context.metrics.steps.with_label_values(&[step.name(), label]).inc();
        if let Err(error) = result {
            return Ok(self.failed(&error, Some(step.name())).await);
        }
        context.memory.of(&self.ensemble.uid, |known| known.failure = None);
        self.count_operation(step);
        tracing::info!(ensemble = self.ensemble.names.name, step = ?step, "completed a step of the plan");
        let target = next.operation.as_ref().and_then(|operation| operation.target.as_deref());
        events::publish(&context.recorder, &self.object, vec![events::of_step(step, target)]).await;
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
        events::publish(&self.context.recorder, &self.object, news).await;
        Ok(())
    }

    fn params(&self) -> PostParams {
        PostParams { field_manager: Some(self.context.release.clone()), ..PostParams::default() }
    }

    /// Remembers a failure, reports it if it has lasted long enough, and returns when to try again.
    async fn failed(&self, error: &Error, step: Option<&'static str>) -> Duration {
        let now = Timestamp::now();
        let failure = self.remember(error, step, now);
        if failure.should_report(now)
            && self.context.held.is_held()
            && let Err(unwritten) = self.report_error(&failure, error, now).await
        {
            tracing::info!(
                ensemble = self.ensemble.names.name,
                error = unwritten.chain(),
                "the failure could not be written to the status"
            );
        }
        failure.wait(now)
    }

    /// Adds the failure to the newest status, even if another client wrote that status.
    async fn report_error(&self, failure: &Failure, error: &Error, now: Timestamp) -> Result<(), Error> {
        let name = &self.ensemble.names.name;
        for _ in 0..WRITES_MAX {
            let found = self.api.get_opt(name).await.map_err(Error::kubernetes("reading the ZkEnsemble"))?;
            let same = |found: &ZkEnsemble| {
                found.uid().as_ref() == Some(&self.ensemble.uid)
                    && found.metadata.generation == Some(self.ensemble.generation)
            };
            let Some(newest) = found.filter(same) else { return Ok(()) };
            let before = newest.status.clone().unwrap_or_default();
            let next = status::with_failure(&before, failure, now);
            if !status::has_relevant_change(&before, &next) {
                return Ok(());
            }
            let object = ZkEnsemble { status: Some(next.clone()), ..newest };
            match self.api.replace_status(name, &self.params(), &object).await {
                Err(kube::Error::Api(status)) if status.is_conflict() => {}
                written => {
                    written.map_err(Error::kubernetes("writing the status"))?;
                    let mut news = events::of_change(&before, &next);
                    if news.is_empty() {
                        news.push(events::of_error(error));
                    }
                    events::publish(&self.context.recorder, &self.object, news).await;
                    return Ok(());
                }
            }
        }
        Ok(())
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

/// Returns the pods that need a certificate: those that exist, and those that the StatefulSet creates, now or after
/// this decision. `None` while that is not known, because there is no StatefulSet.
fn pods_needing_certificates(observation: &Observation, decision: &Decision) -> Option<BTreeSet<u32>> {
    let next = match decision {
        Decision::Act(Step::SetReplicas { to, .. }) => Some(*to),
        _ => None,
    };
    let made = observation.replicas().max(next)?;
    Some((0..made).chain(observation.pods.keys().copied()).collect())
}
