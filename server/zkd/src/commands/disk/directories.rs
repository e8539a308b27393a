//! The `dataDir` and the `dataLogDir` of a stopped server, from its configuration or from options.
//!
//! As root, a command leaves its files to the server's user, and follows no link of that user: see [`owner`] and [`links`].

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use clap::Args;
use rustix::fs::Mode;
use zke_net::causes::chain;
use zke_storage::disk::links;
use zke_storage::disk::owner::{self, Owner};
use zke_storage::{ReadOnlyDisk, RealDisk, StorageError};
use zke_zookeeper_files::{FENCE, FOLDER, read_myid};

use super::target_directory::{contains, expect_empty, is_same};
use crate::commands::report::{Failure, Outcome, Reason, storage};
use zkd::config;
use zkd::membership::ALONE_NAME;
use zkd::volume::replay::InspectError;

/// The options that name a server with data.
#[derive(Debug, Clone, Args)]
pub struct StoppedServer {
    /// The configuration of a stopped server, which names its directories
    #[arg(long, value_name = "FILE", conflicts_with_all = ["data_dir", "log_dir"])]
    config: Option<PathBuf>,
    /// Instead of --config: the data directory of the server
    #[arg(long, value_name = "DIR", required_unless_present = "config")]
    data_dir: Option<PathBuf>,
    /// With --data-dir: the directory of the server's log, if the configuration has a dataLogDir
    #[arg(long, value_name = "DIR")]
    log_dir: Option<PathBuf>,
}

impl StoppedServer {
    pub(crate) fn directories(&self) -> Outcome<Directories> {
        Directories::named(self.config.as_deref(), self.data_dir.as_deref(), self.log_dir.as_deref())
    }
}

pub(crate) struct Directories {
    pub data: PathBuf,
    pub log: Option<PathBuf>,
    /// The file that names the directories.
    config: Option<PathBuf>,
    /// Whether that file describes an ensemble, so that the server needs a `myid`.
    has_servers: bool,
}

impl Directories {
    pub fn named(config: Option<&Path>, data: Option<&Path>, log: Option<&Path>) -> Outcome<Self> {
        match (config, data) {
            (Some(file), _) => Self::of_config(file),
            (None, Some(data)) => {
                Ok(Self { data: data.into(), log: log.map(Into::into), config: None, has_servers: false })
            }
            (None, None) => Err(Failure::new(Reason::InvalidRequest, "name the server with --config")),
        }
    }

    pub fn of_config(file: &Path) -> Outcome<Self> {
        let config::Layout { data_dir, log_dir, has_servers, .. } = layout(file)?;
        Ok(Self { data: data_dir, log: log_dir, config: Some(file.into()), has_servers })
    }

    pub fn paths(&self) -> impl Iterator<Item = &Path> {
        [self.data.as_path()].into_iter().chain(self.log.as_deref())
    }

    /// Opens the disks of the data and of the log for reading.
    pub fn read(&self) -> Result<(ReadOnlyDisk, ReadOnlyDisk), StorageError> {
        let disk = ReadOnlyDisk::open(&self.data)?;
        let log_disk = self.log.as_deref().map_or_else(|| Ok(disk.clone()), ReadOnlyDisk::open)?;
        Ok((disk, log_disk))
    }

    /// Locks both disks. Does not create a missing directory, because its name may be misspelt.
    pub fn lock(&self) -> Outcome<(RealDisk, RealDisk)> {
        self.lock_with(links::open_directory)
    }

    /// Locks both disks. A missing directory gets the owner of the other one, or else that of its parent.
    pub fn create(&self) -> Outcome<(RealDisk, RealDisk)> {
        self.lock_with(|dir| owner::create_directory(dir, Mode::RWXU, self.paths().find_map(owner_of)))
    }

    fn lock_with(&self, open: impl Fn(&Path) -> io::Result<File>) -> Outcome<(RealDisk, RealDisk)> {
        let lock = |dir: &Path| {
            let handle =
                open(dir).map_err(|error| Failure::io(format_args!("open {}", dir.display()), &error))?;
            RealDisk::lock(handle, dir).map_err(|error| storage(&error))
        };
        let disk = lock(&self.data)?;
        let log = self.log.as_deref().filter(|log| !is_same(log, &self.data));
        let log_disk = log.map_or_else(|| Ok(disk.clone()), lock)?;
        Ok((disk, log_disk))
    }

    /// Returns ZooKeeper's folders, if a swap has fenced them. They must stay, so that ZooKeeper cannot start.
    pub fn fenced_folders(&self) -> Vec<PathBuf> {
        let folders = || self.paths().map(|dir| dir.join(FOLDER));
        let is_fenced = folders().any(|folder| folder.join(FENCE).exists());
        folders().filter(|_| is_fenced).collect()
    }

    /// Refuses directories with data, except `kept`. One of them may be in the other. `sources` are the paths that the
    /// command reads.
    pub fn expect_empty(&self, sources: &[&Path], kept: &[PathBuf]) -> Outcome<()> {
        let own: Vec<_> = self.paths().collect();
        let allowed: Vec<_> = self.paths().chain(kept.iter().map(PathBuf::as_path)).collect();
        let advice = match self.config {
            Some(_) if sources.iter().any(|source| own.iter().any(|dir| contains(dir, source))) => {
                ["Keep it: move it elsewhere first, or name new directories with dataDir and dataLogDir"; 2]
            }
            Some(_) if !kept.is_empty() => {
                ["Keep its files: stop the server, and move all except myid and version-2 out of its dataDir and dataLogDir";
                    2]
            }
            Some(_) => {
                ["Keep its files: stop the server, and move all except myid out of its dataDir and dataLogDir";
                    2]
            }
            None => [
                "Keep it, and name a new directory with --data-dir",
                "Keep it, and name a new directory with --log-dir",
            ],
        };
        own.iter().zip(advice).try_for_each(|(dir, advice)| expect_empty(dir, sources, &allowed, advice))
    }

    /// The server's number, if the configuration describes an ensemble and the directory has a `myid`.
    pub fn myid(&self) -> Outcome<Option<u64>> {
        if !self.has_servers {
            return Ok(None);
        }
        let path = self.data.join("myid");
        read_myid(&self.data).map_err(|error| match error.kind() {
            io::ErrorKind::InvalidData => {
                let path = path.display();
                let message =
                    format!("{path} has no number: write the N of this server's server.N line into it");
                Failure::new(Reason::InvalidRequest, message)
            }
            _ => Failure::io(format_args!("read {}", path.display()), &error),
        })
    }

    /// Explains `flaw` if the directory has no log at all. It is then more likely the wrong directory than a damaged one.
    pub fn without_log(&self, flaw: &InspectError, option: &str) -> Option<String> {
        let dir = self.log.as_ref().unwrap_or(&self.data).display();
        matches!(flaw, InspectError::Storage(StorageError::Missing { file }) if file == "log-*")
            .then(|| format!("{dir} contains no log. {}", self.log_advice(option)))
    }

    /// Says what to check if the log is missing or unreadable. `option` is the one for the directory of the log.
    pub fn log_advice(&self, option: &str) -> String {
        match (&self.config, &self.log) {
            (Some(file), _) => format!(
                "Check that the server has used the dataLogDir of {}, or use another server",
                file.display()
            ),
            (None, None) => {
                format!("If the configuration has a dataLogDir, name it with {option}, or use --config")
            }
            (None, Some(_)) => {
                format!("Check that {option} is the dataLogDir of this server, or use another server")
            }
        }
    }

    /// Says how to start the server whose directories were just written.
    pub fn start_advice(&self, myid: Option<u64>) -> String {
        let dir = self.data.display();
        let with = match (&self.config, &self.log) {
            (Some(file), _) => file.display().to_string(),
            (None, Some(log)) => format!("dataDir={dir} and dataLogDir={}", log.display()),
            (None, None) => format!("dataDir={dir} and without dataLogDir"),
        };
        let others = "and then the others with new directories that contain only myid";
        let mut advice = match myid {
            Some(myid) => format!("start server.{myid} with {with}, {others}"),
            None if self.has_servers => format!("write {dir}/myid, start this server with {with}, {others}"),
            None => format!("start the server with {with}"),
        };
        if self.config.is_none() && self.log.is_none() {
            advice += &format!(
                ". If its configuration has a dataLogDir, first empty that directory and move the files {dir}/log-* into it; \
                 --config and --log-dir write them there"
            );
        }
        advice + &owner_advice(self.paths())
    }
}

pub(crate) fn layout(file: &Path) -> Outcome<config::Layout> {
    config::layout(file).map_err(|error| Failure::new(Reason::InvalidRequest, chain(&error)))
}

/// The member name of a server with or without a `myid`.
pub(crate) fn member_name(myid: Option<u64>) -> String {
    myid.map_or_else(|| ALONE_NAME.to_owned(), |myid| format!("server.{myid}"))
}

/// The user of a server's directory, if this process is root and that user is not.
pub(crate) fn owner_of(dir: &Path) -> Option<Owner> {
    Owner::of_disk(&links::open_directory(dir).ok()?)
}

/// Returns a further sentence if root has written to directories for which no other user is known.
pub(crate) fn owner_advice<'a>(dirs: impl IntoIterator<Item = &'a Path>) -> String {
    let of_root =
        dirs.into_iter().filter(|dir| rustix::process::geteuid().is_root() && owner_of(dir).is_none());
    let list: String = of_root.map(|dir| format!(" {}", dir.display())).collect();
    if list.is_empty() {
        list
    } else {
        format!(
            ". The owner of the files is root: if the server has another user, first run chown -R USER:{list}"
        )
    }
}
