//! Prepares the next segment in advance, so that the log does not wait while it is created.
//!
//! A purged segment is reused. If no segment was purged, a new file is created. Both are set to zeros, in a
//! separate thread if threads are allowed. Old content must not remain: recovery searches the unused part of a segment
//! for records, and a client can write data that looks like them. There is at most one spare segment.

use std::io;

use super::job::Job;
use super::reserve::Reserve;
use super::zeros::Zeros;
use crate::disk::{SYNC_EVERY_BYTES, UNFINISHED, remove_if_exists};
use crate::{Disk, DiskFile, StorageError};

/// The name of the spare segment. A file with this name has its full length, and its content is
/// ignored.
pub(super) const SPARE: &str = "log.spare";

/// The size of one write of zeros over old content: the same as for a new file.
const ZEROS_BYTES: usize = 64 << 10;

pub(super) struct Spare<D: Disk> {
    disk: D,
    bytes: u64,
    reserve: Reserve<D>,
    state: State,
    /// The zeros that the spare segment has or is getting. `Written` if there is none.
    zeros: Zeros,
    background: bool,
}

enum State {
    Missing,
    /// The spare segment has the normal length, and may have old content.
    Used,
    /// The spare segment has this length, and contains only zeros.
    Waiting(u64),
    Making(Job),
    Erasing(Job),
    /// The thread has failed. The error is handled when the segment is needed.
    Failed(StorageError),
}

impl<D: Disk> Spare<D> {
    /// Finds the spare segment of an earlier process. `bytes` is the length of a segment. When there is no space for a
    /// new segment, a file from `reserve` is used.
    pub fn find(disk: D, bytes: u64, reserve: Reserve<D>) -> Result<Spare<D>, StorageError> {
        remove_if_exists(&disk, &unfinished())?;
        let state = match disk.open(SPARE) {
            Ok(file) if len(&file)? == bytes => State::Used,
            // The file is incomplete because of a crash, or the segment length was reconfigured.
            Ok(_) => {
                remove_if_exists(&disk, SPARE)?;
                State::Missing
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => State::Missing,
            Err(error) => return Err(StorageError::io("open", SPARE, error)),
        };
        Ok(Spare { disk, bytes, reserve, state, zeros: Zeros::Written, background: false })
    }

    /// Allows [`Spare::prepare`] to use a thread.
    pub fn use_background(&mut self) {
        self.background = true;
    }

    /// Whether there is a spare segment of the normal length, so that the next segment needs no additional space.
    pub fn is_ready(&self) -> bool {
        match self.state {
            State::Used | State::Erasing(_) => true,
            State::Waiting(bytes) => bytes == self.bytes,
            State::Missing | State::Making(_) | State::Failed(_) => false,
        }
    }

    pub fn zeros(&self) -> Zeros {
        self.zeros
    }

    /// Whether a segment of the normal length with written zeros can be taken without waiting.
    pub fn is_written(&self) -> bool {
        self.zeros == Zeros::Written && matches!(self.state, State::Waiting(bytes) if bytes == self.bytes)
    }

    /// Takes the next step towards [`Spare::is_written`], and never waits for the thread.
    pub fn write_zeros(&mut self) {
        if matches!(&self.state, State::Making(job) | State::Erasing(job) if job.has_ended()) {
            self.state = self.finish(self.bytes).map_or_else(State::Failed, |()| State::Waiting(self.bytes));
        }
        if self.zeros == Zeros::Marked && matches!(self.state, State::Waiting(_)) {
            (self.state, self.zeros) = (State::Used, Zeros::Written);
        }
        self.prepare(Zeros::Written);
    }

    /// Starts to create the spare segment or to erase its old content, if threads are allowed.
    pub fn prepare(&mut self, zeros: Zeros) {
        let started = match self.state {
            State::Missing if self.background => self.spawn(make, zeros).map(State::Making),
            State::Used if self.background => self.spawn(erase, zeros).map(State::Erasing),
            _ => return,
        };
        // If the thread cannot be started, the work is done when the segment is needed.
        if let Ok(state) = started {
            (self.state, self.zeros) = (state, zeros);
        }
    }

    fn spawn(&self, work: fn(&D, u64, Zeros) -> Result<(), StorageError>, zeros: Zeros) -> io::Result<Job> {
        let (disk, bytes) = (self.disk.clone(), self.bytes);
        Job::spawn("log-spare", move || work(&disk, bytes, zeros))
    }

    /// Ensures that [`Spare::take`] finds a segment of length `bytes`. Changes nothing if this fails.
    pub fn ensure(&mut self, bytes: u64) -> Result<(), StorageError> {
        match self.finish(bytes) {
            Err(error) if error.is_full() => self.take_reserve(bytes, error)?,
            made => made?,
        }
        self.state = State::Waiting(bytes);
        Ok(())
    }

    /// Completes a spare segment of length `bytes` without the reserve. The caller sets the state.
    fn finish(&mut self, bytes: u64) -> Result<(), StorageError> {
        let made = match std::mem::replace(&mut self.state, State::Missing) {
            State::Waiting(there) if there == bytes => Ok(()),
            State::Used if bytes == self.bytes => erase(&self.disk, bytes, Zeros::Written),
            // An entry that does not fit into a normal segment gets a longer one.
            State::Waiting(_) | State::Used => self.replace(bytes),
            State::Erasing(erasing) => match erasing.join() {
                Ok(()) if bytes != self.bytes => self.replace(bytes),
                erased => erased,
            },
            State::Making(making) => match making.join() {
                Ok(()) if bytes == self.bytes => self.name_made(),
                Ok(()) => remove_if_exists(&self.disk, &unfinished()).and_then(|()| self.make(bytes)),
                failed => failed,
            },
            State::Missing => self.make(bytes),
            State::Failed(error) => Err(error),
        };
        // Only the thread marks blocks, and only those of a normal segment.
        if made.is_err() || bytes != self.bytes {
            self.zeros = Zeros::Written;
        }
        made
    }

    /// Returns a file of `bytes` zeros with the name [`SPARE`]. The caller syncs and renames it.
    pub fn take(&mut self, bytes: u64) -> Result<(D::File, Zeros), StorageError> {
        self.ensure(bytes)?;
        self.state = State::Missing;
        let file = self.disk.open(SPARE).map_err(|e| StorageError::io("open", SPARE, e))?;
        Ok((file, std::mem::replace(&mut self.zeros, Zeros::Written)))
    }

    fn make(&self, bytes: u64) -> Result<(), StorageError> {
        make(&self.disk, bytes, Zeros::Written)?;
        self.name_made()
    }

    fn replace(&self, bytes: u64) -> Result<(), StorageError> {
        remove_if_exists(&self.disk, SPARE)?;
        self.make(bytes)
    }

    /// Makes the spare segment from the space of the reserve. Fails with `full` if the reserve is too small.
    fn take_reserve(&self, bytes: u64, full: StorageError) -> Result<(), StorageError> {
        if bytes == self.bytes {
            return if self.reserve.take(SPARE)? {
                erase(&self.disk, bytes, Zeros::Written)
            } else {
                Err(full)
            };
        }
        if self.reserve.give_back(bytes)? { self.make(bytes) } else { Err(full) }
    }

    /// Reuses the segment `name` as the spare segment or a reserve file. Returns `false` if neither is needed. There
    /// must be no open handles to it. The caller syncs the directory.
    pub fn recycle(&mut self, name: &str, bytes: u64) -> Result<bool, StorageError> {
        if bytes == self.bytes && matches!(self.state, State::Missing) {
            self.disk.rename(name, SPARE).map_err(|e| StorageError::io("recycle", name, e))?;
            self.state = State::Used;
            return Ok(true);
        }
        self.reserve.put(name, bytes)
    }

    fn name_made(&self) -> Result<(), StorageError> {
        self.disk.rename(&unfinished(), SPARE).map_err(|e| StorageError::io("name", SPARE, e))
    }
}

fn unfinished() -> String {
    format!("{SPARE}{UNFINISHED}")
}

/// Creates a file of zeros with a temporary name. If this fails, the used space is freed again.
fn make(disk: &impl Disk, bytes: u64, zeros: Zeros) -> Result<(), StorageError> {
    let name = unfinished();
    let file = disk.create(&name).map_err(|e| StorageError::io("create", &name, e))?;
    let fill = || -> io::Result<()> {
        if zeros == Zeros::Marked {
            return file.allocate(bytes);
        }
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

/// Overwrites the spare segment with zeros. The file keeps its space, so this also works on a full volume.
fn erase(disk: &impl Disk, bytes: u64, zeros: Zeros) -> Result<(), StorageError> {
    static ZEROS: [u8; ZEROS_BYTES] = [0; ZEROS_BYTES];
    let failed = |source| StorageError::io("erase", SPARE, source);
    let file = disk.open(SPARE).map_err(failed)?;
    if zeros == Zeros::Marked && file.clear(bytes).is_ok() {
        return Ok(());
    }
    for at in (0..bytes).step_by(ZEROS_BYTES) {
        let end = bytes.min(at + ZEROS_BYTES as u64);
        file.write_at(at, &ZEROS[..(end - at) as usize]).map_err(failed)?;
        if end == bytes || end.is_multiple_of(SYNC_EVERY_BYTES) {
            file.sync_data().map_err(failed)?;
        }
    }
    Ok(())
}

fn len(file: &impl DiskFile) -> Result<u64, StorageError> {
    file.len().map_err(|e| StorageError::io("read the length of", SPARE, e))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::RealDisk;

    #[test]
    fn new_and_reused_segments_contain_only_zeros_in_both_ways() {
        const BYTES: usize = 100_000;
        for zeros in [Zeros::Written, Zeros::Marked] {
            let folder = tempfile::tempdir().unwrap();
            let disk = RealDisk::open(folder.path()).unwrap();
            make(&disk, BYTES as u64, zeros).unwrap();
            std::fs::write(folder.path().join(SPARE), [7; BYTES]).unwrap();
            erase(&disk, BYTES as u64, zeros).unwrap();
            for name in [SPARE, &unfinished()] {
                assert!(std::fs::read(folder.path().join(name)).unwrap() == [0; BYTES], "{zeros:?}: {name}");
            }
        }
    }
}
