//! The part of a report that describes a destination.

use serde::{Deserialize, Serialize};

/// The fields up to `newest_earlier` are those of `status.destination.found` in a ZkBackupSchedule.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Survey {
    pub unmanaged: u64,
    pub unmanaged_bytes: u64,
    pub newest_unmanaged: Vec<String>,
    pub of_other_ensembles: u64,
    pub unreadable: u64,
    pub earlier: u64,
    pub newest_earlier: Option<String>,
    /// The newest periods of the log archive, the oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub periods: Vec<Period>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rebuild: Option<Rebuild>,
}

/// What a new ensemble would get from the destination.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Rebuild {
    /// With the latest backup alone.
    pub backup: Prospect,
    /// With the archived log up to its end.
    pub log: Prospect,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase")]
pub enum Prospect {
    NoBackup,
    Fails {
        reason: String,
        message: String,
    },
    /// `path` is the backup, and `chain` the part of the log with which the replay ends.
    Restores {
        path: String,
        chain: Option<String>,
        time_ms: i64,
        zxid: String,
    },
}

/// A part of the archived log that can be restored.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Period {
    /// `namespace/name` of the ZkEnsemble, if a backup names it.
    pub ensemble: Option<String>,
    #[serde(rename = "ensembleID")]
    pub ensemble_id: String,
    pub chain: String,
    pub from_ms: i64,
    pub until_ms: i64,
    pub from_zxid: String,
    pub until_zxid: String,
}

impl Survey {
    /// Removes the least important path, or else the oldest period, to shorten a report. False if nothing is left.
    pub(crate) fn shorten(&mut self) -> bool {
        self.newest_unmanaged.pop().or_else(|| self.newest_earlier.take()).is_some()
            || (!self.periods.is_empty()).then(|| self.periods.remove(0)).is_some()
            || self.rebuild.take().is_some()
    }
}
