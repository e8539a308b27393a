//! The check of an archive: a Job loads its tree, with the image of a member, and changes nothing.
//! New ensembles, restores in place and schedules use the same check.

use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::{Pod, PodSpec};
use kube::Client;
use zke_api::StoredArchive;
use zke_plan::backup::JobState;

use crate::error::Error;
use crate::job::outcome::{self, JobFailure, Verified};
use crate::job::{archive, memory, objects, obstacle};
use crate::model::ensemble::Ensemble;
use crate::pod::pod_template::variable;

/// The state of a check.
pub enum Finding {
    /// The Job has not ended. The text says what hinders it.
    Pending(Option<String>),
    /// The report is `None` if it was deleted with its pod. Servers of 0.1 check only the checksums.
    Passed(Option<Box<Verified>>),
    Failed(JobFailure),
    /// The pods of all attempts were deleted, so no report shows that the data is the cause.
    Interrupted(JobFailure),
}

/// Returns the image with which the members would load an archive now. While an update waits or has failed, this is not
/// the image of the spec. The pods of a new ensemble do not count, because they are replaced at once.
pub async fn image(client: &Client, ensemble: &Ensemble) -> Result<String, Error> {
    let wanted = ensemble.image();
    if !ensemble.is_initialized() {
        return Ok(wanted);
    }
    let pods = objects::running_members(client, ensemble).await?;
    let mut images = pods.into_iter().filter_map(|pod| objects::server(&pod.spec?)?.image.clone());
    Ok(images.find(|image| *image != wanted).unwrap_or(wanted))
}

/// Builds the pod, with the result of [`image()`].
pub fn pod(ensemble: &Ensemble, archive: &StoredArchive, image: &str) -> PodSpec {
    let mut pod = archive::pod(ensemble, archive, "verify", Vec::new());
    let container = &mut pod.containers[0];
    container.image = Some(image.to_owned());
    container.resources = Some(memory::resources(ensemble, archive.memory_bytes));
    let variables = container.env.get_or_insert_default();
    variables.push(variable("ZKD_VERIFY_LOAD", "true"));
    variables.extend(
        memory::member_limit(ensemble).map(|bytes| variable("ZKD_VERIFY_MEMORY_LIMIT", &bytes.to_string())),
    );
    pod
}

/// Observes a check. A failure that each further attempt would repeat counts before the Job has ended.
pub async fn read(client: &Client, job: &Job) -> Result<Finding, Error> {
    Ok(finding(client, job, &objects::pods(client, job).await?).await)
}

/// Like [`read`], with the pods of the Job.
pub async fn finding(client: &Client, job: &Job, pods: &[Pod]) -> Finding {
    let is_interrupted =
        outcome::is_out_of_attempts(job) && pods.iter().all(|pod| pod.metadata.deletion_timestamp.is_some());
    match (outcome::state(job), outcome::lasting_failure(pods)) {
        (JobState::Succeeded, _) => Finding::Passed(outcome::verified(pods).map(Box::new)),
        (JobState::Failed, _) if is_interrupted => Finding::Interrupted(outcome::failure_of(job, pods)),
        (JobState::Failed, _) => Finding::Failed(outcome::failure_of(job, pods)),
        (_, Some(failure)) => Finding::Failed(failure),
        (_, None) => Finding::Pending(obstacle::explain(client, job, pods).await),
    }
}
