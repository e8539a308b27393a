//! Opens the folders and files of a volume that others can write to.
//!
//! A path is opened one name at a time, each relative to the open folder before it. No symbolic link below the root of
//! the volume is followed, even if it is created meanwhile. Callers then use the open folder, never its path.

use std::fs::File;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf, absolute};

use clap::Args;
use rustix::fs::{CWD, Mode, OFlags, openat};
use rustix::io::Errno;
use rustix::process::geteuid;
use zke_storage::disk::links::{self, SEARCH};
use zke_storage::disk::owner::{self, Owner};

use crate::log::{Chain, list_ends};
use crate::{Access, Error, ErrorKind, Links, Listed, Location};

/// The volume that contains the archives, if others can write to it.
#[derive(Debug, Clone, Default, Args)]
pub struct Volume {
    /// Refuse paths outside this directory, and symbolic links in it. For volumes that others can write to
    #[arg(long = "volume", value_name = "DIR", env = "ZKD_BACKUP_VOLUME")]
    pub root: Option<PathBuf>,
}

/// What happens if a folder does not exist.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IfMissing {
    Create,
    Fail,
}

impl Volume {
    /// Opens the folder `dir`. Without a volume, the caller has chosen the whole path, so it may have [`links`].
    pub fn open_folder(&self, dir: &Path, missing: IfMissing) -> Result<File, Error> {
        let Some(root) = &self.root else {
            links::check(dir).map_err(|error| Error::io(format_args!("open {}", dir.display()), &error))?;
            return walk(CWD, dir, OFlags::empty(), missing).map_err(|error| failed(dir, missing, error));
        };
        let Some(rest) = below(root, dir) else {
            let message = format!(
                "cannot use {}: it must begin with the volume {}, and contain no '..' after it",
                dir.display(),
                root.display()
            );
            return Err(Error::new(ErrorKind::InvalidRequest, message));
        };
        walk(CWD, root, OFlags::empty(), IfMissing::Fail)
            .and_then(|root| walk(root.as_fd(), &rest, OFlags::NOFOLLOW, missing))
            .map_err(|error| failed(dir, missing, error))
    }

    /// Lists the backups at a destination. A missing folder on the volume has none, because the first backup creates it.
    pub fn list(&self, location: &Location, access: &Access) -> Result<Vec<Listed>, Error> {
        let (Location::File(dir), Some(root)) = (location, &self.root) else {
            return crate::list(location, access);
        };
        self.open_folder(root, IfMissing::Fail)?;
        match self.open_folder(dir, IfMissing::Fail) {
            Err(failure) if failure.kind == ErrorKind::NotFound => Ok(Vec::new()),
            folder => crate::list_folder(&folder?, dir, Links::Refuse, access),
        }
    }

    /// Like [`Self::list`], for only the folders of the ensemble ids. Each path is relative to its folder.
    pub fn list_ensembles(&self, location: &Location, access: &Access) -> Result<Vec<Listed>, Error> {
        let folders = crate::ensemble_folders(location, access)?;
        let listings: Result<Vec<_>, Error> =
            folders.iter().map(|folder| self.list(folder, access)).collect();
        Ok(listings?.concat())
    }

    /// Like [`Self::list`], and checks the content of each ensemble's newest backup.
    pub fn list_checked(&self, location: &Location, access: &Access) -> Result<Vec<Listed>, Error> {
        let mut listing = self.list(location, access)?;
        crate::check_newest(&mut listing, |path| match location.join(path) {
            url @ Location::Url(_) => url.open(access).map_err(|error| error.message),
            Location::File(file) => {
                Ok(Box::new(self.open_file(&file).map_err(|failure| failure.message)?) as _)
            }
        });
        Ok(listing)
    }

    /// See [`list_ends`].
    pub fn list_ends(
        &self,
        location: &Location,
        access: &Access,
        backups: &[Listed],
    ) -> Result<Vec<Chain>, Error> {
        if self.may_have_log(location) { list_ends(location, access, backups) } else { Ok(Vec::new()) }
    }

    /// Whether a destination can have a log archive. On a volume that others can write to, it has none.
    pub fn may_have_log(&self, location: &Location) -> bool {
        matches!(location, Location::Url(_)) || self.root.is_none()
    }

    /// Opens a file for reading.
    pub fn open_file(&self, path: &Path) -> Result<File, Error> {
        if self.root.is_none() {
            return File::open(path)
                .map_err(|error| Error::io(format_args!("open {}", path.display()), &error));
        }
        let folder = self.open_folder(path.parent().unwrap_or(path), IfMissing::Fail)?;
        open_in(&folder, path.file_name().unwrap_or_default())
            .map_err(|error| failed(path, IfMissing::Fail, error))
    }
}

/// Returns the part of `dir` after `root`, if it cannot lead out of `root`.
fn below(root: &Path, dir: &Path) -> Option<PathBuf> {
    let rest = absolute(dir).ok()?.strip_prefix(absolute(root).ok()?).ok()?.to_owned();
    rest.components().all(|part| part != Component::ParentDir).then_some(rest)
}

/// Opens the folder `path` in `parent`, and follows no link. `path` must be relative and without `..`. `dir` is the
/// path of `parent`, for messages.
pub fn open_below(parent: &File, dir: &Path, path: &Path, missing: IfMissing) -> Result<File, Error> {
    walk(parent.as_fd(), path, OFlags::NOFOLLOW, missing)
        .map_err(|error| failed(&dir.join(path), missing, error))
}

/// Opens the file `name` in `folder` for reading. It does not follow a link, and does not wait for the writer of a pipe.
pub fn open_in(folder: &File, name: impl AsRef<Path>) -> Result<File, Errno> {
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    openat(folder, name.as_ref(), flags, Mode::empty()).map(File::from)
}

/// Makes the names in `folder` durable. On macOS, a plain `fsync` would leave them in the cache of the drive.
pub(crate) fn sync_folder(folder: &File) -> Result<(), Errno> {
    open_in(folder, ".")?.sync_all().map_err(|error| Errno::from_io_error(&error).unwrap_or(Errno::IO))
}

/// Returns a handle that only names the folder. To sync or list the folder, open `.` in it.
fn walk(start: BorrowedFd<'_>, path: &Path, links: OFlags, missing: IfMissing) -> Result<File, Errno> {
    let flags = SEARCH | OFlags::DIRECTORY | OFlags::CLOEXEC | links;
    let first = if path.is_absolute() { "/" } else { "." };
    let mut folder = File::from(openat(start, first, flags, Mode::empty())?);
    for name in path {
        let next = match openat(&folder, name, flags, Mode::empty()) {
            Err(Errno::NOENT) if missing == IfMissing::Create => {
                owner::create_directory_in(&folder, name, Mode::RWXU, Owner::of(&folder))
                    .map_err(|error| Errno::from_io_error(&error).unwrap_or(Errno::IO))?;
                openat(&folder, name, flags, Mode::empty())
            }
            opened => opened,
        };
        folder = File::from(next?);
    }
    Ok(folder)
}

fn failed(path: &Path, missing: IfMissing, error: Errno) -> Error {
    if matches!(error, Errno::LOOP | Errno::NOTDIR) {
        let message = format!(
            "cannot use {}: the path contains a symbolic link, or a file in place of a folder; use the \
             real path",
            path.display()
        );
        return Error::new(ErrorKind::InvalidRequest, message);
    }
    let attempt = if missing == IfMissing::Create { "open or create" } else { "open" };
    let mut failure = Error::io(format_args!("{attempt} {}", path.display()), &error.into());
    // A folder that cannot be entered hides its files, so the last visible name is the obstacle.
    if error == Errno::ACCESS
        && let Some(found) = path.ancestors().find_map(|name| name.symlink_metadata().ok())
    {
        let (owner, user) = (found.uid(), geteuid().as_raw());
        failure.message += &format!("; the owner is user {owner}, and zkd runs as user {user}");
    }
    failure
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn no_file_is_read_through_a_link_in_the_volume() {
        let temp = tempfile::tempdir().unwrap();
        let (root, outside) = (temp.path().join("volume"), temp.path().join("outside"));
        for folder in [root.join("e5"), outside.clone()] {
            fs::create_dir_all(&folder).unwrap();
            fs::write(folder.join("a.zks"), "a").unwrap();
        }
        symlink(&outside, root.join("e6")).unwrap();
        symlink(outside.join("a.zks"), root.join("b.zks")).unwrap();
        let volume = Volume { root: Some(root.clone()) };
        let refusal = |path: &str| volume.open_file(&root.join(path)).err().map(|failure| failure.kind);
        assert_eq!(["e5/a.zks", "e7/a.zks"].map(refusal), [None, Some(ErrorKind::NotFound)]);
        for path in ["e6/a.zks", "b.zks", "../outside/a.zks"] {
            assert_eq!(refusal(path), Some(ErrorKind::InvalidRequest), "{path}");
            assert!(Volume::default().open_file(&root.join(path)).is_ok(), "{path}");
        }
    }

    #[test]
    fn the_volume_and_the_folder_may_be_written_in_different_ways() {
        let whole = absolute("vol").unwrap();
        for (root, dir) in [(Path::new("vol"), "./vol/sub"), (Path::new("."), "sub"), (&whole, "vol/sub")] {
            assert_eq!(below(root, Path::new(dir)), Some("sub".into()), "{dir}");
        }
    }

    #[test]
    fn a_failure_names_the_whole_path_and_the_attempt() {
        let proc = Path::new("/proc");
        let failure =
            open_below(&File::open(proc).unwrap(), proc, Path::new("e5"), IfMissing::Create).unwrap_err();
        assert!(failure.message.contains("cannot open or create /proc/e5"), "{}", failure.message);
    }

    #[test]
    fn a_denied_access_names_the_owner_of_the_last_visible_folder() {
        let message = |error| failed(Path::new("/hidden/a.zks"), IfMissing::Fail, error).message;
        let users = format!("; the owner is user 0, and zkd runs as user {}", geteuid().as_raw());
        assert!(message(Errno::ACCESS).ends_with(&users), "{}", message(Errno::ACCESS));
        assert!(!message(Errno::IO).contains("owner"));
    }
}
