//! Finds the archive that a [`Restore`] names.

use std::fmt;
use std::path::Path;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    AzureDestination, BackupPhase, ClaimDestination, Destination, GcsDestination, JobUser, Restore,
    S3Destination, ZkBackup,
};

/// An archive, with everything that a Job needs to read it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct StoredArchive {
    pub destination: Destination,
    /// Path of the file, relative to the destination.
    pub path: String,
    /// Expected SHA-256 checksum of the file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sha256: Option<String>,
    /// The user and the groups that wrote the file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub writer: Option<JobUser>,
    /// Memory of the archive's tree, if it is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory_bytes: Option<u64>,
}

impl StoredArchive {
    /// Returns the URL of the archive. `None` on a claim.
    pub fn url(&self) -> Option<String> {
        Some(format!("{}/{}", self.destination.url()?, self.path))
    }

    /// Returns the archive as an argument of `zke`: its URL, or `pvc://CLAIM/PATH`.
    pub fn address(&self) -> String {
        format!("{}/{}", self.destination.address(), self.path)
    }

    /// Whether both name the same file, whatever their keys.
    pub fn is_same_file(&self, other: &Self) -> bool {
        let place = |it: &Self| (it.destination.to_string(), Path::new("/").join(it.file()));
        place(self) == place(other)
    }

    /// Returns the path from the root of the claim or bucket.
    pub fn file(&self) -> String {
        self.destination.path_of(&self.path)
    }
}

impl fmt::Display for StoredArchive {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.url() {
            Some(url) => formatter.write_str(&url),
            None => write!(formatter, "{} on {}", self.file(), self.destination),
        }
    }
}

/// The reason why a [`Restore`] has no archive, as a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unresolved {
    /// The ZkBackup may still be created or succeed.
    NotYet(String),
    Never(String),
}

impl Restore {
    /// Returns the archive. `backup` is the ZkBackup of `backupRef`, if it exists.
    pub fn resolve(&self, backup: Option<&ZkBackup>) -> Result<StoredArchive, Unresolved> {
        if let Some(archive) = self.named_file() {
            return Ok(archive);
        }
        let name = self.backup_ref.as_ref().map_or("", |reference| &reference.name);
        let backup = backup.ok_or_else(|| Unresolved::NotYet(format!("there is no ZkBackup {name} yet")))?;
        let mut archive =
            backup.archive().ok_or_else(|| match backup.status.as_ref().and_then(|it| it.phase) {
                Some(BackupPhase::Failed) => Unresolved::Never(format!(
                    "ZkBackup {name} has failed: choose a backup that has succeeded"
                )),
                _ => Unresolved::NotYet(format!("ZkBackup {name} has not succeeded yet")),
            })?;
        archive.destination.encryption = self.encryption.clone().or(archive.destination.encryption);
        Ok(archive)
    }

    /// Returns the archive, unless the source is a ZkBackup.
    pub fn named_file(&self) -> Option<StoredArchive> {
        let mut destination = Destination { encryption: self.encryption.clone(), ..Destination::default() };
        let (path, sha256) = if let Some(file) = self.persistent_volume_claim.clone() {
            destination.persistent_volume_claim =
                Some(ClaimDestination { claim_name: file.claim_name, sub_path: None });
            (file.path, file.sha256)
        } else if let Some(file) = self.s3.clone() {
            destination.s3 = Some(S3Destination { store: file.store, prefix: None });
            (file.path, file.sha256)
        } else if let Some(file) = self.gcs.clone() {
            destination.gcs = Some(GcsDestination { store: file.store, prefix: None });
            (file.path, file.sha256)
        } else {
            let file = self.azure.clone()?;
            destination.azure = Some(AzureDestination { store: file.store, prefix: None });
            (file.path, file.sha256)
        };
        Some(StoredArchive { destination, path, sha256, writer: None, memory_bytes: None })
    }
}

impl ZkBackup {
    /// Returns the archive, if the backup or the original of this copy has succeeded.
    pub fn archive(&self) -> Option<StoredArchive> {
        self.archive_in_status().or_else(|| self.archive_of_original())
    }

    fn archive_in_status(&self) -> Option<StoredArchive> {
        let status = self.status.as_ref().filter(|status| status.phase == Some(BackupPhase::Succeeded))?;
        let artifact = status.artifact.as_ref()?;
        Some(StoredArchive {
            destination: self.spec.destination.clone(),
            path: artifact.path.clone(),
            sha256: Some(artifact.sha256.clone()),
            writer: status.job_user.clone(),
            memory_bytes: artifact.memory_bytes,
        })
    }
}
