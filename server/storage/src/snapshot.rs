//! Snapshots of the replicated state. Each is one file, named after the last entry that it covers.
//!
//! A file with such a name is complete: it was written under another name, synced and renamed, and
//! the directory was synced. This crate does not interpret the content. It is stored in blocks with
//! chained checksums, so that a changed, missing, repeated or exchanged block is always noticed.
//! [`SnapshotReader`] reports the end only after the trailer, so a caller that reaches the end has
//! read a complete snapshot.
//!
//! A transfer sends the file's bytes unchanged ([`SnapshotSource`]). The receiving member stores them under a temporary
//! name until the file is complete ([`SnapshotReceiver`]).

mod fingerprint;
mod format;
mod reader;
mod receiver;
mod writer;

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use bytes::Bytes;

use parking_lot::Mutex;

pub use fingerprint::SnapshotFingerprint;
pub(crate) use format::FORMAT;
pub use reader::{SnapshotReader, SnapshotSource};
pub use receiver::{SnapshotReceiver, VerifiedSnapshot};
pub use writer::SnapshotWriter;

use crate::disk::{UNFINISHED, remove_if_exists, used_bytes};
use crate::log::LogId;
use crate::{Disk, StorageError};

/// The description at the start of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SnapshotMeta {
    /// The last entry that the snapshot includes.
    pub last: LogId,
    /// The entry that set `membership`. `None` before the first one.
    pub membership_id: Option<LogId>,
    /// The membership at `last`, encoded by consensus. At most 1 MiB.
    pub membership: Bytes,
}

/// The snapshots of a disk. Clones are handles to the same snapshots.
#[derive(Clone)]
pub struct SnapshotStore<D: Disk> {
    disk: D,
    keep: usize,
    /// Distinguishes files that are being written at the same time.
    unfinished: Arc<AtomicU64>,
    /// The number of the receiver that may write. It is locked during a write, so that a replaced
    /// receiver cannot write after the next one has started.
    receiving: Arc<Mutex<u64>>,
    /// Shows whether the newest receiver still exists. It is locked while an abandoned file is removed, so that no
    /// receiver opens that file meanwhile.
    receiver: Arc<Mutex<Weak<()>>>,
}

impl<D: Disk> SnapshotStore<D> {
    /// Opens the snapshots on `disk` and keeps the newest `keep` (at least one). Removes incomplete
    /// files of an earlier process, except a partly received snapshot that is newer. Call this once
    /// per process.
    pub fn open(disk: D, keep: usize) -> Result<SnapshotStore<D>, StorageError> {
        for name in list(&disk)?.iter().filter(|name| name.starts_with(PREFIX) && name.ends_with(UNFINISHED))
        {
            remove_if_exists(&disk, name)?;
        }
        let store = SnapshotStore { keep: keep.max(1), ..SnapshotStore::open_read_only(disk) };
        let newest = store.list()?.first().copied();
        store.remove_partials(|partial| newest.is_none_or(|newest| partial.last > newest))?;
        Ok(store)
    }

    /// The snapshots on a read-only disk. Nothing is removed.
    pub fn open_read_only(disk: D) -> SnapshotStore<D> {
        SnapshotStore {
            disk,
            keep: usize::MAX,
            unfinished: Arc::default(),
            receiving: Arc::default(),
            receiver: Arc::default(),
        }
    }

    /// The disk with the snapshots.
    pub fn disk(&self) -> &D {
        &self.disk
    }

    /// Removes all snapshots except the newest one, to free space.
    pub fn keep_newest_only(&self) -> Result<(), StorageError> {
        for old in self.list()?.into_iter().skip(1) {
            remove_if_exists(&self.disk, &name(PREFIX, old))?;
        }
        Ok(())
    }

    /// Makes room for a snapshot of `bytes`. If less than a quarter of the volume would remain for the log, removes all
    /// snapshots except the newest, and a partly received one unless its transfer is in progress. If the snapshot still
    /// does not fit, fails like a write to a full volume.
    pub fn make_room(&self, bytes: u64) -> Result<(), StorageError> {
        let failed = |error| StorageError::io("make room for a snapshot in", "the data directory", error);
        let available = || self.disk.available_bytes().map_err(failed);
        let free = available()?;
        let volume = free.saturating_add(used_bytes(&self.disk).map_err(failed)?);
        if free.saturating_sub(bytes) < volume / 4 {
            self.keep_newest_only()?;
            let receiver = self.receiver.lock();
            self.remove_partials(|_| receiver.strong_count() > 0)?;
        }
        if available()? < bytes { Err(failed(io::ErrorKind::StorageFull.into())) } else { Ok(()) }
    }

    /// Lists the id of the last entry of each snapshot, newest first.
    pub fn list(&self) -> Result<Vec<LogId>, StorageError> {
        let mut found: Vec<LogId> =
            list(&self.disk)?.iter().filter_map(|name| parse_name(name, PREFIX)).collect();
        found.sort_unstable_by(|a, b| b.cmp(a));
        Ok(found)
    }

    /// Opens the newest snapshot and checks its header. Returns `None` if there is none.
    ///
    /// If it is damaged, an older snapshot cannot be used instead, because the log is purged up to the newest one.
    pub fn newest(&self) -> Result<Option<SnapshotReader<D::File>>, StorageError> {
        self.list()?.first().map(|&last| self.read(last)).transpose()
    }

    /// Opens the content of one snapshot. It is checked while it is read.
    pub fn read(&self, last: LogId) -> Result<SnapshotReader<D::File>, StorageError> {
        SnapshotReader::open(self.open_file(last)?, name(PREFIX, last), Some(last))
    }

    /// Reads and checks one snapshot completely.
    pub fn verify(&self, last: LogId) -> Result<SnapshotMeta, StorageError> {
        self.read(last)?.verify()
    }

    /// The bytes of one snapshot file, for sending it to another member. They can still be read
    /// after the file was removed.
    pub fn source(&self, last: LogId) -> Result<SnapshotSource<D::File>, StorageError> {
        SnapshotSource::new(self.open_file(last)?, name(PREFIX, last), last)
    }

    /// Starts to write a snapshot. It exists after [`SnapshotWriter::finish`] returned.
    pub fn create(&self, meta: &SnapshotMeta) -> Result<SnapshotWriter<D>, StorageError> {
        SnapshotWriter::create(self.clone(), self.unfinished_name(), meta)
    }

    /// Starts to store a snapshot from another member, or continues an earlier transfer. It exists
    /// after [`VerifiedSnapshot::publish`] returned. Reads everything that was received before.
    pub fn receive(&self, of: SnapshotFingerprint) -> Result<SnapshotReceiver<D>, StorageError> {
        SnapshotReceiver::begin(self.clone(), of)
    }

    /// The snapshot that was partly received, if any.
    pub fn partial(&self) -> Result<Option<SnapshotFingerprint>, StorageError> {
        Ok(self.partials()?.into_iter().max_by_key(|partial| partial.last))
    }

    /// The staged snapshot, if there is one.
    pub(crate) fn staged(&self) -> Result<Option<LogId>, StorageError> {
        Ok(list(&self.disk)?.iter().filter_map(|name| parse_name(name, STAGED)).max())
    }

    /// Renames the staged snapshot to its final name. Does nothing if this was already done.
    pub(crate) fn publish_staged(&self) -> Result<Option<LogId>, StorageError> {
        match self.staged()? {
            Some(last) => self.publish(&name(STAGED, last), last).map(|()| Some(last)),
            None => Ok(self.list()?.first().copied()),
        }
    }

    /// Removes a staged snapshot that will not be used.
    pub fn discard_staged(&self) -> Result<(), StorageError> {
        for name in list(&self.disk)?.iter().filter(|name| parse_name(name, STAGED).is_some()) {
            remove_if_exists(&self.disk, name)?;
        }
        Ok(())
    }

    fn partials(&self) -> Result<Vec<SnapshotFingerprint>, StorageError> {
        let names = list(&self.disk)?;
        Ok(names.iter().filter_map(|name| SnapshotFingerprint::parse_partial_name(name)).collect())
    }

    fn remove_partials(&self, stays: impl Fn(&SnapshotFingerprint) -> bool) -> Result<(), StorageError> {
        for partial in self.partials()?.into_iter().filter(|partial| !stays(partial)) {
            remove_if_exists(&self.disk, &partial.partial_name())?;
        }
        Ok(())
    }

    /// Renames the synced file `unfinished` to the name of a staged snapshot.
    fn stage(&self, unfinished: &str, last: LogId) -> Result<(), StorageError> {
        let name = name(STAGED, last);
        self.disk.rename(unfinished, &name).map_err(|e| StorageError::io("name", &name, e))?;
        self.disk.sync_dir().map_err(|e| StorageError::io("sync the directory of", &name, e))
    }

    fn open_file(&self, last: LogId) -> Result<D::File, StorageError> {
        let name = name(PREFIX, last);
        self.disk.open(&name).map_err(|source| match source.kind() {
            io::ErrorKind::NotFound => StorageError::Missing { file: name },
            _ => StorageError::io("open", &name, source),
        })
    }

    fn unfinished_name(&self) -> String {
        format!("{PREFIX}{}{UNFINISHED}", self.unfinished.fetch_add(1, Ordering::Relaxed))
    }

    /// Renames the synced file `unfinished` to its final name, and removes the oldest snapshots and
    /// obsolete partial files.
    fn publish(&self, unfinished: &str, last: LogId) -> Result<(), StorageError> {
        let name = name(PREFIX, last);
        self.disk.rename(unfinished, &name).map_err(|e| StorageError::io("name", &name, e))?;
        self.disk.sync_dir().map_err(|e| StorageError::io("sync the directory of", &name, e))?;
        for old in self.list()?.into_iter().skip(self.keep) {
            remove_if_exists(&self.disk, &self::name(PREFIX, old))?;
        }
        self.remove_partials(|partial| partial.last > last)
    }
}

/// Whether this is the name of a snapshot.
pub(crate) fn is_snapshot(name: &str) -> bool {
    parse_name(name, PREFIX).is_some()
}

/// Whether this is the name of a partly received snapshot.
pub(crate) fn is_partial(name: &str) -> bool {
    SnapshotFingerprint::parse_partial_name(name).is_some()
}

const PREFIX: &str = "snapshot-";

/// Prefix of a staged snapshot, which becomes valid only when the identity is updated.
const STAGED: &str = "staged-";

fn name(prefix: &str, last: LogId) -> String {
    format!("{prefix}{:016x}-{:016x}", last.term, last.index)
}

fn parse_name(file: &str, prefix: &str) -> Option<LogId> {
    let (term, index) = file.strip_prefix(prefix)?.split_once('-')?;
    let number = |digits| u64::from_str_radix(digits, 16).ok();
    let last = LogId { term: number(term)?, index: number(index)? };
    (name(prefix, last) == file).then_some(last)
}

fn list(disk: &impl Disk) -> Result<Vec<String>, StorageError> {
    disk.list().map_err(|e| StorageError::io("list", "the data directory", e))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SimDisk;

    #[test]
    fn two_threads_may_remove_the_same_snapshot() {
        let disk = SimDisk::new(1);
        let old = name(PREFIX, LogId { term: 1, index: 1 });
        disk.create(&old).unwrap();
        remove_if_exists(&disk, &old).unwrap();
        remove_if_exists(&disk, &old).unwrap();
    }
}
