//! Gives the pod of a Job access to archives, on a claim or in a bucket. Pure.

use k8s_openapi::api::core::v1::{PodSecurityContext, PodSpec};
use zke_api::{Destination, JobUser, StoredArchive};

use crate::job::{self, ARCHIVES_PATH, Mount, REPORT_PATH};
use crate::model::ensemble::Ensemble;

/// Builds a pod that runs `zkd VERB ARCHIVE ARGUMENTS`.
pub fn pod(ensemble: &Ensemble, archive: &StoredArchive, verb: &str, arguments: Vec<String>) -> PodSpec {
    let file = format!("{}/{}", location(&archive.destination), archive.path);
    let mut command = vec!["zkd".to_owned(), verb.to_owned(), file];
    command.extend(archive.sha256.iter().flat_map(|sha256| ["--sha256".to_owned(), sha256.clone()]));
    command.extend(arguments);
    command.extend(["--report", REPORT_PATH].map(str::to_owned));
    let mut pod = job::pod(Some(ensemble), ensemble.image(), command, &ensemble.spec.job_resources);
    attach(&mut pod, &archive.destination, Mount::ReadOnly);
    if let (Some(writer), Some(_)) = (&archive.writer, archive.destination.claim()) {
        run_as_writer(pod.security_context.get_or_insert_default(), writer);
    }
    pod
}

/// Returns the destination as an argument of `zkd`: a URL, or a folder in the container.
pub fn location(destination: &Destination) -> String {
    let folder = || format!("{ARCHIVES_PATH}/{}", destination.folder()).trim_end_matches('/').to_owned();
    destination.url().unwrap_or_else(folder)
}

/// Adds the volumes, variables, flags and account that the command of the pod needs for this destination.
pub fn attach(pod: &mut PodSpec, destination: &Destination, mount: Mount) {
    if let Some(claim) = destination.claim() {
        job::mount_claim(pod, claim, ARCHIVES_PATH, mount);
    }
    destination.give_access(pod);
}

/// Sets the user that owns the file, and adds its groups.
fn run_as_writer(context: &mut PodSecurityContext, writer: &JobUser) {
    context.run_as_user = writer.run_as_user;
    context.run_as_non_root.take_if(|_| writer.run_as_user == Some(0));
    for group in writer.groups.iter().filter(|group| Some(**group) != context.fs_group) {
        let groups = context.supplemental_groups.get_or_insert_default();
        if !groups.contains(group) {
            groups.push(*group);
        }
    }
}
