//! Chunks as files. A file gets its name only when it is complete and durable.
//!
//! The folder has no lock, because several archivers and a deletion may use it at once.

use std::fs::{self, DirEntry, Metadata};
use std::io::{self, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use rustix::fs::{AtFlags, Mode, fstatvfs, renameat, unlinkat};
use rustix::io::Errno;
use zke_storage::disk::links;
use zke_storage::disk::owner::{self, Owner};

use crate::bucket::Stored;
use crate::location::{LOG_FOLDER, is_ensemble_folder};

pub(super) const UNFINISHED_SUFFIX: &str = ".tmp";
/// The free space that chunks leave, because a member may use the same volume. A small volume keeps a quarter.
const SPARE_BYTES_MAX: u64 = 2 << 30;

pub(super) fn write(destination: &Path, path: &str, bytes: &[u8]) -> io::Result<()> {
    let (folder, name) = path.rsplit_once('/').unwrap_or_default();
    let folder = owner::create_directory(&destination.join(folder), Mode::RWXU, None)?;
    let volume = fstatvfs(&folder)?;
    let spare_bytes = (volume.f_blocks.saturating_mul(volume.f_frsize) / 4).min(SPARE_BYTES_MAX);
    if volume.f_bavail.saturating_mul(volume.f_frsize).saturating_sub(bytes.len() as u64) < spare_bytes {
        let message = format!(
            "{} MiB of its volume must stay free; delete old backups, or enlarge it",
            spare_bytes >> 20
        );
        return Err(io::Error::new(io::ErrorKind::StorageFull, message));
    }
    let unfinished = format!("{name}{UNFINISHED_SUFFIX}");
    let written = owner::create_file(&folder, &unfinished, Owner::of(&folder)).and_then(|mut file| {
        file.write_all(bytes)?;
        file.sync_all()?;
        renameat(&folder, &unfinished, &folder, name)?;
        folder.sync_all()
    });
    if written.is_err() {
        // Best effort: the file is ignored, and deleted with old chunks.
        let _ = unlinkat(&folder, &unfinished, AtFlags::empty());
    }
    written
}

/// Deletes a file, if it exists.
pub(super) fn delete(destination: &Path, path: &str) -> io::Result<()> {
    let (folder, name) = path.rsplit_once('/').unwrap_or_default();
    match unlinkat(links::open_directory(&destination.join(folder))?, name, AtFlags::empty()) {
        Err(Errno::NOENT) => Ok(()),
        deleted => Ok(deleted?),
    }
}

/// Calls `found` with the path, the size and the time of each file in the ensembles' folders whose paths begin with `prefix`.
pub(super) fn visit(destination: &Path, prefix: &str, found: &mut dyn FnMut(&str, Stored)) -> io::Result<()> {
    for ensemble in entries(&destination.join(LOG_FOLDER))? {
        let ensemble = ensemble?.file_name().to_string_lossy().into_owned();
        let folder = format!("{LOG_FOLDER}/{ensemble}");
        if !is_ensemble_folder(&ensemble) || !folder.starts_with(prefix) {
            continue;
        }
        for file in entries(&destination.join(&folder))? {
            let file = file?;
            match file.metadata() {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                metadata => found(&format!("{folder}/{}", file.file_name().display()), stored(&metadata?)),
            }
        }
    }
    Ok(())
}

fn stored(metadata: &Metadata) -> Stored {
    let modified_ms =
        metadata.mtime().saturating_mul(1_000).saturating_add(metadata.mtime_nsec() / 1_000_000);
    Stored { size_bytes: metadata.len(), modified_ms }
}

/// Lists a folder. A missing one is empty.
fn entries(folder: &Path) -> io::Result<impl Iterator<Item = io::Result<DirEntry>> + use<>> {
    let entries = match fs::read_dir(folder) {
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => None,
        entries => Some(entries?),
    };
    Ok(entries.into_iter().flatten())
}
