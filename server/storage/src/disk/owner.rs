//! Gives the files and directories that root creates to the user of their directory, so that its server can use them.
//!
//! The owner of an existing file is never changed. For other users than root, nothing changes its owner.

use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::os::unix::fs::fchown;
use std::path::Path;

use rustix::fs::{AtFlags, Dir, Mode, OFlags, mkdirat, openat, statat};
use rustix::io::Errno;
use rustix::process::geteuid;

use super::links;

/// A user other than root, with a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Owner {
    pub user: u32,
    pub group: u32,
}

impl Owner {
    /// The user who gets the new files of a directory. `None` if they stay with the user of this process.
    pub fn of(directory: &File) -> Option<Owner> {
        Owner::of_entry(directory, ".")
    }

    /// Like [`Owner::of`], for the directory of a disk. It may belong to root and be writable for the server's group: the
    /// lock file then shows the server's user.
    pub fn of_disk(directory: &File) -> Option<Owner> {
        Owner::of(directory).or_else(|| Owner::of_entry(directory, super::real::LOCK))
    }

    fn of_entry(directory: &File, name: &str) -> Option<Owner> {
        let found = statat(directory, name, AtFlags::SYMLINK_NOFOLLOW).ok()?;
        (geteuid().is_root() && found.st_uid != 0)
            .then_some(Owner { user: found.st_uid, group: found.st_gid })
    }
}

/// Creates a private file in `directory`, and opens it for reading and writing. An existing name is an error.
pub fn create_file(directory: &File, name: &str, owner: Option<Owner>) -> io::Result<File> {
    let flags = OFlags::CREATE | OFlags::EXCL | OFlags::RDWR | OFlags::CLOEXEC;
    let file = File::from(openat(directory, name, flags, Mode::RUSR | Mode::WUSR)?);
    owner.map_or(Ok(()), |owner| give(&file, owner))?;
    Ok(file)
}

/// Opens a directory under the rules of [`links`]. Creates it and its parents durably if they are missing: for `owner`,
/// or else for the owner of the parent.
pub fn create_directory(path: &Path, mode: Mode, owner: Option<Owner>) -> io::Result<File> {
    match (links::open_directory(path), path.parent().zip(path.file_name())) {
        (Err(error), Some((parent, name))) if error.kind() == io::ErrorKind::NotFound => {
            let parent = create_directory(&Path::new(".").join(parent), mode, owner)?;
            create_directory_in(&parent, name, mode, owner.or_else(|| Owner::of(&parent)))
        }
        (opened, _) => opened,
    }
}

/// Opens the directory `name` in `parent`, and creates it durably if it is missing. It follows no link.
pub fn create_directory_in(
    parent: &File,
    name: &OsStr,
    mode: Mode,
    owner: Option<Owner>,
) -> io::Result<File> {
    let is_new = match mkdirat(parent, name, mode) {
        Err(Errno::EXIST) => false,
        made => made.map(|()| true)?,
    };
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let directory = File::from(openat(parent, name, flags, Mode::empty())?);
    // The owner of the parent may have moved another directory to this name. A new one has only `.` and `..`.
    if let Some(owner) = owner.filter(|_| is_new)
        && Dir::read_from(&directory)?.nth(2).is_none()
    {
        give(&directory, owner)?;
    }
    File::from(openat(parent, ".", flags, Mode::empty())?).sync_all()?;
    Ok(directory)
}

fn give(file: &File, owner: Owner) -> io::Result<()> {
    /// The errors of a container without the capability or the user, and of a file system that chooses the owners.
    const IMPOSSIBLE: [Errno; 5] = [Errno::PERM, Errno::ACCESS, Errno::INVAL, Errno::NOTSUP, Errno::NOSYS];
    match fchown(file, Some(owner.user), Some(owner.group)) {
        Err(error) if Errno::from_io_error(&error).is_some_and(|code| IMPOSSIBLE.contains(&code)) => Ok(()),
        // A later sync of the data alone would not make the owner durable.
        given => given.and_then(|()| file.sync_all()),
    }
}
