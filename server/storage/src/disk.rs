//! The interface between this crate and the disk, with a real and a simulated implementation.
//!
//! A disk is one flat directory of files. The contract is the weakest that POSIX allows, and
//! [`SimDisk`] simulates exactly that:
//! - Written bytes are visible at once, but durable only after [`DiskFile::sync_data`] returned
//!   `Ok`.
//! - A name that was created, renamed or removed is visible at once, but durable only after
//!   [`Disk::sync_dir`] returned `Ok`. Syncing the file does not make its name durable.
//! - After a failed sync it is unknown which data is durable. The same process must not try again.
//!
//! All methods that change the disk are `#[track_caller]`, in every implementation: see [`Point`].

#[cfg(feature = "fault")]
mod crash;
#[cfg(feature = "fault")]
mod delay;
mod flushes;
pub mod links;
pub mod owner;
mod point;
mod read_only;
mod real;
mod sim;
pub mod waits;

use std::io;

use crate::StorageError;
pub use flushes::{FlushTimes, Flushes};
pub use point::Point;
pub use read_only::{ReadOnlyDisk, ReadOnlyFile};
pub use real::RealDisk;
pub use sim::{Fault, SimDisk, SimFile};

/// A directory that one process owns. Clones are handles to the same directory.
pub trait Disk: Clone + Send + Sync + 'static {
    type File: DiskFile;

    /// Creates a new, empty file. An existing name is an error.
    #[track_caller]
    fn create(&self, name: &str) -> io::Result<Self::File>;

    /// Opens an existing file for reading and writing.
    fn open(&self, name: &str) -> io::Result<Self::File>;

    /// Lists all names. They are sorted, so that no result depends on the order of the file system.
    fn list(&self) -> io::Result<Vec<String>>;

    #[track_caller]
    fn remove(&self, name: &str) -> io::Result<()>;

    /// Atomically renames `from` to `to`, replacing an existing file.
    #[track_caller]
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;

    /// Makes every create, rename and remove so far durable.
    #[track_caller]
    fn sync_dir(&self) -> io::Result<()>;

    /// The number of bytes that new files can use.
    fn available_bytes(&self) -> io::Result<u64>;
}

/// An open file. It can still be used after its name was changed or removed.
pub trait DiskFile: Send + Sync + 'static {
    /// Writes all of `bytes`, growing the file as needed.
    #[track_caller]
    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()>;

    /// Reads up to `buf.len()` bytes; fewer only at the end of the file.
    fn read_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize>;

    /// The length in bytes.
    fn len(&self) -> io::Result<u64>;

    fn is_empty(&self) -> io::Result<bool> {
        self.len().map(|len| len == 0)
    }

    /// Makes contents and length durable.
    #[track_caller]
    fn sync_data(&self) -> io::Result<()>;

    /// Extends the file with zeros up to `len` bytes. The zeros are written, not just reserved: an
    /// fdatasync of blocks that were written before needs no journal commit (measured: 101 us
    /// instead of 164).
    fn fill_zeros(&self, len: u64) -> io::Result<()> {
        static CHUNK: [u8; 64 * 1024] = [0; 64 * 1024];
        let mut at = self.len()?;
        while at < len {
            let chunk = usize::try_from(len - at).unwrap_or(usize::MAX).min(CHUNK.len());
            self.write_at(at, &CHUNK[..chunk])?;
            at += chunk as u64;
        }
        Ok(())
    }

    /// Ensures that there is space for `len` bytes, which read as zeros. Like
    /// [`DiskFile::fill_zeros`], but does not write the zeros if the file system can reserve space.
    fn allocate(&self, len: u64) -> io::Result<()> {
        self.fill_zeros(len)
    }

    /// Makes the first `len` bytes read as zeros without writing them, and keeps their space. The change is durable after
    /// the next sync. After an error, the caller must write the zeros.
    fn clear(&self, _len: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Whether [`DiskFile::allocate`] or [`DiskFile::clear`] has left unwritten blocks at the end of the file.
    /// False if that is unknown.
    fn has_marked_blocks(&self) -> bool {
        false
    }
}

/// Reads exactly `buf.len()` bytes.
pub(crate) fn read_exact_at(file: &impl DiskFile, offset: u64, buf: &mut [u8]) -> io::Result<()> {
    match file.read_at(offset, buf)? {
        n if n == buf.len() => Ok(()),
        _ => Err(io::ErrorKind::UnexpectedEof.into()),
    }
}

/// Prefixes of the names of a member's large files.
const OWN: [&str; 5] = ["log-", "log.", "snapshot-", "partial-", "staged-"];

/// The total size of the log and the snapshots on `disk`. Other files in the same directory are not
/// counted, because the member cannot use their space.
pub fn used_bytes(disk: &impl Disk) -> io::Result<u64> {
    files_bytes(disk, &OWN)
}

/// The total size of the files whose names begin with one of `prefixes`.
pub(crate) fn files_bytes(disk: &impl Disk, prefixes: &[&str]) -> io::Result<u64> {
    let mut used = 0;
    for name in disk.list()?.iter().filter(|name| prefixes.iter().any(|prefix| name.starts_with(prefix))) {
        match disk.open(name).and_then(|file| file.len()) {
            Ok(bytes) => used += bytes,
            // The file was removed or renamed in the meantime.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
    }
    Ok(used)
}

/// The number of bytes after which a new snapshot or segment is synced. A flush of the log can have to wait for that
/// sync. With less, a network volume would spend more time on the syncs than on the data.
pub(crate) const SYNC_EVERY_BYTES: u64 = 4 << 20;

/// Removes a file. It is not an error if the file does not exist.
pub(crate) fn remove_if_exists(disk: &impl Disk, name: &str) -> Result<(), StorageError> {
    match disk.remove(name) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed.map_err(|e| StorageError::io("remove", name, e)),
    }
}

/// The extension of incomplete files. They are never read, and are removed when found.
pub(crate) const UNFINISHED: &str = ".tmp";

/// Replaces the content of the file `name`. After a crash, the file has either the old or the new
/// content. It has the new one if this function returned `Ok`.
pub fn replace_file(disk: &impl Disk, name: &str, content: &[u8]) -> Result<(), StorageError> {
    let unfinished = format!("{name}{UNFINISHED}");
    let failed = |attempt| move |source| StorageError::io(attempt, name, source);
    match disk.remove(&unfinished) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            return Err(failed("remove the old temporary copy of")(error));
        }
        _ => {}
    }
    let file = disk.create(&unfinished).map_err(failed("create"))?;
    write_content(&file, name, content)?;
    file.sync_data().map_err(failed("sync"))?;
    disk.rename(&unfinished, name).map_err(failed("replace"))?;
    disk.sync_dir().map_err(failed("sync the directory of"))
}

/// Replaces the content of the file `name` by one of the same length, without a sync. After a crash, the file may have
/// any content. A missing file is created.
pub(crate) fn overwrite_file(disk: &impl Disk, name: &str, content: &[u8]) -> Result<(), StorageError> {
    match disk.open(name) {
        Ok(file) => write_content(&file, name, content),
        Err(error) if error.kind() == io::ErrorKind::NotFound => replace_file(disk, name, content),
        Err(error) => Err(StorageError::io("open", name, error)),
    }
}

fn write_content(file: &impl DiskFile, name: &str, content: &[u8]) -> Result<(), StorageError> {
    file.write_at(0, content).map_err(|source| StorageError::io("write", name, source))
}

/// Reads a small file. Returns `None` if it does not exist. Reads at most `limit` bytes.
pub(crate) fn read_file(disk: &impl Disk, name: &str, limit: usize) -> Result<Option<Vec<u8>>, StorageError> {
    let file = match disk.open(name) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(StorageError::io("open", name, error)),
    };
    let mut content = vec![0; limit];
    let read = file.read_at(0, &mut content).map_err(|e| StorageError::io("read", name, e))?;
    content.truncate(read);
    Ok(Some(content))
}
