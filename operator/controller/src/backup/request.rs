//! A ZkBackup and the names and paths derived from it. The other files of this folder use it.

use jiff::Timestamp;
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::{Resource, ResourceExt};
use zke_api::{
    BackupPhase, Destination, LOST_WRITES_ANNOTATION, RESTORE_LABEL, StoredArchive, ZkBackup, ZkBackupSpec,
    ZkBackupStatus,
};

use crate::backup::origin::{self, Original};
use crate::job::BACKOFF_LIMIT;
use crate::model::restores::AFTER_STOP_ANNOTATION;

/// Annotation on a ZkBackup and its Job: the members from which earlier Jobs have failed, separated by commas.
pub const FAILED_MEMBERS_ANNOTATION: &str = "zkensemble.dev/failed-members";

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
    /// Whether a restore waits for this backup.
    pub is_safety: bool,
    /// Whether it has [`AFTER_STOP_ANNOTATION`].
    pub awaits_stop: bool,
    /// The value of [`LOST_WRITES_ANNOTATION`].
    pub lost_writes_of: Option<String>,
    pub failed_members: Vec<String>,
}

impl Request {
    pub fn resolve(object: ZkBackup) -> Self {
        let owner = object.controller_owner_ref(&()).unwrap_or_default();
        let original = origin::original(&object);
        let is_safety = object.labels().contains_key(RESTORE_LABEL);
        let awaits_stop = object.annotations().contains_key(AFTER_STOP_ANNOTATION);
        let lost_writes_of = object.annotations().get(LOST_WRITES_ANNOTATION).cloned();
        let failed = object.annotations().get(FAILED_MEMBERS_ANNOTATION).into_iter();
        let failed_members = failed.flat_map(|list| list.split(',')).map(str::to_owned).collect();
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
            is_safety,
            awaits_stop,
            lost_writes_of,
            failed_members,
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
        let suffix = if self.spec.destination.encryption.is_some() { ".age" } else { "" };
        format!("{ensemble_id}/{}.zks{suffix}", self.archive())
    }

    /// Returns the archive with this path below the destination.
    pub fn stored(&self, path: &str) -> StoredArchive {
        StoredArchive {
            destination: self.spec.destination.clone(),
            path: path.to_owned(),
            sha256: None,
            writer: None,
            memory_bytes: None,
        }
    }

    /// Returns the destination without its encryption, because a removal must work without that key.
    pub fn destination_of_removal(&self) -> Destination {
        Destination { encryption: None, ..self.spec.destination.clone() }
    }

    pub fn claim(&self) -> Option<&str> {
        self.spec.destination.claim()
    }

    /// Returns the `backoffLimit` of the next Job.
    pub fn retries_left(&self) -> i32 {
        // Clients wait for a safety backup, and the pauses between attempts would last longer than their sessions.
        if self.is_safety {
            return 0;
        }
        i32::try_from(self.failed_members.len()).map_or(0, |used| (BACKOFF_LIMIT - used).max(0))
    }

    /// Returns the value of [`FAILED_MEMBERS_ANNOTATION`].
    pub fn annotation_of_failures(&self) -> Option<String> {
        (!self.failed_members.is_empty()).then(|| self.failed_members.join(","))
    }

    /// Whether a member was noted as failed after this Job was created.
    pub fn has_given_up(&self, job: &Job) -> bool {
        self.annotation_of_failures().as_ref() != job.annotations().get(FAILED_MEMBERS_ANNOTATION)
    }

    pub fn deadline(&self) -> Timestamp {
        let second = self.created.as_second().saturating_add(i64::from(self.spec.deadline_seconds));
        Timestamp::from_second(second).unwrap_or(Timestamp::MAX)
    }

    pub fn phase(&self) -> BackupPhase {
        self.status.phase.unwrap_or(BackupPhase::Pending)
    }
}
