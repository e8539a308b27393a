//! A directory that is only read. Nothing in it is changed, and no lock file is created.
//!
//! It may be a copy, or mounted read-only. A directory that a running process uses is normally refused,
//! since its files would be read at different moments. Root follows only its own [`links`].

use std::fs::{File, TryLockError};
use std::io;
use std::path::Path;
use std::sync::Arc;

use super::real::LOCK;
use super::{Disk, DiskFile, links};
use crate::StorageError;

/// A read-only directory. Every method that would change it fails.
#[derive(Debug, Clone)]
pub struct ReadOnlyDisk {
    handle: Arc<File>,
    /// Prevents a server from starting on this directory. `None` if there is no lock file, which means that no server
    /// has ever used the directory.
    _lock: Option<Arc<File>>,
}

impl ReadOnlyDisk {
    /// Opens `path`, which must exist.
    ///
    /// # Errors
    /// [`StorageError::InUse`] if a process uses it, [`StorageError::Io`] if it cannot be read.
    pub fn open(path: &Path) -> Result<Self, StorageError> {
        let shown = path.display().to_string();
        let Self { handle, .. } = Self::beside_server(path)?;
        let lock = match links::open_file_in(&handle, LOCK.as_ref()) {
            Ok(lock) => Some(lock),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(source) => return Err(StorageError::io("open the lock file in", &shown, source)),
        };
        match lock.as_ref().map(File::try_lock_shared) {
            None | Some(Ok(())) => Ok(Self { handle, _lock: lock.map(Arc::new) }),
            Some(Err(TryLockError::WouldBlock)) => Err(StorageError::InUse { directory: shown }),
            Some(Err(TryLockError::Error(source))) => Err(StorageError::io("lock", &shown, source)),
        }
    }

    /// Opens `path` without its lock. The caller must know that its server appends no entries, as without a quorum.
    pub fn beside_server(path: &Path) -> Result<Self, StorageError> {
        let handle = links::open_directory(path)
            .map_err(|source| StorageError::io("open the directory", &path.display().to_string(), source))?;
        Ok(Self { handle: Arc::new(handle), _lock: None })
    }
}

fn refused<T>() -> io::Result<T> {
    Err(io::Error::new(io::ErrorKind::ReadOnlyFilesystem, "this directory is opened read-only"))
}

impl Disk for ReadOnlyDisk {
    type File = ReadOnlyFile;

    fn create(&self, _: &str) -> io::Result<ReadOnlyFile> {
        refused()
    }

    fn open(&self, name: &str) -> io::Result<ReadOnlyFile> {
        links::open_file_in(&self.handle, name.as_ref()).map(ReadOnlyFile)
    }

    fn list(&self) -> io::Result<Vec<String>> {
        super::real::list(&self.handle)
    }

    fn remove(&self, _: &str) -> io::Result<()> {
        refused()
    }

    fn rename(&self, _: &str, _: &str) -> io::Result<()> {
        refused()
    }

    fn sync_dir(&self) -> io::Result<()> {
        refused()
    }

    /// Returns zero, because no files can be created in a read-only directory.
    fn available_bytes(&self) -> io::Result<u64> {
        Ok(0)
    }
}

/// A file of a [`ReadOnlyDisk`].
#[derive(Debug)]
pub struct ReadOnlyFile(File);

impl DiskFile for ReadOnlyFile {
    fn write_at(&self, _: u64, _: &[u8]) -> io::Result<()> {
        refused()
    }

    fn read_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize> {
        super::real::read_at(&self.0, offset, buf)
    }

    fn len(&self) -> io::Result<u64> {
        self.0.metadata().map(|metadata| metadata.len())
    }

    fn sync_data(&self) -> io::Result<()> {
        refused()
    }
}
