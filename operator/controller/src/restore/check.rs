//! Checks, before any member stops, that the members can load the archive and that it fits their volumes.

use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::api::ListParams;
use kube::api::PropagationPolicy::Background;
use kube::{Api, Client, ResourceExt};
use serde_json::json;
use zke_api::RestorePhase::{Failed, Pending};
use zke_api::{CheckedArchive, NAME_LABEL, Quantity, StoredArchive, ZkRestore, ZkRestoreStatus};
use zke_report::Report;

use crate::error::Error;
use crate::job::finding::Finding;
use crate::job::outcome::{self, JobFailure};
use crate::job::{check, objects};
use crate::kubernetes::pages;
use crate::model::ensemble::Ensemble;
use crate::model::restores::object_name;
use crate::restore::verdict::{Stop, Verdict};
use crate::restore::{jobs, measure, moment};

/// The size of a volume as a multiple of the archive, for servers that do not report the size that they need.
const VOLUME_PER_ARCHIVE: u64 = 4;
/// A file system uses up to one part in this number of its volume for itself.
const FILE_SYSTEM_SHARE: u64 = 16;

/// Returns the archive after it has passed the check, and the Job that has read it.
pub async fn check(
    client: &Client,
    restore: &ZkRestore,
    ensemble: &Ensemble,
    status: &mut ZkRestoreStatus,
) -> Result<(CheckedArchive, Job), Stop> {
    let backup = jobs::named_backup(client, restore).await?;
    let mut archive = moment::archive(client, restore, ensemble, backup.as_ref(), status).await?;
    archive.memory_bytes =
        measure::tree_bytes(client, restore, ensemble, &archive).await?.map_err(|it| failed(&it))?;
    let image = check::image(client, ensemble).await?;
    let pod = check::pod(ensemble, &archive, &image);
    // A result is valid only for one archive, image and amount of memory.
    let name = object_name(restore, "check", &json!(pod).to_string());
    let job = match objects::job(client, &ensemble.names.namespace, &name).await? {
        Some(job) => job,
        None => jobs::create(client, restore, ensemble, &name, pod).await?,
    };
    let Some(Report { artifact: Some(artifact), volume_bytes_min, .. }) = report(client, &job).await? else {
        return Err(again(client, &job).await?.into());
    };
    let estimate = artifact.size_bytes.saturating_mul(VOLUME_PER_ARCHIVE);
    // The volumes have held the ensemble's own trees. They can be larger than their claims say, and never shrink.
    if !ensemble.former_ids().chain(&ensemble.status.ensemble_id).any(|id| *id == artifact.ensemble_id) {
        check_volumes(client, ensemble, volume_bytes_min.unwrap_or(estimate)).await?;
    }
    let checked = CheckedArchive {
        archive: StoredArchive { sha256: Some(artifact.sha256), ..archive },
        backup: backup.map(|backup| backup.name_any()),
        image,
        time: outcome::end_time(&job).unwrap_or(Time(jiff::Timestamp::UNIX_EPOCH)),
    };
    Ok((checked, job))
}

/// Discards a check whose result is lost or too old.
pub async fn again(client: &Client, job: &Job) -> Result<Verdict, Error> {
    objects::delete(client, job, Background).await?;
    Ok(Verdict::new(
        Pending,
        "CheckingArchive",
        "the operator checks the archive again, because the result of the last check is lost or too old",
    ))
}

/// Returns the report of a Job that has succeeded. `None` if its pods were deleted.
async fn report(client: &Client, job: &Job) -> Result<Option<Report>, Stop> {
    match Finding::read(client, job).await? {
        Finding::Passed(report) => Ok(report.map(|report| *report)),
        Finding::Interrupted(_) => Ok(None),
        Finding::Failed(failure) => Err(failed(&failure)),
        Finding::Pending(problem) => {
            let message = jobs::describe(job, "checks the archive", problem);
            Err(Verdict::new(Pending, "CheckingArchive", message).into())
        }
    }
}

async fn check_volumes(client: &Client, ensemble: &Ensemble, usable_bytes_min: u64) -> Result<(), Stop> {
    let api: Api<PersistentVolumeClaim> = Api::namespaced(client.clone(), &ensemble.names.namespace);
    let labelled = ListParams::default().labels(&format!("{NAME_LABEL}={}", ensemble.names.name));
    let claims =
        pages::list(&api, &labelled, |_| true).await.map_err(Error::kubernetes("listing the claims"))?;
    let needed = usable_bytes_min.saturating_add(usable_bytes_min / FILE_SYSTEM_SHARE);
    for ordinal in 0..ensemble.spec.replicas.max(ensemble.status.replicas.unwrap_or(0)) {
        let name = ensemble.names.claim(ordinal);
        let claim = claims.iter().find(|claim| claim.name_any() == name);
        let capacity = claim.and_then(|claim| claim.status.as_ref()?.capacity.as_ref()?.get("storage"));
        let size =
            capacity.map_or_else(|| ensemble.spec.storage.size.clone(), |size| Quantity(size.0.clone()));
        if size.as_u64().is_some_and(|bytes| bytes < needed) {
            let problem = format!(
                "the backup needs volumes of {}Mi, and PersistentVolumeClaim {name} has {}: raise spec.storage.size of the ensemble",
                needed.div_ceil(1 << 20),
                size.0
            );
            return Err(refusal("VolumeTooSmall", &problem));
        }
    }
    Ok(())
}

fn failed(failure: &JobFailure) -> Stop {
    refusal(&failure.reason, &format!("the check of the archive has failed: {}", failure.message))
}

fn refusal(reason: &str, problem: &str) -> Stop {
    Verdict::new(
        Failed,
        reason,
        format!("{problem}. Nothing was changed. To try again, create another ZkRestore"),
    )
    .into()
}
