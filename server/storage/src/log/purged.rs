//! Removes purged segments that are not reused, in a separate thread if threads are allowed.
//!
//! A file system can need 30 ms to free a segment, and one purge frees dozens. Writes must not wait for that. The
//! segments are renamed first, so that the remaining segments never have a gap between them.

use super::job::Job;
use crate::disk::remove_if_exists;
use crate::{Disk, StorageError};

const PREFIX: &str = "log.purged-";

/// The segments that wait for their removal.
pub(super) struct PurgedSegments<D> {
    disk: D,
    background: bool,
    removal: Option<Job>,
}

impl<D: Disk> PurgedSegments<D> {
    /// Removes the files that an earlier process has left.
    pub fn open(disk: D) -> Result<Self, StorageError> {
        remove_all(&disk)?;
        Ok(Self { disk, background: false, removal: None })
    }

    /// Allows [`Self::remove`] to use a thread.
    pub fn use_background(&mut self) {
        self.background = true;
    }

    /// Renames a segment, so that it is no longer part of the log. The caller syncs the directory.
    pub fn add(&self, first_seq: u64) -> Result<(), StorageError> {
        let name = super::segment::name(first_seq);
        let renamed = self.disk.rename(&name, &format!("{PREFIX}{first_seq:016x}"));
        match renamed.map_err(|e| StorageError::io("rename the purged segment", &name, e)) {
            // A new name can need space, and a purge must also work on a full volume.
            Err(error) if error.is_full() => remove_if_exists(&self.disk, &name),
            renamed => renamed,
        }
    }

    /// Starts to remove the added segments. Waits for the previous removal first, so that files cannot accumulate.
    pub fn remove(&mut self) -> Result<(), StorageError> {
        self.wait()?;
        if self.background {
            let disk = self.disk.clone();
            self.removal = Job::spawn("log-purge", move || remove_all(&disk)).ok();
        }
        if self.removal.is_some() { Ok(()) } else { remove_all(&self.disk) }
    }

    /// Waits until the last removal has ended, and returns its error.
    pub fn wait(&mut self) -> Result<(), StorageError> {
        self.removal.take().map_or(Ok(()), Job::join)
    }
}

fn remove_all(disk: &impl Disk) -> Result<(), StorageError> {
    let names = disk.list().map_err(|e| StorageError::io("list", "the data directory", e))?;
    names.iter().filter(|name| name.starts_with(PREFIX)).try_for_each(|name| remove_if_exists(disk, name))
}
