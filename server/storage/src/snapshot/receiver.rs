//! Stores a snapshot from another member, which may need several streams to send it.
//!
//! The bytes are written to a file that is named after the snapshot's [`SnapshotFingerprint`].
//! After a broken stream, a restart or a power loss, the next transfer of the same snapshot
//! continues after the last valid block of that file. A transfer of another snapshot removes the
//! file, so there is at most one.
//!
//! The file is used as a snapshot only after all of it was read and found valid.

use std::io;
use std::sync::Arc;

use super::reader::{FromStart, SnapshotReader, SnapshotSource};
use super::{FORMAT, SnapshotFingerprint, SnapshotMeta, SnapshotStore};
use crate::blocks::{BlockError, BlockErrorKind, BlockReader};
use crate::disk::{read_exact_at, remove_if_exists};
use crate::{Disk, DiskFile, StorageError};

/// The number of bytes between two syncs, which is the most that a power loss can lose. It is small compared to a large
/// snapshot, and large enough to keep syncs rare.
const UNSYNCED_BYTES_MAX: u64 = 4 << 20;

/// Writes the bytes of another member's file in order, starting at [`SnapshotReceiver::offset`]. If the receiver is
/// dropped before verification, the bytes are kept for the next transfer. If the disk fails, they are removed.
pub struct SnapshotReceiver<D: Disk> {
    store: SnapshotStore<D>,
    of: SnapshotFingerprint,
    turn: u64,
    place: Destination<D::File>,
    offset: u64,
    synced: u64,
    /// Protects the file from [`SnapshotStore::make_room`].
    _in_progress: Arc<()>,
}

/// The place of the received bytes.
enum Destination<F> {
    Partial(F),
    /// An earlier transfer was complete and became a snapshot of this disk, but the sender did not
    /// get the confirmation.
    Snapshot(SnapshotMeta),
    /// The received bytes were removed.
    Lost,
}

impl<D: Disk> SnapshotReceiver<D> {
    /// Starts a transfer. Earlier transfers can no longer write. If there is no space for the remaining bytes, fails
    /// like a write to a full volume.
    pub(super) fn begin(store: SnapshotStore<D>, of: SnapshotFingerprint) -> Result<Self, StorageError> {
        let receiving = store.receiving.clone();
        let mut turn = receiving.lock();
        *turn += 1;
        let in_progress = Arc::new(());
        *store.receiver.lock() = Arc::downgrade(&in_progress);
        let mut receiver = SnapshotReceiver {
            store,
            of,
            turn: *turn,
            place: Destination::Lost,
            offset: 0,
            synced: 0,
            _in_progress: in_progress,
        };
        match receiver.find_snapshot() {
            Some(meta) => {
                receiver.place = Destination::Snapshot(meta);
                receiver.offset = of.file_bytes;
            }
            None => {
                receiver.store.remove_partials(|partial| *partial == of)?;
                receiver.open_partial()?;
                receiver.store.make_room(of.file_bytes.saturating_sub(receiver.offset))?;
            }
        }
        Ok(receiver)
    }

    /// The number of bytes that were received, which is the offset of the next one.
    pub fn offset(&self) -> u64 {
        self.offset
    }

    /// The length of the whole file.
    pub fn file_bytes(&self) -> u64 {
        self.of.file_bytes
    }

    /// Adds the next bytes. They are checked only when the file is complete.
    ///
    /// After a disk error, every later call fails, so that a snapshot with a gap is never
    /// completed.
    pub fn write(&mut self, bytes: &[u8]) -> Result<(), StorageError> {
        let receiving = self.store.receiving.clone();
        let current = receiving.lock();
        self.check_turn(*current)?;
        let (at, end) = (self.offset, self.offset.saturating_add(bytes.len() as u64));
        if end > self.of.file_bytes {
            let what = "a received snapshot";
            return Err(StorageError::TooLarge { what, bytes: end, limit: self.of.file_bytes });
        }
        if end - at > UNSYNCED_BYTES_MAX {
            let what = "a piece of a snapshot";
            return Err(StorageError::TooLarge { what, bytes: end - at, limit: UNSYNCED_BYTES_MAX });
        }
        if end - self.synced > UNSYNCED_BYTES_MAX {
            self.sync()?;
        }
        self.attempt("write", |file| file.write_at(at, bytes))?;
        self.offset = end;
        Ok(())
    }

    /// Reads the whole received file and checks it.
    ///
    /// Fails with [`StorageError::Incomplete`] if bytes are missing, and with
    /// [`StorageError::Corrupt`] if the file does not match its fingerprint. This does not mean
    /// that this member's disk is damaged: the file is removed, and the other member must send all
    /// of it again.
    pub fn verify(mut self) -> Result<VerifiedSnapshot<D>, StorageError> {
        let receiving = self.store.receiving.clone();
        let current = receiving.lock();
        self.check_turn(*current)?;
        if self.offset < self.of.file_bytes {
            return Err(StorageError::Incomplete { bytes: self.offset, of: self.of.file_bytes });
        }
        if let Destination::Snapshot(meta) = &self.place {
            return Ok(VerifiedSnapshot { meta: meta.clone(), receiver: self });
        }
        match self.read_back() {
            Ok(meta) => Ok(VerifiedSnapshot { meta, receiver: self }),
            Err(error) => {
                self.remove_received();
                Err(error)
            }
        }
    }

    /// Finds the published snapshot, if an earlier transfer was completed.
    fn find_snapshot(&self) -> Option<SnapshotMeta> {
        let there = self.store.source(self.of.last).and_then(|source| source.fingerprint());
        if there.is_ok_and(|there| there == self.of) { self.store.verify(self.of.last).ok() } else { None }
    }

    fn open_partial(&mut self) -> Result<(), StorageError> {
        let name = self.of.partial_name();
        let disk = &self.store.disk;
        match disk.open(&name) {
            Ok(file) => self.resume(&name, file),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let file = disk.create(&name).map_err(|e| StorageError::io("create", &name, e))?;
                // Sync the directory. Otherwise a power loss could remove the file's name, and with it all synced data.
                disk.sync_dir().map_err(|e| StorageError::io("sync the directory of", &name, e))?;
                self.place = Destination::Partial(file);
                Ok(())
            }
            Err(source) => Err(StorageError::io("open", &name, source)),
        }
    }

    /// Keeps the valid part of an earlier transfer.
    fn resume(&mut self, name: &str, file: D::File) -> Result<(), StorageError> {
        let again = self.store.disk.open(name).map_err(|e| StorageError::io("open", name, e))?;
        let good = good_bytes(again).map_err(|e| StorageError::io("read", name, e))?;
        // A file that is longer than announced would be refused at the end.
        let good = if good <= self.of.file_bytes { good } else { 0 };
        // The end of the file may be readable but not on the disk: the previous process may have
        // ended before its sync, or the sync failed and the pages were marked as clean. So it is
        // written again.
        let from = good.saturating_sub(UNSYNCED_BYTES_MAX);
        let mut end = vec![0; (good - from) as usize];
        read_exact_at(&file, from, &mut end).map_err(|e| StorageError::io("read", name, e))?;
        self.place = Destination::Partial(file);
        self.offset = good;
        self.attempt("write", |file| file.write_at(from, &end))?;
        self.sync()
    }

    fn read_back(&self) -> Result<SnapshotMeta, StorageError> {
        let name = self.of.partial_name();
        let open = || self.store.disk.open(&name).map_err(|e| StorageError::io("open", &name, e));
        let found = SnapshotSource::new(open()?, name.clone(), self.of.last)?.fingerprint()?;
        if found != self.of {
            return Err(StorageError::corrupt(&name, 0, "these are not the bytes that were announced"));
        }
        SnapshotReader::open(open()?, name, Some(self.of.last))?.verify()
    }

    fn sync(&mut self) -> Result<(), StorageError> {
        self.attempt("sync", |file| file.sync_data())?;
        self.synced = self.offset;
        Ok(())
    }

    fn attempt(
        &mut self,
        attempt: &'static str,
        act: impl FnOnce(&D::File) -> io::Result<()>,
    ) -> Result<(), StorageError> {
        let Destination::Partial(file) = &self.place else { return Err(StorageError::Poisoned) };
        act(file).map_err(|source| {
            self.remove_received();
            StorageError::io(attempt, &self.of.partial_name(), source)
        })
    }

    /// Removes the received bytes after a disk error. If the removal fails too, the next transfer
    /// checks the blocks and does not trust the end.
    fn remove_received(&mut self) {
        if let Destination::Partial(_) = std::mem::replace(&mut self.place, Destination::Lost) {
            let _ = remove_if_exists(&self.store.disk, &self.of.partial_name());
        }
    }

    fn check_turn(&self, current: u64) -> Result<(), StorageError> {
        if current == self.turn { Ok(()) } else { Err(StorageError::Superseded) }
    }
}

/// A complete and valid snapshot that is not published yet. If this value is dropped, the file is kept for the next
/// transfer.
pub struct VerifiedSnapshot<D: Disk> {
    receiver: SnapshotReceiver<D>,
    meta: SnapshotMeta,
}

impl<D: Disk> VerifiedSnapshot<D> {
    /// Opens the content before it is published.
    pub fn read(&self) -> Result<SnapshotReader<D::File>, StorageError> {
        let SnapshotReceiver { store, of, place, .. } = &self.receiver;
        if let Destination::Snapshot(_) = place {
            return store.read(of.last);
        }
        let name = of.partial_name();
        let file = store.disk.open(&name).map_err(|e| StorageError::io("open", &name, e))?;
        SnapshotReader::open(file, name, Some(of.last))
    }

    pub fn meta(&self) -> &SnapshotMeta {
        &self.meta
    }

    /// Syncs the snapshot, gives it its final name, and removes the oldest snapshots.
    pub fn publish(mut self) -> Result<SnapshotMeta, StorageError> {
        let receiver = &mut self.receiver;
        let receiving = receiver.store.receiving.clone();
        let current = receiving.lock();
        receiver.check_turn(*current)?;
        if let Destination::Partial(_) = receiver.place {
            receiver.sync()?;
            receiver.store.publish(&receiver.of.partial_name(), receiver.of.last)?;
        }
        Ok(self.meta)
    }

    /// Removes the snapshot. Use this if it is not the requested one.
    pub fn discard(mut self) {
        self.receiver.remove_received();
    }
}

/// The length of the valid part of a file, up to the end of a block.
fn good_bytes<F: DiskFile>(file: F) -> io::Result<u64> {
    let opened = BlockReader::open(FromStart::new(file), &FORMAT);
    match opened.and_then(|(mut blocks, _)| blocks.skip_good()) {
        Ok(bytes) => Ok(bytes),
        Err(BlockError { flaw: BlockErrorKind::Io(source), .. }) => Err(source),
        // Not even the header is valid.
        Err(_) => Ok(0),
    }
}
