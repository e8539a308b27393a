//! Builds the parts that the pods of all Jobs share. Pure.
//!
//! These pods have none of the labels that select members. So no Service sends clients to them, no budget counts them,
//! and the StatefulSet does not adopt them.

pub mod archive;
pub mod check;
pub mod claims;
pub mod destination;
mod eviction;
pub mod finding;
mod lost_pod;
pub mod memory;
pub mod objects;
pub mod obstacle;
pub mod outcome;
pub mod outline;
pub mod replay;
pub mod restores;
pub mod schedules;

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{
    Affinity, Capabilities, Container, PersistentVolumeClaimVolumeSource, PodSecurityContext, PodSpec,
    PodTemplateSpec, ResourceRequirements, SecurityContext, Volume, VolumeMount,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use zke_api::pod_access::mount_read_only;

use crate::model::ensemble::Ensemble;
use crate::model::pod_ids::PodIds;
use crate::pod::Template;
use crate::pod::pod_template::{TLS_PATH, secret_volume, variable};

pub const CONTAINER: &str = "zkd";
/// The path where the claim with the archives is mounted.
pub const ARCHIVES_PATH: &str = "/backup";
pub const REPORT_PATH: &str = "/dev/termination-log";
/// The number of retries. Two are enough if a drain or a node failure kills a pod. After three failures, the node is
/// not the cause.
pub const BACKOFF_LIMIT: i32 = 2;

/// The access of a Job to its claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mount {
    ReadOnly,
    Writable,
}

/// Builds the pod of a Job that runs one of `zkd`'s own commands. It may run on the same
/// nodes as the members, even together with a member: with three members on three nodes there is no other place.
/// `asked` are the amounts of `spec.jobResources`.
pub fn pod(
    ensemble: Option<&Ensemble>,
    image: String,
    command: Vec<String>,
    asked: &BTreeMap<String, zke_api::Quantity>,
) -> PodSpec {
    let mut pod = PodSpec {
        containers: vec![container(ensemble, image, command, asked)],
        // Each attempt has its own pod, so the report of an earlier attempt can still be read.
        restart_policy: Some("Never".to_owned()),
        automount_service_account_token: Some(false),
        enable_service_links: Some(false),
        ..PodSpec::default()
    };
    run_as(&mut pod, PodIds::OF_IMAGE.security_context());
    if let Some(members) = ensemble.and_then(|ensemble| members(ensemble).spec) {
        inherit(&mut pod, &members);
    }
    pod
}

/// Mounts the claim that the command of the pod reads or writes. Only the mount is read-only: see [`claims`].
pub fn mount_claim(pod: &mut PodSpec, claim: &str, path: &str, mount: Mount) {
    let (name, read_only) = ("backup".to_owned(), (mount == Mount::ReadOnly).then_some(true));
    let source = PersistentVolumeClaimVolumeSource { claim_name: claim.to_owned(), read_only: None };
    let volume = Volume { name: name.clone(), persistent_volume_claim: Some(source), ..Volume::default() };
    pod.volumes.get_or_insert_default().push(volume);
    let container = &mut pod.containers[0];
    let mount = VolumeMount { name, mount_path: path.to_owned(), read_only, ..VolumeMount::default() };
    container.volume_mounts.get_or_insert_default().push(mount);
    // Others may be able to create symbolic links on the claim.
    // Newer settings are variables, because older servers refuse a flag that they do not know.
    container.env.get_or_insert_default().push(variable("ZKD_BACKUP_VOLUME", path));
}

fn members(ensemble: &Ensemble) -> PodTemplateSpec {
    Template::try_render(ensemble).unwrap_or_else(|_| Template::render(ensemble)).pods
}

/// Gives a pod the nodes, the account and the user of a member. The rules of the cluster are known to allow these
/// values.
pub fn inherit(pod: &mut PodSpec, member: &PodSpec) {
    pod.node_selector.clone_from(&member.node_selector);
    pod.tolerations.clone_from(&member.tolerations);
    let nodes = member.affinity.as_ref().and_then(|affinity| affinity.node_affinity.clone());
    pod.affinity = nodes.map(|nodes| Affinity { node_affinity: Some(nodes), ..Affinity::default() });
    pod.priority_class_name.clone_from(&member.priority_class_name);
    pod.image_pull_secrets.clone_from(&member.image_pull_secrets);
    pod.service_account_name.clone_from(&member.service_account_name);
    let mut context = member.security_context.clone().unwrap_or_default();
    let server = member.containers.iter().find(|container| container.name == CONTAINER);
    if let Some(server) = server.and_then(|server| server.security_context.as_ref()) {
        context.run_as_user = server.run_as_user.or(context.run_as_user);
        context.run_as_group = server.run_as_group.or(context.run_as_group);
        context.run_as_non_root = server.run_as_non_root.or(context.run_as_non_root);
    }
    run_as(pod, context);
}

/// Sets the security context. A volume with archives may have many other files, so for the default user Kubernetes does
/// not set the group of each file again. A different user may need that change to write to existing folders.
fn run_as(pod: &mut PodSpec, mut context: PodSecurityContext) {
    if context == PodIds::OF_IMAGE.security_context() {
        context.fs_group_change_policy = Some("OnRootMismatch".to_owned());
    }
    pod.security_context = Some(context);
}

fn container(
    ensemble: Option<&Ensemble>,
    image: String,
    command: Vec<String>,
    asked: &BTreeMap<String, zke_api::Quantity>,
) -> Container {
    Container {
        name: CONTAINER.to_owned(),
        image: Some(image),
        image_pull_policy: ensemble
            .and_then(|ensemble| ensemble.spec.image.pull_policy)
            .map(|policy| format!("{policy:?}")),
        command: Some(command),
        termination_message_path: Some(REPORT_PATH.to_owned()),
        // If the process ends without a report, its last log lines are used instead.
        termination_message_policy: Some("FallbackToLogsOnError".to_owned()),
        resources: Some(resources(asked)),
        security_context: Some(SecurityContext {
            allow_privilege_escalation: Some(false),
            read_only_root_filesystem: Some(true),
            capabilities: Some(Capabilities {
                drop: Some(vec!["ALL".to_owned()]),
                ..Capabilities::default()
            }),
            ..SecurityContext::default()
        }),
        ..Container::default()
    }
}

/// Returns the resources of a Job's container: the amounts in `asked`, and defaults for the others.
fn resources(asked: &BTreeMap<String, zke_api::Quantity>) -> ResourceRequirements {
    let with_defaults = |amounts: [(&str, &str); 2]| {
        let mut all =
            BTreeMap::from(amounts.map(|(name, amount)| (name.to_owned(), Quantity(amount.to_owned()))));
        all.extend(asked.iter().map(|(name, amount)| (name.clone(), Quantity::from(amount))));
        Some(all)
    };
    ResourceRequirements {
        requests: with_defaults([("cpu", "50m"), ("memory", "64Mi")]),
        // Archives are read and written piece by piece, whatever their size. A namespace with a quota on limits accepts
        // no pod without limits.
        limits: with_defaults([("cpu", "1"), ("memory", "256Mi")]),
        ..ResourceRequirements::default()
    }
}

/// Adds the certificate with which a pod calls members.
pub fn with_certificate(mut pod: PodSpec, secret: String) -> PodSpec {
    mount_read_only(&mut pod, secret_volume("tls", secret), TLS_PATH);
    pod
}
