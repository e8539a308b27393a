//! Writes a data directory with which ZooKeeper 3.9 can start.

use std::fs::File;
use std::io::{self, BufWriter, Write as _};
use std::path::Path;

use rustix::fs::{Mode, renameat};
use zke_storage::disk::owner::{self, Owner};

use crate::log;
use crate::snapshot::Snapshot;

/// Writes `snapshot`, which was taken at `zxid`, below `data_dir`. ZooKeeper can use it as its `dataDir`. All files are
/// durable when this returns. Those that root writes belong to the owner of `data_dir`.
///
/// # Errors
/// Those of the file system. The snapshot is renamed last, so ZooKeeper ignores the files that an error leaves.
pub fn write_directory(data_dir: &Path, snapshot: &Snapshot, zxid: i64) -> io::Result<()> {
    let folder = owner::create_directory(&data_dir.join("version-2"), Mode::from_raw_mode(0o755), None)?;
    let epoch = (zxid >> 32).to_string();
    for name in ["acceptedEpoch", "currentEpoch"] {
        write(&folder, name, |file| file.write_all(epoch.as_bytes()))?;
    }
    // An empty log. ZooKeeper does not need it, but it shows that no log is missing.
    write(&folder, &format!("log.{zxid:x}"), |file| file.write_all(&log::header()))?;
    write(&folder, "unfinished", |file| snapshot.write(file))?;
    renameat(&folder, "unfinished", &folder, format!("snapshot.{zxid:x}"))?;
    folder.sync_all()
}

pub(crate) fn write(
    folder: &File,
    name: &str,
    put: impl FnOnce(&mut BufWriter<File>) -> io::Result<()>,
) -> io::Result<()> {
    // Only the owner may read: a snapshot has the data of all nodes, and the ids that give access to sessions.
    let file = owner::create_file(folder, name, Owner::of(folder))?;
    let mut file = BufWriter::with_capacity(1 << 20, file);
    put(&mut file)?;
    file.into_inner().map_err(io::IntoInnerError::into_error)?.sync_all()
}
