//! A ZkBackup and the names and paths derived from it. The other files of this folder use it.

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::Resource;
use zke_api::{BackupPhase, ZkBackup, ZkBackupSpec, ZkBackupStatus};

use crate::backup::origin::{self, Original};

/// A ZkBackup as it was read.
#[derive(Clone, Debug)]
pub struct Request {
    pub namespace: String,
    pub name: String,
    pub uid: String,
    pub generation: i64,
    pub created: Timestamp,
    pub spec: ZkBackupSpec,
    pub status: ZkBackupStatus,
    pub owner: OwnerReference,
    /// Set if this ZkBackup is a copy of another one.
    pub original: Option<Original>,
}

impl Request {
    pub fn resolve(object: ZkBackup) -> Self {
        let owner = object.controller_owner_ref(&()).unwrap_or_default();
        let original = origin::original(&object);
        let ZkBackup { metadata, spec, status } = object;
        Self {
            namespace: metadata.namespace.unwrap_or_default(),
            name: metadata.name.unwrap_or_default(),
            uid: metadata.uid.unwrap_or_default(),
            generation: metadata.generation.unwrap_or_default(),
            created: metadata.creation_timestamp.map_or(Timestamp::UNIX_EPOCH, |time| time.0),
            spec,
            status: status.unwrap_or_default(),
            owner,
            original,
        }
    }

    pub fn job(&self) -> String {
        format!("{}-backup", self.name)
    }

    /// Returns the name of the Job that removes the archive. The Job may outlive the ZkBackup, so its name contains the
    /// uid: a new ZkBackup of the same name must not find it.
    pub fn removal_job(&self) -> String {
        format!("zkb-remove-{}", self.uid)
    }

    /// Returns the name of the archive. All attempts of this backup use the same name. An earlier ZkBackup of the same
    /// name has another archive name, because its file may still exist.
    pub fn archive(&self) -> String {
        let uid = self.uid.get(..8).unwrap_or(&self.uid);
        format!("{}-{uid}", self.name)
    }

    /// Returns the path below the destination, as `zkd backup` writes it.
    pub fn archive_path(&self, ensemble_id: &str) -> String {
        format!("{ensemble_id}/{}.zks", self.archive())
    }

    pub fn claim(&self) -> &str {
        &self.spec.destination.persistent_volume_claim.claim_name
    }

    /// Returns the folder of the destination inside a Job's container.
    pub fn folder(&self, mount: &str) -> String {
        match self.spec.destination.persistent_volume_claim.sub_path.as_deref() {
            None | Some("") => mount.to_owned(),
            Some(path) => format!("{mount}/{path}"),
        }
    }

    pub fn deadline(&self) -> Timestamp {
        let second = self.created.as_second().saturating_add(i64::from(self.spec.deadline_seconds));
        Timestamp::from_second(second).unwrap_or(Timestamp::MAX)
    }

    pub fn phase(&self) -> BackupPhase {
        self.status.phase.unwrap_or(BackupPhase::Pending)
    }
}
