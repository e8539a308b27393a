//! The disks of the simulated machines, and their faults.

use std::ops::Range;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use zke_storage::disk::{Fault, Point};
use zke_storage::{Disk, DiskFile, SimDisk};

use super::{End, Outage, World};
use crate::slow_disk::Flushes;

impl World {
    pub(crate) fn disk(&self, member: usize) -> SimDisk {
        self.inner.machines.lock()[member].disk.clone()
    }

    /// The files on a machine's disk.
    pub fn files(&self, member: usize) -> Vec<String> {
        self.disk(member).list().unwrap_or_default()
    }

    pub fn file_bytes(&self, member: usize, file: &str) -> usize {
        let bytes = self.disk(member).open(file).and_then(|file| file.len()).unwrap_or_default();
        usize::try_from(bytes).unwrap_or(usize::MAX)
    }

    /// Inverts a bit on a machine's disk. A second call restores it.
    pub fn flip(&self, member: usize, file: &str, byte: usize, bit: u32) {
        assert!(self.disk(member).flip(file, byte, 1 << bit), "{file} has that byte");
        self.note(format!("bit {bit} of byte {byte} of {file} flips at member {member}"));
    }

    /// Deletes a file from a machine's disk.
    pub fn remove(&self, member: usize, file: &str) {
        self.disk(member).remove(file).expect("the file exists");
        self.note(format!("{file} is deleted at member {member}"));
    }

    pub(super) fn flushes(&self, member: usize) -> Flushes {
        self.inner.machines.lock()[member].flushes.clone()
    }

    /// Sets how long each later flush of a member's log takes. `None` means that flushes are instant.
    pub fn set_flush_time_ms(&self, member: usize, takes_ms: Option<Range<u64>>) {
        self.flushes(member).set_time_ms(takes_ms);
    }

    /// Makes the flushes of a member's log hang for this time.
    pub fn hang_disk(&self, member: usize, length: Duration) {
        self.flushes(member).hang(length);
    }

    /// The source locations of all changes of a machine's disk.
    pub fn points(&self, member: usize) -> Vec<Point> {
        self.disk(member).points()
    }

    /// Whether the machine has had power since its last start.
    pub fn has_power(&self, member: usize) -> bool {
        self.disk(member).has_power()
    }

    /// Schedules a power loss, from the next start of that machine on.
    pub fn expect(&self, outage: Outage) {
        self.inner.outages.lock().push(outage);
    }

    /// Makes the disk operation that comes after `operations` others fail.
    pub fn break_disk_after(&self, member: usize, operations: u64, fault: Fault) {
        let disk = self.disk(member);
        disk.inject(disk.operations() + operations, fault);
    }

    /// Cuts the power of a machine at the disk operation that comes after `operations` others.
    pub fn lose_power_after(&self, member: usize, operations: u64) {
        self.break_disk_after(member, operations, Fault::PowerLoss);
    }

    pub(super) fn reboot_disk(&self, member: usize, how: End) {
        let (disk, flushes) = (self.disk(member), self.flushes(member));
        let disk = if how == End::PowerLoss {
            flushes.lose_power(&disk);
            disk.crash()
        } else {
            flushes.end();
            disk.kill()
        };
        self.inner.machines.lock()[member].disk = disk;
    }

    /// Returns a copy of a machine's disk, like a snapshot of its volume.
    pub fn copy_disk(&self, member: usize) -> SimDisk {
        self.copy_disk_after(member, End::PowerLoss)
    }

    /// Returns a machine's disk as it would be if its process ended in this way.
    pub fn copy_disk_after(&self, member: usize, how: End) -> SimDisk {
        self.allow_several_histories();
        let copy = self.disk(member).fork();
        if how == End::PowerLoss { copy.crash() } else { copy.kill() }
    }

    /// Stops the comparison of the states that members have at the same index.
    pub(crate) fn allow_several_histories(&self) {
        self.inner.watch.has_old_disks.store(true, Relaxed);
    }

    /// Replaces the disk of a machine with a new, empty one.
    pub fn lose_disk(&self, member: usize) {
        self.replace_disk(member, SimDisk::new(self.inner.seed ^ self.inner.chronicle.now_us()));
    }

    pub fn replace_disk(&self, member: usize, disk: SimDisk) {
        let mut machines = self.inner.machines.lock();
        assert!(
            machines[member].process.is_none(),
            "a disk can be replaced only after its process has ended"
        );
        machines[member].disk = disk;
    }

    /// Removes all free space from a member's volume, or makes its space unlimited.
    pub fn set_full(&self, member: usize, full: bool) {
        let disk = self.disk(member);
        disk.set_capacity_bytes(if full { disk.used_bytes() } else { u64::MAX });
    }

    /// Sets the size of a member's volume.
    pub fn set_volume_bytes(&self, member: usize, bytes: u64) {
        self.disk(member).set_capacity_bytes(bytes);
    }

    /// The used space on a machine's disk.
    pub fn used_bytes(&self, member: usize) -> u64 {
        self.disk(member).used_bytes()
    }
}
