//! Finds the epochs of the ensembles that a restore replaces. Their clients refuse a server with a lower one.
//!
//! No search can fail a restore: its keys may only allow reading one archive.

use std::fs;
use std::path::Path;

use zke_backups::history::{PLAUSIBLE_EPOCH_MAX, stored_epoch};
use zke_backups::log::LogStore;
use zke_backups::replay::split;
use zke_backups::{Access, Location};
use zke_storage::{ReadOnlyDisk, SnapshotStore};

use zke_backups::volume::Volume;

/// Returns the highest epoch at the destination of an archive, or 0 if it is at none.
pub(crate) fn beside(archive: &Location, volume: &Volume, access: &Access) -> u64 {
    let Ok((destination, Some(_))) = split(archive) else { return 0 };
    let backups =
        volume.list_ensembles(&destination, access).map_or(0, |listing| stored_epoch(&listing, &[]));
    let log = volume.may_have_log(&destination).then(|| LogStore::open(&destination, access)?.epoch());
    backups.max(log.and_then(Result::ok).unwrap_or(0))
}

/// Returns the highest term in the directories to which the files of `data_dir` were moved: its neighbours whose names
/// continue its own, such as `zkd-old.1` for `zkd`. A restore raises the term with the epoch.
pub(crate) fn moved_from(data_dir: &Path) -> u64 {
    let (Some(name), Ok(entries)) = (data_dir.file_name(), fs::read_dir(data_dir.with_file_name("."))) else {
        return 0;
    };
    let is_moved = |entry: &fs::DirEntry| {
        let own = entry.file_name();
        matches!(own.as_encoded_bytes().strip_prefix(name.as_encoded_bytes()), Some([b'-' | b'.' | b'_', ..]))
    };
    let term = |entry: fs::DirEntry| {
        let snapshots = SnapshotStore::open_read_only(ReadOnlyDisk::open(&entry.path()).ok()?);
        Some(snapshots.list().ok()?.first()?.term).filter(|term| *term <= PLAUSIBLE_EPOCH_MAX)
    };
    entries.flatten().filter(is_moved).filter_map(term).max().unwrap_or(0)
}
