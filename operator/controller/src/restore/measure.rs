//! Finds out how much memory the tree of an archive needs, if no ZkBackup records that. A small Job reads the archive
//! for this, because beside the members a quota may have no room for a Job of their size.

use kube::Client;
use kube::api::PropagationPolicy::Background;
use serde_json::json;
use zke_api::RestorePhase::Pending;
use zke_api::{StoredArchive, ZkRestore};
use zke_report::Reason;

use crate::job::finding::Finding;
use crate::job::outcome::JobFailure;
use crate::job::{self, check, objects};
use crate::model::ensemble::Ensemble;
use crate::model::restores::object_name;
use crate::restore::jobs;
use crate::restore::verdict::{Stop, Verdict};

/// Returns the memory of the tree in bytes, if it can be known, or the reason why the archive cannot be read.
pub async fn tree_bytes(
    client: &Client,
    restore: &ZkRestore,
    ensemble: &Ensemble,
    archive: &StoredArchive,
) -> Result<Result<Option<u64>, JobFailure>, Stop> {
    if archive.memory_bytes.is_some() {
        return Ok(Ok(archive.memory_bytes));
    }
    let mut pod = job::archive::pod(ensemble, archive, "verify", Vec::new());
    pod.containers[0].image = Some(check::image(client, ensemble).await?);
    let name = object_name(restore, "measure", &json!(pod).to_string());
    let job = match objects::job(client, &ensemble.names.namespace, &name).await? {
        Some(job) => job,
        None => jobs::create(client, restore, ensemble, &name, pod).await?,
    };
    let problem = match Finding::read(client, &job).await? {
        Finding::Passed(Some(report)) => return Ok(Ok(report.memory_bytes)),
        Finding::Failed(failure) if failure.kind() == Reason::OOMKilled => return Ok(Ok(None)),
        Finding::Failed(failure) => return Ok(Err(failure)),
        Finding::Passed(None) | Finding::Interrupted(_) => {
            objects::delete(client, &job, Background).await?;
            None
        }
        Finding::Pending(problem) => problem,
    };
    Err(Verdict::new(Pending, "CheckingArchive", jobs::describe(&job, "measures the tree", problem)).into())
}
