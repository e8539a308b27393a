//! A disk in memory that fails like a real one, in the same way for the same seed.
//!
//! It keeps two images: the one that a running process sees, and the one that remains after a power
//! loss. They differ by the writes and directory changes that were not synced. A crash keeps an
//! arbitrary part of these, torn at multiples of 512 bytes. The simulation uses the worst behaviour
//! that the contract in [`super`] allows: syncing a file does not save its name, and a failed sync
//! marks its writes as clean without saving them, as ext4, XFS and Btrfs do.

mod inode;
mod state;

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use parking_lot::Mutex;

use super::{Disk, DiskFile, Point};
use inode::{Inode, Write};
use state::{NameChange, PendingFault, Random, State};

/// A handle to a simulated disk. Clones share the disk. After [`SimDisk::crash`] and
/// [`SimDisk::kill`], all operations on old handles fail.
#[derive(Clone)]
pub struct SimDisk {
    state: Arc<Mutex<State>>,
    boot: u64,
}

/// A failure that can be injected into one operation that changes the disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// The power fails during the operation. All later operations fail until [`SimDisk::crash`].
    PowerLoss,
    /// The power fails just before the operation, so it has no effect.
    PowerLossBefore,
    /// The power fails after the operation has taken full effect (a sync has saved its data), but before it returns.
    PowerLossAfter,
    /// The power fails during a write. All earlier writes to this file are saved, and the first `sectors` sectors of
    /// this write. For other operations, the same as [`Fault::PowerLoss`].
    TornWrite { sectors: usize },
    /// The operation returns EIO. A write may be partly done. A sync has saved nothing, and later
    /// syncs do not save that data either.
    Eio,
    /// The operation returns ENOSPC and has no effect.
    NoSpace,
}

impl SimDisk {
    pub fn new(seed: u64) -> SimDisk {
        let state = State {
            random: Random(seed),
            inodes: Vec::new(),
            names: BTreeMap::new(),
            durable_names: BTreeMap::new(),
            unsynced_names: Vec::new(),
            points: Vec::new(),
            faults: BTreeMap::new(),
            awaited: Vec::new(),
            capacity_bytes: u64::MAX,
            boot: 0,
            powered: true,
        };
        SimDisk { state: Arc::new(Mutex::new(state)), boot: 0 }
    }

    /// Simulates a power loss and a restart of the machine. The returned handle sees the data that
    /// survived. Operations on all other handles fail.
    #[must_use]
    pub fn crash(&self) -> SimDisk {
        let mut state = self.state.lock();
        state.lose_power();
        self.reboot(&mut state)
    }

    /// Simulates the end of the process while the machine keeps running. All written data is still
    /// there, synced or not.
    #[must_use]
    pub fn kill(&self) -> SimDisk {
        let mut state = self.state.lock();
        if !state.powered {
            state.lose_power();
        }
        self.reboot(&mut state)
    }

    /// The number of operations that changed the disk, or tried to, since [`SimDisk::new`].
    pub fn operations(&self) -> u64 {
        self.state.lock().points.len() as u64
    }

    /// The source locations of all operations that changed the disk since [`SimDisk::new`].
    pub fn points(&self) -> Vec<Point> {
        self.state.lock().points.clone()
    }

    /// Whether the power is on. A fault can turn it off, and [`SimDisk::crash`] turns it on again.
    pub fn has_power(&self) -> bool {
        self.state.lock().powered
    }

    /// Makes the operation with this number fail, counting from 0. A restart of the disk cancels the fault.
    pub fn inject(&self, operation: u64, fault: Fault) {
        self.state.lock().faults.insert(operation, fault);
    }

    /// Makes an operation at `point` fail after `hits` successful ones. A restart of the disk cancels the fault.
    pub fn inject_at(&self, point: Point, hits: u64, fault: Fault) {
        self.state.lock().awaited.push(PendingFault { point, hits, fault });
    }

    /// Limits the total size of all files. Writes that would exceed the limit fail with ENOSPC.
    pub fn set_capacity_bytes(&self, capacity_bytes: u64) {
        self.state.lock().capacity_bytes = capacity_bytes;
    }

    /// The total size of all files.
    pub fn used_bytes(&self) -> u64 {
        self.state.lock().used_bytes()
    }

    /// Whether the synced data of any file satisfies the condition.
    pub fn any_synced(&self, holds: impl Fn(&[u8]) -> bool) -> bool {
        let state = self.state.lock();
        state.names.values().any(|&inode| holds(&state.inodes[inode].durable))
    }

    /// Simulates bit rot: inverts the bits of `mask` in one byte, synced or not. Returns `false` if
    /// there is no such byte.
    pub fn flip(&self, name: &str, offset: usize, mask: u8) -> bool {
        let mut state = self.state.lock();
        let Some(&inode) = state.names.get(name) else { return false };
        let inode = &mut state.inodes[inode];
        let Some(byte) = inode.visible.get_mut(offset) else { return false };
        *byte ^= mask;
        if let Some(byte) = inode.durable.get_mut(offset) {
            *byte ^= mask;
        }
        true
    }

    /// An independent copy in the same state, to try several continuations.
    #[must_use]
    pub fn fork(&self) -> SimDisk {
        SimDisk { state: Arc::new(Mutex::new(self.state.lock().clone())), ..self.clone() }
    }

    fn reboot(&self, state: &mut State) -> SimDisk {
        state.boot += 1;
        state.powered = true;
        state.faults.clear();
        state.awaited.clear();
        state.forget_nameless();
        SimDisk { state: self.state.clone(), boot: state.boot }
    }

    fn with_state<T>(&self, read: impl FnOnce(&State) -> io::Result<T>) -> io::Result<T> {
        let state = self.state.lock();
        state.alive(self.boot)?;
        read(&state)
    }

    /// Runs one changing operation with the fault that was injected for it, if any.
    #[track_caller]
    fn change<T>(&self, change: impl FnOnce(&mut State, Option<Fault>) -> io::Result<T>) -> io::Result<T> {
        let point = Point::here();
        let mut state = self.state.lock();
        state.alive(self.boot)?;
        let fault = state.begin(point);
        let result = match fault {
            Some(Fault::NoSpace) => return Err(io::ErrorKind::StorageFull.into()),
            Some(Fault::PowerLossBefore) => Err(power_is_off()),
            Some(Fault::PowerLossAfter) => change(&mut state, None),
            _ => change(&mut state, fault),
        };
        match fault {
            None => result,
            Some(Fault::Eio) => result.and(Err(eio())),
            Some(_) => {
                state.powered = false;
                Err(power_is_off())
            }
        }
    }

    #[track_caller]
    fn change_names(&self, change: impl FnOnce(&mut State) -> io::Result<NameChange>) -> io::Result<()> {
        self.change(|state, fault| {
            if fault == Some(Fault::Eio) {
                return Err(eio());
            }
            let change = change(state)?;
            change.apply(&mut state.names);
            state.unsynced_names.push(change);
            Ok(())
        })
    }
}

impl Disk for SimDisk {
    type File = SimFile;

    fn create(&self, name: &str) -> io::Result<SimFile> {
        let mut created = 0;
        self.change_names(|state| {
            if state.names.contains_key(name) {
                return Err(io::ErrorKind::AlreadyExists.into());
            }
            created = state.inodes.len();
            state.inodes.push(Inode::default());
            Ok(NameChange::Create(name.to_owned(), created))
        })?;
        Ok(SimFile { disk: self.clone(), inode: created })
    }

    fn open(&self, name: &str) -> io::Result<SimFile> {
        let inode = self.with_state(|state| state.named(name))?;
        Ok(SimFile { disk: self.clone(), inode })
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.with_state(|state| Ok(state.names.keys().cloned().collect()))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.change_names(|state| {
            state.named(name)?;
            Ok(NameChange::Remove(name.to_owned()))
        })
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.change_names(|state| {
            state.named(from)?;
            Ok(NameChange::Rename(from.to_owned(), to.to_owned()))
        })
    }

    fn sync_dir(&self) -> io::Result<()> {
        self.change(|state, fault| {
            // After a failure the changes stay in the journal, and a later sync or a crash may save
            // them.
            if fault.is_none() {
                let changes = std::mem::take(&mut state.unsynced_names);
                changes.iter().for_each(|change| change.apply(&mut state.durable_names));
            }
            Ok(())
        })
    }

    fn available_bytes(&self) -> io::Result<u64> {
        self.with_state(|state| Ok(state.capacity_bytes.saturating_sub(state.used_bytes())))
    }
}

/// A file of a [`SimDisk`].
pub struct SimFile {
    disk: SimDisk,
    inode: usize,
}

impl DiskFile for SimFile {
    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let offset = usize::try_from(offset).map_err(|_| io::Error::from(io::ErrorKind::FileTooLarge))?;
        self.disk.change(|state, fault| {
            let growth = (offset + bytes.len()).saturating_sub(state.inodes[self.inode].visible.len());
            if growth > 0 && state.used_bytes() + growth as u64 > state.capacity_bytes {
                return Err(io::ErrorKind::StorageFull.into());
            }
            let done = match fault {
                Some(Fault::Eio) => state.random.below(bytes.len() + 1),
                _ => bytes.len(),
            };
            let write = Write { offset, bytes: bytes[..done].to_vec() };
            match fault {
                Some(Fault::TornWrite { sectors }) => state.inodes[self.inode].tear(write, sectors),
                _ => state.inodes[self.inode].write(write),
            }
            Ok(())
        })
    }

    fn read_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize> {
        self.disk.with_state(|state| {
            let visible = &state.inodes[self.inode].visible;
            let from = usize::try_from(offset).unwrap_or(usize::MAX).min(visible.len());
            let read = buf.len().min(visible.len() - from);
            buf[..read].copy_from_slice(&visible[from..from + read]);
            Ok(read)
        })
    }

    fn len(&self) -> io::Result<u64> {
        self.disk.with_state(|state| Ok(state.inodes[self.inode].visible.len() as u64))
    }

    fn sync_data(&self) -> io::Result<()> {
        self.disk.change(|state, fault| {
            let inode = &mut state.inodes[self.inode];
            match fault {
                None => inode.sync(),
                // The pages are marked as clean, so a later sync does not save them either.
                Some(Fault::Eio) => inode.unsynced.clear(),
                Some(_) => {}
            }
            Ok(())
        })
    }
}

fn power_is_off() -> io::Error {
    io::Error::other("the simulated machine is off")
}

fn eio() -> io::Error {
    io::Error::from_raw_os_error(5)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn contents(disk: &SimDisk, name: &str) -> Vec<u8> {
        let file = disk.open(name).unwrap();
        let mut bytes = vec![0; file.len().unwrap() as usize];
        file.read_at(0, &mut bytes).unwrap();
        bytes
    }

    #[test]
    fn a_crash_keeps_synced_data_and_any_part_of_the_rest() {
        let (mut lost_name, mut lost_bytes, mut torn, mut kept) = (0, 0, 0, 0);
        for seed in 0..400 {
            let disk = SimDisk::new(seed);
            let file = disk.create("a").unwrap();
            file.write_at(0, &[1; 1024]).unwrap();
            file.sync_data().unwrap();
            disk.sync_dir().unwrap();
            file.write_at(1024, &[2; 1024]).unwrap();
            disk.create("b").unwrap();
            let disk = disk.crash();
            assert!(file.sync_data().is_err(), "a handle outlived the crash");

            let bytes = contents(&disk, "a");
            assert_eq!(bytes[..1024], [1; 1024]);
            match bytes.iter().filter(|&&byte| byte == 2).count() {
                0 => lost_bytes += 1,
                512 => torn += 1,
                1024 => kept += 1,
                other => panic!("torn inside a sector: {other}"),
            }
            lost_name += usize::from(disk.open("b").is_err());
        }
        assert!(lost_name > 50 && lost_bytes > 50 && torn > 50 && kept > 50);
    }

    #[test]
    fn a_failed_sync_loses_its_writes_although_they_can_still_be_read() {
        let disk = SimDisk::new(7);
        let file = disk.create("a").unwrap();
        disk.sync_dir().unwrap();
        file.write_at(0, b"lost").unwrap();
        disk.inject(disk.operations(), Fault::Eio);
        assert!(file.sync_data().is_err());
        file.sync_data().unwrap();
        assert_eq!(contents(&disk, "a"), b"lost");
        assert_eq!(contents(&disk.crash(), "a"), b"");
    }

    #[test]
    fn power_loss_stops_everything_until_the_next_boot() {
        let disk = SimDisk::new(1);
        let file = disk.create("a").unwrap();
        disk.sync_dir().unwrap();
        disk.inject(disk.operations(), Fault::PowerLoss);
        assert!(file.write_at(0, b"x").is_err());
        assert!(disk.list().is_err());
        assert_eq!(disk.crash().list().unwrap(), ["a"]);
    }

    #[test]
    fn a_full_disk_refuses_only_growth() {
        let disk = SimDisk::new(1);
        disk.set_capacity_bytes(4);
        let file = disk.create("a").unwrap();
        file.write_at(0, b"1234").unwrap();
        assert_eq!(file.write_at(4, b"5").unwrap_err().kind(), io::ErrorKind::StorageFull);
        file.write_at(0, b"4321").unwrap();
    }

    #[test]
    fn power_can_fail_before_during_and_after_a_write() {
        let write = |disk: &SimDisk, content: &[u8]| -> io::Result<()> {
            let file = disk.open("a")?;
            file.write_at(0, content)?;
            file.sync_data()
        };
        let disk = SimDisk::new(1);
        disk.create("a").unwrap();
        disk.sync_dir().unwrap();
        let created = disk.operations() as usize;
        write(&disk, &[1; 1024]).unwrap();
        let points = disk.points();
        let (written, synced) = (points[created], points[created + 1]);
        assert_eq!((written.file, written.line + 1), ("server/storage/src/disk/sim.rs", synced.line));

        for (point, fault, expected) in [
            (written, Fault::PowerLossBefore, [1, 1]),
            (synced, Fault::PowerLossAfter, [2, 2]),
            (written, Fault::TornWrite { sectors: 1 }, [2, 1]),
        ] {
            let disk = disk.fork();
            disk.inject_at(point, 1, fault);
            write(&disk, &[1; 1024]).unwrap();
            assert!(disk.has_power(), "the first hit was to be let through");
            assert!(write(&disk, &[2; 1024]).is_err());
            assert!(!disk.has_power());
            let found = contents(&disk.crash(), "a");
            assert_eq!([found[0], found[1023]], expected, "{fault:?}");
        }
    }
}
