//! An empty file in the data directory, which says that the log is being kept for an archiver.
//!
//! A member that starts with it purges nothing until the archiver reports. So the file needs no index, and is written once.

use std::io;
use std::path::Path;

use rustix::fs::{AtFlags, unlinkat};
use zke_storage::disk::links;
use zke_storage::disk::owner::{self, Owner};

const FILE: &str = "has-archiver";

pub(crate) fn exists(data_dir: &Path) -> bool {
    data_dir.join(FILE).exists()
}

/// Creates or deletes the file durably.
pub(crate) fn set(data_dir: &Path, has_archiver: bool) -> io::Result<()> {
    let directory = links::open_directory(data_dir)?;
    match (exists(data_dir), has_archiver) {
        (false, true) => owner::create_file(&directory, FILE, Owner::of_disk(&directory))?.sync_all()?,
        (true, false) => unlinkat(&directory, FILE, AtFlags::empty())?,
        _ => {}
    }
    directory.sync_all()
}
