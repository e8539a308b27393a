//! The real directories of ZooKeeper, as the swap uses them.

use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, ensure};
use parking_lot::Mutex;
use zke_consensus::{LastWrite, OldFiles, OldPosition};
use zke_front::admission::limits::Limits;
use zke_net::causes::chain;
use zke_tree::State;
use zke_wire::{Server, ServerId, Zxid};
use zke_zookeeper_files::{Directory, DirectoryError, FOLDER, Place, Position};

use super::place;
use crate::config::{Config, Ensemble, LOG_SEGMENT_BYTES};
use crate::files::IDENTITY;
use crate::files::writable::check_access;
use crate::process::memory;
use crate::zookeeper::export;

/// The size of an export, in memory and in its file, relative to the tree of zkd. ZooKeeper stores each whole path.
const EXPORT_FACTOR: u64 = 3;
/// The age from which the time of a file shows each further change. Some file systems store only whole seconds.
const SETTLED: Duration = Duration::from_secs(3);

/// The name, the size and the time of each file.
type Listing = Vec<(PathBuf, u64, SystemTime)>;

pub(crate) struct Files {
    pub place: Place,
    /// The file that each start of zkd replaces.
    identity: PathBuf,
    /// False for the variables of an image, because the earlier image may have had a `dataLogDir` by default.
    is_log_dir_known: bool,
    limits: Limits,
    /// `None` for a standalone server.
    id: Option<u64>,
    /// The lines of this server's file. In the chart, only they have the addresses for clients.
    listed: Vec<Server>,
    /// The chart counts its servers from 0, and Bitnami's from `minServerId`.
    is_in_chart: bool,
    min_server_id: Option<u64>,
    /// The last result of [`OldFiles::last_write`], which reads a whole log.
    read: Mutex<Option<(Listing, Option<LastWrite>)>>,
}

impl Files {
    /// Returns `None` for a followed ZooKeeper, which is meant to run, and under the operator, which never shares a volume
    /// with one.
    pub fn beside(config: &Config) -> Option<Files> {
        let (id, listed) = match &config.ensemble {
            _ if config.follow.is_some() => return None,
            Ensemble::Managed(_) => return None,
            Ensemble::ZooCfg { my_id, servers, .. } => (Some(my_id.0), servers.clone()),
            Ensemble::Standalone => (None, Vec::new()),
        };
        Some(Files {
            place: place::find(config),
            identity: config.data_dir.join(IDENTITY),
            is_log_dir_known: config.is_in_chart || config.dirs_of_other_images.is_empty(),
            limits: config.client_options.limits,
            id,
            listed,
            is_in_chart: config.is_in_chart,
            min_server_id: config.min_server_id,
            read: Mutex::default(),
        })
    }

    fn place(&self) -> &Place {
        zke_storage::disk::waits::expect_allowed();
        &self.place
    }

    /// Returns `None` if there are no files.
    pub fn directory(&self) -> Result<Option<Directory>, DirectoryError> {
        let Place { data_dir, log_dir } = self.place();
        let unreadable = |source| DirectoryError::Io { path: data_dir.clone(), source };
        let has_log_dir = log_dir != data_dir && self.place.has_logs().map_err(unreadable)?;
        let has_files = self.place.has_files().map_err(unreadable)?;
        has_files.then(|| Directory::open(data_dir, has_log_dir.then_some(log_dir))).transpose()
    }

    fn listing(&self) -> io::Result<Listing> {
        let mut listing = Listing::new();
        for dir in [&self.place().data_dir, &self.place.log_dir] {
            let entries = match dir.join(FOLDER).read_dir() {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                entries => entries?,
            };
            for path in entries.map(|entry| entry.map(|entry| entry.path())) {
                let path = path?;
                if let Ok(file) = path.metadata() {
                    listing.push((path, file.len(), file.modified()?));
                }
            }
        }
        Ok(listing)
    }

    /// The content of `/zookeeper/config`, with ZooKeeper's ids. Bitnami's chart runs a single server in standalone mode,
    /// in which the node is empty.
    fn servers(&self, state: &State, id_offset: u64) -> Option<String> {
        let configuration = state.configuration()?;
        let is_standalone =
            self.is_in_chart && configuration.servers().count() == 1 && !self.place.has_voted();
        let line = |server: &Server| {
            let listed = self.listed.iter().find(|listed| listed.id == server.id);
            let clients = server.clients.clone().or_else(|| listed?.without_zones().clients);
            format!("{}\n", Server { id: ServerId(server.id.0 + id_offset), clients, ..server.clone() })
        };
        let lines: String = configuration.servers().map(line).collect();
        (self.id.is_some() && !is_standalone).then(|| lines + "version=0")
    }

    /// Whether the volume needs another `myid` than it has. Outside the chart, an existing one may be that of zkd.
    fn needs_myid(&self, id: u64) -> bool {
        if self.is_in_chart {
            self.place.myid() != Some(id)
        } else {
            !self.place.data_dir.join("myid").exists()
        }
    }

    fn room_for(&self, snapshot_bytes: u64, memory_bytes: u64) -> Result<()> {
        place::expect_writable(self.place())?;
        if self.id.is_some() && self.place.myid().is_none() {
            let dir = &self.place.data_dir;
            check_access(dir).map_err(io::Error::from).with_context(|| {
                format!(
                    "cannot write the file myid to {}: {}",
                    dir.display(),
                    place::owner_advice(&self.place)
                )
            })?;
        }
        // ZooKeeper writes a snapshot of its own at its start, and preallocates a log.
        expect_free(&self.place.data_dir, 2 * EXPORT_FACTOR * snapshot_bytes + LOG_SEGMENT_BYTES)?;
        expect_free(&self.place.log_dir, LOG_SEGMENT_BYTES)?;
        let needed_bytes = memory::used_bytes() as u64 + EXPORT_FACTOR * memory_bytes;
        ensure!(
            memory::limit_bytes(self.limits).is_none_or(|limit| limit as u64 >= needed_bytes),
            "the export needs more memory than this server may use: raise the limit to {}Mi or more",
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

/// Returns the newest write in the folder `version-2` of `dir`. `None` if it has no files.
pub(super) fn last_write_in(dir: &Path) -> io::Result<Option<LastWrite>> {
    if !(Place { data_dir: dir.to_owned(), log_dir: dir.to_owned() }).has_files()? {
        return Ok(None);
    }
    match Directory::open(dir, None).and_then(|directory| directory.last_write()) {
        Ok((zxid, time_ms)) => Ok(Some(LastWrite { zxid, time_ms })),
        // The names only resemble those of ZooKeeper.
        Err(DirectoryError::Nothing { .. }) => Ok(None),
        Err(error) => Err(io::Error::other(chain(&error))),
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
        let of = |found: &Directory| found.position_without_log().map_or_else(|| found.position(), Ok);
        let position = self.directory().and_then(|found| found.as_ref().map(of).transpose());
        let position = position.map_err(|error| io::Error::other(chain(&error)))?;
        Ok(position.map(|Position { epoch, zxid }| OldPosition { epoch, zxid }))
    }

    fn last_write(&self) -> io::Result<Option<LastWrite>> {
        let listing = self.listing().map_err(self.failed("list the files"))?;
        if let Some((_, last)) = self.read.lock().as_ref().filter(|(read, _)| *read == listing) {
            return Ok(*last);
        }
        let is_settled = listing.iter().all(|(.., time)| time.elapsed().is_ok_and(|age| age >= SETTLED));
        let mut last = None;
        for dir in [&self.place.data_dir]
            .into_iter()
            .chain(Some(&self.place.log_dir).filter(|dir| **dir != self.place.data_dir))
        {
            if let Some(found) = last_write_in(dir)? {
                let LastWrite { zxid, time_ms } = last.unwrap_or_default();
                last = Some(LastWrite { zxid: found.zxid.max(zxid), time_ms: found.time_ms.max(time_ms) });
            }
        }
        *self.read.lock() = is_settled.then_some((listing, last));
        Ok(last)
    }

    fn id_offset(&self) -> Option<u64> {
        if !self.is_in_chart {
            return Some(0);
        }
        self.min_server_id.or_else(|| self.place().myid()?.checked_sub(self.id?))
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

    fn stage(&self, state: &State, zxid: Zxid, id_offset: Option<u64>) -> io::Result<()> {
        let servers = id_offset.and_then(|offset| self.servers(state, offset)).unwrap_or_default();
        let snapshot = export::snapshot(state, zxid, &servers).map_err(io::Error::other)?;
        self.place().stage(snapshot, zxid.0).map_err(self.failed("write the export for the server"))?;
        match self.id.zip(id_offset).map(|(id, offset)| id + offset).filter(|id| self.needs_myid(*id)) {
            Some(id) => self.place.put_myid(id).map_err(self.failed("write myid for the server")),
            None => Ok(()),
        }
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
