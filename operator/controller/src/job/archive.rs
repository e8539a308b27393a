//! Gives the pod of a Job access to archives, on a claim or in a bucket. Pure.
//!
//! A bucket and encryption each add a flag. An older server refuses a flag that it does not know, so it neither takes a
//! URL for a folder nor writes an unencrypted archive.

use k8s_openapi::api::core::v1::{
    EnvVar, EnvVarSource, KeyToPath, PodSecurityContext, PodSpec, SecretKeySelector,
};
use zke_api::{Destination, ENCRYPTION_KEY, JobUser, STORE_CA_KEY, SecretRef, StoreAccess, StoredArchive};

use crate::job::{self, ARCHIVES_PATH, Mount, REPORT_PATH};
use crate::kubernetes::pods::mount_read_only;
use crate::model::ensemble::Ensemble;
use crate::pod::pod_template::{secret_volume, variable};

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
    if let Some(access) = destination.access() {
        attach_bucket(pod, destination, access);
    }
    if let Some(file) = mount_age_key(pod, destination) {
        add_flag(pod, "--backup-key-file", file);
    }
}

/// Mounts the age key of a destination, and returns its path.
pub fn mount_age_key(pod: &mut PodSpec, destination: &Destination) -> Option<String> {
    Some(mount_key(pod, "backup-key", &destination.encryption.as_ref()?.secret_ref, ENCRYPTION_KEY))
}

/// Sets the ServiceAccount, if the destination names one.
pub fn set_account(pod: &mut PodSpec, destination: &Destination) {
    let account = destination.access().and_then(|access| access.service_account_name.clone());
    pod.service_account_name = account.or(pod.service_account_name.take());
}

/// Whether the pod uses Azure without keys.
pub(super) fn needs_azure_identity(pod: &PodSpec) -> bool {
    let variables = || pod.containers.iter().flat_map(|container| container.env.iter().flatten());
    let has = |name: &str| variables().any(|variable| variable.name == name);
    has("AZURE_STORAGE_ACCOUNT_NAME") && !has("AZURE_STORAGE_ACCOUNT_KEY")
}

fn attach_bucket(pod: &mut PodSpec, destination: &Destination, access: &StoreAccess) {
    let variables = pod.containers[0].env.get_or_insert_default();
    variables.extend(destination.environment().iter().map(|(name, value)| variable(name, value)));
    if let Some(secret) = &access.credentials_secret_ref {
        // Without this, a Secret that has lost its keys would give the pod the identity of its node.
        variables.push(variable("ZKE_STORE_KEYS_REQUIRED", "true"));
        let required = destination.required_credential_keys();
        variables.extend(destination.credential_keys().iter().map(|key| {
            let optional = Some(!required.iter().any(|group| **group == [*key]));
            let selector = SecretKeySelector { name: secret.name.clone(), key: (*key).to_owned(), optional };
            let source = EnvVarSource { secret_key_ref: Some(selector), ..EnvVarSource::default() };
            EnvVar { name: (*key).to_owned(), value: None, value_from: Some(source) }
        }));
    }
    set_account(pod, destination);
    let authority =
        access.ca_secret_ref.as_ref().map(|secret| mount_key(pod, "store-ca", secret, STORE_CA_KEY));
    add_flag(pod, "--store-ca-file", authority.unwrap_or_else(|| "/dev/null".to_owned()));
}

/// Mounts one key of a Secret, and returns its path. The Secret of a CA may also hold the private key.
fn mount_key(pod: &mut PodSpec, name: &str, secret: &SecretRef, key: &str) -> String {
    let mut volume = secret_volume(name, secret.name.clone());
    let item = KeyToPath { key: key.to_owned(), path: key.to_owned(), mode: None };
    volume.secret.get_or_insert_default().items = Some(vec![item]);
    let folder = format!("/etc/zkd-{name}");
    mount_read_only(pod, volume, &folder);
    format!("{folder}/{key}")
}

fn add_flag(pod: &mut PodSpec, flag: &str, value: String) {
    pod.containers[0].command.get_or_insert_default().extend([flag.to_owned(), value]);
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
