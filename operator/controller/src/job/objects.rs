//! Reads, creates and deletes Jobs, and reads the objects from which they are built. No cache is used.

use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::{Container, Pod, PodSpec};
use kube::api::{DeleteParams, ListParams, Preconditions, PropagationPolicy};
use kube::core::DeserializeGuard;
use kube::{Api, Client, ResourceExt};
use zke_api::{NAME_LABEL, Restore, StoredArchive, ZkBackup, ZkEnsemble};

use crate::error::Error;
use crate::job::{CONTAINER, eviction, lost_pod};
use crate::kubernetes::apply::post_params;
use crate::kubernetes::pages;
use crate::model::ensemble::Ensemble;
use crate::model::names;
use crate::model::pod_ids::PodIds;

pub async fn job(client: &Client, namespace: &str, name: &str) -> Result<Option<Job>, Error> {
    let jobs: Api<Job> = Api::namespaced(client.clone(), namespace);
    jobs.get_opt(name).await.map_err(Error::kubernetes("reading the Job"))
}

/// Returns the pods of a Job, and removes those that are [lost](lost_pod), so that no observer of a Job waits for them.
pub async fn pods(client: &Client, job: &Job) -> Result<Vec<Pod>, Error> {
    let pods: Api<Pod> = Api::namespaced(client.clone(), &job.namespace().unwrap_or_default());
    let selector = format!("batch.kubernetes.io/controller-uid={}", job.uid().unwrap_or_default());
    let found = pages::read(&pods, &ListParams::default().labels(&selector)).await;
    let found = found.map_err(Error::kubernetes("listing the Job's pods"))?.items;
    Box::pin(lost_pod::remove_all(&pods, job, &found)).await;
    Ok(found)
}

/// The pod of a member.
pub async fn member(client: &Client, ensemble: &Ensemble, name: &str) -> Result<Option<Pod>, Error> {
    let pods: Api<Pod> = Api::namespaced(client.clone(), &ensemble.names.namespace);
    // The operator may list pods but not get a single one.
    let by_name = ListParams::default().fields(&format!("metadata.name={name}"));
    let found = pods.list(&by_name).await.map_err(Error::kubernetes("reading the pod of a member"))?;
    Ok(found.items.into_iter().next())
}

/// The pods of the members that run. The ZkEnsemble may be deleted already.
pub async fn running_members(client: &Client, namespace: &str, ensemble: &str) -> Result<Vec<Pod>, Error> {
    let api: Api<Pod> = Api::namespaced(client.clone(), namespace);
    let labelled = ListParams::default().labels(&format!("{NAME_LABEL}={ensemble}"));
    let is_member = |pod: &Pod| {
        let phase = pod.status.as_ref().and_then(|status| status.phase.as_deref());
        names::pod_ordinal(ensemble, &pod.name_any()).is_some() && phase == Some("Running")
    };
    pages::list(&api, &labelled, is_member).await.map_err(Error::kubernetes("listing the pods"))
}

/// The ensemble, unless it is being deleted.
pub async fn ensemble(client: &Client, namespace: &str, name: &str) -> Result<Option<Ensemble>, Error> {
    let ensembles: Api<ZkEnsemble> = Api::namespaced(client.clone(), namespace);
    let found = ensembles.get_opt(name).await.map_err(Error::kubernetes("reading the ensemble"))?;
    let mut found =
        found.filter(|object| object.metadata.deletion_timestamp.is_none()).map(Ensemble::resolve);
    if let Some(ensemble) = &mut found {
        ensemble.pod_ids = PodIds::read(client, namespace).await?;
    }
    Ok(found)
}

/// Returns the ZkBackup of `backupRef`, if it exists.
pub async fn named_backup(
    client: &Client,
    namespace: &str,
    source: &Restore,
) -> Result<Option<ZkBackup>, Error> {
    let Some(reference) = &source.backup_ref else { return Ok(None) };
    let backups: Api<ZkBackup> = Api::namespaced(client.clone(), namespace);
    backups.get_opt(&reference.name).await.map_err(Error::kubernetes("reading the ZkBackup to restore"))
}

/// Creates a Job, or returns the existing one of its name. That one may have another owner.
pub async fn create(client: &Client, job: &Job) -> Result<Job, Error> {
    let jobs: Api<Job> = Api::namespaced(client.clone(), &job.namespace().unwrap_or_default());
    let name = job.name_any();
    let stored = match jobs.create(&post_params(), &eviction::protected(job)).await {
        Err(kube::Error::Api(status)) if status.is_already_exists() => jobs.get(&name).await,
        created => created,
    };
    stored.map_err(Error::kubernetes(format!("creating Job {name}")))
}

pub async fn delete(client: &Client, job: &Job, propagation: PropagationPolicy) -> Result<(), Error> {
    let jobs: Api<Job> = Api::namespaced(client.clone(), &job.namespace().unwrap_or_default());
    let params = DeleteParams {
        propagation_policy: Some(propagation),
        preconditions: Some(Preconditions { uid: job.uid(), resource_version: None }),
        ..DeleteParams::default()
    };
    match jobs.delete(&job.name_any(), &params).await {
        Err(kube::Error::Api(status)) if status.is_not_found() => Ok(()),
        deleted => deleted.map(drop).map_err(Error::kubernetes(format!("deleting Job {}", job.name_any()))),
    }
}

/// Replaces a Job by one that may have the same name.
pub async fn replace(client: &Client, old: &Job, new: &Job) -> Result<(), Error> {
    delete(client, old, PropagationPolicy::Background).await?;
    create(client, new).await.map(drop)
}

/// Returns the image of the leader. It works, while that of the spec may be misspelt.
pub async fn image_of_leader(client: &Client, ensemble: &Ensemble) -> Result<Option<String>, Error> {
    let Some(leader) = &ensemble.status.leader else { return Ok(None) };
    Ok(member(client, ensemble, leader).await?.and_then(|pod| server(&pod.spec?)?.image.clone()))
}

/// Adds the writer of a file on a claim, if its ZkBackup still exists. No other user can read the file.
pub async fn with_writer(
    client: &Client,
    namespace: &str,
    archive: StoredArchive,
) -> Result<StoredArchive, Error> {
    if archive.writer.is_some() || archive.destination.claim().is_none() {
        return Ok(archive);
    }
    let backups: Api<DeserializeGuard<ZkBackup>> = Api::namespaced(client.clone(), namespace);
    let writer_of = |backup: &DeserializeGuard<ZkBackup>| {
        backup.0.as_ref().ok()?.archive().filter(|own| own.is_same_file(&archive))?.writer
    };
    let found = pages::list(&backups, &ListParams::default(), |backup| writer_of(backup).is_some()).await;
    let writer = found.map_err(Error::kubernetes("listing the backups"))?.first().and_then(writer_of);
    Ok(StoredArchive { writer, ..archive })
}

/// Returns the container that runs `zkd`.
pub fn server(pod: &PodSpec) -> Option<&Container> {
    pod.containers.iter().find(|container| container.name == CONTAINER)
}
