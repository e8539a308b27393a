//! Observes the search for the latest backup. A Job lists the destination and chooses. After the choice is recorded in
//! the status, no Job is asked again.
//!
//! "None" is only ever the explicit report of a successful Job. Every other result is repeated, so that the start
//! continues by itself when the store or its keys are back.

use std::collections::BTreeMap;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::{Client, ResourceExt};
use zke_api::{ChosenBackup, IfNone, Latest};
use zke_plan::Search;
use zke_report::{Artifact, Report};

use crate::ensemble::initial_data::{RETRY_AFTER, has_ended_before, jobs};
use crate::error::Error;
use crate::job::destination::{keys_revision, missing};
use crate::job::finding::Finding;
use crate::job::outcome::JobFailure;
use crate::job::{self, Mount, REPORT_PATH, archive};
use crate::model::ensemble::Ensemble;
use crate::text::digest;

/// The time for which "none" allows an empty start. It is enough to start the members.
const NOTHING_VALID_FOR: SignedDuration = SignedDuration::from_mins(10);

#[derive(Clone, Debug, Default)]
pub struct LatestBackup {
    pub state: Search,
    pub chosen: Option<ChosenBackup>,
    /// Whether the archived log may have writes after the chosen backup.
    pub log_has_more: bool,
    /// Why no backup is chosen.
    pub message: Option<String>,
    /// The Job to create while the state is `Absent`.
    pub next_job: Option<Box<Job>>,
}

impl LatestBackup {
    /// Makes the observation. `jobs` are those of the ensemble's start.
    pub async fn read(
        client: &Client,
        ensemble: &Ensemble,
        latest: &Latest,
        jobs: &BTreeMap<String, Job>,
    ) -> Result<Self, Error> {
        let (status, names) = (&ensemble.status, &ensemble.names);
        let chosen = status.origin.as_ref().and_then(|origin| origin.backup.clone());
        if chosen.is_some() {
            return Ok(Self { state: Search::Found, chosen, ..Self::default() });
        }
        if status.operation.as_ref().is_some_and(|operation| operation.seed_member_id.is_some()) {
            return Ok(Self { state: Search::Nothing, ..Self::default() });
        }
        if let Some(JobFailure { reason, message }) =
            missing(client, &names.namespace, &latest.destination).await?
        {
            return Ok(Self::without_choice(Search::Running, format!("{reason}: {message}")));
        }
        let revision =
            keys_revision(client, &names.namespace, &latest.destination).await?.unwrap_or_default();
        let wanted = build(ensemble, latest, &revision);
        let seen = match jobs.get(&wanted.name_any()) {
            Some(job) => Self::of_job(client, ensemble, latest, job).await?,
            None => None,
        };
        Ok(seen.unwrap_or_else(|| Self { next_job: Some(Box::new(wanted)), ..Self::default() }))
    }

    /// Returns the result of the Job. `None` if the search must be repeated.
    async fn of_job(
        client: &Client,
        ensemble: &Ensemble,
        latest: &Latest,
        job: &Job,
    ) -> Result<Option<Self>, Error> {
        let name = job.name_any();
        let (state, message, valid_for) = match Finding::read(client, job).await? {
            Finding::Interrupted(_) => return Ok(None),
            Finding::Pending(problem) => {
                let problem = problem.map(|problem| format!(": {problem}")).unwrap_or_default();
                (Search::Running, format!("Job {name} searches for the latest backup{problem}"), RETRY_AFTER)
            }
            Finding::Failed(JobFailure { reason, message }) => (
                Search::Failed,
                format!("{name}: {reason}: {message}. The search is repeated every few minutes"),
                RETRY_AFTER,
            ),
            Finding::Passed(report) => match report.as_deref().and_then(reported) {
                None => return Ok(None),
                Some(chosen @ Some(_)) => {
                    let log_has_more = report.and_then(|it| it.latest?.log_until_ms).is_some();
                    return Ok(Some(Self { state: Search::Found, chosen, log_has_more, ..Self::default() }));
                }
                Some(None) => {
                    let message = format!(
                        "NoBackup: {} has no backup of {}: correct spec.bootstrap.restore.latest, or set its ifNone to StartEmpty",
                        latest.destination.url().unwrap_or_else(|| latest.destination.to_string()),
                        latest.backed_up(&ensemble.names.namespace, &ensemble.names.name)
                    );
                    (
                        Search::Nothing,
                        message,
                        if latest.if_none == IfNone::Fail { RETRY_AFTER } else { NOTHING_VALID_FOR },
                    )
                }
            },
        };
        Ok((!has_ended_before(job, valid_for)).then(|| Self::without_choice(state, message)))
    }

    fn without_choice(state: Search, message: String) -> Self {
        Self { state, message: Some(message), ..Self::default() }
    }
}

/// Returns the choice of a successful Job. `None` if its report is incomplete.
fn reported(report: &Report) -> Option<Option<ChosenBackup>> {
    let latest = report.latest?;
    if !latest.found {
        return Some(None);
    }
    let Artifact { path, sha256, zxid, ensemble_id, memory_bytes, .. } = report.artifact.clone()?;
    let time = Time(Timestamp::from_second(latest.created_ms? / 1_000).ok()?);
    Some(Some(ChosenBackup { path, sha256, time, zxid, ensemble_id, memory_bytes }))
}

/// Builds the Job. Its name changes with the spec and with the `revision` of the keys, so a correction is tried at once.
fn build(ensemble: &Ensemble, latest: &Latest, revision: &str) -> Job {
    let names = &ensemble.names;
    let (location, backed_up) =
        (archive::location(&latest.destination), latest.backed_up(&names.namespace, &names.name));
    let command = ["zkd", "latest", &location, "--ensemble", &backed_up, "--report", REPORT_PATH];
    let mut pod = job::pod(
        Some(ensemble),
        ensemble.image(),
        command.map(str::to_owned).into(),
        &ensemble.spec.job_resources,
    );
    archive::attach(&mut pod, &latest.destination, Mount::ReadOnly);
    jobs::job(ensemble, names.find_latest_job(&digest(&(&pod, latest, revision))), pod)
}
