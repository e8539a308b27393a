//! The latch: the operation in progress, which is written to the status before its step is taken.

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use zke_api::condition::{self, condition};
use zke_api::{
    Expectation, OperationStatus, Recovered, RejectedTemplate, RemovalStatus, StoppedChart, ZkEnsembleStatus,
};
use zke_plan::{
    ClaimRetention, Decision, Discard, MemberId, Operation, OperationKind, Removal, Revision, Step,
};

use crate::ensemble::claims::volume_name;
use crate::ensemble::observe::Observation;
use crate::ensemble::plan::template::WantedTemplate;
use crate::ensemble::status::members::log_end;
use crate::ensemble::status::upgrade::finalize;
use crate::ensemble::status::{diagnosis, origin, restores};
use crate::model::ensemble::{Ensemble, HISTORY_MAX};
use crate::model::names::Names;
use crate::pod::pod_template::TERMINATION_GRACE_PERIOD_S;
use crate::text::pluralize;

/// Returns the latched operation in the form that the plan needs. `None` if there is none, or if it cannot be parsed.
/// The plan then examines the volumes again, as after the loss of the status.
pub fn latched(names: &Names, status: &ZkEnsembleStatus) -> Option<Operation> {
    let operation = status.operation.as_ref()?;
    Some(Operation {
        kind: OperationKind::from_name(&operation.type_)?,
        replicas: operation.replicas,
        ensemble_id: status.ensemble_id.as_ref()?.parse().ok()?,
        seed: parse_or_absent(operation.seed_member_id.as_deref())?,
        abandoned: parse_or_absent(operation.abandoned_id.as_deref())?,
        good: operation.good_revision.clone().map(Revision),
        removal: match &operation.removal {
            Some(removal) => Some(read_removal(names, removal)?),
            None => None,
        },
    })
}

fn read_removal(names: &Names, removal: &RemovalStatus) -> Option<Removal> {
    Some(Removal {
        ordinal: names.pod_ordinal(&removal.pod)?,
        pod_uid: removal.pod_uid.clone(),
        member_id: removal.member_id.parse().ok()?,
        index: removal.log_index,
    })
}

/// Resets the deadline of the operation when the spec has changed. A corrected spec is therefore not reported as
/// stalled from the beginning, and the time of a suspension does not count.
pub(super) fn follow_spec(status: &mut ZkEnsembleStatus, ensemble: &Ensemble, now: Timestamp) {
    let operation = status.operation.as_mut();
    if let Some(operation) = operation.filter(|known| known.spec_generation != ensemble.generation) {
        operation.spec_generation = ensemble.generation;
        operation.deadline = renewal_deadline(ensemble, now);
    }
}

pub(super) fn latch(
    status: &mut ZkEnsembleStatus,
    ensemble: &Ensemble,
    observation: &Observation,
    template: &WantedTemplate,
    decision: &Decision,
    now: Timestamp,
) {
    let Decision::Act(step) = decision else { return };
    record_lasting_effect(status, ensemble, observation, step, now);
    restores::record(status, ensemble, observation, step, now);
    match step {
        Step::Begin(operation) => {
            status.origin = origin::next(ensemble, observation, operation, now);
            status.ensemble_id = Some(operation.ensemble_id.to_string());
            let same = status.operation.take().filter(|known| known.type_ == operation.kind.name());
            let (started_at, deadline) = same.map_or_else(
                || (Time(now), deadline(ensemble, now)),
                |known| (known.started_at, known.deadline),
            );
            status.operation = Some(OperationStatus {
                type_: operation.kind.name().to_owned(),
                replicas: operation.replicas,
                spec_generation: ensemble.generation,
                step: None,
                target: None,
                expect: None,
                seed_member_id: operation.seed.map(|id| id.to_string()),
                abandoned_id: operation.abandoned.map(|id| id.to_string()),
                good_revision: operation.good.as_ref().map(|good| good.0.clone()),
                removal: operation.removal.as_ref().map(|removal| write_removal(&ensemble.names, removal)),
                started_at,
                deadline,
                attempts: 0,
            });
        }
        Step::AbandonCopy => {
            (status.ensemble_id, status.operation, status.origin) = (None, None, None);
            // For 0.6.0: it did not record the stop.
            status.stopped_chart.get_or_insert_default();
        }
        Step::Finish { replicas, config_index } => {
            (status.operation, status.stopped_chart) = (None, None);
            status.replicas = Some(*replicas);
            status.config_index = Some(*config_index);
            let message = match status.origin.as_ref().filter(|origin| origin.backup.is_some()) {
                Some(origin) => &origin.message,
                None => "the ensemble accepts clients",
            };
            // Reason `Serving`: The ensemble has begun to accept clients.
            let initialized = condition(
                condition::INITIALIZED,
                true,
                "Serving",
                message,
                Some(ensemble.generation),
                Time(now),
            );
            condition::set(&mut status.conditions, initialized);
        }
        step => {
            if let Step::PutBack { failed, good } = step {
                status.rejected = Some(RejectedTemplate {
                    template: template.rendered.clone(),
                    revision: failed.0.clone(),
                    good_revision: good.0.clone(),
                    message: diagnosis::of_template(ensemble, observation, failed),
                    progress_deadline_seconds: Some(ensemble.spec.progress_deadline_seconds),
                    since: Time(now),
                });
            }
            if let Some(operation) = &mut status.operation {
                let (target, expect) = describe(ensemble, step);
                let again = operation.step.as_deref() == Some(step.name()) && operation.target == target;
                if let Step::RemovePod { removal, .. } = step {
                    let asked =
                        operation.removal.as_ref().is_some_and(|known| known.pod_uid == removal.pod_uid);
                    operation.removal = Some(write_removal(&ensemble.names, removal));
                    // Each member has its own deadline to stop and come back. Repeated attempts do not extend it.
                    if !asked {
                        operation.deadline = renewal_deadline(ensemble, now);
                    }
                }
                // After a restore in place, the members get time to join, however long earlier attempts have taken.
                let restores = matches!(step, Step::Restore { .. }) && ensemble.is_in(OperationKind::Restore);
                if restores || matches!(step, Step::PutBack { .. } | Step::Discard(_)) && !again {
                    operation.deadline = renewal_deadline(ensemble, now);
                }
                operation.attempts = if again { operation.attempts.saturating_add(1) } else { 1 };
                operation.step = Some(step.name().to_owned());
                operation.target = target;
                operation.expect = expect;
            }
        }
    }
}

/// Records the lasting effects of a step, and the facts that cannot be observed after it.
fn record_lasting_effect(
    status: &mut ZkEnsembleStatus,
    ensemble: &Ensemble,
    observation: &Observation,
    step: &Step,
    now: Timestamp,
) {
    match step {
        Step::Discard(discard) if discard.volume == ClaimRetention::Retain => {
            append(
                &mut status.kept_volumes,
                observation.claims.get(&discard.ordinal).and_then(volume_name).map(str::to_owned),
            );
        }
        Step::RaiseApplyLevel { .. } => finalize(status, ensemble),
        Step::StopChart { .. } => {
            let ensemble_id =
                observation.restoration.chart.as_ref().and_then(|from| from.ensemble_id.clone());
            status.stopped_chart = Some(StoppedChart { ensemble_id });
        }
        Step::Begin(Operation { kind: OperationKind::Recover, seed: Some(seed), .. }) => {
            let recovered = recovered(&ensemble.status, observation, *seed, now);
            append(&mut status.recoveries, recovered);
            begin_new_log(status, ensemble);
        }
        Step::Begin(Operation { kind: OperationKind::Restore, seed: None, .. }) => {
            begin_new_log(status, ensemble);
        }
        _ => {}
    }
}

fn begin_new_log(status: &mut ZkEnsembleStatus, ensemble: &Ensemble) {
    // The log of the new ensemble begins again at 1.
    status.config_index = None;
    // A new ensemble begins at the newest apply level.
    if status.upgrade.is_some() {
        finalize(status, ensemble);
    }
}

fn recovered(
    status: &ZkEnsembleStatus,
    observation: &Observation,
    seed: MemberId,
    now: Timestamp,
) -> Option<Recovered> {
    let survivor = observation.answers.values().find(|answer| answer.member_id == seed.0)?;
    let committed =
        observation.answers.values().map(|answer| answer.commit_index).chain(status.commit_index).max()?;
    Some(Recovered {
        time: Time(now),
        previous_ensemble_id: status.ensemble_id.clone()?,
        survivor: survivor.pod.clone(),
        log: log_end(survivor)?,
        lost_entries: committed.saturating_sub(survivor.last_log_index),
    })
}

pub fn append<T: PartialEq>(history: &mut Vec<T>, entry: Option<T>) {
    history.extend(entry.filter(|entry| !history.contains(entry)));
    history.drain(..history.len().saturating_sub(HISTORY_MAX));
}

fn deadline(ensemble: &Ensemble, from: Timestamp) -> Time {
    after(from, i64::from(ensemble.spec.progress_deadline_seconds))
}

/// Returns the deadline for the replacement of a pod. The old pod has its grace period to end. The new one has the
/// spec's deadline to become ready, and must then stay ready. The plan uses the same deadline for templates, so a
/// template that fails is reported as failed, and not as slow.
fn renewal_deadline(ensemble: &Ensemble, from: Timestamp) -> Time {
    let spec = &ensemble.spec;
    let ready = i64::from(spec.progress_deadline_seconds) + i64::from(spec.update_policy.min_ready_seconds);
    after(from, TERMINATION_GRACE_PERIOD_S + ready)
}

fn after(from: Timestamp, seconds: i64) -> Time {
    Time(Timestamp::from_second(from.as_second().saturating_add(seconds)).unwrap_or(from))
}

fn write_removal(names: &Names, removal: &Removal) -> RemovalStatus {
    RemovalStatus {
        pod: names.pod(removal.ordinal),
        pod_uid: removal.pod_uid.clone(),
        member_id: removal.member_id.to_string(),
        log_index: removal.index,
    }
}

/// Returns the target of a step, and the state that the step expects there.
fn describe(ensemble: &Ensemble, step: &Step) -> (Option<String>, Option<Expectation>) {
    let names = &ensemble.names;
    let disk = |id: &MemberId| Expectation { member_id: Some(id.to_string()), ..Expectation::default() };
    match step {
        Step::Bootstrap { ordinal, member_id, .. }
        | Step::Restore { ordinal, member_id, .. }
        | Step::Recover { ordinal, member_id, .. }
        | Step::SetAside { ordinal, member_id }
        | Step::Join { ordinal, member_id, .. } => (Some(names.pod(*ordinal)), Some(disk(member_id))),
        Step::AddLearner { ordinal, member_id, config_index } => (
            Some(names.pod(*ordinal)),
            Some(Expectation { config_index: Some(*config_index), ..disk(member_id) }),
        ),
        Step::ChangeVoters { config_index, voters, .. } => (
            Some(pluralize(voters.len(), "voter")),
            Some(Expectation { config_index: Some(*config_index), ..Expectation::default() }),
        ),
        Step::TransferLeadership { to, .. } => (Some(to.to_string()), None),
        Step::SetReplicas { to, .. } => (Some(pluralize(*to as usize, "pod")), None),
        Step::SetBudget { min_available } => {
            (Some(min_available.map_or("no budget".to_owned(), |least| format!("{least} available"))), None)
        }
        Step::MarkClaims { claims, .. } => (claims.first().map(|mark| names.claim(mark.ordinal)), None),
        Step::DeleteClaim { ordinal, uid } | Step::Discard(Discard { ordinal, claim_uid: uid, .. }) => (
            Some(names.claim(*ordinal)),
            Some(Expectation { claim_uid: Some(uid.clone()), ..Expectation::default() }),
        ),
        Step::RaiseApplyLevel { to } => (Some(format!("level {to}")), None),
        Step::DeleteStatefulSet { .. } | Step::RecreateStatefulSet { .. } | Step::StopChart { .. } => {
            (Some(names.stateful_set()), None)
        }
        Step::RenewPod { ordinal, uid }
        | Step::ResizePod { ordinal, uid }
        | Step::MarkResized { ordinal, uid, .. } => (
            Some(names.pod(*ordinal)),
            Some(Expectation { pod_uid: Some(uid.clone()), ..Expectation::default() }),
        ),
        Step::RemovePod { removal, .. } => (
            Some(names.pod(removal.ordinal)),
            Some(Expectation { pod_uid: Some(removal.pod_uid.clone()), ..disk(&removal.member_id) }),
        ),
        Step::PutBack { good, .. } => (Some(good.0.clone()), None),
        Step::Begin(_)
        | Step::CheckArchive
        | Step::PrepareMove
        | Step::AbandonCopy
        | Step::SealChart
        | Step::MarkChartClaims { .. }
        | Step::Finish { .. }
        | Step::SetServing
        | Step::StopServing
        | Step::CreateSafetyBackup => (None, None),
    }
}

/// Parses an optional value. `Some(None)` if it is absent, `None` if it is invalid.
fn parse_or_absent<T: std::str::FromStr>(text: Option<&str>) -> Option<Option<T>> {
    match text {
        None => Some(None),
        Some(text) => text.parse().ok().map(Some),
    }
}
