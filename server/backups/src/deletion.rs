//! Deletes archives with their manifests, for `zkd prune` and `zke prune`. Deletes nothing outside the destination.

use std::fs::File;
use std::path::{Component, Path, PathBuf};

use rustix::fs::{AtFlags, unlinkat};
use rustix::io::Errno;

use crate::upload::delete_each;
use crate::volume::{IfMissing, Volume, open_below, sync_folder};
use crate::{Access, Error, ErrorKind, Location, is_archive, manifest_name};

/// Deletes the archives with these paths below `location`, and returns for each whether it existed. One that cannot be
/// deleted does not stop the others.
///
/// # Errors
/// If a path is invalid, or the destination cannot be opened. Nothing is deleted then.
pub fn delete_archives(
    location: &Location,
    volume: &Volume,
    paths: &[String],
    access: impl FnOnce() -> Result<Access, Error>,
) -> Result<Vec<Result<bool, Error>>, Error> {
    paths.iter().try_for_each(|path| check_archive_path(Path::new(path)))?;
    match location {
        _ if paths.is_empty() => Ok(Vec::new()),
        Location::File(dir) => {
            let parent = volume.open_folder(dir, IfMissing::Fail)?;
            Ok(paths.iter().map(|path| remove(&parent, dir, Path::new(path))).collect())
        }
        Location::Url(prefix) => delete_each(prefix, paths, &access()?),
    }
}

/// Fails unless `path` names an archive below a destination.
pub fn check_archive_path(path: &Path) -> Result<(), Error> {
    let inside = path.components().all(|component| matches!(component, Component::Normal(_)));
    if inside && is_archive(&path.to_string_lossy()) {
        return Ok(());
    }
    let message = format!(
        "{} is not the path of an archive in the folder: use the path from the backup's report",
        path.display()
    );
    Err(Error::new(ErrorKind::InvalidRequest, message))
}

/// Deletes an archive; returns false if it does not exist.
fn remove(parent: &File, dir: &Path, path: &Path) -> Result<bool, Error> {
    let failed = |attempt: &'static str| {
        move |error: Errno| Error::io(format_args!("{attempt} {}", path.display()), &error.into())
    };
    let folder = match open_below(parent, dir, path.parent().unwrap_or(path), IfMissing::Fail) {
        Err(failure) if failure.kind == ErrorKind::NotFound => return Ok(false),
        folder => folder?,
    };
    let archive = Path::new(path.file_name().unwrap_or_default());
    // Delete the manifest first, because an archive without a manifest is ignored.
    let manifest = PathBuf::from(manifest_name(&archive.to_string_lossy()));
    let had_manifest = remove_file(&folder, &manifest).map_err(failed("remove the manifest of"))?;
    let had_archive = remove_file(&folder, archive).map_err(failed("remove"))?;
    // The pod of a backup that was stopped cannot delete its own file.
    let unfinished = archive.with_added_extension("tmp");
    remove_file(&folder, &unfinished).map_err(failed("remove the unfinished file of"))?;
    sync_folder(&folder).map_err(failed("sync the folder of"))?;
    Ok(had_manifest || had_archive)
}

fn remove_file(folder: &File, name: &Path) -> Result<bool, Errno> {
    match unlinkat(folder, name, AtFlags::empty()) {
        Ok(()) => Ok(true),
        Err(Errno::NOENT) => Ok(false),
        Err(error) => Err(error),
    }
}
