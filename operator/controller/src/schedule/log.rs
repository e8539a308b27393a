//! `spec.log`: runs the archiver, and observes it.
//!
//! The archiver tells the members how far it has come, so the operator needs no access to the bucket. The periods come
//! from the survey of the destination.

mod archiver;
mod report;

use std::time::Duration;

use futures::future::join_all;
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{Client, ResourceExt};
use zke_admin::v1::LogArchive;
use zke_api::condition::{self, LOG_ARCHIVED};
use zke_api::{Chain, LogStatus, ZkBackupSchedule, ZkEnsembleStatus};
use zke_report::Reason;

use crate::admin::Member;
use crate::certificates::secrets;
use crate::error::Error;
use crate::job::destination::keys_revision;
use crate::job::outcome::{JobFailure, job_failure, valid_reason};
use crate::job::{objects, schedules};
use crate::model::ensemble::Ensemble;
use crate::model::rebuild::{HIBERNATES, SUSPENDED};
use crate::text::shortened;

pub use report::{archived_until, pause};

/// The time for which a pod with a cloud identity is denied access before it is replaced. EKS gives a pod its identity only at
/// its creation, so a role that was associated later needs a new pod.
const DENIED_MAX: SignedDuration = SignedDuration::from_mins(5);
/// The age at which a report no longer shows that the archiver runs. It reports every two seconds.
const REPORT_AGE_MAX_MS: u64 = 60_000;
/// The pause between two observations. The archiver stores a chunk this often.
const WHILE_ARCHIVING: Duration = Duration::from_secs(30);
/// The smallest progress that is recorded. Each change of the status causes another reconciliation.
const PROGRESS_MIN: SignedDuration = SignedDuration::from_secs(15);
/// The longest time for which a backup outside the timetable waits for the chain. One from before the chain is no start
/// for a replay.
const CHAIN_WAIT_MAX: SignedDuration = SignedDuration::from_secs(90);

/// The state of the archiver after one step.
#[derive(Default)]
pub enum State {
    #[default]
    Unwanted,
    /// No archiver can run until a user changes the schedule or the ensemble.
    Refused(JobFailure),
    /// No archiver runs, or its state is unknown.
    Stopped(JobFailure),
    /// The ensemble hibernates, and its members have ended. The archive does not change any more.
    Hibernated,
    /// The archiver has stored nothing for the present ensemble id. This may name an obstacle.
    Starting(Option<JobFailure>),
    Running {
        chain: Chain,
        /// The last moment that a replay can reach. Without writes, it is older than `chain.until`.
        sealed: Time,
        /// The description of the gap before this chain.
        gap: Option<String>,
        problem: Option<JobFailure>,
    },
}

impl State {
    /// Creates, changes or deletes the archiver. An error is not returned, because it must not stop the backups.
    pub async fn advance(client: &Client, schedule: &ZkBackupSchedule, now: Timestamp) -> Self {
        Box::pin(step(client, schedule, now)).await.unwrap_or_else(|error| {
            tracing::warn!(
                schedule = schedule.name_any(),
                error = error.chain(),
                "cannot manage the log's archiver"
            );
            Self::Stopped(job_failure(error.reason(), error.chain()))
        })
    }

    /// Returns the chain that is being extended.
    pub fn chain(&self) -> Option<&Chain> {
        if let Self::Running { chain, .. } = self { Some(chain) } else { None }
    }

    pub fn chain_without_period(&self, schedule: &ZkBackupSchedule) -> Option<&Chain> {
        let mut periods = recorded(schedule).into_iter().flat_map(|log| &log.periods);
        self.chain().filter(|chain| periods.all(|period| period.chain != chain.id))
    }

    pub fn refusal(&self) -> Option<JobFailure> {
        if let Self::Refused(refusal) = self { Some(refusal.clone()) } else { None }
    }

    /// Whether a backup outside the timetable should wait, because a chain is about to begin.
    pub fn is_awaited(&self, schedule: &ZkBackupSchedule, now: Timestamp) -> bool {
        let waiting = verdict(schedule).filter(|known| known.status == "Unknown");
        matches!(self, Self::Starting(None))
            && waiting.is_none_or(|known| now.duration_since(known.last_transition_time.0) < CHAIN_WAIT_MAX)
    }
}

async fn step(client: &Client, schedule: &ZkBackupSchedule, now: Timestamp) -> Result<State, Error> {
    let (namespace, spec) = (schedule.namespace().unwrap_or_default(), &schedule.spec);
    let stop = async |state| archiver::remove(client, schedule).await.map(|()| state);
    let stopped = |reason, message: &str| State::Stopped(job_failure(reason, message));
    match (spec.log, verdict(schedule)) {
        (None, None) => return Ok(State::Unwanted),
        (None, Some(_)) => return stop(State::Unwanted).await,
        _ if spec.suspend => {
            return stop(stopped(SUSPENDED, "spec.suspend is set: the log is not archived")).await;
        }
        _ => {}
    }
    let name = &spec.ensemble_ref.name;
    // Stopping members wait until their last writes are archived.
    let stop_last =
        async |ending, ended| match !objects::running_members(client, &namespace, name).await?.is_empty() {
            true => Ok(ending),
            false => stop(ended).await,
        };
    let Some(ensemble) = objects::ensemble(client, &namespace, name).await? else {
        let missing = || stopped("EnsembleMissing", &format!("there is no ZkEnsemble {name}"));
        return stop_last(missing(), missing()).await;
    };
    if let Some(refusal) = refusal(client, schedule, &ensemble).await? {
        return stop(State::Refused(refusal)).await;
    }
    if ensemble.spec.hibernate && !condition::is_true(&ensemble.status.conditions, condition::AVAILABLE) {
        let ending = stopped(
            HIBERNATES,
            "the ensemble hibernates: the archiver (the pod that archives the transaction log) stores the \
             last writes, and then stops",
        );
        return stop_last(ending, State::Hibernated).await;
    }
    // The condition is written before the archiver is created, because it is the reminder to delete it.
    if !ensemble.is_initialized() || verdict(schedule).is_none() {
        return Ok(State::Starting(None));
    }
    let revision = match keys_revision(client, &namespace, &spec.template.destination).await? {
        Ok(revision) => revision,
        Err(missing) => return Ok(State::Stopped(missing)),
    };
    // The leader's image works. And once there is a leader, the members have got their share of a quota.
    let Some(image) = objects::image_of_leader(client, &ensemble).await? else {
        return Ok(stopped("EnsembleNotAvailable", "waiting until the ensemble has a leader"));
    };
    let deployment = archiver::apply(client, schedule, &ensemble, image, revision).await?;
    let has_identity = spec.template.destination.access().is_some_and(|it| it.service_account_name.is_some());
    let is_denied = |known: &Condition| {
        Reason::parse(&known.reason) == Reason::AccessDenied
            && known.last_transition_time.0 < now - DENIED_MAX
    };
    if has_identity && verdict(schedule).is_some_and(is_denied) {
        archiver::replace_pods(client, &deployment, now - DENIED_MAX).await?;
    }
    let obstacle = archiver::obstacle(client, &deployment).await?;
    Ok(match newest_report(client, &ensemble, spec.template.destination.url()).await? {
        Some(report) => of_report(schedule, report, obstacle, now),
        None => State::Starting(obstacle),
    })
}

async fn refusal(
    client: &Client,
    schedule: &ZkBackupSchedule,
    ensemble: &Ensemble,
) -> Result<Option<JobFailure>, Error> {
    let names = &ensemble.names;
    let first =
        schedules::with_log(client, &names.namespace, &names.name).await?.map(|first| first.name_any());
    Ok(first.filter(|first| *first != schedule.name_any()).map(|first| {
        let message = format!(
            "ZkBackupSchedule {first} already archives the log of {}, so this one only makes backups: remove spec.log from one of them",
            names.name
        );
        job_failure("LogArchivedElsewhere", message)
    }))
}

/// Asks all members, because the archiver and the operator may reach different ones.
async fn newest_report(
    client: &Client,
    ensemble: &Ensemble,
    url: Option<String>,
) -> Result<Option<LogArchive>, Error> {
    let identity = secrets::identity(client, ensemble).await?;
    let pods = objects::running_members(client, &ensemble.names.namespace, &ensemble.names.name).await?;
    let reports = pods.iter().map(|pod| async {
        let address = pod.status.as_ref()?.pod_ip.as_ref()?;
        Member::ask(&ensemble.names, &pod.name_any(), address, &identity).await.ok()?.1.log_archive
    });
    let is_current = |report: &LogArchive| {
        report.silent_ms < REPORT_AGE_MAX_MS
            && url.as_deref() == Some(report.destination.trim_end_matches('/'))
            && (report.chain.is_empty() || Some(&report.ensemble_id) == ensemble.status.ensemble_id.as_ref())
    };
    Ok(join_all(reports).await.into_iter().flatten().filter(is_current).min_by_key(|report| report.silent_ms))
}

fn of_report(
    schedule: &ZkBackupSchedule,
    report: LogArchive,
    obstacle: Option<JobFailure>,
    now: Timestamp,
) -> State {
    let reported = || job_failure(valid_reason(&report.problem_reason), shortened(&report.problem));
    let problem = obstacle.or_else(|| (!report.problem.is_empty()).then(reported));
    if report.chain.is_empty() {
        return State::Starting(problem);
    }
    let gap = (report.gap_from_ms > 0).then(|| {
        let (from, cause) = (time(report.gap_from_ms).0, shortened(&report.gap_reason));
        let colon = if cause.is_empty() { "" } else { ": " };
        format!(
            "the moments from {from} until the next backup cannot be restored, because the archived log has \
             a gap{colon}{cause}"
        )
    });
    let until = time(report.complete_ms);
    let chain =
        match recorded(schedule).and_then(|log| log.chain.clone()).filter(|known| known.id == report.chain) {
            Some(known) if until.0.duration_since(known.until.0) < PROGRESS_MIN => known,
            Some(known) => Chain { until, ..known },
            None => Chain {
                id: report.chain,
                ensemble_id: report.ensemble_id,
                since: time(now.as_millisecond()),
                until,
            },
        };
    State::Running { chain, sealed: time(report.stored_ms), gap, problem }
}

/// Rounds milliseconds down to the whole seconds of a status.
pub fn time(ms: i64) -> Time {
    Time(Timestamp::from_second(ms / 1_000).unwrap_or_default())
}

fn recorded(schedule: &ZkBackupSchedule) -> Option<&LogStatus> {
    schedule.status.as_ref()?.log.as_ref()
}

/// Returns the condition LogArchived.
pub fn verdict(schedule: &ZkBackupSchedule) -> Option<&Condition> {
    schedule.status.as_ref()?.conditions.iter().find(|known| known.type_ == LOG_ARCHIVED)
}

/// Whether the ensemble has a leader, and no archive is known to be up to date for its id.
pub fn may_begin(schedule: &ZkBackupSchedule, ensemble: &ZkEnsembleStatus) -> bool {
    let archived = recorded(schedule).and_then(|log| Some(&log.chain.as_ref()?.ensemble_id));
    ensemble.leader.is_some()
        && verdict(schedule)
            .is_some_and(|known| known.status != "True" || archived != ensemble.ensemble_id.as_ref())
}
