//! Checks the directory that a command writes to.
//!
//! No message suggests deleting it: it may be the source under another name, or the only copy of other data.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::{fs, io};

use zke_storage::disk::links;

use crate::commands::report::{Failure, Outcome, Reason};

/// Refuses a directory that is not empty. A missing directory counts as empty. `advice` ends the refusal, and
/// `sources` are the paths that the command reads. `allowed` are the folders that may be in it.
pub(crate) fn expect_empty(target: &Path, sources: &[&Path], allowed: &[&Path], advice: &str) -> Outcome<()> {
    let dir = target.display();
    let read = |error: &io::Error| Failure::io(format_args!("read {dir}"), error);
    links::check(target).map_err(|error| read(&error))?;
    let entries = match fs::read_dir(target) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        entries => entries.map_err(|error| read(&error))?,
    };
    for entry in entries {
        let name = entry.map_err(|error| read(&error))?.file_name();
        let is_allowed = allowed.iter().any(|other| is_same(other, &target.join(&name)));
        // Ignore the entries that the file system, a refused attempt or the set-up of a server has created.
        if name == "lost+found" || name == "lock" || name == "myid" || is_allowed {
            continue;
        }
        let content = if sources.iter().any(|source| contains(target, source)) {
            "the source of this command".to_owned()
        } else {
            name.display().to_string()
        };
        let message = format!("{dir} is not empty: it contains {content}. {advice}");
        return Err(Failure::new(Reason::DiskNotBlank, message));
    }
    Ok(())
}

/// Whether two paths exist and name the same directory, also through symbolic links and mounts.
pub(crate) fn is_same(one: &Path, other: &Path) -> bool {
    let id = |path: &Path| path.metadata().ok().map(|found| (found.dev(), found.ino()));
    id(one).is_some_and(|one| Some(one) == id(other))
}

pub(crate) fn contains(dir: &Path, path: &Path) -> bool {
    path.canonicalize().is_ok_and(|path| path.ancestors().any(|above| is_same(dir, above)))
}
