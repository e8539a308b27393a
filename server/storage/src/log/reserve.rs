//! Disk space that is reserved for the log, for use when its volume is full.
//!
//! The reserve is a few files with the length of a segment. If there is no space for the next
//! segment, one of these files becomes the next segment. A member with a full volume can therefore
//! still vote, and still store the operations that free space: deletes, ends of sessions, and the
//! purge after a snapshot. A small snapshot can also use space from the reserve, because it frees
//! more than that.
//!
//! The content of these files is ignored. Files that are missing or too short after a crash are
//! created again. The reserve never removes other files, and never waits for space.

use std::io;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::disk::UNFINISHED;
use crate::{Disk, DiskFile, StorageError};

/// The number of reserve files. One is enough for the purge that frees other segments. The second is for entries that
/// arrive while the snapshot for that purge is written.
pub const SEGMENTS: usize = 2;

const PREFIX: &str = "log.reserve";

/// The reserve of one log. Clones are handles to the same reserve.
pub struct Reserve<D: Disk> {
    shared: Arc<Shared<D>>,
}

struct Shared<D> {
    disk: D,
    segment_bytes: u64,
    /// Never locked during a call of the disk, so that a hanging disk blocks no reader.
    held: Mutex<ReserveState>,
    /// Locked while reserve files are renamed or removed. Only its holder changes their count.
    names: Mutex<()>,
}

#[derive(Default)]
struct ReserveState {
    /// The number of existing reserve files.
    count: usize,
    /// Whether a reserve file is being created.
    making: bool,
    /// Whether the volume was full at the last attempt to create or use a reserve file.
    no_room: bool,
}

impl<D: Disk> Clone for Reserve<D> {
    fn clone(&self) -> Self {
        Reserve { shared: self.shared.clone() }
    }
}

impl<D: Disk> Reserve<D> {
    /// Finds the reserve files of an earlier process. Files whose length is not `segment_bytes` are
    /// removed.
    pub fn open(disk: D, segment_bytes: u64) -> Result<Reserve<D>, StorageError> {
        let names = disk.list().map_err(|e| StorageError::io("list", "the data directory", e))?;
        let mut held = 0;
        for found in names.iter().filter(|name| name.starts_with(PREFIX)) {
            // The names are sorted, because each has a single digit.
            if *found == name(held) && held < SEGMENTS && len(&disk, found)? == segment_bytes {
                held += 1;
            } else {
                disk.remove(found).map_err(|e| StorageError::io("remove", found, e))?;
            }
        }
        let held = Mutex::new(ReserveState { count: held, ..ReserveState::default() });
        Ok(Reserve { shared: Arc::new(Shared { disk, segment_bytes, held, names: Mutex::default() }) })
    }

    pub fn segment_bytes(&self) -> u64 {
        self.shared.segment_bytes
    }

    /// Whether all reserve files exist.
    pub fn is_whole(&self) -> bool {
        self.shared.held.lock().count == SEGMENTS
    }

    /// Whether a reserve file is missing because the volume is full.
    pub fn lacks_room(&self) -> bool {
        let held = self.shared.held.lock();
        held.no_room && held.count < SEGMENTS
    }

    /// The space for the next segment: unlimited if the volume has space, otherwise the size of the
    /// remaining reserve.
    pub fn room_bytes(&self) -> u64 {
        let held = self.shared.held.lock();
        if held.no_room { held.count as u64 * self.shared.segment_bytes } else { u64::MAX }
    }

    /// Creates the missing reserve files if there is space. Must not be called by two threads at
    /// once. Returns whether all of them exist now.
    pub fn fill(&self) -> Result<bool, StorageError> {
        while self.shared.start_creating() {
            let made = self.shared.make();
            let mut held = self.shared.held.lock();
            held.making = false;
            held.no_room = matches!(&made, Err(error) if error.is_full());
            if held.no_room {
                return Ok(false);
            }
            drop(held);
            made?;
        }
        // If recycled segments have filled the reserve, the volume may still have no space for
        // other files.
        let Shared { disk, segment_bytes, held, .. } = &*self.shared;
        if held.lock().no_room {
            let free = disk
                .available_bytes()
                .map_err(|e| StorageError::io("read the free space of", "the volume", e))?;
            held.lock().no_room = free < SEGMENTS as u64 * segment_bytes;
        }
        Ok(true)
    }

    /// Renames a reserve file to `to`. The caller erases its old content and makes the name durable.
    /// Returns `false` if none is left.
    pub(super) fn take(&self, to: &str) -> Result<bool, StorageError> {
        let Shared { disk, held, names, .. } = &*self.shared;
        let _names = names.lock();
        held.lock().no_room = true;
        let Some(last) = self.shared.count().checked_sub(1) else { return Ok(false) };
        let from = name(last);
        disk.rename(&from, to).map_err(|e| StorageError::io("take", &from, e))?;
        held.lock().count = last;
        Ok(true)
    }

    /// Adds the file `from`, a segment that is no longer needed, to the reserve. Returns `false` if
    /// the reserve does not need it. The caller syncs the directory.
    pub(super) fn put(&self, from: &str, bytes: u64) -> Result<bool, StorageError> {
        let Shared { disk, segment_bytes, held, names } = &*self.shared;
        let _names = names.lock();
        let ReserveState { count, making, .. } = *held.lock();
        if bytes != *segment_bytes || count == SEGMENTS || making {
            return Ok(false);
        }
        disk.rename(from, &name(count)).map_err(|e| StorageError::io("set aside", from, e))?;
        held.lock().count += 1;
        Ok(true)
    }

    /// Removes reserve files to free `bytes` on the volume, for data that must be written now.
    /// Returns `false` if there is not enough.
    pub fn give_back(&self, bytes: u64) -> Result<bool, StorageError> {
        let Shared { disk, segment_bytes, held, names } = &*self.shared;
        let _names = names.lock();
        let needed = usize::try_from(bytes.div_ceil(*segment_bytes)).unwrap_or(usize::MAX);
        let count = self.shared.count();
        let Some(left) = count.checked_sub(needed) else { return Ok(false) };
        held.lock().no_room = true;
        for name in (left..count).rev().map(name) {
            disk.remove(&name).map_err(|e| StorageError::io("remove", &name, e))?;
            held.lock().count -= 1;
        }
        Ok(true)
    }
}

impl<D: Disk> Shared<D> {
    fn count(&self) -> usize {
        self.held.lock().count
    }

    /// Records that a reserve file is being created. Returns `false` if no file is missing.
    fn start_creating(&self) -> bool {
        let _names = self.names.lock();
        let mut held = self.held.lock();
        held.making = held.count < SEGMENTS;
        held.making
    }

    /// Creates one more reserve file. If this fails, the used space is freed again.
    fn make(&self) -> Result<(), StorageError> {
        let unfinished = format!("{PREFIX}{UNFINISHED}");
        let failed = |attempt| {
            let name = &unfinished;
            move |source| StorageError::io(attempt, name, source)
        };
        match self.disk.remove(&unfinished) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(failed("remove")(error)),
            _ => {}
        }
        let file = self.disk.create(&unfinished).map_err(failed("create"))?;
        let made = file.allocate(self.segment_bytes).and_then(|()| file.sync_data());
        if let Err(error) = made {
            let _ = self.disk.remove(&unfinished);
            return Err(failed("allocate")(error));
        }
        // Only the rename needs the lock, so that a caller that takes a file never waits for the
        // disk.
        let _names = self.names.lock();
        self.disk.rename(&unfinished, &name(self.count())).map_err(failed("name"))?;
        self.held.lock().count += 1;
        Ok(())
    }
}

fn name(number: usize) -> String {
    format!("{PREFIX}-{number}")
}

fn len(disk: &impl Disk, name: &str) -> Result<u64, StorageError> {
    let len = disk.open(name).and_then(|file| file.len());
    len.map_err(|e| StorageError::io("read the length of", name, e))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SimDisk;

    const SEGMENT_BYTES: u64 = 4096;

    #[test]
    fn the_reserve_can_be_filled_used_and_filled_again() {
        let disk = SimDisk::new(1);
        let reserve = Reserve::open(disk.clone(), SEGMENT_BYTES).unwrap();
        assert!(!reserve.is_whole() && !reserve.take("log.spare").unwrap());
        assert!(reserve.fill().unwrap() && reserve.is_whole());
        assert!(reserve.take("log.spare").unwrap() && !reserve.is_whole());
        assert_eq!(disk.list().unwrap(), ["log.reserve-0", "log.spare"]);
        assert!(!reserve.give_back(SEGMENT_BYTES + 1).unwrap());
        assert!(reserve.give_back(1).unwrap() && !reserve.give_back(1).unwrap());
        assert!(reserve.fill().unwrap());
    }

    #[test]
    fn a_reserve_filled_by_a_purged_segment_does_not_hide_a_full_volume() {
        let disk = SimDisk::new(1);
        let reserve = Reserve::open(disk.clone(), SEGMENT_BYTES).unwrap();
        assert!(reserve.fill().unwrap() && reserve.take("log.spare").unwrap());
        assert!(reserve.put("log.spare", SEGMENT_BYTES).unwrap());
        assert_eq!(reserve.room_bytes(), 2 * SEGMENT_BYTES);
        assert!(reserve.fill().unwrap());
        assert_eq!(reserve.room_bytes(), u64::MAX);
        assert!(reserve.take("log.spare").unwrap() && reserve.put("log.spare", SEGMENT_BYTES).unwrap());
        disk.set_capacity_bytes(2 * SEGMENT_BYTES);
        assert!(reserve.fill().unwrap());
        assert_eq!(reserve.room_bytes(), 2 * SEGMENT_BYTES, "the volume is full");
    }

    #[test]
    fn a_full_volume_has_no_incomplete_reserve_file() {
        let disk = SimDisk::new(1);
        disk.set_capacity_bytes(2 * SEGMENT_BYTES - 1);
        let reserve = Reserve::open(disk.clone(), SEGMENT_BYTES).unwrap();
        assert!(!reserve.fill().unwrap());
        assert_eq!(disk.list().unwrap(), ["log.reserve-0"]);
        disk.set_capacity_bytes(2 * SEGMENT_BYTES);
        assert!(reserve.fill().unwrap());
    }

    #[test]
    fn a_start_keeps_only_complete_files() {
        let disk = SimDisk::new(1);
        assert!(Reserve::open(disk.clone(), SEGMENT_BYTES).unwrap().fill().unwrap());
        disk.create("log.reserve.tmp").unwrap();
        assert!(Reserve::open(disk.clone(), SEGMENT_BYTES).unwrap().is_whole());
        assert!(!Reserve::open(disk.clone(), 2 * SEGMENT_BYTES).unwrap().is_whole());
        assert_eq!(disk.list().unwrap(), Vec::<String>::new());
    }
}
