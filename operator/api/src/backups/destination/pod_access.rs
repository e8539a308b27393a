//! Gives a pod that runs `zkd` the variables, Secrets and account of a destination. Pure.
//!
//! A bucket and encryption each add a flag. An older server refuses a flag that it does not know, so it neither takes a
//! URL for a folder nor writes an unencrypted archive.

use k8s_openapi::api::core::v1::{
    EnvVar, EnvVarSource, KeyToPath, PodSpec, SecretKeySelector, SecretVolumeSource, Volume, VolumeMount,
};

use crate::{Destination, ENCRYPTION_KEY, STORE_CA_KEY, SecretRef, StoreAccess};

/// The label with which Azure gives a pod the identity of its account.
pub const AZURE_IDENTITY_LABEL: &str = "azure.workload.identity/use";

impl Destination {
    /// Adds all that the first container needs for this destination, except for a claim.
    pub fn give_access(&self, pod: &mut PodSpec) {
        if let Some(access) = self.access() {
            self.give_bucket(pod, access);
        }
        if let Some(file) = self.mount_age_key(pod) {
            add_flag(pod, "--backup-key-file", file);
        }
    }

    /// Mounts the age key, and returns its path.
    pub fn mount_age_key(&self, pod: &mut PodSpec) -> Option<String> {
        Some(mount_key(pod, "backup-key", &self.encryption.as_ref()?.secret_ref, ENCRYPTION_KEY))
    }

    /// Sets the ServiceAccount, if the destination names one.
    pub fn set_account(&self, pod: &mut PodSpec) {
        let account = self.access().and_then(|access| access.service_account_name.clone());
        pod.service_account_name = account.or(pod.service_account_name.take());
    }

    fn give_bucket(&self, pod: &mut PodSpec, access: &StoreAccess) {
        let variable = |name: &str, value: &str| EnvVar {
            name: name.to_owned(),
            value: Some(value.to_owned()),
            value_from: None,
        };
        let variables = pod.containers[0].env.get_or_insert_default();
        variables.extend(self.environment().iter().map(|(name, value)| variable(name, value)));
        if let Some(secret) = &access.credentials_secret_ref {
            // Without this, a Secret that has lost its keys would give the pod the identity of its node.
            variables.push(variable("ZKE_STORE_KEYS_REQUIRED", "true"));
            let required = self.required_credential_keys();
            variables.extend(self.credential_keys().iter().map(|key| {
                let optional = Some(!required.iter().any(|group| **group == [*key]));
                let selector =
                    SecretKeySelector { name: secret.name.clone(), key: (*key).to_owned(), optional };
                let source = EnvVarSource { secret_key_ref: Some(selector), ..EnvVarSource::default() };
                EnvVar { name: (*key).to_owned(), value: None, value_from: Some(source) }
            }));
        }
        self.set_account(pod);
        let authority =
            access.ca_secret_ref.as_ref().map(|secret| mount_key(pod, "store-ca", secret, STORE_CA_KEY));
        add_flag(pod, "--store-ca-file", authority.unwrap_or_else(|| "/dev/null".to_owned()));
    }
}

/// Whether the pod uses Azure without keys.
pub fn needs_azure_identity(pod: &PodSpec) -> bool {
    let variables = || pod.containers.iter().flat_map(|container| container.env.iter().flatten());
    let has = |name: &str| variables().any(|variable| variable.name == name);
    has("AZURE_STORAGE_ACCOUNT_NAME") && !has("AZURE_STORAGE_ACCOUNT_KEY")
}

/// Adds a volume to the pod, and mounts it in each container.
pub fn mount_read_only(pod: &mut PodSpec, volume: Volume, path: &str) {
    for container in &mut pod.containers {
        container.volume_mounts.get_or_insert_default().push(VolumeMount {
            name: volume.name.clone(),
            mount_path: path.to_owned(),
            read_only: Some(true),
            ..VolumeMount::default()
        });
    }
    pod.volumes.get_or_insert_default().push(volume);
}

/// Mounts one key of a Secret, and returns its path. The Secret of a CA may also hold the private key.
fn mount_key(pod: &mut PodSpec, name: &str, secret: &SecretRef, key: &str) -> String {
    let source = SecretVolumeSource {
        secret_name: Some(secret.name.clone()),
        default_mode: Some(0o440),
        items: Some(vec![KeyToPath { key: key.to_owned(), path: key.to_owned(), mode: None }]),
        optional: None,
    };
    let folder = format!("/etc/zkd-{name}");
    mount_read_only(
        pod,
        Volume { name: name.to_owned(), secret: Some(source), ..Volume::default() },
        &folder,
    );
    format!("{folder}/{key}")
}

fn add_flag(pod: &mut PodSpec, flag: &str, value: String) {
    pod.containers[0].command.get_or_insert_default().extend([flag.to_owned(), value]);
}
