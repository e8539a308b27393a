//! Builds the Jobs that make and remove an archive. Pure.
//!
//! A removal has the groups of its backup and of the ensemble. If a later backup has given the claim yet another
//! `fsGroup`, the removal can be denied, and the event `ArchiveLeftBehind` names the file.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::{Container, Pod, PodSecurityContext};
use kube::ResourceExt;
use serde_json::{Value, json};
use zke_api::{ENSEMBLE_ID_ANNOTATION, ExtraMetadata, JobUser, Quantity, RecordedSpec};

use crate::backup::request::{FAILED_MEMBERS_ANNOTATION, Request};
use crate::job::objects::server;
use crate::job::outline::Outline;
use crate::job::{self, Mount, REPORT_PATH, archive};
use crate::model::ensemble::Ensemble;
use crate::model::image;
use crate::model::names::ADMIN_PORT;
use crate::model::pod_ids::PodIds;
use crate::pod::pod_template::{TLS_PATH, variable};
use crate::text::digest;

/// Label on Jobs and their pods: the name of their ZkBackup.
pub const BACKUP_LABEL: &str = "zkensemble.dev/backup";
/// Annotation on Jobs: the pod from which the snapshot is taken.
pub const MEMBER_ANNOTATION: &str = "zkensemble.dev/member";
/// Annotation on Jobs: `spec.jobResources` at their creation, as JSON. The container cannot show them, because the API
/// server and webhooks change the amounts.
const RESOURCES_ANNOTATION: &str = "zkensemble.dev/job-resources";

/// Annotation on removal Jobs: the digest of their pod template before the API server and webhooks changed it.
const TEMPLATE_ANNOTATION: &str = "zkensemble.dev/job-template";

const SPEC_VARIABLE: &str = "ZKD_BACKUP_SPEC";

/// The time limit of the removal Job. It equals the time for which the deletion of a backup waits for this Job.
const REMOVAL_DEADLINE_S: i64 = 30 * 60;
/// The time for which a finished Job is kept, so that the log of a failed removal can be read. Its backup no longer
/// exists by then.
const REMOVAL_KEPT_S: i32 = 3600;

/// Builds the Job that makes the archive. It runs until the deadline of the backup at the latest, and is deleted with
/// the ZkBackup, which owns it.
pub fn backup(request: &Request, ensemble: &Ensemble, member: &str, now: Timestamp) -> Job {
    let names = &ensemble.names;
    let remaining_s = request.deadline().as_second().saturating_sub(now.as_second()).max(1);
    let arguments = [
        ("--member", names.uri(member)),
        ("--address", format!("{}:{}", names.host(member), ADMIN_PORT.1)),
        ("--tls-dir", TLS_PATH.to_owned()),
        ("--name", request.archive()),
        ("--to", archive::location(&request.spec.destination)),
        ("--report", REPORT_PATH.to_owned()),
    ];
    let command = ["zkd", "backup"].map(str::to_owned).into_iter();
    let command = command.chain(arguments.into_iter().flat_map(|(flag, value)| [flag.to_owned(), value]));
    let command = command.chain(request.awaits_stop.then(|| "--after-stop".to_owned()));
    let mut annotations = BTreeMap::from([(MEMBER_ANNOTATION.to_owned(), member.to_owned())]);
    annotations
        .extend(request.annotation_of_failures().map(|list| (FAILED_MEMBERS_ANNOTATION.to_owned(), list)));
    if !ensemble.spec.job_resources.is_empty() {
        annotations.insert(RESOURCES_ANNOTATION.to_owned(), json!(ensemble.spec.job_resources).to_string());
    }
    let mut pod = job::pod(Some(ensemble), ensemble.image(), command.collect(), &ensemble.spec.job_resources);
    archive::attach(&mut pod, &request.spec.destination, Mount::Writable);
    let variables = pod.containers[0].env.get_or_insert_default();
    // A retry must report the archive of an earlier attempt. Older servers always do.
    variables.insert(0, variable("ZKD_BACKUP_REUSE", "true"));
    variables.extend(request.lost_writes_of.as_ref().map(|_| variable("ZKD_BACKUP_LOST_WRITES", "true")));
    variables.push(variable("ZKD_BACKUP_OF", &format!("{}/{}", names.namespace, names.name)));
    variables.push(variable("ZKD_BACKUP_PURPOSE", if request.is_safety { "safety" } else { "regular" }));
    if let Some(id) = &ensemble.status.ensemble_id {
        annotations.insert(ENSEMBLE_ID_ANNOTATION.to_owned(), id.clone());
        // The finalizer would not find an archive in the folder of another id.
        variables.insert(0, variable("ZKD_BACKUP_ENSEMBLE_ID", id));
    }
    let pod = job::with_certificate(pod, names.backup_tls_secret());
    Outline {
        annotations,
        owner: Some(request.owner.clone()),
        deadline_s: remaining_s,
        retries: request.retries_left(),
        ..outline(request, request.job())
    }
    .build(Some(ensemble), pod)
}

/// Returns the `spec.jobResources` with which the Job of a backup was created.
pub fn resources_of(job: &Job) -> BTreeMap<String, Quantity> {
    let written = job.annotations().get(RESOURCES_ANNOTATION);
    written.and_then(|written| serde_json::from_str(written).ok()).unwrap_or_default()
}

/// Returns the user and the groups of a Job's pod.
pub fn user_of(context: &PodSecurityContext) -> JobUser {
    JobUser {
        run_as_user: context.run_as_user,
        run_as_group: context.run_as_group,
        groups: context.supplemental_groups.iter().flatten().copied().chain(context.fs_group).collect(),
    }
}

/// Gives the Job the image and the nodes of a member that works. After a failed update, the spec still has the image
/// and the nodes that do not work.
pub fn copy_image_and_placement(job: &mut Job, request: &Request, member: &Pod) {
    let own = job.spec.as_mut().and_then(|spec| spec.template.spec.as_mut());
    let Some((own, theirs)) = own.zip(member.spec.as_ref()) else { return };
    let label = own.security_context.take().and_then(|context| context.se_linux_options);
    job::inherit(own, theirs);
    // All Jobs on a claim need the same level, whatever that of this member is.
    let context = own.security_context.get_or_insert_default();
    context.se_linux_options = label.or(context.se_linux_options.take());
    request.spec.destination.set_account(own);
    if let Some((own, zkd)) = own.containers.first_mut().zip(server(theirs)) {
        own.image.clone_from(&zkd.image);
        own.image_pull_policy.clone_from(&zkd.image_pull_policy);
    }
}

/// Gives the Job the spec for its archive. The image is that of the Job: before an upgrade, the spec has the next one.
pub fn record_spec(job: &mut Job, ensemble: &Ensemble) {
    let pod = job.spec.as_mut().and_then(|spec| spec.template.spec.as_mut());
    let Some(container) = pod.and_then(|pod| pod.containers.first_mut()) else { return };
    let mut spec = ensemble.spec.clone();
    let tag = container.image.as_ref().and_then(|reference| image::adopt(&mut spec.image, reference));
    spec.version =
        Some(tag.or(ensemble.status.settled_version.as_deref()).unwrap_or(&ensemble.version).to_owned());
    match RecordedSpec::new(&ensemble.names.name, &ensemble.names.namespace, &spec).to_json() {
        Some(record) => container.env.get_or_insert_default().push(variable(SPEC_VARIABLE, &record)),
        None => {
            tracing::warn!(ensemble = ensemble.names.name, "the spec is too large to be recorded in a backup")
        }
    }
}

/// Returns the spec that [`record_spec`] has given to the container of a Job.
pub fn recorded_spec(container: &Container) -> Option<String> {
    container.env.as_ref()?.iter().find(|variable| variable.name == SPEC_VARIABLE)?.value.clone()
}

/// Builds the Job that removes the archive. It has no owner: while the ZkBackup is being deleted, the garbage collector
/// could delete a Job that it owns before the archive is removed. `ids` are those of the namespace.
pub fn removal(
    request: &Request,
    ensemble: Option<&Ensemble>,
    ids: PodIds,
    image: String,
    path: &str,
) -> Job {
    let destination = request.destination_of_removal();
    let command = ["zkd", "prune", "--dir", &archive::location(&destination), "--report", REPORT_PATH, path];
    let resources = ensemble.map_or(&request.status.job_resources, |ensemble| &ensemble.spec.job_resources);
    let mut pod = job::pod(ensemble, image, command.map(str::to_owned).to_vec(), resources);
    archive::attach(&mut pod, &destination, Mount::Writable);
    let of_members = ensemble.and(pod.security_context.take());
    let context = of_members.unwrap_or_else(|| ids.security_context());
    pod.security_context = Some(match destination.claim() {
        Some(_) => removal_context(context, request.status.job_user.as_ref()),
        None => context,
    });
    job::claims::prepare(&mut pod, &request.namespace, ids);
    let mut job = Outline {
        deadline_s: REMOVAL_DEADLINE_S,
        kept_s: Some(REMOVAL_KEPT_S),
        ..outline(request, request.removal_job())
    }
    .build(ensemble, pod);
    if ensemble.is_none() {
        inherit_from_record(&mut job, request);
    }
    job
}

/// Gives a Job and its pod the `inheritedMetadata` that the deleted ensemble had at the time of the backup.
fn inherit_from_record(job: &mut Job, request: &Request) {
    let record =
        request.status.ensemble_spec.as_deref().and_then(|text| serde_json::from_str::<Value>(text).ok());
    let inherited = ExtraMetadata::inherited_from(&record.unwrap_or_default()["spec"]).untracked();
    inherited.add_to(&mut job.metadata);
    inherited.add_to(job.spec.get_or_insert_default().template.metadata.get_or_insert_default());
}

/// Adds the annotation that [`is_outdated`] compares.
pub fn with_digest(mut job: Job) -> Job {
    let template = digest(&job.spec.as_ref().map(|spec| &spec.template));
    job.annotations_mut().insert(TEMPLATE_ANNOTATION.to_owned(), template);
    job
}

/// Whether `wanted` has another pod template than the existing Job, whose template cannot be changed.
pub fn is_outdated(existing: &Job, wanted: &Job) -> bool {
    existing.annotations().get(TEMPLATE_ANNOTATION) != wanted.annotations().get(TEMPLATE_ANNOTATION)
}

/// Returns `context` with the user that wrote the archive, and without an `fsGroup`. With one, Kubernetes would change
/// the group of all files on the claim, and a restore with the earlier group could not read them.
fn removal_context(context: PodSecurityContext, writer: Option<&JobUser>) -> PodSecurityContext {
    let current = user_of(&context);
    let writer = writer.unwrap_or(&current);
    // A later backup may have given the files the current group.
    let groups: BTreeSet<i64> = writer.groups.iter().chain(&current.groups).copied().collect();
    PodSecurityContext {
        run_as_user: writer.run_as_user,
        run_as_group: writer.run_as_group,
        run_as_non_root: context.run_as_non_root.filter(|_| writer.run_as_user != Some(0)),
        supplemental_groups: Some(groups.into_iter().collect()),
        fs_group: None,
        fs_group_change_policy: None,
        ..context
    }
}

fn outline(request: &Request, name: String) -> Outline<'_> {
    Outline {
        label: Some((BACKUP_LABEL, &request.name)),
        ..Outline::new(name, "zkd-backup", &request.namespace, &request.spec.ensemble_ref.name)
    }
}
