//! Finds the backups below a folder. Each name is opened relative to its open folder, and no link to a folder is followed.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use rustix::fs::{AtFlags, Dir, FileType, Mode, OFlags, Stat, openat, statat};
use zke_storage::archive::EXTENSION;

use super::{FlawKind, Listed, oldest_first};
use crate::access::Access;
use crate::archive::Archive;
use crate::bucket::{FILES_MAX, Stored};
use crate::error::{Error, ErrorKind, if_found};
use crate::folder::manifest_name;
use crate::location::{LOG_FOLDER, is_archive, is_ensemble_folder};
use crate::manifest::Manifest;

/// Maximum depth of folders. Each level holds a file descriptor, and a `subPath` has at most 100 names.
const DEPTH_MAX: usize = 128;

/// The time by which the clock that dates files can be behind the system's.
const TICK_MS: i64 = 11;

/// The treatment of symbolic links to files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Links {
    Follow,
    /// They are listed as unreadable. For volumes that others can write to.
    Refuse,
}

/// Like [`list`](super::list), for an open folder. `name` is used in messages.
pub fn list_folder(folder: &File, name: &Path, links: Links, access: &Access) -> Result<Vec<Listed>, Error> {
    let mut search = Search { links, access, found: Vec::new() };
    search
        .folder(folder, ".", "")
        .map_err(|error| Error::io(format_args!("list {}", name.display()), &error))?;
    if search.found.len() > FILES_MAX {
        let message =
            format!("{} has more than {FILES_MAX} backups: name one of its folders", name.display());
        return Err(Error::new(ErrorKind::InvalidRequest, message));
    }
    Ok(oldest_first(search.found))
}

pub(super) fn list_path(path: &Path, access: &Access) -> Result<Vec<Listed>, Error> {
    let open = |folder: &Path| {
        File::open(folder).map_err(|error| Error::io(format_args!("list {}", path.display()), &error))
    };
    let Some(name) = path.file_name().filter(|_| path.is_file()) else {
        return list_folder(&open(path)?, path, Links::Follow, access);
    };
    let search = Search { links: Links::Follow, access, found: Vec::new() };
    let listed =
        search.archive(&open(&path.with_file_name("."))?, &name.to_string_lossy(), &path.to_string_lossy());
    Ok(Vec::from_iter(listed.map(|listed| Listed { path: String::new(), ..listed })))
}

struct Search<'a> {
    links: Links,
    access: &'a Access,
    found: Vec<Listed>,
}

impl Search<'_> {
    /// Adds the backups in the folder `name`. `prefix` is its path with a final `/`, or empty.
    fn folder(&mut self, parent: &File, name: &str, prefix: &str) -> io::Result<()> {
        if prefix.matches('/').count() > DEPTH_MAX {
            return Err(io::Error::other("the folders are nested too deeply"));
        }
        let folder = open(parent, name, OFlags::DIRECTORY | OFlags::NOFOLLOW)?;
        let mut archives = BTreeSet::new();
        for entry in Dir::read_from(&folder)? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy();
            if self.found.len() + archives.len() > FILES_MAX {
                break;
            }
            // Only root can read lost+found.
            if matches!(&*name, "." | ".." | "lost+found" | LOG_FOLDER) {
                continue;
            }
            let stat = match statat(&folder, entry.file_name(), AtFlags::SYMLINK_NOFOLLOW) {
                Err(rustix::io::Errno::NOENT) => continue,
                stat => stat?,
            };
            if FileType::from_raw_mode(stat.st_mode) != FileType::Directory && !is_ensemble_folder(&name) {
                archives.extend(archive_of(&name, prefix));
            } else if let Err(error) = self.folder(&folder, &name, &format!("{prefix}{name}/")) {
                let listed =
                    Listed::unread(&format!("{prefix}{name}"), Stored { size_bytes: 0, ..stored(&stat) });
                self.found
                    .push(listed.flawed(FlawKind::Unreadable, format!("cannot list this folder: {error}")));
            }
        }
        for name in archives {
            self.found.extend(self.archive(&folder, &name, &format!("{prefix}{name}")));
        }
        Ok(())
    }

    /// Describes one archive. `None` if there is neither that file nor a manifest.
    fn archive(&self, folder: &File, name: &str, path: &str) -> Option<Listed> {
        let (stat_flags, open_flags) = match self.links {
            Links::Follow => (AtFlags::empty(), OFlags::empty()),
            Links::Refuse => (AtFlags::SYMLINK_NOFOLLOW, OFlags::NOFOLLOW),
        };
        let failed = |name: &str, error| Error::io(format_args!("read {name}"), &error);
        let manifest_name = manifest_name(name);
        let manifest = open(folder, &manifest_name, open_flags).and_then(|file| {
            let mut bytes = Vec::new();
            file.take(Manifest::BYTES_MAX as u64).read_to_end(&mut bytes).map(|_| bytes)
        });
        let manifest = if_found(manifest.map_err(|error| failed(&manifest_name, error)));
        let stat = |name: &str| {
            let found =
                statat(folder, name, stat_flags).or_else(|_| statat(folder, name, AtFlags::SYMLINK_NOFOLLOW));
            found.ok().map(|stat| stored(&stat))
        };
        let archive = stat(name);
        let listed = Listed::unread(path, archive.or_else(|| stat(&manifest_name))?);
        let file = open(folder, name, open_flags).map_err(|error| failed(name, error));
        let refusal = file.as_ref().err().filter(|_| archive.is_some()).cloned();
        let header = || Ok(Archive::from_stream(file?, name, self.access.keys.as_ref())?.header().clone());
        let listed = listed.described(archive, manifest, header);
        Some(match refusal {
            Some(error) => listed.flawed(FlawKind::Unreadable, error.message),
            None => listed,
        })
    }
}

/// Returns the name of the archive that a file is or describes. JSON files outside the folder of an ensemble may be
/// anything.
fn archive_of(file: &str, prefix: &str) -> Option<String> {
    let stem = file.strip_suffix(Manifest::SUFFIX).unwrap_or(file);
    if is_archive(stem) {
        return Some(stem.to_owned());
    }
    let is_manifest = stem != file && prefix.rsplit('/').nth(1).is_some_and(is_ensemble_folder);
    is_manifest.then(|| format!("{stem}.{EXTENSION}"))
}

/// Opens a file or folder without waiting for the writer of a pipe.
fn open(folder: &File, name: &str, flags: OFlags) -> io::Result<File> {
    Ok(openat(folder, name, flags | OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC, Mode::empty())?
        .into())
}

/// Rounds the time up, so that an unreadable file never seems older than it is.
fn stored(stat: &Stat) -> Stored {
    Stored {
        size_bytes: stat.st_size.unsigned_abs(),
        modified_ms: stat
            .st_mtime
            .saturating_mul(1_000)
            .saturating_add(stat.st_mtime_nsec as i64 / 1_000_000 + TICK_MS),
    }
}
