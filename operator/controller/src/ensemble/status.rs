//! Computes the status from an observation and a decision. Pure.

mod backups;
pub mod certificate_expiry;
mod chart;
mod conditions;
mod diagnosis;
pub mod events;
mod follow;
mod latch;
mod members;
pub mod metrics;
mod origin;
mod placement;
mod rebuild_risk;
pub mod recovery_point;
mod restores;
pub mod second_operator;
pub mod settings;
mod space;
mod template_edits;
mod upgrade;
mod words;

use jiff::Timestamp;
use zke_api::{Endpoints, ZkEnsembleStatus};
use zke_plan::Decision;

pub use latch::latched;

use crate::ensemble::claims::capacity;
use crate::ensemble::observe::Observation;
use crate::ensemble::plan::template::WantedTemplate;
use crate::ensemble::status::backups::report_backups;
use crate::ensemble::status::conditions::Report;
use crate::ensemble::status::latch::{append, follow_spec, latch};
use crate::ensemble::status::members::{members, orphaned_claims, report_members};
use crate::kubernetes::conditions::keep_unchanged;
use crate::kubernetes::pods;
use crate::model::ensemble::Ensemble;
use crate::runtime::failure::{Failure, withdraw_availability};

/// The outcome of the step that the plan has chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StepOutcome {
    /// The step is taken as soon as this status is written.
    Taken,
    /// Something failed, so the step is not taken now and the recorded operation does not change.
    HeldBack,
}

/// Returns the next status: the observed state, the operation that `decision` records, and the conditions.
pub fn next(
    ensemble: &Ensemble,
    observation: &Observation,
    template: &WantedTemplate,
    decision: &Decision,
    step: StepOutcome,
    failures: &[Failure],
    now: Timestamp,
) -> ZkEnsembleStatus {
    let mut status = ensemble.status.clone();
    let names = &ensemble.names;
    status.selector = Some(format!("{}={}", zke_api::NAME_LABEL, names.name));
    status.endpoints = Some(Endpoints {
        client: format!(
            "{}.{}.svc.{}:{}",
            names.client_service(),
            names.namespace,
            names.domain,
            ensemble.spec.services.client.port
        ),
        config_map: names.discovery(),
        external: observation.external.clone(),
    });
    if observation.too_old.is_none() {
        status.target_version = Some(ensemble.version.clone());
    }
    if *decision == Decision::Done {
        status.settled_version = status.target_version.clone();
    }
    if !observation.is_frozen(ensemble) {
        template.latch(&mut status, observation.update_revision(template));
    }
    follow_spec(&mut status, ensemble, now);
    if step == StepOutcome::Taken {
        latch(&mut status, ensemble, observation, template, decision, now);
    }
    let members = members(ensemble, observation, now);
    let cut_off = diagnosis::cut_off(ensemble, observation);
    report_members(&mut status, observation, &members, &cut_off);
    upgrade::report_upgrade(&mut status, ensemble, observation, decision, now);
    let size = &ensemble.spec.storage.size;
    if observation.claims_in_use().filter_map(|claim| capacity(claim)?.as_u64()).min() >= size.as_u64() {
        status.storage_size = Some(size.0.clone());
    }
    status.kept_volumes.retain(|name| !observation.volumes.deleted.contains(name));
    for name in &observation.volumes.kept {
        append(&mut status.kept_volumes, Some(name.clone()));
    }
    status.orphaned_claims = orphaned_claims(&status, observation);
    if let Some(leader) = observation.leader.as_ref().and_then(|(_, leader)| leader.status.as_ref()) {
        status.follow = follow::next(status.follow.take(), &leader.follow, now);
    }
    Report { ensemble, observation, decision, members: &members, cut_off: &cut_off, now }
        .conditions(&mut status);
    follow::describe(&mut status);
    status.members = members;
    if let Some(backups) = &observation.backups {
        report_backups(&mut status, backups, now);
    }
    if let Some(rebuild) = &observation.rebuild {
        status.recovery_point = recovery_point::next(ensemble, observation, rebuild, now);
        rebuild_risk::report(&mut status, ensemble, &rebuild.schedules, now);
    }
    if let Some(placement) = &observation.placement {
        placement::report_placement(&mut status, ensemble, placement, now);
    }
    space::report_space(&mut status, ensemble, observation, now);
    for failure in failures {
        failure.report(&mut status, now);
    }
    keep_unchanged(&ensemble.status.conditions, &mut status.conditions);
    status
}

/// Returns the status without the statements that only a recent observation can support.
pub fn without_observation(before: &ZkEnsembleStatus, now: Timestamp) -> ZkEnsembleStatus {
    let mut status = before.clone();
    withdraw_availability(&mut status.conditions, now);
    if status != *before && matches!(status.phase.as_deref(), Some("Running" | "Degraded")) {
        status.phase = Some("Unreachable".to_owned());
    }
    status
}

/// Returns the status of an ensemble that could not be observed.
pub fn with_failure(before: &ZkEnsembleStatus, failure: &Failure, now: Timestamp) -> ZkEnsembleStatus {
    let mut status = before.clone();
    failure.report(&mut status, now);
    keep_unchanged(&before.conditions, &mut status.conditions);
    status
}

/// Whether `next` contains a change that users or programs wait for. Numbers that change with every write do not count:
/// writing them would trigger another reconciliation each time.
pub fn has_relevant_change(now: &ZkEnsembleStatus, next: &ZkEnsembleStatus) -> bool {
    let still = |status: &ZkEnsembleStatus| {
        let mut status = status.clone();
        status.commit_index = None;
        status.last_zxid = None;
        status.recovery_point = None;
        status.members.iter_mut().for_each(|member| member.lag_entries = None);
        status
    };
    still(now) != still(next)
        || recovery_point::is_due(now.recovery_point.as_ref(), next.recovery_point.as_ref())
}

/// Whether the observation may be wrong because of a single missed answer: the ensemble was Ready, and the silent
/// members were asked only once and their pods are still Ready. The next observation decides.
pub fn needs_confirmation(ensemble: &Ensemble, observation: &Observation, just_silent: &[u32]) -> bool {
    let is_ready = |ordinal| observation.pods.get(ordinal).is_some_and(pods::is_serving);
    ensemble.is_ready() && !just_silent.is_empty() && just_silent.iter().all(is_ready)
}

#[cfg(test)]
mod tests;
