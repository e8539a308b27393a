//! Removes purged segments that are not reused, in a separate thread if threads are allowed.
//!
//! A file system can need 30 ms to free a segment, and one purge frees dozens. Writes must not wait for that. The
//! segments are renamed first, so that the remaining segments never have a gap between them.

use std::sync::mpsc::{SyncSender, sync_channel};

use super::job::Job;
use super::segment;
use crate::disk::remove_if_exists;
use crate::{Disk, StorageError};

const PREFIX: &str = "log.purged-";

/// The segments that wait for their removal.
pub(super) struct PurgedSegments<D> {
    disk: D,
    background: bool,
    /// The thread and the channel that wakes it. The sender is dropped first, which ends the thread.
    removal: Option<(SyncSender<()>, Job)>,
}

impl<D: Disk> PurgedSegments<D> {
    /// Removes the files that an earlier process has left.
    pub fn open(disk: D) -> Result<Self, StorageError> {
        remove_purged(&disk)?;
        Ok(Self { disk, background: false, removal: None })
    }

    /// Allows [`Self::start_removal`] to use a thread.
    pub fn use_background(&mut self) {
        self.background = true;
    }

    /// Renames a segment, so that it is no longer part of the log. The caller syncs the directory.
    pub fn add(&self, first_seq: u64) -> Result<(), StorageError> {
        let name = segment::name(first_seq);
        let renamed = self.disk.rename(&name, &format!("{PREFIX}{first_seq:016x}"));
        match renamed.map_err(|e| StorageError::io("rename the purged segment", &name, e)) {
            // A new name can need space, and a purge must also work on a full volume.
            Err(error) if error.is_full() => remove_if_exists(&self.disk, &name),
            renamed => renamed,
        }
    }

    /// Starts to remove the added segments. Without a thread, removes them before it returns.
    pub fn start_removal(&mut self) -> Result<(), StorageError> {
        if self.background && self.removal.is_none() {
            let (disk, (wake, woken)) = (self.disk.clone(), sync_channel(1));
            let work = move || woken.iter().try_for_each(|()| remove_purged(&disk));
            self.removal = Job::spawn("log-purge", work).ok().map(|job| (wake, job));
        }
        let Some((wake, _)) = &self.removal else { return remove_purged(&self.disk) };
        // If the channel is full, the thread lists the files again anyway. If it is closed, `check` returns the reason.
        let _ = wake.try_send(());
        Ok(())
    }

    /// Returns the error of a failed removal, without waiting.
    pub fn check(&mut self) -> Result<(), StorageError> {
        if self.removal.as_ref().is_some_and(|(_, job)| job.has_ended()) { self.wait() } else { Ok(()) }
    }

    /// Waits until all started removals have ended.
    pub fn wait(&mut self) -> Result<(), StorageError> {
        let Some((wake, job)) = self.removal.take() else { return Ok(()) };
        drop(wake);
        job.join()
    }
}

/// Removes the purged segments that were renamed, but not removed yet.
pub fn remove_purged(disk: &impl Disk) -> Result<(), StorageError> {
    let names = disk.list().map_err(|e| StorageError::io("list", "the data directory", e))?;
    names.iter().filter(|name| name.starts_with(PREFIX)).try_for_each(|name| remove_if_exists(disk, name))
}
