//! A folder of archives, as `zkd backup` fills it.
//!
//! An archive is a file `NAME.zks` with a manifest `NAME.json`. The manifest is written last: an archive without one is
//! unfinished and is ignored. A file that is being written ends with `.tmp`, and is deleted if the backup fails.

use std::io::{self, Read, Write};

use zke_storage::archive::EXTENSION;
use zke_storage::disk::replace_file;
use zke_storage::{ArchiveHeader, Disk, DiskFile};

use crate::{Archive, Artifact, Checksum, Details, Error, Keys, Manifest, Writer, archive_name};

/// The number of bytes written between two syncs, so that the last fsync does not take as long as the whole backup.
const SYNC_EVERY_BYTES: u64 = 16 << 20;

/// The archives of one ensemble.
#[derive(Clone)]
pub struct Folder<D: Disk> {
    disk: D,
    keys: Option<Keys>,
}

impl<D: Disk> Folder<D> {
    pub fn new(disk: D) -> Folder<D> {
        Folder { disk, keys: None }
    }

    /// Encrypts the archives, with keys from [`Keys::for_backup`].
    pub fn with_keys(self, keys: Option<Keys>) -> Folder<D> {
        Folder { keys, ..self }
    }

    /// Whether the file of this archive exists, even if it has no manifest or cannot be verified.
    pub fn has(&self, name: &str) -> Result<bool, Error> {
        let file = self.archive_name(name);
        match self.disk.open(&file) {
            Ok(_) => Ok(true),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(error) => Err(Error::io(format_args!("open {file}"), &error)),
        }
    }

    /// Returns the archive with this name, if it is finished and still has the bytes that were verified then.
    pub fn kept(&self, name: &str) -> Result<Option<Artifact>, Error> {
        let Some(Manifest { artifact, .. }) = self.read_manifest(name)? else { return Ok(None) };
        let file = self.archive_name(name);
        if self.has(name)? {
            let found = Checksum::of(io::BufReader::with_capacity(1 << 20, self.open(&file)?));
            if found.map_err(|error| Error::io(format_args!("read {file}"), &error))?.hex() == artifact.sha256
            {
                return Ok(Some(artifact));
            }
        }
        eprintln!("creating the archive again: {file} is missing, or does not match its manifest");
        Ok(None)
    }

    /// Begins an archive. It exists only after [`UnverifiedArchive::publish`] has returned.
    pub fn begin(&self, name: &str, header: &ArchiveHeader) -> Result<PartialArchive<D>, Error> {
        let unfinished = format!("{}.tmp", self.archive_name(name));
        match self.disk.remove(&unfinished) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                return Err(Error::io(format_args!("remove {unfinished}"), &error));
            }
            _ => {}
        }
        let created = self.disk.create(&unfinished);
        let file = created.map_err(|error| Error::io(format_args!("create {unfinished}"), &error))?;
        // From here on, the file is deleted again after any failure.
        let guard = Guard { disk: self.disk.clone(), name: Some(unfinished.clone()) };
        let sink = Sink { file, at: 0, unsynced: 0 };
        let writer = Writer::create(sink, header, self.keys.as_ref());
        let writer = writer.map_err(|error| Error::io(format_args!("write {unfinished}"), &error))?;
        Ok(PartialArchive { writer, guard, folder: self.clone(), name: name.to_owned() })
    }

    fn archive_name(&self, name: &str) -> String {
        archive_name(name, self.keys.as_ref())
    }

    fn open(&self, name: &str) -> Result<Source<D::File>, Error> {
        let file = self.disk.open(name).map_err(|error| Error::io(format_args!("open {name}"), &error))?;
        Ok(Source { file, at: 0 })
    }

    fn read_manifest(&self, name: &str) -> Result<Option<Manifest>, Error> {
        let name = manifest_name(&self.archive_name(name));
        let file = match self.disk.open(&name) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(Error::io(format_args!("open {name}"), &error)),
        };
        let mut text = vec![0; Manifest::BYTES_MAX];
        let read = file.read_at(0, &mut text);
        let len = read.map_err(|error| Error::io(format_args!("read {name}"), &error))?;
        // An unreadable manifest is treated as missing, so the archive is written again.
        Ok(Manifest::parse(&text[..len]))
    }

    fn remove_if_there(&self, name: &str) -> Result<(), Error> {
        match self.disk.remove(name) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(Error::io(format_args!("remove {name}"), &error))
            }
            _ => Ok(()),
        }
    }
}

/// Returns `NAME.json` for `NAME.zks`, and `NAME.zks.age.json` for `NAME.zks.age`.
pub fn manifest_name(archive: &str) -> String {
    format!("{}.json", archive.strip_suffix(&format!(".{EXTENSION}")).unwrap_or(archive))
}

/// An archive that is being written. It is deleted on drop.
pub struct PartialArchive<D: Disk> {
    writer: Writer<Sink<D::File>>,
    guard: Guard<D>,
    folder: Folder<D>,
    name: String,
}

impl<D: Disk> PartialArchive<D> {
    /// Appends data to the archive.
    pub fn write(&mut self, data: &[u8]) -> Result<(), Error> {
        self.writer.write_all(data).map_err(|error| self.guard.failed("write", &error))
    }

    /// Makes the complete content durable, still under its temporary name.
    pub fn close(self) -> Result<UnverifiedArchive<D>, Error> {
        let PartialArchive { writer, guard, folder, name } = self;
        let (sink, sha256) = writer.finish().map_err(|error| guard.failed("write", &error))?;
        sink.file.sync_data().map_err(|error| guard.failed("sync", &error))?;
        Ok(UnverifiedArchive { guard, folder, name, sha256 })
    }
}

/// A durable archive that was not read back yet. It is deleted on drop.
pub struct UnverifiedArchive<D: Disk> {
    guard: Guard<D>,
    folder: Folder<D>,
    name: String,
    /// The checksum of the bytes that were written. On a shared volume, the file may have been replaced since.
    sha256: String,
}

impl<D: Disk> UnverifiedArchive<D> {
    /// Returns the temporary name of the file.
    pub fn file(&self) -> &str {
        self.guard.name.as_deref().unwrap_or_default()
    }

    /// Verifies and renames the archive, then writes its manifest.
    pub fn publish(self, details: Details) -> Result<Artifact, Error> {
        let UnverifiedArchive { mut guard, folder, name, sha256 } = self;
        let (archive, unfinished) = (folder.archive_name(&name), guard.name.clone().unwrap_or_default());
        let stored = Archive::from_stream(folder.open(&unfinished)?, &unfinished, folder.keys.as_ref())?;
        let manifest = Manifest::new(&stored.finish(Some(&sha256))?, &archive, details);
        // The manifest of an earlier, corrupt archive must never exist together with the new archive.
        folder.remove_if_there(&manifest_name(&archive))?;
        folder.disk.rename(&unfinished, &archive).map_err(|error| guard.failed("rename", &error))?;
        guard.name = Some(archive.clone());
        folder.disk.sync_dir().map_err(|error| guard.failed("sync the folder of", &error))?;
        let written = replace_file(&folder.disk, &manifest_name(&archive), &manifest.to_bytes());
        written.map_err(|error| Error::from(&error))?;
        guard.name = None;
        Ok(manifest.artifact)
    }
}

/// Deletes a file on drop, unless it is finished.
struct Guard<D: Disk> {
    disk: D,
    name: Option<String>,
}

impl<D: Disk> Guard<D> {
    fn failed(&self, attempt: &str, error: &io::Error) -> Error {
        let name = self.name.as_deref().unwrap_or_default();
        Error::io(format_args!("{attempt} {name}"), error)
    }
}

impl<D: Disk> Drop for Guard<D> {
    fn drop(&mut self) {
        if let Some(name) = &self.name {
            // Best effort: a file without a manifest is ignored, and a later run deletes it after a day.
            let _ = self.disk.remove(name);
        }
    }
}

/// A writer that appends to a file.
struct Sink<F> {
    file: F,
    at: u64,
    unsynced: u64,
}

impl<F: DiskFile> Write for Sink<F> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write_at(self.at, bytes)?;
        self.at += bytes.len() as u64;
        self.unsynced += bytes.len() as u64;
        if self.unsynced >= SYNC_EVERY_BYTES {
            self.file.sync_data()?;
            self.unsynced = 0;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A reader of a file from its beginning.
struct Source<F> {
    file: F,
    at: u64,
}

impl<F: DiskFile> Read for Source<F> {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        let len = self.file.read_at(self.at, buf)?;
        self.at += len as u64;
        Ok(len)
    }
}

#[cfg(test)]
mod tests {
    use zke_storage::disk::Fault;
    use zke_storage::{LogId, SimDisk};
    use zke_tree::{EnsembleId, MemberId};
    use zke_wire::Zxid;

    use super::*;
    use crate::ErrorKind;

    fn header() -> ArchiveHeader {
        ArchiveHeader {
            ensemble: EnsembleId([1; 16]),
            member: MemberId(2),
            last: LogId { term: 3, index: 4 },
            zxid: Zxid(5),
            created_ms: 6,
            server_version: "0.1.0".to_owned(),
            spec: None,
        }
    }

    fn take(disk: &SimDisk, content: &[u8]) -> Result<Artifact, Error> {
        let mut unfinished = Folder::new(disk.clone()).begin("daily", &header())?;
        unfinished.write(content)?;
        unfinished.close()?.publish(Details::default())
    }

    #[test]
    fn an_archive_and_its_manifest_survive_a_crash_and_are_found_unless_damaged() {
        let disk = SimDisk::new(1);
        let taken = take(&disk, &[7; 600_000]).unwrap();
        assert_eq!(taken.path, format!("{}/daily.zks", header().ensemble));
        let stored = Folder::new(disk.clone()).open("daily.zks").unwrap();
        assert_eq!(Archive::from_stream(stored, "", None).unwrap().header(), &header());
        let disk = disk.crash();
        assert_eq!(disk.list().unwrap(), ["daily.json", "daily.zks"]);
        let folder = Folder::new(disk.clone());
        assert_eq!(folder.kept("daily").unwrap(), Some(taken));
        assert_eq!(folder.kept("other").unwrap(), None);
        assert!(disk.flip("daily.zks", 1_000, 1));
        assert_eq!(folder.kept("daily").unwrap(), None);
        take(&disk, b"next").unwrap();
        assert!(folder.kept("daily").unwrap().is_some());
    }

    #[test]
    fn an_archive_that_is_replaced_before_it_is_read_back_is_refused() {
        let disk = SimDisk::new(1);
        let write = |name: &str| {
            let mut unfinished = Folder::new(disk.clone()).begin(name, &header()).unwrap();
            unfinished.write(name.as_bytes()).unwrap();
            unfinished.close().unwrap()
        };
        let (own, forged) = (write("daily"), write("forged"));
        disk.rename(forged.file(), own.file()).unwrap();
        assert_eq!(own.publish(Details::default()).unwrap_err().kind, ErrorKind::ChecksumMismatch);
        assert!(disk.list().unwrap().is_empty());
    }

    #[test]
    fn a_full_volume_or_io_error_is_reported_and_leaves_no_archive_file() {
        let whole = SimDisk::new(1);
        take(&whole, &[7; 600_000]).unwrap();
        for fault in [Fault::NoSpace, Fault::Eio] {
            for operation in 0..whole.operations() {
                let disk = SimDisk::new(1);
                disk.inject(operation, fault);
                let Err(failure) = take(&disk, &[7; 600_000]) else { continue };
                let expected = if fault == Fault::NoSpace { ErrorKind::NoSpace } else { ErrorKind::IoFailed };
                assert_eq!(failure.kind, expected, "operation {operation}: {}", failure.message);
                let said = &failure.message;
                assert!(said.starts_with("cannot ") && !said.contains("could not"), "{said}");
                let left: Vec<_> =
                    disk.list().unwrap().into_iter().filter(|name| name.starts_with("daily.zks")).collect();
                assert!(left.is_empty(), "operation {operation}: {left:?}");
                assert_eq!(Folder::new(disk.clone()).kept("daily").unwrap(), None);
                take(&disk, b"next").unwrap();
            }
        }
    }

    #[test]
    fn power_loss_at_any_operation_leaves_a_complete_archive_or_no_manifest() {
        let whole = SimDisk::new(1);
        take(&whole, &[7; 600_000]).unwrap();
        for operation in 0..whole.operations() {
            let disk = SimDisk::new(operation);
            disk.inject(operation, Fault::PowerLoss);
            assert!(take(&disk, &[7; 600_000]).is_err());
            let disk = disk.crash();
            // An archive with a manifest must pass a full verification.
            if Folder::new(disk.clone()).read_manifest("daily").unwrap().is_some() {
                assert!(Folder::new(disk.clone()).kept("daily").unwrap().is_some(), "operation {operation}");
            }
            take(&disk, b"next").unwrap();
        }
    }
}
