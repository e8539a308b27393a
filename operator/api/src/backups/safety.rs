//! The rules by which both the operator and `zke` protect data. Pure.
//!
//! They read objects without their schema, so that one which this version cannot parse still protects its backup.

use std::path::Path;

use serde::Deserialize as _;
use serde_json::Value;

use crate::{Destination, NAME_LABEL, Restore, StoredArchive, condition};

/// The reasons of the condition Stalled with which the start of an ensemble has given up its archive.
pub const START_FAILURES: [&str; 2] = ["ArchiveRefused", "RestoreFailed"];

/// Whether a claim with these labels is that of a member. Its name does not show that: see `storage.claimPrefix`.
pub fn is_member_claim<'a>(label: impl Fn(&str) -> Option<&'a str>) -> bool {
    label(NAME_LABEL).is_some() && label("app.kubernetes.io/name") == Some("zkd")
        || label(crate::WITHOUT_OPERATOR_LABEL).is_some()
}

/// Whether a ZkRestore with this status may still read an archive.
pub fn is_unfinished(status: &Value) -> bool {
    !matches!(status["phase"].as_str(), Some("Succeeded" | "Failed" | "Rejected"))
}

/// An archive that may be deleted.
pub struct Archive<'a> {
    /// See [`StoredArchive::address`].
    pub address: &'a str,
    /// The names of its ZkBackups.
    pub backups: &'a [&'a str],
}

impl Archive<'_> {
    /// Whether this ZkRestore needs the archive.
    pub fn is_needed_by_restore(&self, restore: &Value) -> bool {
        let (spec, status) = (&restore["spec"], &restore["status"]);
        let replayed = &status["replayed"]["archive"];
        is_unfinished(status)
            && (self.is_named(spec) || self.is(replayed) || replayed.is_null() && self.may_be_replayed(spec))
    }

    /// Whether this ZkEnsemble needs the archive. A new one does until it has served clients: if its first disk is lost
    /// before that, the archive is copied again. A restore in place continues after its ZkRestore was deleted.
    pub fn is_needed_by_ensemble(&self, ensemble: &Value) -> bool {
        let (restore, status) = (&ensemble["spec"]["bootstrap"]["restore"], &ensemble["status"]);
        let is_chosen = match status["origin"]["backup"]["path"].as_str() {
            // The path begins with the id of an ensemble.
            Some(path) => Path::new(self.address).ends_with(path),
            None => self.may_be_replayed(restore),
        };
        self.is(&status["restoring"]["source"]["archive"])
            || (is_chosen || self.is_named(restore)) && is_starting(ensemble)
    }

    fn is(&self, stored: &Value) -> bool {
        StoredArchive::deserialize(stored).is_ok_and(|stored| self.is_at(&stored))
    }

    fn is_at(&self, stored: &StoredArchive) -> bool {
        Path::new(&stored.address()) == Path::new(self.address)
    }

    fn is_named(&self, source: &Value) -> bool {
        source["backupRef"]["name"].as_str().is_some_and(|name| self.backups.contains(&name))
            || named_file(source).is_some_and(|file| self.is_at(&file))
    }

    /// Whether a replay for this source may begin with the archive. Only its Job knows which backup it has chosen.
    fn may_be_replayed(&self, source: &Value) -> bool {
        let latest = || Destination::deserialize(&source["latest"]["destination"]).ok();
        let bucket = named_file(source).map(|file| file.destination).or_else(latest);
        !(source["until"].is_null() && source["latest"].is_null())
            && !self.address.starts_with("pvc://")
            && bucket.is_none_or(|bucket| Path::new(self.address).starts_with(bucket.address()))
    }
}

fn named_file(source: &Value) -> Option<StoredArchive> {
    Restore::deserialize(source).ok()?.named_file()
}

/// Whether an ensemble has neither served clients nor failed to start, and is not being deleted.
fn is_starting(ensemble: &Value) -> bool {
    let conditions = ensemble["status"]["conditions"].as_array().into_iter().flatten();
    let has_result = conditions.filter(|known| known["status"] == "True").any(|known| {
        // The failure of an earlier spec does not count: the corrected spec gets another attempt.
        let has_failed = known["type"] == condition::STALLED
            && START_FAILURES.iter().any(|failure| known["reason"] == *failure)
            && known["observedGeneration"] == ensemble["metadata"]["generation"];
        has_failed || known["type"] == condition::INITIALIZED
    });
    !has_result && ensemble["metadata"]["deletionTimestamp"].is_null()
}
