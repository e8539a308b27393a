//! Checks, before any member stops, that the members can load the archive and that it fits their volumes.

use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::api::ListParams;
use kube::api::PropagationPolicy::Background;
use kube::{Api, Client, ResourceExt};
use serde_json::json;
use zke_api::RestorePhase::{Failed, Pending};
use zke_api::{CheckedArchive, NAME_LABEL, Quantity, StoredArchive, ZkRestore};
use zke_plan::backup::JobState;

use crate::error::Error;
use crate::job::outcome::{self, IMAGE_TOO_OLD, Verified};
use crate::job::{self, CONTAINER, objects};
use crate::kubernetes::pages;
use crate::model::ensemble::Ensemble;
use crate::model::restores::object_name;
use crate::restore::jobs;
use crate::restore::verdict::{Stop, Verdict};

/// The size of a volume as a multiple of the archive, for servers that do not report the size that they need.
const VOLUME_PER_ARCHIVE: u64 = 4;
/// A file system uses up to one part in this number of its volume for itself.
const FILE_SYSTEM_SHARE: u64 = 16;

/// Returns the archive after it has passed the check, and the Job that has read it.
pub async fn check(
    client: &Client,
    restore: &ZkRestore,
    ensemble: &Ensemble,
) -> Result<(CheckedArchive, Job), Stop> {
    let mut versions = ensemble.status.members.iter().filter_map(|member| member.version.as_ref());
    if let Some(version) = versions.find(|version| version.starts_with("0.1.")) {
        return Err(refusal(
            IMAGE_TOO_OLD,
            &format!("members of version {version} cannot be restored in place: raise spec.version"),
        ));
    }
    let backup = jobs::named_backup(client, restore).await?;
    let archive = jobs::archive(client, restore, backup.as_ref()).await?;
    let image = members_image(client, ensemble).await?;
    let mut pod =
        job::archive::with_tree(job::archive::pod(ensemble, &archive, "verify", Vec::new()), ensemble);
    pod.containers[0].image = Some(image.clone());
    // A result is valid only for one archive, image and amount of memory.
    let name = object_name(restore, "check", &json!(pod).to_string());
    let job = match objects::job(client, &ensemble.names.namespace, &name).await? {
        Some(job) => job,
        None => jobs::create(client, restore, ensemble, &name, pod).await?,
    };
    let Some(Verified { artifact: Some(artifact), volume_bytes_min, .. }) = report(client, &job).await?
    else {
        return Err(again(client, &job).await?.into());
    };
    let estimate = artifact.size_bytes.saturating_mul(VOLUME_PER_ARCHIVE);
    check_volumes(client, ensemble, volume_bytes_min.unwrap_or(estimate)).await?;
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
    Ok(Verdict::new(Pending, "CheckingArchive", "the archive is checked again"))
}

/// Returns the report of a Job that has succeeded. `None` if it was deleted with its pod.
async fn report(client: &Client, job: &Job) -> Result<Option<Verified>, Stop> {
    let pods = jobs::pods(client, job).await?;
    let failure = match outcome::state(job) {
        JobState::Succeeded => return Ok(outcome::verified(&pods)),
        JobState::Failed => Some(outcome::failure_of(job, &pods)),
        _ => outcome::lasting_failure(&pods),
    };
    Err(match failure {
        Some(failure) => {
            refusal(&failure.reason, &format!("the check of the archive has failed: {}", failure.message))
        }
        None => Verdict::new(
            Pending,
            "CheckingArchive",
            jobs::describe(client, job, &pods, "checks the archive").await,
        )
        .into(),
    })
}

/// Returns the image that the members run. While an update waits or has failed, this is not the image of the spec.
async fn members_image(client: &Client, ensemble: &Ensemble) -> Result<String, Error> {
    let api: Api<Pod> = Api::namespaced(client.clone(), &ensemble.names.namespace);
    let is_member = |pod: &Pod| {
        let phase = pod.status.as_ref().and_then(|status| status.phase.as_deref());
        ensemble.names.pod_ordinal(&pod.name_any()).is_some() && phase == Some("Running")
    };
    let pods = pages::list(&api, &labelled(ensemble), is_member)
        .await
        .map_err(Error::kubernetes("listing the pods"))?;
    let containers = pods.into_iter().filter_map(|pod| pod.spec).flat_map(|spec| spec.containers);
    let mut images =
        containers.filter(|container| container.name == CONTAINER).filter_map(|server| server.image);
    let wanted = ensemble.image();
    Ok(images.find(|image| *image != wanted).unwrap_or(wanted))
}

async fn check_volumes(client: &Client, ensemble: &Ensemble, usable_bytes_min: u64) -> Result<(), Stop> {
    let api: Api<PersistentVolumeClaim> = Api::namespaced(client.clone(), &ensemble.names.namespace);
    let claims = pages::list(&api, &labelled(ensemble), |_| true)
        .await
        .map_err(Error::kubernetes("listing the claims"))?;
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

fn labelled(ensemble: &Ensemble) -> ListParams {
    ListParams::default().labels(&format!("{NAME_LABEL}={}", ensemble.names.name))
}

fn refusal(reason: &str, problem: &str) -> Stop {
    Verdict::new(
        Failed,
        reason,
        format!("{problem}. Nothing was changed. To try again, create another ZkRestore"),
    )
    .into()
}
