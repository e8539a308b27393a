//! A directory of the operating system.
//!
//! No file outside of the directory is used: it is opened once, every name is relative to it, and no
//! symbolic link in it is followed. Two processes never share a directory: an exclusive lock on the
//! file `lock` is held until the last handle is closed, also if the process dies.
//! Files that root creates belong to the [user of the directory](Owner::of_disk).

use std::ffi::CStr;
use std::fs::{DirBuilder, File, TryLockError};
use std::io;
use std::os::unix::fs::{DirBuilderExt, FileExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Instant;

use rustix::fs::{AtFlags, Dir, FallocateFlags, FileType, Mode, OFlags, openat, renameat, statat, unlinkat};
use rustix::io::Errno;

use super::flushes::Flushes;
use super::owner::{Owner, create_file};
use super::{Disk, DiskFile, waits};
use crate::StorageError;

/// The lock file. It is not listed and contains no data.
pub(super) const LOCK: &str = "lock";

/// A directory with mode 0700 whose files have mode 0600, because they contain session passwords
/// and client data.
#[derive(Debug, Clone)]
pub struct RealDisk {
    directory: Arc<Directory>,
}

#[derive(Debug)]
struct Directory {
    path: PathBuf,
    /// The directory itself. Its path may lead elsewhere by now.
    handle: File,
    owner: Option<Owner>,
    /// Closing this file releases the lock.
    _lock: File,
    flushes: Arc<Flushes>,
    transfers: Arc<AtomicU64>,
}

impl RealDisk {
    /// Opens `path` and locks it for this process. Creates it if it does not exist.
    ///
    /// Fails with [`StorageError::InUse`] if another process has locked it.
    pub fn open(path: &Path) -> Result<RealDisk, StorageError> {
        let shown = path.display().to_string();
        create_durably(path).map_err(|source| StorageError::io("create the directory", &shown, source))?;
        let handle =
            File::open(path).map_err(|source| StorageError::io("open the directory", &shown, source))?;
        RealDisk::lock(handle, path)
    }

    /// Like [`RealDisk::open`], for a directory that is open for reading. `path` is never opened.
    pub fn lock(handle: File, path: &Path) -> Result<RealDisk, StorageError> {
        waits::expect_allowed();
        let shown = path.display().to_string();
        let owner = Owner::of_disk(&handle);
        let lock = match create_file(&handle, LOCK, owner) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => open_in(&handle, LOCK),
            created => created,
        };
        let lock = lock.map_err(|source| StorageError::io("open the lock file in", &shown, source))?;
        match lock.try_lock() {
            Ok(()) => {
                let (path, flushes, transfers) = (path.to_owned(), Arc::default(), Arc::default());
                Ok(RealDisk {
                    directory: Arc::new(Directory { path, handle, owner, _lock: lock, flushes, transfers }),
                })
            }
            Err(TryLockError::WouldBlock) => Err(StorageError::InUse { directory: shown }),
            Err(TryLockError::Error(source)) => Err(StorageError::io("lock", &shown, source)),
        }
    }

    pub fn path(&self) -> &Path {
        &self.directory.path
    }

    /// Measurements of the flushes of file contents. Syncs of the directory are rare and not
    /// counted.
    pub fn flushes(&self) -> Arc<Flushes> {
        Arc::clone(&self.directory.flushes)
    }

    /// The number of reads and writes that have begun. It stops rising if the disk hangs.
    pub fn transfers(&self) -> u64 {
        self.directory.transfers.load(Relaxed)
    }

    fn handle(&self) -> &File {
        waits::expect_allowed();
        &self.directory.handle
    }

    fn real_file(&self, file: File) -> RealFile {
        RealFile { file, flushes: self.flushes(), transfers: Arc::clone(&self.directory.transfers) }
    }
}

impl Disk for RealDisk {
    type File = RealFile;

    fn create(&self, name: &str) -> io::Result<RealFile> {
        #[cfg(feature = "fault")]
        super::crash::reached(super::Point::here());
        let file = create_file(self.handle(), plain(name)?, self.directory.owner)?;
        Ok(self.real_file(file))
    }

    fn open(&self, name: &str) -> io::Result<RealFile> {
        let file = open_in(self.handle(), plain(name)?)?;
        Ok(self.real_file(file))
    }

    fn list(&self) -> io::Result<Vec<String>> {
        list(self.handle())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        #[cfg(feature = "fault")]
        super::crash::reached(super::Point::here());
        Ok(unlinkat(self.handle(), plain(name)?, AtFlags::empty())?)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        #[cfg(feature = "fault")]
        super::crash::reached(super::Point::here());
        let handle = self.handle();
        Ok(renameat(handle, plain(from)?, handle, plain(to)?)?)
    }

    fn sync_dir(&self) -> io::Result<()> {
        #[cfg(feature = "fault")]
        super::crash::reached(super::Point::here());
        self.handle().sync_all()
    }

    fn available_bytes(&self) -> io::Result<u64> {
        available_bytes(self.handle())
    }
}

/// A file of a [`RealDisk`].
#[derive(Debug)]
pub struct RealFile {
    file: File,
    flushes: Arc<Flushes>,
    transfers: Arc<AtomicU64>,
}

impl RealFile {
    fn file(&self) -> &File {
        waits::expect_allowed();
        &self.file
    }
}

impl DiskFile for RealFile {
    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        #[cfg(feature = "fault")]
        super::crash::reached(super::Point::here());
        self.transfers.fetch_add(1, Relaxed);
        self.file().write_all_at(bytes, offset)
    }

    fn read_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize> {
        self.transfers.fetch_add(1, Relaxed);
        read_at(self.file(), offset, buf)
    }

    fn len(&self) -> io::Result<u64> {
        self.file().metadata().map(|metadata| metadata.len())
    }

    fn sync_data(&self) -> io::Result<()> {
        #[cfg(feature = "fault")]
        super::crash::reached(super::Point::here());
        let begun = Instant::now();
        #[cfg(feature = "fault")]
        super::delay::wait(begun);
        let synced = self.file().sync_data();
        self.flushes.record(begun, begun.elapsed());
        synced
    }

    #[cfg(target_os = "linux")]
    fn clear(&self, len: u64) -> io::Result<()> {
        rustix::fs::fallocate(self.file(), FallocateFlags::ZERO_RANGE, 0, len)?;
        Ok(())
    }

    #[cfg(target_os = "linux")]
    fn has_marked_blocks(&self) -> bool {
        use std::os::unix::fs::MetadataExt as _;
        /// The end of the file that is removed from the page cache: two of its largest pages.
        const UNCACHED_BYTES: u64 = 4 << 20;
        let Ok(file) = self.file().metadata() else { return false };
        // A marked block that is cached does not show as a hole.
        let end = file.len().saturating_sub(UNCACHED_BYTES);
        let _ = rustix::fs::fadvise(self.file(), end, None, rustix::fs::Advice::DontNeed);
        // A file system that compresses turns written zeros into holes too, but those use no space.
        file.blocks() * 512 >= file.len()
            && rustix::fs::seek(self.file(), rustix::fs::SeekFrom::Hole(0))
                .is_ok_and(|hole| hole < file.len())
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        match rustix::fs::fallocate(self.file(), FallocateFlags::empty(), 0, len) {
            // Some file systems cannot reserve space, for example NFS before 4.2.
            Err(error) if [Errno::OPNOTSUPP, Errno::NOTSUP, Errno::NOSYS].contains(&error) => {
                self.fill_zeros(len)
            }
            allocated => Ok(allocated?),
        }
    }
}

/// Returns `name` if a file of a disk can have it.
fn plain(name: &str) -> io::Result<&str> {
    let is_plain = !name.is_empty() && name != "." && name != ".." && name != LOCK && !name.contains('/');
    if is_plain { Ok(name) } else { Err(io::ErrorKind::InvalidInput.into()) }
}

/// Opens a file of `directory` for reading and writing.
fn open_in(directory: &File, name: &str) -> io::Result<File> {
    let flags = OFlags::RDWR | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    Ok(File::from(openat(directory, name, flags, Mode::empty())?))
}

/// The free space on the volume of `directory` for this user.
pub(super) fn available_bytes(directory: &File) -> io::Result<u64> {
    let volume = rustix::fs::fstatvfs(directory)?;
    Ok(volume.f_bavail.saturating_mul(volume.f_frsize))
}

/// Reads up to `buf.len()` bytes; fewer only at the end of the file.
pub(super) fn read_at(file: &File, offset: u64, buf: &mut [u8]) -> io::Result<usize> {
    let mut filled = 0;
    while filled < buf.len() {
        match file.read_at(&mut buf[filled..], offset + filled as u64) {
            Ok(0) => break,
            Ok(n) => filled += n,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(filled)
}

/// The files of a directory, sorted, without the lock file.
pub(super) fn list(directory: &File) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in Dir::read_from(directory)? {
        let entry = entry?;
        // Directories (such as lost+found) and names that are not UTF-8 are not files of this disk.
        if is_file(directory, entry.file_name(), entry.file_type())?
            && let Ok(name) = entry.file_name().to_str()
            && name != LOCK
        {
            names.push(name.to_owned());
        }
    }
    names.sort();
    Ok(names)
}

/// Whether an entry of `directory` is a regular file. Some file systems, such as NFS, do not always report its type.
fn is_file(directory: &File, name: &CStr, reported: FileType) -> io::Result<bool> {
    if reported != FileType::Unknown {
        return Ok(reported == FileType::RegularFile);
    }
    match statat(directory, name, AtFlags::SYMLINK_NOFOLLOW) {
        // Another thread has renamed or removed the file in the meantime.
        Err(Errno::NOENT) => Ok(false),
        stat => Ok(FileType::from_raw_mode(stat?.st_mode) == FileType::RegularFile),
    }
}

/// Creates `path` and its missing parents, and syncs the directory that contains each new name.
/// Otherwise a power loss could remove the directory with everything that was synced in it.
fn create_durably(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    let parent = match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    };
    create_durably(parent)?;
    match DirBuilder::new().mode(0o700).create(path) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
        _ => {}
    }
    File::open(parent)?.sync_all()
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn a_directory_is_private_and_locked_until_the_last_handle_is_closed() {
        let temp = tempfile::tempdir().unwrap();
        let path = temp.path().join("a/b");
        let disk = RealDisk::open(&path).unwrap();
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o700);
        assert!(matches!(RealDisk::open(&path), Err(StorageError::InUse { .. })));

        let clone = disk.clone();
        drop(disk);
        assert!(matches!(RealDisk::open(&path), Err(StorageError::InUse { .. })));
        drop(clone);
        RealDisk::open(&path).unwrap();
    }

    #[test]
    fn an_entry_without_a_type_may_be_removed_while_it_is_listed() {
        let temp = tempfile::tempdir().unwrap();
        fs::write(temp.path().join("file"), "").unwrap();
        let directory = File::open(temp.path()).unwrap();
        for (name, expected) in [(c"file", true), (c".", false), (c"removed", false)] {
            assert_eq!(is_file(&directory, name, FileType::Unknown).unwrap(), expected, "{name:?}");
        }
    }

    #[test]
    fn files_keep_their_content_and_stay_in_the_directory() {
        let temp = tempfile::tempdir().unwrap();
        let disk = RealDisk::open(temp.path()).unwrap();
        let file = disk.create("one").unwrap();
        assert!(disk.create("one").is_err());
        file.fill_zeros(70_000).unwrap();
        file.write_at(69_999, b"xy").unwrap();
        assert_eq!(disk.flushes().read().count, 0);
        file.sync_data().unwrap();
        let flushes = disk.flushes().read();
        assert_eq!((flushes.count, flushes.min_us), (1, flushes.max_us));
        disk.rename("one", "two").unwrap();
        disk.sync_dir().unwrap();
        assert_eq!(disk.list().unwrap(), ["two"]);
        assert!(disk.available_bytes().unwrap() > 0);
        disk.create("roomy").unwrap().allocate(70_000).unwrap();
        let roomy = disk.open("roomy").unwrap();
        let mut last = [9; 2];
        assert_eq!(
            (roomy.len().unwrap(), roomy.read_at(69_999, &mut last).unwrap(), last),
            (70_000, 1, [0, 9])
        );
        disk.remove("roomy").unwrap();
        let mut buf = [9; 8];
        assert_eq!(disk.open("two").unwrap().read_at(69_997, &mut buf).unwrap(), 4);
        assert_eq!(&buf[..4], b"\0\0xy");
        let mode = fs::metadata(temp.path().join("two")).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        for outside in ["../x", "", "..", "lock"] {
            assert!(disk.create(outside).is_err(), "{outside}");
        }
    }
}
