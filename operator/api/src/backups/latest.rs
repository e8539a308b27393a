//! The start from the latest backup at a destination, and the record of the data with which an ensemble began.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::schema::name;
use crate::{Destination, StoredArchive, ZkEnsembleStatus};

/// The newest backup at a destination, except safety backups, and the archived log after it. Existing volumes with data
/// are used instead. This field can be added to or changed in a running ensemble, where it touches no data.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Latest {
    pub destination: Destination,

    /// The action if a complete listing shows no backup. After any error, the ensemble waits instead.
    #[serde(default)]
    pub if_none: IfNone,

    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ensemble: Option<BackedUpEnsemble>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum IfNone {
    #[default]
    Fail,
    StartEmpty,
}

/// The ZkEnsemble whose backups are considered, instead of those of this one. It need not exist.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct BackedUpEnsemble {
    /// Defaults to the namespace of this ZkEnsemble.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "name::of_namespace")]
    pub namespace: Option<String>,

    /// Defaults to the name of this ZkEnsemble.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "name::of_ensemble")]
    pub name: Option<String>,
}

/// The data with which this ZkEnsemble began. Absent if a release before 0.3.0 has started it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Origin {
    /// Kind of the data.
    pub source: OriginSource,
    /// Time of the decision.
    pub time: Time,
    /// The decision as a sentence, with the age of the backup at that time.
    pub message: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<ChosenBackup>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum OriginSource {
    Empty,
    Backup,
    ZooKeeper,
    Volumes,
}

/// The backup that was chosen for bootstrap.restore.latest, or the result of the replay for until. A newer one does
/// not replace it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ChosenBackup {
    /// Path of the archive, relative to the destination.
    pub path: String,
    /// SHA-256 checksum of the archive.
    pub sha256: String,
    /// Time at which the backup was made, or the moment of the replay.
    pub time: Time,
    /// The backup contains all writes up to this zxid.
    pub zxid: String,
    /// ID of the ensemble that was backed up.
    #[serde(rename = "ensembleID")]
    pub ensemble_id: String,
    /// Memory of the tree, if the backup has recorded it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory_bytes: Option<u64>,
}

impl Latest {
    /// Returns `namespace/name` of the ensemble whose backups count for the ZkEnsemble with this namespace and name.
    pub fn backed_up(&self, namespace: &str, name: &str) -> String {
        let other = self.ensemble.clone().unwrap_or_default();
        format!(
            "{}/{}",
            other.namespace.as_deref().unwrap_or(namespace),
            other.name.as_deref().unwrap_or(name)
        )
    }

    pub fn archive(&self, backup: &ChosenBackup) -> StoredArchive {
        backup.at(self.destination.clone())
    }
}

impl ChosenBackup {
    pub fn at(&self, destination: Destination) -> StoredArchive {
        StoredArchive {
            destination,
            path: self.path.clone(),
            sha256: Some(self.sha256.clone()),
            writer: None,
            memory_bytes: self.memory_bytes,
        }
    }
}

impl ZkEnsembleStatus {
    /// Whether the ensemble began without data, and no backup has replaced its tree since.
    pub fn started_empty(&self) -> bool {
        self.origin.as_ref().is_some_and(|origin| origin.source == OriginSource::Empty)
            && self.restores.iter().all(|record| record.ensemble_id.is_none())
    }
}
