//! Prepares the next segment in advance, so that the log does not wait while it is created.
//!
//! A purged segment is reused. Its old records are harmless, because their numbers are too low. If no segment was
//! purged, a new file is filled with zeros, in a separate thread if threads are allowed. There is at most one spare
//! segment.

use std::io;
use std::thread::JoinHandle;

use super::reserve::Reserve;
use crate::disk::UNFINISHED;
use crate::{Disk, DiskFile, StorageError};

/// The name of the spare segment. A file with this name has its full length, and its content is
/// ignored.
pub(super) const SPARE: &str = "log.spare";

/// A new segment is synced each time this many zeros were written to it. The value is small, because an fdatasync of the
/// current segment may have to wait for that sync.
const SYNC_EVERY_BYTES: u64 = 4 << 20;

pub(super) struct Spare<D: Disk> {
    disk: D,
    bytes: u64,
    reserve: Reserve<D>,
    state: State,
    background: bool,
}

enum State {
    Missing,
    /// The spare segment exists and has this length.
    Waiting(u64),
    Making(JoinHandle<Result<(), StorageError>>),
}

impl<D: Disk> Spare<D> {
    /// Finds the spare segment of an earlier process. `bytes` is the length of a segment. When there is no space for a
    /// new segment, a file from `reserve` is used.
    pub fn find(disk: D, bytes: u64, reserve: Reserve<D>) -> Result<Spare<D>, StorageError> {
        remove_if_there(&disk, &unfinished())?;
        let state = match disk.open(SPARE) {
            Ok(file) if len(&file)? == bytes => State::Waiting(bytes),
            // The file is incomplete because of a crash, or the segment length was reconfigured.
            Ok(_) => {
                remove_if_there(&disk, SPARE)?;
                State::Missing
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => State::Missing,
            Err(error) => return Err(StorageError::io("open", SPARE, error)),
        };
        Ok(Spare { disk, bytes, reserve, state, background: false })
    }

    /// Allows [`Spare::prepare`] to use a thread.
    pub fn use_background(&mut self) {
        self.background = true;
    }

    /// Whether there is a spare segment of the normal length.
    pub fn is_ready(&self) -> bool {
        matches!(self.state, State::Waiting(bytes) if bytes == self.bytes)
    }

    /// Starts to create a spare segment, if there is none and threads are allowed.
    pub fn prepare(&mut self) {
        if self.background && matches!(self.state, State::Missing) {
            let (disk, bytes) = (self.disk.clone(), self.bytes);
            let make = move || make(&disk, bytes);
            // If the thread cannot be started, the segment is created when it is needed.
            if let Ok(making) = std::thread::Builder::new().name("log-spare".to_owned()).spawn(make) {
                self.state = State::Making(making);
            }
        }
    }

    /// Ensures that [`Spare::take`] finds a segment of length `bytes`. Changes nothing if this fails.
    pub fn ensure(&mut self, bytes: u64) -> Result<(), StorageError> {
        let made = match std::mem::replace(&mut self.state, State::Missing) {
            State::Waiting(there) if there == bytes => Ok(()),
            // An entry that does not fit into a normal segment gets a longer one.
            State::Waiting(_) => remove_if_there(&self.disk, SPARE).and_then(|()| self.make(bytes)),
            State::Making(making) => match making.join().unwrap_or_else(|_| Err(died())) {
                Ok(()) if bytes == self.bytes => self.name_made(),
                Ok(()) => remove_if_there(&self.disk, &unfinished()).and_then(|()| self.make(bytes)),
                failed => failed,
            },
            State::Missing => self.make(bytes),
        };
        match made {
            Err(error) if error.is_full() => self.take_reserve(bytes, error)?,
            made => made?,
        }
        self.state = State::Waiting(bytes);
        Ok(())
    }

    /// Returns a file of length `bytes` with the name [`SPARE`]. The caller renames it.
    pub fn take(&mut self, bytes: u64) -> Result<D::File, StorageError> {
        self.ensure(bytes)?;
        self.state = State::Missing;
        self.disk.open(SPARE).map_err(|e| StorageError::io("open", SPARE, e))
    }

    fn make(&self, bytes: u64) -> Result<(), StorageError> {
        make(&self.disk, bytes)?;
        self.name_made()
    }

    /// Makes the spare segment from the space of the reserve. Fails with `full` if the reserve is too small.
    fn take_reserve(&self, bytes: u64, full: StorageError) -> Result<(), StorageError> {
        if bytes == self.bytes {
            return if self.reserve.take(SPARE)? { Ok(()) } else { Err(full) };
        }
        if self.reserve.give_back(bytes)? { self.make(bytes) } else { Err(full) }
    }

    /// Reuses the segment `name` as the spare segment or a reserve file, or else removes it. There must be no open
    /// handles to it. The caller syncs the directory.
    pub fn recycle(&mut self, name: &str, bytes: u64) -> Result<(), StorageError> {
        if bytes == self.bytes && matches!(self.state, State::Missing) {
            self.disk.rename(name, SPARE).map_err(|e| StorageError::io("recycle", name, e))?;
            self.state = State::Waiting(bytes);
            return Ok(());
        }
        if self.reserve.put(name, bytes)? {
            return Ok(());
        }
        self.disk.remove(name).map_err(|e| StorageError::io("remove", name, e))
    }

    fn name_made(&self) -> Result<(), StorageError> {
        self.disk.rename(&unfinished(), SPARE).map_err(|e| StorageError::io("name", SPARE, e))
    }
}

impl<D: Disk> Drop for Spare<D> {
    fn drop(&mut self) {
        // Wait for the thread, because after the log is closed nothing may write to the disk.
        if let State::Making(making) = std::mem::replace(&mut self.state, State::Missing) {
            let _ = making.join();
        }
    }
}

fn unfinished() -> String {
    format!("{SPARE}{UNFINISHED}")
}

/// Creates a file of zeros with a temporary name. If this fails, the used space is freed again.
fn make(disk: &impl Disk, bytes: u64) -> Result<(), StorageError> {
    let name = unfinished();
    let file = disk.create(&name).map_err(|e| StorageError::io("create", &name, e))?;
    let fill = || -> io::Result<()> {
        let mut filled = 0;
        while filled < bytes {
            filled = bytes.min(filled + SYNC_EVERY_BYTES);
            file.fill_zeros(filled)?;
            file.sync_data()?;
        }
        Ok(())
    };
    fill().map_err(|source| {
        let _ = disk.remove(&name);
        StorageError::io("allocate", &name, source)
    })
}

fn len(file: &impl DiskFile) -> Result<u64, StorageError> {
    file.len().map_err(|e| StorageError::io("read the length of", SPARE, e))
}

fn remove_if_there(disk: &impl Disk, name: &str) -> Result<(), StorageError> {
    match disk.remove(name) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(StorageError::io("remove", name, error)),
        _ => Ok(()),
    }
}

fn died() -> StorageError {
    StorageError::io("allocate", SPARE, io::Error::other("the allocation thread panicked"))
}
