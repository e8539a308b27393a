//! The rules for a ZkRestore that its own reconciler shares with that of the ensemble. Pure.

use std::time::Duration;

use jiff::Timestamp;
use kube::ResourceExt;
use zke_api::{
    CheckedArchive, Destination, MemberState, RestoreRecord, ZkEnsembleStatus, ZkRestore, ZkRestoreSpec,
    condition,
};

use crate::text::digest;

/// Annotation on a safety backup whose Job waits until the members have stopped serving.
pub const AFTER_STOP_ANNOTATION: &str = "zkensemble.dev/after-stop";

/// Identifies what a ZkRestore restores. It must stay the same if the object is created again, also in later releases.
pub fn token(restore: &ZkRestore) -> String {
    let spec = &restore.spec;
    let backup = spec.source.backup_ref.as_ref().map(|backup| &backup.name);
    let file = spec.source.named_file().map(|archive| archive.file());
    let what = (backup, file, &spec.path, spec.overwrite);
    let what = spec.source.until.as_ref().map_or_else(|| digest(&what), |until| digest(&(&what, until)));
    format!("{}/{what}", restore.name_any())
}

/// Whether the spec names a backup. Otherwise it has only `until`, and the schedule with `spec.log` names the destination.
pub fn names_backup(spec: &ZkRestoreSpec) -> bool {
    spec.source.backup_ref.is_some() || spec.source.named_file().is_some()
}

/// Returns the name of an object of this ZkRestore, with at most 55 characters. It differs for each uid and `variant`.
pub fn object_name(restore: &ZkRestore, role: &str, variant: &str) -> String {
    let suffix = format!("-{role}-{:.8}", digest(&(restore.uid(), variant)));
    restore.name_any().chars().take(55 - suffix.len()).chain(suffix.chars()).collect()
}

/// Returns the ensemble's newest record of this ZkRestore, or of an equal one that has already changed the id.
pub fn record_of<'a>(restore: &ZkRestore, ensemble: &'a ZkEnsembleStatus) -> Option<&'a RestoreRecord> {
    let token = token(restore);
    let equal = ensemble.restores.iter().find(|record| {
        let is_confirmed = restore.spec.confirm_ensemble_id.as_ref() == Some(&record.previous_ensemble_id);
        record.ensemble_id.is_some() && record.token == token && is_confirmed
    });
    let uid = equal.map(|record| &record.uid).or(restore.metadata.uid.as_ref())?;
    ensemble.restores.iter().rfind(|record| record.uid == *uid)
}

pub fn safety_destination<'a>(
    spec: &'a ZkRestoreSpec,
    checked: &'a CheckedArchive,
) -> Option<&'a Destination> {
    let default = spec.source.named_file().is_none().then_some(&checked.archive.destination);
    spec.safety_backup.as_ref().map(|backup| &backup.destination).or(default)
}

/// Like [`end_of_wait`], for a restore. No data can return if the lost majority answers with blank disks, and the disks
/// of all other members can be read.
pub fn end_of_restore_wait(ensemble: &ZkEnsembleStatus, spec: &ZkRestoreSpec) -> Option<Timestamp> {
    let count = |state| ensemble.members.iter().filter(|member| member.state == state).count();
    let is_final = count(MemberState::Blank) * 2 > ensemble.members.len()
        && count(MemberState::Unreachable) + count(MemberState::Corrupt) == 0;
    end_of_wait(ensemble, if is_final { zke_api::Duration::from_ms(0) } else { spec.min_wait })
}

/// Returns the time at which an outage has lasted for `min_wait`. `None` unless the ensemble is known to be unavailable.
pub fn end_of_wait(ensemble: &ZkEnsembleStatus, min_wait: zke_api::Duration) -> Option<Timestamp> {
    let mut conditions = ensemble.conditions.iter();
    let outage = conditions.find(|known| known.type_ == condition::AVAILABLE && known.status == "False")?;
    outage.last_transition_time.0.checked_add(Duration::from(min_wait)).ok()
}
