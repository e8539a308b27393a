//! The phases of one reconciliation: plan a step, prepare the objects that it needs, then take it or wait.
//!
//! An error either blocks the step, or is a *problem*: it is reported, and everything else continues.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use jiff::Timestamp;
use kube::ResourceExt;
use zke_api::ZkEnsembleStatus;
use zke_plan::{Decision, Desired, EnsembleId, Step, plan};

use super::{AFTER_STEP, Ensembles, OBSERVATION_AGE_MAX, Run};
use crate::certificates::{member_certificates, secrets};
use crate::ensemble::act::balance::close_connections;
use crate::ensemble::act::passive::{apply_for_clients, apply_passive};
use crate::ensemble::act::storage::{self, patch_claim_owners};
use crate::ensemble::act::{access, monitoring, network_policies, resize, set_renewal};
use crate::ensemble::observe::Observation;
use crate::ensemble::plan::template::{Revisions, WantedTemplate, effective_ensemble};
use crate::ensemble::reconcile::requeue;
use crate::ensemble::status::{self, StepOutcome};
use crate::ensemble::{build, restore};
use crate::error::Error;
use crate::kubernetes::events::publish;
use crate::model::ownership::apply;
use crate::model::update_policy;
use crate::pod::{Template, access_settings};
use crate::runtime::Context;
use crate::runtime::failure::Failure;

/// The pause after a member did not answer once. It is asked again before anything is reported.
const AFTER_MISSED_ANSWER: Duration = Duration::from_secs(2);

/// The observation of one round, and the decision that follows from it.
struct Round {
    now: Timestamp,
    begun: Instant,
    keys: secrets::Keys,
    observation: Observation,
    /// The members that did not answer for the first time.
    just_silent: Vec<u32>,
    template: WantedTemplate,
    decision: Decision,
}

/// The results of the calls before the decision.
struct Results {
    access: Result<Option<access::Report>, Error>,
    /// The objects that pods need.
    passive: Result<(), Error>,
    /// The pod template of the spec, the finalizer, the owners of claims, the NetworkPolicy, and the Secrets of
    /// the operator and of the Jobs.
    spec: Result<(), Error>,
    /// The dry run of a new StatefulSet.
    renewable: Result<(), Error>,
}

/// The state of the objects that the step needs.
struct Preparation {
    access: Option<access::Report>,
    /// Whether the members' Secret could not be updated, for another reason than a conflict.
    is_access_outdated: bool,
    /// The progress of the members' certificates. An error blocks the step.
    certificates: Result<Option<member_certificates::Progress>, Error>,
    problem: Option<Error>,
}

impl Round {
    fn step(&self) -> Option<&Step> {
        match &self.decision {
            Decision::Act(step) => Some(step),
            _ => None,
        }
    }
}

impl Run<'_> {
    /// Returns when to reconcile again. A failure to write the finalizer is reported, and does not block the step.
    pub(super) async fn once(&self, finalizer: Result<(), Error>) -> Result<Duration, Error> {
        let (round, mut results) = self.plan().await?;
        results.spec = results.spec.and(finalizer);
        let preparation = self.prepare(&round, results).await;
        self.conclude(round, preparation).await
    }

    async fn plan(&self) -> Result<(Round, Results), Error> {
        let (client, ensemble) = (&self.context.client, &self.ensemble);
        let (now, begun) = (Timestamp::now(), Instant::now());
        let (keys, stored) = secrets::ensure(client, ensemble, now).await?;
        let (mut observation, just_silent) = self.observe(&keys).await?;
        let revisions = Revisions::list(client, ensemble, observation.stateful_set.as_ref()).await?;
        let mut access = access::follow(client, ensemble, &observation, now).await;
        let access_report = access.as_mut().ok().and_then(Option::as_mut);
        let (template, accepted) = self.choose_template(&observation, &revisions, access_report)?;
        observation.resizes = resize::examine(client, ensemble, &observation, &template).await;
        let guarded = match self.guard_ports(&template, &mut observation).await {
            // A new ensemble must not start with ports open that its spec closes. A running one must still be repaired.
            Err(error) if !ensemble.has_begun() => return Err(error),
            guarded => guarded,
        };
        // Removing the owners of claims protects data, so it must not depend on the other calls. If the API server
        // refuses it, the other calls are still made.
        let owners = patch_claim_owners(client, ensemble, &observation).await;
        observation.lowering_failure = storage::lower_requests(client, ensemble, &observation).await;
        let passive = apply_passive(client, ensemble, &template, &revisions, &observation).await;
        let renewable = set_renewal::check(client, ensemble, &template, &observation).await;
        observation.is_next_set_refused = set_renewal::is_due(ensemble, &observation)
            && (access.is_err() || passive.is_err() || renewable.is_err() || !observation.taken.is_empty());
        let decision = self.decide(&observation, &template, begun, now);
        let spec = accepted.and(owners).and(guarded).and(stored);
        let results = Results { access, passive, spec, renewable };
        Ok((Round { now, begun, keys, observation, just_silent, template, decision }, results))
    }

    async fn prepare(&self, round: &Round, results: Results) -> Preparation {
        let (client, ensemble) = (&self.context.client, &self.ensemble);
        let Round { now, keys, observation, template, decision, .. } = round;
        let adjusted = storage::adjust(client, ensemble, observation).await;
        let certificates = match pods_needing_certificates(observation, decision) {
            Some(pods) => keys.follow_members(client, ensemble, &pods, &observation.answers, *now).await,
            None => Ok(None),
        };
        let prepared = certificates.and_then(|certificates| results.passive.map(|()| certificates));
        let (prepared, offered) = match apply_for_clients(client, ensemble, observation).await {
            // A new ensemble waits until clients can find it. An existing one must still wake up and be updated.
            Err(error) if !ensemble.has_begun() => (prepared.and(Err(error)), Ok(())),
            offered => (prepared, offered),
        };
        // A missing certificate is reported after the Secret was updated.
        let is_access_outdated = results
            .access
            .as_ref()
            .is_err_and(|error| !error.is_transient() && !matches!(error, Error::NoCertificate(_)));
        let latched = status::latched(&ensemble.names, &ensemble.status);
        let is_repair = round.step().is_some_and(|step| step.is_repair(latched.as_ref()));
        let (access, prepared, other) = match results.access {
            Ok(report) => (report, prepared, Ok(())),
            Err(error @ Error::NoCertificate(_)) if is_repair => (None, Err(error), prepared.map(drop)),
            Err(error) => (None, prepared.and(Err(error)), Ok(())),
        };
        // If the API server refuses the pod template, everything else continues.
        let applied = match decision {
            Decision::Act(Step::SetReplicas { .. }) => Ok(()),
            _ if prepared.is_err() || ensemble.spec.suspend => Ok(()),
            Decision::Done => self.clean_up(template, observation).await,
            _ => self.apply_template(template, observation).await,
        };
        // An object that the API server refuses, such as a new ConfigMap, must not block the replacement of a lost
        // disk.
        let (certificates, applied) = match prepared {
            Err(error) if is_repair && !matches!(error, Error::NoCertificate(_)) => (Ok(None), Err(error)),
            prepared => (prepared, other.and(applied)),
        };
        let windows = update_policy::check(&ensemble.spec.update_policy, *now);
        let problem = [results.spec, applied, offered, results.renewable, adjusted, windows]
            .into_iter()
            .find_map(Result::err)
            .or_else(|| keys.blocking_error())
            .or_else(|| observation.foreign_claim_error(ensemble));
        Preparation { access, is_access_outdated, certificates, problem }
    }

    /// Takes the step, or writes the status without one. Returns when to reconcile again.
    async fn conclude(&self, mut round: Round, mut preparation: Preparation) -> Result<Duration, Error> {
        let (ensemble, now, begun) = (&self.ensemble, round.now, round.begun);
        let failure = match &preparation.certificates {
            Ok(_) => self.previous_failure(round.step()),
            Err(error) => Some(self.remember(error, None, now)),
        };
        let problem = self.record_problem(preparation.problem.take(), now);
        let failures: Vec<_> = problem.into_iter().chain(failure.clone()).collect();
        let is_due = failure.is_none_or(|failure| failure.wait(now).is_zero());
        let is_recent = begun.elapsed() < OBSERVATION_AGE_MAX;
        let may_act = preparation.certificates.is_ok() && is_due && is_recent;
        let outcome = if may_act { StepOutcome::Taken } else { StepOutcome::HeldBack };
        let next = self.next_status(&round, &preparation, outcome, &failures).await;
        self.ensembles.memory.of(&ensemble.uid, |known| known.unobserved_since = None);
        let unchanged = self
            .ensembles
            .memory
            .of(&ensemble.uid, |known| known.decision_age.note(ensemble.generation, &round.decision, begun));
        if let (Decision::Act(step), true) = (&round.decision, may_act) {
            return self.take(step, next, &round.template, &mut round.observation, begun).await;
        }

        self.without_step(&round.observation, now).await;
        let doubtful = status::needs_confirmation(ensemble, &round.observation, &round.just_silent);
        if status::has_relevant_change(&ensemble.status, &next) && !doubtful {
            self.write(&next).await?;
        }
        let arriving = matches!(&preparation.certificates, Ok(Some(certificates)) if certificates.is_pending);
        let interval = requeue::after(&round.decision, &next, unchanged, arriving, rand::random(), now);
        let attempts = failures.iter().map(|failure| failure.wait(now).max(AFTER_STEP));
        let outdated = (round.step().is_some() && !is_recent).then_some(AFTER_STEP);
        let again = doubtful.then_some(AFTER_MISSED_ANSWER);
        let sources = preparation.access.and_then(|_| access::Report::requeue_after(&next, now));
        Ok(attempts.chain(sources).chain(outdated).chain(again).fold(interval, Duration::min))
    }

    async fn next_status(
        &self,
        round: &Round,
        preparation: &Preparation,
        outcome: StepOutcome,
        failures: &[Failure],
    ) -> ZkEnsembleStatus {
        let (client, ensemble) = (&self.context.client, &self.ensemble);
        let Ensembles { memory, release, .. } = self.ensembles;
        let Round { now, begun, ref observation, ref template, ref decision, .. } = *round;
        let mut next = status::next(ensemble, observation, template, decision, outcome, failures, now);
        if let Ok(Some(certificates)) = &preparation.certificates {
            next.tls = Some(certificates.status.clone());
        }
        monitoring::follow(client, ensemble, &mut next.conditions, now).await;
        access::Report::write(
            preparation.access.as_ref(),
            preparation.is_access_outdated,
            &mut next,
            ensemble,
            now,
        );
        let fields = self.object.managed_fields();
        memory.of(&ensemble.uid, |known| known.writers.report(fields, release, &mut next, (now, begun)));
        next
    }

    /// Returns an observation, and the members that did not answer for the first time.
    async fn observe(&self, keys: &secrets::Keys) -> Result<(Observation, Vec<u32>), Error> {
        let (client, ensemble) = (&self.context.client, &self.ensemble);
        let Ensembles { memory, backups, .. } = self.ensembles;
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
        access: Option<&mut access::Report>,
    ) -> Result<(WantedTemplate, Result<(), Error>), Error> {
        let mut asked = effective_ensemble(&self.ensemble, observation, revisions);
        let latched = revisions.latched(&self.ensemble);
        asked.spec.tls.client.take_if(|_| access.as_ref().is_some_and(|report| !report.has_certificate()));
        if let Some(latched) = &latched
            && !access.as_ref().is_some_and(|report| report.is_complete())
        {
            let held = access_settings::hold_back(&mut asked, &latched.zoo_cfg);
            if let Some(report) = access {
                held.into_iter().for_each(|field| report.note_held_back(field));
            }
        }
        let (rendered, accepted) = match (Template::try_render(&asked), latched) {
            (Err(refusal), Some(latched)) => (latched, Err(refusal)),
            (rendered, _) => (rendered?, Ok(())),
        };
        Ok((WantedTemplate::choose(&asked, rendered, revisions, observation), accepted))
    }

    fn decide(
        &self,
        observation: &Observation,
        template: &WantedTemplate,
        begun: Instant,
        now: Timestamp,
    ) -> Decision {
        let ensemble = &self.ensemble;
        let observed = self.ensembles.memory.of(&ensemble.uid, |known| {
            known.pods.note(
                &observation.pods,
                observation.replicas().unwrap_or(0),
                ensemble.is_initialized(),
                Duration::from_secs(ensemble.spec.update_policy.min_ready_seconds.into()),
                begun,
            );
            let mut observed = observation.observed(
                ensemble,
                template,
                EnsembleId(rand::random()),
                &known.pods,
                (begun, now),
            );
            known.faults.note(&mut observed, begun.duration_since(self.ensembles.memory.started));
            observed
        });
        let (desired, operation) =
            (ensemble.desired(now), status::latched(&ensemble.names, &ensemble.status));
        let slots = &self.ensembles.update_slots;
        slots.decide(&ensemble.uid, ensemble.is_updating(now), begun, |has_update_slot| {
            plan(&observed, &Desired { has_update_slot, ..desired }, operation.as_ref())
        })
    }

    /// Applies the NetworkPolicy of the members.
    async fn guard_ports(
        &self,
        template: &WantedTemplate,
        observation: &mut Observation,
    ) -> Result<(), Error> {
        let (Context { client, recorder, .. }, pods) = (self.context, &self.ensembles.pods);
        let news =
            network_policies::ensure(client, &self.ensemble, pods, &template.pods, observation).await?;
        publish(recorder, &self.object, news.into_iter().collect()).await;
        Ok(())
    }

    /// Updates the template of the StatefulSet. With OnDelete this replaces no pod. The number of pods stays as
    /// observed, and a set that has changed since then is not touched. (`SetReplicas` also updates the template.)
    async fn apply_template(
        &self,
        template: &WantedTemplate,
        observation: &Observation,
    ) -> Result<(), Error> {
        let (Some(live), Some(replicas)) = (&observation.stateful_set, observation.unbounded_replicas())
        else {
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
        let (client, ensemble) = (&self.context.client, &self.ensemble);
        let memory = &self.ensembles.memory;
        if !memory.of(&ensemble.uid, |known| known.is_restore_cleaned_up) {
            restore::clean_up(client, ensemble).await?;
            memory.of(&ensemble.uid, |known| known.is_restore_cleaned_up = ensemble.is_initialized());
        }
        Ok(())
    }

    /// Completes a reconciliation in which no step is taken.
    async fn without_step(&self, observation: &Observation, now: Timestamp) {
        let (context, ensemble) = (self.context, &self.ensemble);
        if !ensemble.is_updating(now) {
            // An update that cannot begin has no deadline, so it would delay the other ensembles for ever.
            self.ensembles.update_slots.release(&ensemble.uid);
        }
        self.ensembles.leadership.follow(ensemble, observation);
        if let Some(event) = close_connections(ensemble, observation).await {
            publish(&context.recorder, &self.object, vec![event]).await;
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
