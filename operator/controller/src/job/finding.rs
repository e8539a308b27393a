//! The one way to observe a Job. Each caller decides only what follows from a lost report or a failure.

use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::Pod;
use kube::Client;
use zke_plan::backup::JobState;
use zke_report::Report;

use crate::error::Error;
use crate::job::outcome::{self, JobFailure};
use crate::job::{objects, obstacle};

/// The state of a Job.
pub enum Finding {
    /// The Job has not ended. The text says what hinders it.
    Pending(Option<String>),
    /// The report is `None` if it was deleted with its pod.
    Passed(Option<Box<Report>>),
    /// A failure that each further attempt would repeat counts before the Job has ended.
    Failed(JobFailure),
    /// The pods of all attempts were deleted, so no report shows that the data is the cause.
    Interrupted(JobFailure),
}

impl Finding {
    /// Observes a Job, until Kubernetes reports its end.
    pub async fn read(client: &Client, job: &Job) -> Result<Self, Error> {
        let pods = objects::pods(client, job).await?;
        Ok(Self::of(job, &pods).explained(client, job, &pods).await)
    }

    /// Returns the state without the cause of a delay. Pure.
    pub fn of(job: &Job, pods: &[Pod]) -> Self {
        let is_interrupted = outcome::is_out_of_attempts(job)
            && pods.iter().all(|pod| pod.metadata.deletion_timestamp.is_some());
        match (outcome::state(job), outcome::lasting_failure(pods)) {
            (JobState::Succeeded, _) => Self::Passed(outcome::report(pods).map(Box::new)),
            (JobState::Failed, _) if is_interrupted => Self::Interrupted(outcome::failure_of(job, pods)),
            (JobState::Failed, _) => Self::Failed(outcome::failure_of(job, pods)),
            (_, Some(failure)) => Self::Failed(failure),
            (_, None) => Self::Pending(None),
        }
    }

    /// Like [`Self::of`], but a report of success counts before Kubernetes has ended the Job. Pure.
    pub fn at_once(job: &Job, pods: &[Pod]) -> Self {
        outcome::report(pods)
            .map_or_else(|| Self::of(job, pods), |report| Self::Passed(Some(Box::new(report))))
    }

    /// Adds the cause of a delay.
    pub async fn explained(self, client: &Client, job: &Job, pods: &[Pod]) -> Self {
        match self {
            Self::Pending(_) => Self::Pending(obstacle::explain(client, job, pods).await),
            ended => ended,
        }
    }
}
