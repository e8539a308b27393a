//! A ZkBackup that was created from an export of another one, for example by Velero.
//!
//! Such a copy has the annotations of the original, but neither its uid nor its status. The annotations describe the
//! archive, so that the copy can be restored. Users can write them, so they never choose an image or the user root.

use kube::ResourceExt as _;
use serde::{Deserialize, Serialize};

use crate::{JobUser, StoredArchive, ZkBackup};

/// Annotation on a ZkBackup: its uid when the operator first saw it.
pub const UID_ANNOTATION: &str = "zkensemble.dev/backup-uid";
/// Annotation on a ZkBackup that has succeeded: the path of its archive, relative to the destination.
pub const ARCHIVE_ANNOTATION: &str = "zkensemble.dev/archive";
/// Annotation on a ZkBackup that has succeeded: its [`Details`] as JSON. Exports of 0.2.0 do not have it.
pub const DETAILS_ANNOTATION: &str = "zkensemble.dev/archive-details";

/// The fields of a [`StoredArchive`] that only the status has.
#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Details {
    pub sha256: Option<String>,
    pub writer: Option<JobUser>,
    pub memory_bytes: Option<u64>,
}

impl ZkBackup {
    pub fn is_copy(&self) -> bool {
        self.annotations().get(UID_ANNOTATION).is_some_and(|uid| Some(uid) != self.metadata.uid.as_ref())
    }

    /// Returns the archive of the original, if this is a copy of a ZkBackup that had succeeded.
    pub fn archive_of_original(&self) -> Option<StoredArchive> {
        let annotations = self.is_copy().then(|| self.annotations())?;
        let path = annotations.get(ARCHIVE_ANNOTATION).filter(|path| path.split('/').all(is_plain))?;
        let details = annotations.get(DETAILS_ANNOTATION).and_then(|text| serde_json::from_str(text).ok());
        let Details { sha256, writer, memory_bytes } = details.unwrap_or_default();
        Some(StoredArchive {
            destination: self.spec.destination.clone(),
            path: path.clone(),
            sha256: sha256.filter(|sha256| is_plain(sha256)),
            writer: writer.filter(|writer| writer.run_as_user.is_some_and(|user| user > 0)),
            memory_bytes,
        })
    }
}

/// Whether a name is safe in the command of a Job: it is no flag, no parent folder and no `$(VARIABLE)`.
fn is_plain(name: &str) -> bool {
    name.starts_with(char::is_alphanumeric)
        && name.chars().all(|it| it.is_ascii_alphanumeric() || "-.".contains(it))
}
