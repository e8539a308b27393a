//! The real directories of ZooKeeper, as the swap uses them.

use std::io;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use zke_consensus::{OldFiles, OldPosition};
use zke_front::admission::limits::Limits;
use zke_net::causes::chain;
use zke_tree::State;
use zke_wire::Zxid;
use zke_zookeeper_files::{Directory, DirectoryError, Place, Position};

use super::place;
use crate::config::{Config, LOG_SEGMENT_BYTES};
use crate::existing_data::export;
use crate::existing_data::old_data::IDENTITY;
use crate::process::memory;

/// The size of an export, in memory and in its file, relative to the tree of zkd. ZooKeeper stores each whole path.
const EXPORT_FACTOR: u64 = 3;

pub(super) struct Files {
    pub place: Place,
    /// The file that each start of zkd replaces.
    identity: PathBuf,
    /// False for the variables of an image, because the earlier image may have had a `dataLogDir` by default.
    is_log_dir_known: bool,
    limits: Limits,
}

impl Files {
    pub fn of(config: &Config) -> Files {
        Files {
            place: place::find(config),
            identity: config.data_dir.join(IDENTITY),
            is_log_dir_known: config.is_in_chart || config.dirs_of_other_images.is_empty(),
            limits: config.client_options.limits,
        }
    }

    fn place(&self) -> &Place {
        zke_storage::disk::waits::expect_allowed();
        &self.place
    }

    /// Returns `None` if there are no files.
    pub fn directory(&self) -> Result<Option<Directory>, DirectoryError> {
        let Place { data_dir, log_dir } = self.place();
        let has_files =
            self.place.has_files().map_err(|source| DirectoryError::Io { path: data_dir.clone(), source })?;
        has_files.then(|| Directory::open(data_dir, (log_dir != data_dir).then_some(log_dir))).transpose()
    }

    fn room_for(&self, snapshot_bytes: u64, memory_bytes: u64) -> Result<()> {
        place::expect_writable(self.place())?;
        // ZooKeeper writes a snapshot of its own at its start, and preallocates a log.
        expect_free(&self.place.data_dir, 2 * EXPORT_FACTOR * snapshot_bytes + LOG_SEGMENT_BYTES)?;
        expect_free(&self.place.log_dir, LOG_SEGMENT_BYTES)?;
        let needed_bytes = memory::used_bytes() as u64 + EXPORT_FACTOR * memory_bytes;
        ensure!(
            memory::limit_bytes(self.limits).is_none_or(|limit| limit as u64 >= needed_bytes),
            "the export needs more memory: raise the limit to {}Mi or more",
            needed_bytes.div_ceil(1 << 20)
        );
        Ok(())
    }

    fn failed(&self, attempt: &str) -> impl FnOnce(io::Error) -> io::Error {
        move |error| {
            io::Error::new(
                error.kind(),
                format!("cannot {attempt} in {}: {error}", self.place.log_dir.display()),
            )
        }
    }
}

/// Checks the free space on the volume of `dir`, which need not exist.
pub(super) fn expect_free(dir: &Path, needed_bytes: u64) -> Result<()> {
    let volume = Path::new(".").join(dir).ancestors().find_map(|dir| rustix::fs::statvfs(dir).ok());
    let volume = volume.with_context(|| format!("cannot read the free space of {}", dir.display()))?;
    let free_bytes = volume.f_bavail.saturating_mul(volume.f_frsize);
    ensure!(
        free_bytes >= needed_bytes,
        "{} has {} MiB of free space, and needs {} MiB: enlarge the volume, or purge ZooKeeper's old snapshots and logs",
        dir.display(),
        free_bytes >> 20,
        needed_bytes.div_ceil(1 << 20)
    );
    Ok(())
}

impl OldFiles for Files {
    fn position(&self) -> io::Result<Option<OldPosition>> {
        let position = self.directory().and_then(|found| found.as_ref().map(Directory::position).transpose());
        let position = position.map_err(|error| io::Error::other(chain(&error)))?;
        Ok(position.map(|Position { epoch, zxid }| OldPosition { epoch, zxid }))
    }

    fn changed_since_last_start(&self) -> bool {
        let Ok(started) = self.identity.metadata().and_then(|file| file.modified()) else { return false };
        self.directory().ok().flatten().is_some_and(|directory| directory.has_writes_after(started))
    }

    fn is_fenced(&self) -> io::Result<bool> {
        self.place().is_fenced().map_err(self.failed("look for the fence"))
    }

    fn fence(&self) -> io::Result<()> {
        self.place().fence().map_err(self.failed("write the fence"))
    }

    fn expect_room(&self, snapshot_bytes: u64, memory_bytes: u64) -> io::Result<()> {
        self.room_for(snapshot_bytes, memory_bytes).map_err(|error| io::Error::other(format!("{error:#}")))
    }

    fn stage(&self, state: &State, zxid: Zxid) -> io::Result<()> {
        let snapshot = export::snapshot(state, zxid).map_err(io::Error::other)?;
        self.place().stage(snapshot, zxid.0).map_err(self.failed("write the export for the server"))
    }

    fn install(&self, zxid: Zxid) -> io::Result<()> {
        self.place()
            .install(zxid.0, self.is_log_dir_known)
            .map_err(self.failed("replace the files of the server"))
    }

    fn remove_fence(&self) -> io::Result<()> {
        self.place().remove_fence().map_err(self.failed("remove the fence"))
    }

    fn has_run_on(&self, zxid: Zxid) -> bool {
        self.place().was_started()
            || self.position().is_ok_and(|end| end.is_some_and(|end| end.zxid > zxid.0))
    }
}
