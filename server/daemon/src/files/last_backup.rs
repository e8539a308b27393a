//! The time of the last backup from a server, in a file of its data directory.
//!
//! `zkd backup` writes it, because the server cannot know whether the data that it has sent was stored.

use std::io::{self, Write as _};
use std::path::Path;
use std::time::UNIX_EPOCH;

use rustix::fs::renameat;
use zke_storage::disk::links;
use zke_storage::disk::owner::{self, Owner};

const FILE: &str = "last-backup";

/// Records that a backup has just succeeded.
pub fn record(data_dir: &Path) -> io::Result<()> {
    let directory = links::open_directory(data_dir)?;
    let unfinished = format!("{FILE}-{:x}.tmp", rand::random::<u64>());
    let mut file = owner::create_file(&directory, &unfinished, Owner::of_disk(&directory))?;
    writeln!(file, "{}", UNIX_EPOCH.elapsed().unwrap_or_default().as_secs())?;
    file.sync_all()?;
    renameat(&directory, &unfinished, &directory, FILE)?;
    directory.sync_all()
}

/// Returns the recorded time in seconds since 1970, if there is one.
pub fn seconds(data_dir: &Path) -> Option<u64> {
    std::fs::read_to_string(data_dir.join(FILE)).ok()?.trim().parse().ok()
}
