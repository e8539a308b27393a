//! `spec.verify`: a Job loads the tree of the newest successful backup. With `spec.log`, it also replays the log.
//!
//! A schedule has at most one such Job. It is deleted after its result is in the status.

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::PodSpec;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::api::PropagationPolicy;
use kube::{Client, Resource, ResourceExt};
use zke_api::condition::{self, VERIFIED, condition};
use zke_api::{SCHEDULE_LABEL, Verification, ZkBackup, ZkBackupSchedule, ZkBackupScheduleStatus};
use zke_report::{Loaded, Reason};

use crate::error::{Error, Kind};
use crate::job::finding::Finding;
use crate::job::outcome::{JobFailure, job_failure};
use crate::job::outline::{DEADLINE_S, Outline};
use crate::job::{check, destination, memory, objects, replay};
use crate::model::ensemble::Ensemble;
use crate::pod::pod_template::variable;
use crate::schedule::log;

/// Annotation on the Job: the name of the ZkBackup.
const BACKUP_ANNOTATION: &str = "zkensemble.dev/verifies";
/// Annotation on the Job: the time of the previous result. It differs from the status after its own result is recorded.
const PREVIOUS_ANNOTATION: &str = "zkensemble.dev/previous-result";
/// The longest time until a failed verification is repeated.
const AFTER_FAILURE: Duration = Duration::from_secs(3_600);
/// The pause while the Job exists. No watch reports its end.
const WHILE_RUNNING: Duration = Duration::from_secs(5);

/// The state of the verification after one step.
pub enum State {
    /// There is no Job. The next one is due after this time, if that is known.
    Idle(Option<Duration>),
    Running {
        backup: String,
        problem: Option<String>,
    },
    Ended {
        backup: String,
        /// The tree, and the time in ms up to which the log was replayed.
        result: Result<(Loaded, Option<i64>), JobFailure>,
    },
}

impl State {
    /// Creates, observes or deletes the Job. An error is not returned, because it must not stop the backups.
    pub async fn advance(
        client: &Client,
        schedule: &ZkBackupSchedule,
        newest: Option<&ZkBackup>,
        now: Timestamp,
    ) -> Self {
        step(client, schedule, newest, now).await.unwrap_or_else(|error| {
            tracing::warn!(schedule = schedule.name_any(), error = error.chain(), "cannot verify a backup");
            let backup = newest.map(ResourceExt::name_any).unwrap_or_default();
            if error.kind() != Kind::Temporary
                && time_until_due(schedule, &backup, now) == Some(Duration::ZERO)
            {
                Self::Ended { backup, result: Err(job_failure(error.reason(), error.chain())) }
            } else {
                Self::Running { backup, problem: Some(error.chain()) }
            }
        })
    }

    /// Whether the Job may need the archive of this backup.
    pub fn reads(&self, schedule: &ZkBackupSchedule, name: &str) -> bool {
        matches!(self, Self::Running { backup, .. } if backup == name || schedule.spec.log.is_some())
    }

    /// Returns the longest time until the next step.
    pub fn pause(&self) -> Duration {
        match self {
            Self::Idle(due) => due.unwrap_or(Duration::MAX),
            _ => WHILE_RUNNING,
        }
    }

    /// Writes the state to the status. A result stays until there is another one.
    pub fn report(&self, schedule: &ZkBackupSchedule, status: &mut ZkBackupScheduleStatus, now: Timestamp) {
        if schedule.spec.verify.is_none() {
            status.last_verification = None;
            return condition::clear(&mut status.conditions, VERIFIED);
        }
        let said = |holds, reason: &str, message: String| {
            condition(VERIFIED, holds, reason, message, schedule.metadata.generation, Time(now))
        };
        let unknown =
            |message| Condition { status: "Unknown".to_owned(), ..said(false, "NotVerifiedYet", message) };
        let next = match (self, verdict(schedule)) {
            (Self::Ended { backup, result }, _) => {
                let loaded = result.as_ref().ok().map(|(loaded, _)| loaded);
                status.last_verification = Some(Verification {
                    backup: backup.clone(),
                    completion_time: Time(now),
                    seconds: loaded.map(|loaded| loaded.seconds.ceil() as u32),
                    nodes: loaded.map(|loaded| loaded.nodes),
                });
                match result {
                    Ok((Loaded { nodes, seconds }, end)) => {
                        let mut message =
                            format!("{backup}: {nodes} nodes were loaded in {seconds:.2} seconds");
                        message.extend(
                            end.map(|end| format!(", and the log was replayed up to {}", log::time(end).0)),
                        );
                        said(true, "Verified", message)
                    }
                    Err(failure) => said(false, &failure.reason, format!("{backup}: {}", failure.message)),
                }
            }
            (_, Some(known)) => {
                Condition { observed_generation: schedule.metadata.generation, ..known.clone() }
            }
            (Self::Running { backup, problem }, None) => {
                unknown(format!("{backup}: {}", problem.as_deref().unwrap_or("its tree is being loaded")))
            }
            (Self::Idle(_), None) => unknown("no backup has been verified yet".to_owned()),
        };
        condition::set(&mut status.conditions, next);
    }
}

/// Returns the condition Verified, if it has a result.
pub fn verdict(schedule: &ZkBackupSchedule) -> Option<&Condition> {
    verified(schedule).filter(|known| known.status != "Unknown")
}

pub fn last(schedule: &ZkBackupSchedule) -> Option<&Verification> {
    schedule.status.as_ref()?.last_verification.as_ref()
}

fn verified(schedule: &ZkBackupSchedule) -> Option<&Condition> {
    schedule.status.as_ref()?.conditions.iter().find(|known| known.type_ == VERIFIED)
}

async fn step(
    client: &Client,
    schedule: &ZkBackupSchedule,
    newest: Option<&ZkBackup>,
    now: Timestamp,
) -> Result<State, Error> {
    if schedule.spec.verify.is_none() && verified(schedule).is_none() {
        return Ok(State::Idle(None));
    }
    let namespace = schedule.namespace().unwrap_or_default();
    if let Some(job) = objects::job(client, &namespace, &job_name(schedule)).await? {
        let is_unread = job.annotations().get(PREVIOUS_ANNOTATION) == Some(&previous(schedule));
        if is_unread
            && schedule.spec.verify.is_some()
            && let Some(state) = observe(client, schedule, &job, now).await?
        {
            return Ok(state);
        }
        objects::delete(client, &job, PropagationPolicy::Background).await?;
        return Ok(State::Idle(Some(WHILE_RUNNING)));
    }
    let Some((backup, archive)) = newest.and_then(|backup| Some((backup.name_any(), backup.archive()?)))
    else {
        return Ok(State::Idle(None));
    };
    let due = time_until_due(schedule, &backup, now);
    if due != Some(Duration::ZERO) {
        return Ok(State::Idle(due));
    }
    if let Some(missing) = destination::missing(client, &namespace, &archive.destination).await? {
        return Ok(State::Ended { backup, result: Err(missing) });
    }
    let Some(ensemble) = objects::ensemble(client, &namespace, &schedule.spec.ensemble_ref.name).await?
    else {
        return Ok(State::Idle(None));
    };
    let mut pod = check::pod(&ensemble, &archive, &check::image(client, &ensemble).await?);
    pod.containers[0]
        .env
        .get_or_insert_default()
        .extend(schedule.spec.log.map(|_| variable("ZKD_VERIFY_REPLAY", "true")));
    objects::create(client, &build(schedule, &ensemble, &backup, pod)).await?;
    Ok(State::Running { backup, problem: None })
}

/// Returns the time until the backup `newest` is verified. After a failure, another backup or spec is tried at once.
fn time_until_due(schedule: &ZkBackupSchedule, newest: &str, now: Timestamp) -> Option<Duration> {
    let interval = Duration::from(schedule.spec.verify.filter(|_| !schedule.spec.suspend)?.interval);
    let Some((last, verdict)) = last(schedule).zip(verdict(schedule)) else { return Some(Duration::ZERO) };
    let wait = if verdict.status == "True" {
        interval
    } else if last.backup == newest && verdict.observed_generation == schedule.metadata.generation {
        interval.min(AFTER_FAILURE)
    } else {
        Duration::ZERO
    };
    Some(wait.saturating_sub(now.duration_since(last.completion_time.0).unsigned_abs()))
}

/// Returns the state of the Job. `None` if its report was deleted with its pod.
async fn observe(
    client: &Client,
    schedule: &ZkBackupSchedule,
    job: &Job,
    now: Timestamp,
) -> Result<Option<State>, Error> {
    let backup = job.annotations().get(BACKUP_ANNOTATION).cloned().unwrap_or_default();
    let pods = objects::pods(client, job).await?;
    if schedule.spec.log.is_some()
        && let Some(ensemble) =
            objects::ensemble(client, &job.namespace().unwrap_or_default(), &schedule.spec.ensemble_ref.name)
                .await?
        && let Some(larger) = memory::enlarged(&ensemble, job, &pods)
    {
        objects::replace(client, job, &larger).await?;
        return Ok(Some(State::Running { backup, problem: None }));
    }
    let result = match Finding::of(job, &pods).explained(client, job, &pods).await {
        Finding::Passed(None) => return Ok(None),
        Finding::Passed(Some(report)) => {
            let message =
                "its checksums are correct, but this version cannot load its tree: upgrade the ensemble";
            report
                .loaded
                .map(|loaded| (loaded, report.replay.and_then(|replay| replay.time_ms)))
                .ok_or_else(|| JobFailure::of(Reason::ImageTooOld, message))
        }
        Finding::Failed(failure) | Finding::Interrupted(failure) => Err(failure),
        Finding::Pending(problem) => {
            let limit =
                if problem.is_some() { SignedDuration::from_secs(DEADLINE_S) } else { time_max(schedule) };
            if job.creation_timestamp().is_none_or(|created| now.duration_since(created.0) < limit) {
                return Ok(Some(State::Running { backup, problem }));
            }
            let cause = problem.map(|problem| format!(": {problem}")).unwrap_or_default();
            Err(job_failure("DeadlineExceeded", format!("its tree was not loaded within {limit:#}{cause}")))
        }
    };
    Ok(Some(State::Ended { backup, result }))
}

fn build(schedule: &ZkBackupSchedule, ensemble: &Ensemble, backup: &str, pod: PodSpec) -> Job {
    let annotations = [(BACKUP_ANNOTATION, backup.to_owned()), (PREVIOUS_ANNOTATION, previous(schedule))];
    Outline {
        label: Some((SCHEDULE_LABEL, &schedule.name_any())),
        annotations: annotations.map(|(key, value)| (key.to_owned(), value)).into(),
        owner: schedule.controller_owner_ref(&()),
        // At this deadline Kubernetes deletes the pod, which shows the cause of the delay. So it is after our own.
        deadline_s: time_max(schedule).as_secs() + 60,
        ..Outline::new(job_name(schedule), "zkd-verify", &ensemble.names.namespace, &ensemble.names.name)
    }
    .build(Some(ensemble), pod)
}

/// Returns the time limit, which is also that of a restore.
fn time_max(schedule: &ZkBackupSchedule) -> SignedDuration {
    SignedDuration::from_secs(if schedule.spec.log.is_some() { replay::DEADLINE_S } else { DEADLINE_S })
}

fn job_name(schedule: &ZkBackupSchedule) -> String {
    format!("zkbs-verify-{}", schedule.uid().unwrap_or_default())
}

fn previous(schedule: &ZkBackupSchedule) -> String {
    last(schedule).map_or(0, |last| last.completion_time.0.as_second()).to_string()
}
