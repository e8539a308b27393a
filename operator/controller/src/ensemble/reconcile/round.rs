//! The phases of one reconciliation: plan a step, prepare the objects that it needs, then take it or wait.
//!
//! This file decides the order of the writes. It notes the outcome of each [`Part`], and [`Outcomes`] decides what a
//! failure blocks. Apart from that, a round ends early only without keys, an observation or any pod template.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use jiff::Timestamp;
use kube::ResourceExt;
use zke_api::ZkEnsembleStatus;
use zke_plan::{Decision, Desired, EnsembleId, OperationKind, Outcomes, Part, Stage, Step, Work, plan};

use super::{AFTER_STEP, Ensembles, OBSERVATION_AGE_MAX, Run};
use crate::certificates::member_certificates::Progress;
use crate::certificates::secrets;
use crate::ensemble::act::balance::close_connections;
use crate::ensemble::act::end_session::end_session;
use crate::ensemble::act::passive::{apply_for_clients, apply_passive};
use crate::ensemble::act::storage::{self, patch_claim_owners};
use crate::ensemble::act::{
    access, admission, chart_checks, missing_pods, monitoring, network_policies, resize, set_renewal,
};
use crate::ensemble::observe::Observation;
use crate::ensemble::plan::existing_claims;
use crate::ensemble::plan::template::{Revisions, WantedTemplate, effective_ensemble};
use crate::ensemble::reconcile::requeue;
use crate::ensemble::status::{self, StepOutcome};
use crate::ensemble::{build, initial_data};
use crate::error::Error;
use crate::kubernetes::events::publish;
use crate::model::ownership::apply;
use crate::model::{too_old, update_policy};
use crate::pod::settings_check::Verdict;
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
    access: Option<access::Report>,
    outcomes: Outcomes<Error>,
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
    /// Returns when to reconcile again. `finalizer` is the outcome of [`Part::Finalizer`]. `held` is the reason why
    /// the pods keep their version.
    pub(super) async fn once(
        &self,
        finalizer: Result<(), Error>,
        held: Option<Error>,
    ) -> Result<Duration, Error> {
        let mut outcomes = Outcomes::new(if self.ensemble.has_begun() { Stage::Begun } else { Stage::New });
        outcomes.note(Part::Finalizer, finalizer)?;
        outcomes.note(Part::PodTemplate, held.map_or(Ok(()), Err))?;
        let mut round = Box::pin(self.plan(outcomes)).await?;
        self.report_leader_changes(&round.observation).await;
        let certificates = self.prepare(&mut round).await?;
        self.conclude(round, certificates).await
    }

    async fn plan(&self, mut outcomes: Outcomes<Error>) -> Result<Round, Error> {
        let (client, ensemble) = (&self.context.client, &self.ensemble);
        let (now, begun) = (Timestamp::now(), Instant::now());
        let (keys, stored) = secrets::ensure(client, ensemble, now).await?;
        outcomes.note(Part::CallerCertificates, stored)?;
        let (mut observation, just_silent) = self.observe(&keys).await?;
        outcomes.note(Part::ExistingClaims, existing_claims::check(ensemble, &observation))?;
        let revisions = Revisions::list(client, ensemble, observation.stateful_set.as_ref()).await?;
        let access = access::follow(client, ensemble, &observation, now).await;
        let mut access = outcomes.note(access::part(&access), access)?.flatten();
        let (mut template, accepted) = self.choose_template(&observation, &revisions, access.as_mut())?;
        outcomes.note(Part::PodTemplate, accepted)?;
        let missing = self
            .ensembles
            .memory
            .of(&ensemble.uid, |known| known.pods.missing(admission::QUOTA_DELAY, begun));
        admission::examine(client, ensemble, &mut observation, &missing, &mut template).await;
        observation.resizes = resize::examine(client, ensemble, &observation, &template).await;
        outcomes.note(Part::NetworkPolicy, self.guard_ports(&template, &mut observation).await)?;
        // These three calls protect data, so they must not depend on any other.
        let kept = storage::keep_threatened(client, ensemble, &mut observation).await;
        let marked = kept.and(storage::mark_conflicts(client, ensemble, &observation).await);
        outcomes
            .note(Part::ClaimOwners, patch_claim_owners(client, ensemble, &observation).await.and(marked))?;
        observation.lowering_failure = storage::lower_requests(client, ensemble, &observation).await;
        let passive = apply_passive(client, ensemble, &template, &revisions, &observation).await;
        outcomes.note(Part::PodObjects, passive)?;
        outcomes.note(Part::NextSet, set_renewal::check(client, ensemble, &template, &observation).await)?;
        observation.is_next_set_refused = set_renewal::is_due(ensemble, &observation)
            && (!outcomes.allows(Work::SetRenewal) || !observation.taken.is_empty());
        let failure =
            outcomes.problem(Work::Round).map(Error::chain).or_else(|| access.as_ref()?.first_problem());
        Box::pin(chart_checks::examine(client, ensemble, &mut observation, &template, failure)).await;
        let decision = self.decide(&observation, &template, begun, now);
        Ok(Round { now, begun, keys, observation, just_silent, template, decision, access, outcomes })
    }

    /// Runs the parts after the decision. Returns the progress of the members' certificates, unless changes are blocked.
    async fn prepare(&self, round: &mut Round) -> Result<Option<Progress>, Error> {
        let (client, ensemble) = (&self.context.client, &self.ensemble);
        let Round { now, keys, observation, template, decision, outcomes, .. } = round;
        outcomes.note(Part::ClaimSizes, storage::adjust(client, ensemble, observation).await)?;
        let certificates = match pods_needing_certificates(observation, decision) {
            Some(pods) => keys.follow_members(client, ensemble, &pods, &observation.answers, *now).await,
            None => Ok(None),
        };
        let certificates = outcomes.note(Part::MemberCertificates, certificates)?.flatten();
        outcomes.note(Part::ClientObjects, apply_for_clients(client, ensemble, observation).await)?;
        outcomes.note(Part::MaintenanceWindows, update_policy::check(&ensemble.spec.update_policy, *now))?;
        outcomes.note(Part::Authority, keys.blocking_error().map_or(Ok(()), Err))?;
        outcomes.note(Part::ClaimsInUse, observation.foreign_claim_error(ensemble).map_or(Ok(()), Err))?;
        if !outcomes.allows(Work::Change) {
            return Ok(None);
        }
        let applied = match decision {
            Decision::Act(Step::SetReplicas { .. }) => Ok(()),
            _ if observation.is_frozen(ensemble) => Ok(()),
            Decision::Done => self.clean_up(template, observation).await,
            _ => self.apply_template(template, observation).await,
        };
        outcomes.note(Part::StatefulSet, applied)?;
        Ok(certificates)
    }

    /// Takes the step, or writes the status without one. Returns when to reconcile again.
    async fn conclude(&self, mut round: Round, certificates: Option<Progress>) -> Result<Duration, Error> {
        let (ensemble, now, begun) = (&self.ensemble, round.now, round.begun);
        let work = Work::of(&round.decision, status::latched(&ensemble.names, &ensemble.status).as_ref());
        let failure = match round.outcomes.blocker(work) {
            None => self.previous_failure(round.step()),
            Some(error) => Some(self.remember(error, None, now)),
        };
        let problem = self.record_problem(round.outcomes.problem(work), now);
        let failures: Vec<_> = problem.into_iter().chain(failure.clone()).collect();
        let is_due = failure.is_none_or(|failure| failure.wait(now).is_zero());
        let is_recent = begun.elapsed() < OBSERVATION_AGE_MAX;
        let may_act = round.outcomes.allows(work) && is_due && is_recent;
        let outcome = if may_act { StepOutcome::Taken } else { StepOutcome::HeldBack };
        let next = self.next_status(&round, certificates.as_ref(), outcome, &failures).await;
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
        let retry =
            missing_pods::retry(&self.context.client, ensemble, &round.observation, unchanged, now).await;
        let arriving = certificates.is_some_and(|certificates| certificates.is_pending);
        let interval = requeue::after(&round.decision, &next, unchanged, arriving, rand::random(), now);
        let attempts = failures.iter().map(|failure| failure.wait(now).max(AFTER_STEP));
        let outdated = (round.step().is_some() && !is_recent).then_some(AFTER_STEP);
        let again = doubtful.then_some(AFTER_MISSED_ANSWER);
        let sources = round.access.and_then(|_| access::Report::requeue_after(&next, now));
        let moving = ensemble.moves_from().and_then(|_| requeue::during_move(&round.decision, unchanged));
        let point = status::recovery_point::next_write(&ensemble.status, now);
        Ok(attempts
            .chain(point)
            .chain(moving)
            .chain(sources)
            .chain(outdated)
            .chain(again)
            .chain(retry)
            .fold(interval, Duration::min))
    }

    async fn next_status(
        &self,
        round: &Round,
        certificates: Option<&Progress>,
        outcome: StepOutcome,
        failures: &[Failure],
    ) -> ZkEnsembleStatus {
        let (client, ensemble) = (&self.context.client, &self.ensemble);
        let Ensembles { memory, release, .. } = self.ensembles;
        let Round { now, begun, ref observation, ref template, ref decision, .. } = *round;
        let mut next = status::next(ensemble, observation, template, decision, outcome, failures, now);
        if let Some(certificates) = certificates {
            next.tls = Some(certificates.status.clone());
        }
        monitoring::follow(client, ensemble, &mut next.conditions, now).await;
        let is_outdated = round.outcomes.failure(Part::Access).is_some_and(|error| !error.is_transient());
        access::Report::write(round.access.as_ref(), is_outdated, &mut next, ensemble, now);
        access::tls_mode::report(&mut next, ensemble, observation, template);
        status::settings::report(&mut next, ensemble, observation, &self.settings, now);
        let fields = self.object.managed_fields();
        memory.of(&ensemble.uid, |known| known.writers.report(fields, release, &mut next, (now, begun)));
        next
    }

    /// Returns an observation, and the members that did not answer for the first time.
    async fn observe(&self, keys: &secrets::Keys) -> Result<(Observation, Vec<u32>), Error> {
        let (client, ensemble) = (&self.context.client, &self.ensemble);
        let Ensembles { memory, backups, .. } = self.ensembles;
        let mut silences = memory.of(&ensemble.uid, |known| std::mem::take(&mut known.silences));
        let observation =
            Box::pin(Observation::take(client, ensemble, &keys.identity, backups, &mut silences)).await;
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
        let rendered = match &self.settings {
            Verdict::Refused(problem) => Err(Error::Spec(problem.clone())),
            Verdict::Accepted | Verdict::Doubtful(_) => Template::try_render(&asked),
        };
        // A user may have deleted the latched template.
        let of_set = || {
            let revision = observation.stateful_set.as_ref()?.status.as_ref()?.update_revision.as_ref()?;
            Some(revisions.find(&asked.names, revision)?.template)
        };
        let (rendered, accepted) = match (rendered, latched.or_else(of_set)) {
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
        let (desired, mut operation) =
            (ensemble.desired(now), status::latched(&ensemble.names, &ensemble.status));
        // After a full stop, a wake that fails must not start the old version on data that the new one has written.
        if let Some(asleep) = operation.as_mut().filter(|known| known.kind == OperationKind::Hibernate) {
            asleep.good.take_if(|_| too_old::ran_last(ensemble));
        }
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
            initial_data::clean_up(client, ensemble).await?;
            memory.of(&ensemble.uid, |known| known.is_restore_cleaned_up = ensemble.is_initialized());
        }
        let generation = Some(ensemble.generation);
        if memory.of(&ensemble.uid, |known| known.swept_generation) != generation
            && access::leftovers::delete(client, ensemble).await
        {
            memory.of(&ensemble.uid, |known| known.swept_generation = generation);
        }
        Ok(())
    }

    async fn report_leader_changes(&self, observation: &Observation) {
        let Some(leader) = observation.leader.as_ref().and_then(|(_, leader)| leader.status.as_ref()) else {
            return;
        };
        let reported =
            self.ensembles.memory.of(&self.ensemble.uid, |known| known.reported_term.replace(leader.term));
        let Some(reported) = reported.or(self.ensemble.status.term) else { return };
        let events = status::events::of_leader_changes(reported, leader, observation.answers.values());
        publish(&self.context.recorder, &self.object, events).await;
    }

    /// Completes a reconciliation in which no step is taken.
    async fn without_step(&self, observation: &Observation, now: Timestamp) {
        let (context, ensemble) = (self.context, &self.ensemble);
        if !ensemble.is_updating(now) {
            // An update that cannot begin has no deadline, so it would delay the other ensembles for ever.
            self.ensembles.update_slots.release(&ensemble.uid);
        }
        self.ensembles.leadership.follow(ensemble, observation);
        let events =
            [close_connections(ensemble, observation).await, end_session(ensemble, observation).await];
        publish(&context.recorder, &self.object, events.into_iter().flatten().collect()).await;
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
