//! Reads the result of a Job and its pods: its state, its output, and the cause of a failure or delay. Pure.

use k8s_openapi::api::batch::v1::{Job, JobCondition};
use k8s_openapi::api::core::v1::{ContainerState, ContainerStateTerminated, Pod};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt;
use zke_api::Artifact;
use zke_plan::backup::JobState;
use zke_report::{Reason, Report, ZooKeeper};

use crate::job::CONTAINER;
use crate::model::zxid::read_zxid;

/// The reason why there is no archive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JobFailure {
    /// A CamelCase word.
    pub reason: String,
    pub message: String,
}

impl JobFailure {
    pub fn of(reason: Reason, message: impl Into<String>) -> Self {
        job_failure(&reason.to_string(), message)
    }

    pub fn kind(&self) -> Reason {
        Reason::parse(&self.reason)
    }
}

/// The progress of an Apache ZooKeeper server. The server with the greatest position has the newest data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    pub epoch: i64,
    pub zxid: u64,
    /// The highest epoch that the server had accepted.
    pub accepted_epoch: i64,
}

/// The state of a Job.
pub fn state(job: &Job) -> JobState {
    if finished(job, "Complete").is_some() {
        JobState::Succeeded
    } else if finished(job, "Failed").is_some() {
        JobState::Failed
    } else {
        JobState::Active
    }
}

/// Whether a Job has failed because all its attempts have failed. Kubernetes counts a deleted pod as a failed attempt.
pub fn is_out_of_attempts(job: &Job) -> bool {
    finished(job, "Failed").is_some_and(|failed| failed.reason.as_deref() == Some("BackoffLimitExceeded"))
}

/// Returns the time at which a Job has ended. Only a successful Job has a `completionTime`.
pub fn end_time(job: &Job) -> Option<Time> {
    let completed = job.status.as_ref()?.completion_time.clone();
    completed.or_else(|| finished(job, "Failed")?.last_transition_time.clone())
}

/// Returns the archive of a successful Job. Its report must describe a file at `path` of the ensemble `ensemble_id`.
pub fn artifact(pods: &[Pod], path: &str, ensemble_id: &str) -> Result<Artifact, JobFailure> {
    let Some(artifact) = report(pods).and_then(|report| report.artifact) else {
        return Err(job_failure(
            "ReportMissing",
            "the Job has succeeded, but the pod that held its report is gone; make another backup",
        ));
    };
    let is_sha256 =
        artifact.sha256.len() == 64 && artifact.sha256.bytes().all(|byte| byte.is_ascii_hexdigit());
    if artifact.ensemble_id != ensemble_id {
        let message = format!(
            "the snapshot is of ensemble {}, not of ensemble {ensemble_id}: the ensemble's id has changed \
             since the Job was created. Make another backup",
            artifact.ensemble_id
        );
        return Err(JobFailure::of(Reason::WrongEnsemble, message));
    }
    if artifact.path != path || !is_sha256 {
        let message = format!(
            "the Job reported an unexpected path or an invalid checksum: {} with sha256 {}",
            artifact.path, artifact.sha256
        );
        return Err(job_failure("ReportUnreadable", message));
    }
    Ok(Artifact {
        path: artifact.path,
        size_bytes: artifact.size_bytes,
        sha256: artifact.sha256,
        format_version: artifact.format_version.into(),
        index: artifact.index,
        term: artifact.term,
        zxid: artifact.zxid,
        ensemble_id: artifact.ensemble_id,
        member_id: artifact.member_id,
        server_version: artifact.server_version,
        znodes: artifact.znodes,
        memory_bytes: artifact.memory_bytes,
    })
}

/// Returns the position of the ZooKeeper server that a Job has read.
pub fn position(report: &Report) -> Option<Position> {
    let ZooKeeper { epoch, zxid, accepted_epoch, .. } = report.zookeeper.clone()?;
    Some(Position { epoch, zxid: read_zxid(&zxid)?, accepted_epoch })
}

/// Returns the report of a successful attempt. The status of its Job follows about two seconds later.
pub fn report(pods: &[Pod]) -> Option<Report> {
    newest_first(pods).into_iter().filter_map(|pod| read(terminated(pod)?)).find(Report::has_succeeded)
}

/// Returns the failure of the last attempt that has ended, unless an attempt has succeeded.
pub fn last_failure(pods: &[Pod]) -> Option<JobFailure> {
    newest_first(pods).into_iter().find_map(reported_failure).filter(|_| report(pods).is_none())
}

/// Returns the failure of the last attempt, if further attempts are useless.
pub fn lasting_failure(pods: &[Pod]) -> Option<JobFailure> {
    last_failure(pods).filter(|failure| failure.kind().is_lasting())
}

/// Returns why a Job has failed: from its own report, or else from the termination state of its last pod.
pub fn failure_of(job: &Job, pods: &[Pod]) -> JobFailure {
    let failed = finished(job, "Failed");
    let reason = failed.and_then(|condition| condition.reason.as_deref()).unwrap_or("JobFailed");
    if reason != "DeadlineExceeded"
        && let Some(failure) = newest_first(pods).into_iter().find_map(reported_failure)
    {
        return failure;
    }
    let message = failed.and_then(|condition| condition.message.as_deref()).unwrap_or("the Job has failed");
    job_failure(reason, message)
}

/// Returns the problem that blocks the Job, if any: a claim that does not exist, an image that cannot be pulled, or a
/// failed attempt. `told` is a problem that only events reported.
pub fn blocking_problem(pods: &[Pod], told: Option<&str>) -> Option<String> {
    let pods = newest_first(pods);
    let Some(newest) = pods.first() else { return told.map(str::to_owned) };
    if let Some(failure) = reported_failure(newest) {
        return Some(format!("will be tried again: {}: {}", failure.reason, failure.message));
    }
    let status = newest.status.as_ref()?;
    let unscheduled = status.conditions.iter().flatten().find(|condition| {
        condition.type_ == "PodScheduled" && condition.status == "False" && condition.message.is_some()
    });
    if let Some(message) = unscheduled.and_then(|condition| condition.message.clone()) {
        return Some(format!("its pod cannot be scheduled: {message}"));
    }
    let waiting = container_state(newest)?.waiting.as_ref()?;
    match waiting.reason.as_deref()? {
        "ContainerCreating" => told.map(str::to_owned),
        reason => Some(format!(
            "its pod cannot start yet: {reason}: {}",
            waiting.message.as_deref().unwrap_or_default()
        )),
    }
}

/// Returns the reason that a failed pod reported.
fn reported_failure(pod: &Pod) -> Option<JobFailure> {
    let status = pod.status.as_ref()?;
    let terminated = terminated(pod);
    if let Some(report) = terminated.and_then(read) {
        return (!report.has_succeeded()).then(|| job_failure(valid_reason(&report.reason), report.message));
    }
    if terminated.is_none() && status.phase.as_deref() != Some("Failed") {
        return None;
    }
    let name = pod.name_any();
    // The reason from the node (Evicted, Shutdown, …) explains more than the signal that ended the process.
    if let Some(reason) = status.reason.as_deref() {
        let message = status.message.as_deref().unwrap_or("no details are known");
        return Some(job_failure(valid_reason(reason), format!("pod {name} was terminated: {message}")));
    }
    let Some(terminated) = terminated else {
        return Some(job_failure("PodDied", format!("pod {name} failed before it started")));
    };
    if let Some(flag) = refused_word(terminated, "unexpected argument") {
        let message = format!("the server's image has no flag {flag}: use a newer version of the ensemble");
        return Some(JobFailure::of(Reason::ImageTooOld, message));
    }
    if let Some(command) = refused_word(terminated, "unrecognized subcommand") {
        let message =
            format!("the server's image has no command zkd {command}: use a newer version of the ensemble");
        return Some(JobFailure::of(Reason::ImageTooOld, message));
    }
    let code = terminated.exit_code;
    let reason = match terminated.reason.as_deref() {
        None | Some("Error" | "Completed") => "PodDied",
        Some(reason) => valid_reason(reason),
    };
    let mut message = format!("pod {name} ended without a report, with exit code {code}");
    if let Some(signal) = terminated.signal.or_else(|| (code > 128).then(|| code - 128)) {
        message += &format!(" (signal {signal})");
    }
    if let Some(last) = terminated.message.as_deref().and_then(|text| text.trim().lines().last()) {
        message += &format!(": {last}");
    }
    Some(job_failure(reason, message))
}

/// Returns the flag or command that the parser of the command line has refused.
fn refused_word<'a>(terminated: &'a ContainerStateTerminated, error: &str) -> Option<&'a str> {
    terminated.message.as_deref()?.split_once(&format!("error: {error} '"))?.1.split('\'').next()
}

fn read(terminated: &ContainerStateTerminated) -> Option<Report> {
    Report::parse(terminated.message.as_deref()?)
}

fn terminated(pod: &Pod) -> Option<&ContainerStateTerminated> {
    container_state(pod)?.terminated.as_ref()
}

fn container_state(pod: &Pod) -> Option<&ContainerState> {
    let mut containers = pod.status.as_ref()?.container_statuses.iter().flatten();
    containers.find(|container| container.name == CONTAINER)?.state.as_ref()
}

fn newest_first(pods: &[Pod]) -> Vec<&Pod> {
    let mut pods: Vec<_> = pods.iter().collect();
    pods.sort_by_cached_key(|pod| {
        std::cmp::Reverse((pod.metadata.creation_timestamp.as_ref().map(|time| time.0), pod.name_any()))
    });
    pods
}

fn finished<'a>(job: &'a Job, type_: &str) -> Option<&'a JobCondition> {
    let mut conditions = job.status.as_ref()?.conditions.iter().flatten();
    conditions.find(|condition| condition.type_ == type_ && condition.status == "True")
}

pub fn job_failure(reason: &str, message: impl Into<String>) -> JobFailure {
    JobFailure { reason: reason.to_owned(), message: message.into() }
}

/// Returns the reason if the API server accepts it in a condition, and a general one otherwise.
pub fn valid_reason(reason: &str) -> &str {
    let begins = reason.bytes().next().is_some_and(|byte| byte.is_ascii_alphabetic());
    let is_word = begins && reason.len() <= 128 && reason.bytes().all(|byte| byte.is_ascii_alphanumeric());
    if is_word { reason } else { "BackupFailed" }
}
