//! Opens paths for a process that may be root, in directories that other users can write to.
//!
//! As root, a symbolic link is followed only if it belongs to root, or if only root can write to its directory. A path is
//! opened one name at a time, so this also holds for a link that is created meanwhile. Other users follow all links.

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::ffi::OsStringExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, CWD, FileType, Mode, OFlags, Stat, openat, readlinkat, stat, statat};
use rustix::io::Errno;
use rustix::process::geteuid;

/// Linux's limit for the links in one path.
const LINKS_MAX: u32 = 40;
/// Opens a directory on the way to a file. On Linux, this needs no permission to read it.
#[cfg(target_os = "linux")]
pub const SEARCH: OFlags = OFlags::PATH;
#[cfg(not(target_os = "linux"))]
pub const SEARCH: OFlags = OFlags::RDONLY;

#[derive(Debug, thiserror::Error)]
#[error(
    "{name:?} is a symbolic link of user {user}, which root does not follow: use the real path, or check the link and give \
     it to root with chown -h"
)]
struct ForeignLink {
    name: OsString,
    user: u32,
}

/// Opens a file for reading. It does not wait for the writer of a pipe.
pub fn open_file(path: &Path) -> io::Result<File> {
    open_file_in(CWD, path)
}

/// Like [`open_file`], for a path that is relative to `directory`.
pub fn open_file_in(directory: impl AsFd, path: &Path) -> io::Result<File> {
    open(directory.as_fd(), path, OFlags::RDONLY | OFlags::NONBLOCK)
}

/// Opens a directory for reading.
pub fn open_directory(path: &Path) -> io::Result<File> {
    open(CWD, path, OFlags::RDONLY | OFlags::DIRECTORY)
}

/// Fails only if `path` now has a link that must not be followed. For callers that cannot use a handle, as with a socket.
pub fn check(path: &Path) -> io::Result<()> {
    match open(CWD, path, SEARCH | OFlags::NONBLOCK) {
        Err(error) if error.get_ref().is_some_and(|cause| cause.is::<ForeignLink>()) => Err(error),
        _ => Ok(()),
    }
}

fn open(start: BorrowedFd<'_>, path: &Path, flags: OFlags) -> io::Result<File> {
    if geteuid().is_root() {
        walk(start, path, flags, &mut 0)
    } else {
        open_directly(start, path.as_os_str(), flags)
    }
}

fn open_directly(start: BorrowedFd<'_>, path: &OsStr, flags: OFlags) -> io::Result<File> {
    Ok(openat(start, path, flags | OFlags::CLOEXEC, Mode::empty())?.into())
}

fn walk(start: BorrowedFd<'_>, path: &Path, last: OFlags, links: &mut u32) -> io::Result<File> {
    let (mut names, mut reached) = (path.iter().peekable(), None::<File>);
    while let Some(name) = names.next() {
        let flags = if names.peek().is_some() { SEARCH | OFlags::DIRECTORY } else { last };
        reached = Some(step(reached.as_ref().map_or(start, File::as_fd), name, flags, links)?);
    }
    reached.ok_or_else(|| Errno::NOENT.into())
}

fn step(directory: BorrowedFd<'_>, name: &OsStr, flags: OFlags, links: &mut u32) -> io::Result<File> {
    let found = statat(directory, name, AtFlags::SYMLINK_NOFOLLOW)?;
    if FileType::from_raw_mode(found.st_mode) != FileType::Symlink {
        return open_directly(directory, name, flags | OFlags::NOFOLLOW);
    }
    // Only the kernel can follow its own links, such as /proc/PID/root.
    if stat("/proc/self").is_ok_and(|kernel| kernel.st_dev == found.st_dev) {
        return open_directly(directory, name, flags);
    }
    let ((link, target), parent) = (read_link(directory, name)?, statat(directory, ".", AtFlags::empty())?);
    if link.st_uid != 0 && (parent.st_uid != 0 || parent.st_mode & 0o022 != 0) {
        return Err(io::Error::other(ForeignLink { name: name.to_owned(), user: link.st_uid }));
    }
    *links += 1;
    if *links > LINKS_MAX {
        return Err(Errno::LOOP.into());
    }
    walk(directory, &target, flags, links)
}

/// Returns the status and the target of a link. On Linux, both come from one handle, because the link may be replaced.
fn read_link(directory: BorrowedFd<'_>, name: &OsStr) -> io::Result<(Stat, PathBuf)> {
    let (status, target) = if cfg!(target_os = "linux") {
        let link = open_directly(directory, name, SEARCH | OFlags::NOFOLLOW)?;
        (rustix::fs::fstat(&link)?, readlinkat(&link, "", Vec::new())?)
    } else {
        (statat(directory, name, AtFlags::SYMLINK_NOFOLLOW)?, readlinkat(directory, name, Vec::new())?)
    };
    Ok((status, OsString::from_vec(target.into_bytes()).into()))
}
