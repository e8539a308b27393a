//! Writes a snapshot, block by block.

use std::io;

use super::format::encode_header;
use super::{SnapshotMeta, SnapshotReader, SnapshotStore};
use crate::blocks::BlockWriter;
use crate::disk::SYNC_EVERY_BYTES;
use crate::log::LogId;
use crate::{Disk, DiskFile, StorageError};

/// Writes the content of a snapshot, through [`io::Write`]. If it is dropped before it is finished,
/// the file is removed.
pub struct SnapshotWriter<D: Disk> {
    file: UnfinishedFile<D>,
    last: LogId,
    blocks: BlockWriter,
}

impl<D: Disk> SnapshotWriter<D> {
    pub(super) fn create(
        store: SnapshotStore<D>,
        unfinished: String,
        meta: &SnapshotMeta,
    ) -> Result<Self, StorageError> {
        let header = encode_header(meta)?;
        let mut file = UnfinishedFile::create(store, unfinished)?;
        file.append(&header)?;
        Ok(SnapshotWriter { file, last: meta.last, blocks: BlockWriter::after(&header) })
    }

    /// Syncs the snapshot, gives it its final name, and removes the oldest snapshots.
    pub fn finish(self) -> Result<(), StorageError> {
        let SnapshotWriter { mut file, last, blocks } = self;
        blocks.finish(|bytes| file.append(bytes))?;
        file.finish(last)
    }

    /// Syncs the snapshot and gives it the name of a staged one: see
    /// [`SnapshotStore::publish_staged`].
    pub fn finish_staged(self) -> Result<(), StorageError> {
        let SnapshotWriter { mut file, last, blocks } = self;
        blocks.finish(|bytes| file.append(bytes))?;
        file.finish_staged(last)
    }

    /// Returns a reader for the written data, and its size. The file is removed when the reader is dropped. Until
    /// then it keeps its temporary name, so that [`crate::disk::used_bytes`] counts it.
    pub fn finish_temporary(self) -> Result<(Box<dyn io::Read + Send>, u64), StorageError> {
        let SnapshotWriter { mut file, last, blocks } = self;
        let content_bytes = blocks.finish(|bytes| file.append(bytes))?;
        let reader = SnapshotReader::open(file.open_again()?, file.name().to_owned(), Some(last))?;
        Ok((Box::new(TemporaryReader { reader, _file: file }), content_bytes))
    }
}

impl<D: Disk> io::Write for SnapshotWriter<D> {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        self.blocks.write(data, |bytes| self.file.append(bytes)).map_err(io::Error::other)
    }

    /// Does nothing, because only complete blocks are written. [`SnapshotWriter::finish`] makes the
    /// data durable.
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Reads a snapshot whose file is removed afterwards.
struct TemporaryReader<D: Disk> {
    reader: SnapshotReader<D::File>,
    _file: UnfinishedFile<D>,
}

impl<D: Disk> io::Read for TemporaryReader<D> {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        io::Read::read(&mut self.reader, buf)
    }
}

/// A file with a temporary name, which is removed unless it is finished.
pub(super) struct UnfinishedFile<D: Disk> {
    store: SnapshotStore<D>,
    name: String,
    pub file: Option<D::File>,
    len: u64,
    synced: u64,
    failed: bool,
}

impl<D: Disk> UnfinishedFile<D> {
    pub fn create(store: SnapshotStore<D>, name: String) -> Result<Self, StorageError> {
        let file = store.disk.create(&name).map_err(|e| StorageError::io("create", &name, e))?;
        Ok(UnfinishedFile { store, name, file: Some(file), len: 0, synced: 0, failed: false })
    }

    /// Appends bytes. After an error, every later call fails, so that a snapshot with a gap is never completed.
    pub fn append(&mut self, bytes: &[u8]) -> Result<(), StorageError> {
        let (at, len) = (self.len, self.len + bytes.len() as u64);
        let sync = len - self.synced >= SYNC_EVERY_BYTES;
        self.attempt("write", |file| file.write_at(at, bytes))?;
        self.len = len;
        if sync {
            self.sync()?;
        }
        Ok(())
    }

    pub fn sync(&mut self) -> Result<(), StorageError> {
        #[cfg(feature = "fault")]
        if zke_tree::fault::is_on("unsynced-snapshot") {
            return Ok(());
        }
        self.attempt("sync", |file| file.sync_data())?;
        self.synced = self.len;
        Ok(())
    }

    pub fn finish(mut self, last: LogId) -> Result<(), StorageError> {
        self.sync()?;
        self.store.publish(&self.name, last)?;
        // The file has its final name now and must not be removed.
        self.file = None;
        Ok(())
    }

    pub fn finish_staged(mut self, last: LogId) -> Result<(), StorageError> {
        self.sync()?;
        self.store.stage(&self.name, last)?;
        self.file = None;
        Ok(())
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn open_again(&self) -> Result<D::File, StorageError> {
        self.store.disk.open(&self.name).map_err(|e| StorageError::io("open", &self.name, e))
    }

    fn attempt(
        &mut self,
        attempt: &'static str,
        act: impl FnOnce(&D::File) -> io::Result<()>,
    ) -> Result<(), StorageError> {
        let Some(file) = self.file.as_ref().filter(|_| !self.failed) else {
            return Err(StorageError::Poisoned);
        };
        act(file).map_err(|source| {
            self.failed = true;
            StorageError::io(attempt, &self.name, source)
        })
    }
}

impl<D: Disk> Drop for UnfinishedFile<D> {
    fn drop(&mut self) {
        if self.file.is_some() {
            // If this fails, the file is removed when the store is opened again.
            let _ = self.store.disk.remove(&self.name);
        }
    }
}
