//! Moves a backup to another member after its member has failed. Pure.
//!
//! The command of a Job cannot change, so the Job is replaced. The failed members are noted on the ZkBackup before that,
//! and each of them costs one of the attempts.

use kube::ResourceExt;
use serde_json::{Value, json};
use zke_plan::backup::JobState;

use crate::backup::job::MEMBER_ANNOTATION;
use crate::backup::observe::Observation;
use crate::backup::request::{FAILED_MEMBERS_ANNOTATION, Request};
use crate::job::outcome::{self, JobFailure};

/// Returns the merge patch that notes the member of the Job, and its failure, if another member can take over.
pub fn note(request: &Request, observation: &Observation) -> Option<(Value, JobFailure)> {
    let job = observation.own_job(request).filter(|job| outcome::state(job) == JobState::Active)?;
    let failure = outcome::last_failure(&observation.pods).filter(|it| it.kind().may_be_of_member())?;
    let mut failed = request.failed_members.clone();
    failed.push(job.annotations().get(MEMBER_ANNOTATION)?.clone());
    let sources = observation.sources(request);
    let has_other =
        sources.iter().any(|source| source.in_sync && !failed.iter().any(|pod| pod == source.pod));
    let patch = json!({"metadata": {"uid": request.uid, "annotations": {FAILED_MEMBERS_ANNOTATION: failed.join(",")}}});
    (has_other && request.retries_left() > 0 && !request.has_given_up(job)).then_some((patch, failure))
}
