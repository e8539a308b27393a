//! A Job lists the destination of a schedule, to find the backups that the schedule does not manage, the periods
//! that can be restored, and what a rebuild would get.
//!
//! A schedule has at most one such Job. It changes nothing, and is deleted after its result is in the status.

mod rebuild;
mod report;

use std::collections::BTreeMap;
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::api::PropagationPolicy;
use kube::{Client, Resource, ResourceExt};
use zke_api::{Destination, FoundBackups, Period, SCHEDULE_LABEL, Survey, ZkBackupSchedule, condition};
use zke_report::Reason;

use crate::error::{Error, Kind};
use crate::job::finding::Finding;
use crate::job::outcome::{JobFailure, job_failure};
use crate::job::outline::Outline;
use crate::job::{self, Mount, REPORT_PATH, archive, check, objects};
use crate::model::ensemble::Ensemble;
use crate::schedule::log;
use crate::schedule::observe::Observation;
use crate::text::digest;

/// Annotation on the Job: the [`Survey::revision`] for which it runs.
const REVISION_ANNOTATION: &str = "zkensemble.dev/revision";
/// The time limit. It is short, because a verification waits for this Job, and a backup may need its share of a quota.
const TIME_MAX: SignedDuration = SignedDuration::from_mins(5);
/// The longest time between two listings, and that after a failure.
const INTERVAL: SignedDuration = SignedDuration::from_hours(24);
const AFTER_FAILURE: SignedDuration = SignedDuration::from_hours(1);
/// With `spec.log`, a new period is unknown until a listing succeeds.
const AFTER_FAILURE_WITH_LOG: SignedDuration = SignedDuration::from_mins(6);
/// The shortest time between two listings while a period is expected.
const UNTIL_LISTED: SignedDuration = SignedDuration::from_secs(20);
/// The pause while the Job exists. No watch reports its end.
const WHILE_RUNNING: Duration = Duration::from_secs(2);
/// The number of backups in one argument. Linux limits each argument to 128 KiB.
const MANAGED_PER_ARGUMENT: usize = 10_000;

/// The state of the survey after one step.
pub enum State {
    Idle,
    Running,
    Ended(Box<Survey>, Result<Vec<Period>, JobFailure>),
}

impl State {
    /// Creates, observes or deletes the Job. An error is not returned, because it must not stop the backups. `expired`
    /// are the backups that the schedule is about to delete.
    pub async fn advance(
        client: &Client,
        schedule: &ZkBackupSchedule,
        observation: &Observation,
        expired: &[String],
        now: Timestamp,
    ) -> Self {
        let is_due = is_due(schedule, observation, expired, now);
        step(client, schedule, observation, is_due, now).await.unwrap_or_else(|error| {
            tracing::warn!(
                schedule = schedule.name_any(),
                error = error.chain(),
                "cannot list the destination"
            );
            if !is_due || error.kind() == Kind::Temporary {
                return Self::Idle;
            }
            let survey = Survey {
                time: Time(now),
                revision: revision(schedule, observation),
                found: None,
                rebuild: None,
            };
            Self::Ended(Box::new(survey), Err(job_failure(error.reason(), error.chain())))
        })
    }

    pub fn is_running(&self) -> bool {
        matches!(self, Self::Running)
    }

    /// Returns the longest time until the next step.
    pub fn pause(&self) -> Duration {
        if matches!(self, Self::Running | Self::Ended(..)) { WHILE_RUNNING } else { Duration::MAX }
    }
}

async fn step(
    client: &Client,
    schedule: &ZkBackupSchedule,
    observation: &Observation,
    is_due: bool,
    now: Timestamp,
) -> Result<State, Error> {
    let (namespace, revision) = (schedule.namespace().unwrap_or_default(), revision(schedule, observation));
    if let Some(job) = objects::job(client, &namespace, &job_name(schedule)).await? {
        let survey = Survey {
            time: job.creation_timestamp().unwrap_or(Time(now)),
            revision,
            found: None,
            rebuild: None,
        };
        let is_read = last(schedule).is_some_and(|last| last.time == survey.time);
        if !is_read && job.annotations().get(REVISION_ANNOTATION) == Some(&survey.revision) {
            return observe(client, &job, survey, observation, now).await;
        }
        objects::delete(client, &job, PropagationPolicy::Background).await?;
        return Ok(if is_due { State::Running } else { State::Idle });
    }
    if !is_due {
        return Ok(State::Idle);
    }
    let Some(ensemble) = objects::ensemble(client, &namespace, &schedule.spec.ensemble_ref.name).await?
    else {
        return Ok(State::Idle);
    };
    let image = check::image(client, &ensemble).await?;
    objects::create(client, &build(schedule, observation, &ensemble, image, now)).await?;
    Ok(State::Running)
}

/// Whether a Job should start. It waits for the other Jobs of the schedule, because a quota may have room for only one.
fn is_due(
    schedule: &ZkBackupSchedule,
    observation: &Observation,
    expired: &[String],
    now: Timestamp,
) -> bool {
    let has_begun = condition::is_true(&observation.ensemble.conditions, condition::INITIALIZED);
    let is_stopped = schedule.spec.suspend
        || observation.hibernates && !has_ended(observation)
        || observation.missing.is_some();
    if !has_begun || observation.log.is_awaited(schedule, now) || is_stopped || observation.active().is_some()
    {
        return false;
    }
    let Some(last) = last(schedule).filter(|last| last.revision == revision(schedule, observation)) else {
        return true;
    };
    // A repair at the destination, such as the removal of a damaged file, is noticed only by another listing.
    let refusal = last.rebuild.as_ref().and_then(|check| check.backup.reason.as_deref());
    let has_failed = last.found.is_none() || refusal.map(Reason::parse) == Some(Reason::LatestUnclear);
    if observation.hibernates && !has_failed {
        return false;
    }
    let archived = log::verdict(schedule).filter(|known| known.status == "True");
    if last.found.is_none() && archived.is_some_and(|known| known.last_transition_time.0 > last.time.0) {
        return true;
    }
    // A backup that a person has made can be the latest too.
    let any_success = observation.ensemble.backup.as_ref().map(|backup| &backup.last_success_time);
    let success = observation.newest_success().and_then(|backup| backup.status.as_ref()?.start_time.as_ref());
    let removes = !expired.is_empty()
        || observation.others.iter().any(|backup| backup.metadata.deletion_timestamp.is_some());
    let after_failure = if schedule.spec.log.is_some() { AFTER_FAILURE_WITH_LOG } else { AFTER_FAILURE };
    let interval = if has_failed { after_failure } else { INTERVAL };
    // A period is listed only after the log has reached its backup, which is usually at the next chunk.
    let unlisted = observation.log.chain_without_period(schedule);
    let base = success.filter(|start| unlisted.is_some_and(|chain| start.0 >= chain.since.0));
    let interval = base
        .max(backup_without_chain(last, observation))
        .map_or(interval, |start| (now.duration_since(start.0) / 2).clamp(UNTIL_LISTED, interval));
    now.duration_since(last.time.0).abs() >= interval
        || !removes && success.max(any_success).is_some_and(|time| time.0 > last.time.0)
}

/// Returns the time of the latest backup, if the listing has found no chain for it, but the archiver has passed it. The
/// reports of the archiver advance the recovery point only for a listed chain.
fn backup_without_chain<'a>(last: &'a Survey, observation: &Observation) -> Option<&'a Time> {
    let (finding, chain) = (&last.rebuild.as_ref()?.log, observation.log.chain()?);
    finding.time.as_ref().filter(|time| finding.chain.is_none() && chain.until > **time)
}

/// Whether the archive of a hibernating ensemble has its final end.
fn has_ended(observation: &Observation) -> bool {
    matches!(observation.log, log::State::Hibernated)
}

async fn observe(
    client: &Client,
    job: &Job,
    mut survey: Survey,
    observation: &Observation,
    now: Timestamp,
) -> Result<State, Error> {
    let pods = objects::pods(client, job).await?;
    let failure = match Finding::at_once(job, &pods).explained(client, job, &pods).await {
        Finding::Passed(report) => match report.and_then(|report| report.survey) {
            Some(mut listed) => {
                survey.rebuild = rebuild::reported(observation, listed.rebuild.take());
                let periods = listed.periods.iter().map(period).collect();
                return Ok(State::Ended(
                    Box::new(Survey { found: Some(found(*listed)), ..survey }),
                    Ok(periods),
                ));
            }
            None => job_failure("ReportMissing", "the report of the Job was deleted with its pod"),
        },
        Finding::Failed(failure) | Finding::Interrupted(failure) => failure,
        Finding::Pending(_) if now.duration_since(survey.time.0) < TIME_MAX => return Ok(State::Running),
        Finding::Pending(problem) => {
            let cause = problem.map(|problem| format!(": {problem}"));
            job_failure(
                "DeadlineExceeded",
                format!("the Job did not end within five minutes{}", cause.unwrap_or_default()),
            )
        }
    };
    survey.rebuild = rebuild::failed(observation, &failure);
    Ok(State::Ended(Box::new(survey), Err(failure)))
}

fn found(listed: zke_report::Survey) -> FoundBackups {
    FoundBackups {
        unmanaged: listed.unmanaged,
        unmanaged_bytes: listed.unmanaged_bytes,
        newest_unmanaged: listed.newest_unmanaged,
        of_other_ensembles: listed.of_other_ensembles,
        unreadable: listed.unreadable,
        earlier: listed.earlier,
        newest_earlier: listed.newest_earlier,
    }
}

/// Converts a period of the report. Its start is rounded up, so that the time in the status can be restored.
fn period(listed: &zke_report::Period) -> Period {
    let from = log::time(listed.from_ms.saturating_add(999));
    Period {
        until: log::time(listed.until_ms).max(from.clone()),
        from,
        ensemble_id: listed.ensemble_id.clone(),
        chain: listed.chain.clone(),
    }
}

fn build(
    schedule: &ZkBackupSchedule,
    observation: &Observation,
    ensemble: &Ensemble,
    image: String,
    now: Timestamp,
) -> Job {
    let names = &ensemble.names;
    // Manifests are not encrypted.
    let destination = Destination { encryption: None, ..schedule.spec.template.destination.clone() };
    let mut command = ["zkd", "survey", &archive::location(&destination), "--report", REPORT_PATH]
        .map(str::to_owned)
        .to_vec();
    command.push(format!("--of={}/{}", names.namespace, names.name));
    command.push(format!("--until-ms={}", now.as_millisecond()));
    command.extend(
        ensemble.status.origin.iter().map(|origin| format!("--began-ms={}", origin.time.0.as_millisecond())),
    );
    let deleted = observation.others.iter().filter(|backup| backup.metadata.deletion_timestamp.is_some());
    // The name of an archive ends with the beginning of its ZkBackup's uid.
    let uids = observation.backups.iter().chain(deleted).filter_map(ResourceExt::uid);
    let managed: Vec<_> = uids.map(|uid| format!("{uid:.8}")).collect();
    command.extend(managed.chunks(MANAGED_PER_ARGUMENT).map(|some| format!("--managed={}", some.join(","))));
    let mut pod = job::pod(Some(ensemble), image, command, &ensemble.spec.job_resources);
    archive::attach(&mut pod, &destination, Mount::ReadOnly);
    rebuild::ask(&mut pod, observation);
    Outline {
        label: Some((SCHEDULE_LABEL, &schedule.name_any())),
        annotations: [(REVISION_ANNOTATION.to_owned(), revision(schedule, observation))].into(),
        owner: schedule.controller_owner_ref(&()),
        // At this deadline Kubernetes deletes the pod, which shows the cause of the delay. So it is after our own.
        deadline_s: TIME_MAX.as_secs() + 60,
        // The labels are those of a backup, so that a NetworkPolicy which lets backups reach the store applies.
        ..Outline::new(job_name(schedule), "zkd-backup", &names.namespace, &names.name)
    }
    .build(Some(ensemble), pod)
}

fn job_name(schedule: &ZkBackupSchedule) -> String {
    format!("zkbs-list-{}", schedule.uid().unwrap_or_default())
}

fn revision(schedule: &ZkBackupSchedule, observation: &Observation) -> String {
    let tried = observation.rebuild.as_ref().map(|(_, revision)| revision);
    let listed = (
        &schedule.spec.template.destination,
        &observation.ensemble.ensemble_id,
        tried,
        has_ended(observation),
    );
    if schedule.spec.log.is_none() {
        return digest(&listed);
    }
    // The periods begin later after the oldest backup of an ensemble id was removed.
    let mut oldest = BTreeMap::new();
    for backup in observation.backups.iter().chain(&observation.others) {
        if let Some(artifact) = backup.status.as_ref().and_then(|status| status.artifact.as_ref()) {
            let index = oldest.entry(&artifact.ensemble_id).or_insert((artifact.index, &artifact.path));
            *index = (artifact.index, &artifact.path).min(*index);
        }
    }
    digest(&(listed, oldest))
}

fn last(schedule: &ZkBackupSchedule) -> Option<&Survey> {
    schedule.status.as_ref()?.destination.as_ref()
}
