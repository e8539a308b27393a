//! Reads the facts about the directories of a server. It judges none, changes nothing, and takes no lock.
//!
//! Bitnami's chart, the operator and Helm only give their claims the same names. Each keeps its data in another place on
//! the volume.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use zke_consensus::{OldFiles, Resumed, Swap};
use zke_net::causes::chain;
use zke_storage::{Disk, HistoryNote, Identity, ReadOnlyDisk, StorageError};
use zke_zookeeper_files::{FOLDER, find_file, search};

use super::refusal::Refusal;
use crate::config::{Config, Ensemble};
use crate::files::IDENTITY;
use crate::zookeeper::swap::Files;

/// The folder on the volume in which a server of the chart has its data. The operator uses the root.
pub const CHART_FOLDER: &str = "zkd";
/// The file name prefixes of our own snapshots. An import and an offline restore write a snapshot before the identity.
const SNAPSHOTS: [&str; 2] = ["snapshot-", "staged-"];
/// The file name prefix of our own log, whose numbers have leading zeros. A folder such as `log-dir` does not match.
const LOG: &str = "log-000";
/// The file that allows one empty tree with `db.autocreate=false`. ZooKeeper's manual puts it into `dataDir`, and its server
/// reads it in `dataLogDir`.
const INITIALIZE: &str = "initialize";

/// What zkd has recorded in one `dataDir`.
pub struct Volume {
    pub(super) identity: Result<Option<Identity>, StorageError>,
    /// Whether the history note says that a leader has committed another history.
    pub(super) has_conflict: bool,
    pub(super) is_sealed: bool,
    /// `None` if the directory does not exist. The error says why the record cannot be read.
    pub(super) swap: Option<Result<Resumed, String>>,
}

impl Volume {
    /// Reads the records on `disk`, which is `data_dir`. The files of ZooKeeper are not read.
    pub fn of(data_dir: &Path, disk: &impl Disk) -> Volume {
        Volume::read(disk, data_dir.parent().filter(|_| data_dir.ends_with(CHART_FOLDER)), None)
    }

    /// The identity, wherever a seal has put it.
    pub fn identity(&self) -> Result<Option<Identity>, StorageError> {
        self.identity.clone()
    }

    /// `root` is the volume of a pod, which may be sealed.
    fn read(disk: &impl Disk, root: Option<&Path>, old: Option<&dyn OldFiles>) -> Volume {
        let sealed = root.filter(|root| is_sealed(root));
        let read = || {
            let identity = match sealed {
                Some(root) => Identity::load(&ReadOnlyDisk::beside_server(root)?)?,
                None => Identity::load(disk)?,
            };
            let note = identity.as_ref().map(|it| HistoryNote::load(disk, it.member)).transpose()?;
            Ok::<_, StorageError>((identity, note.is_some_and(|note| note.conflicts)))
        };
        let found = read();
        let has_ensemble = matches!(found, Ok((Some(Identity { ensemble: Some(_), .. }), _)));
        Volume {
            has_conflict: matches!(found, Ok((_, true))),
            identity: found.map(|(identity, _)| identity),
            is_sealed: sealed.is_some(),
            swap: Some(Swap::resume(disk, has_ensemble, old).map_err(|error| chain(&error))),
        }
    }

    fn without_directory(identity: Result<Option<Identity>, StorageError>) -> Volume {
        Volume { identity, has_conflict: false, is_sealed: false, swap: None }
    }
}

/// Everything that a start needs to know about its directories.
pub(super) struct Survey {
    pub volume: Volume,
    /// The error names a folder that cannot be listed.
    pub found: Result<Found, Refusal>,
    /// The `dataDir` of the ZooKeeper whose files were compared.
    pub zookeeper_dir: PathBuf,
    /// Whether that ZooKeeper is known to have neither data nor a fence there.
    pub lacks_zookeeper: bool,
}

/// The files in and beside the directories of a server, by their names.
#[derive(Default)]
pub(super) struct Found {
    /// The `dataDir` or the `dataLogDir`, if it does not exist.
    pub missing_dir: Option<PathBuf>,
    /// The files named `initialize`.
    pub permits: Vec<PathBuf>,
    /// A log of zkd in `dataLogDir`.
    pub log: Option<PathBuf>,
    /// A log of zkd in `dataDir`, although `dataLogDir` is another directory.
    pub second_log: Option<PathBuf>,
    /// A snapshot of zkd. Like the following, it is only looked for in a directory without an identity.
    pub snapshot: Option<PathBuf>,
    /// The directory of zkd in the other deployment on the volume of this pod, if it has an identity.
    pub other_deployment: Option<PathBuf>,
    /// A file of ZooKeeper. A swap does its own search.
    pub zookeeper: Option<ZooKeeperFile>,
}

pub(super) struct ZooKeeperFile {
    pub file: PathBuf,
    /// The argument with which `zkd import` reads it.
    pub source_dirs: String,
}

impl Survey {
    /// `old` are the files of a ZooKeeper that may have used this server's volume.
    pub fn of(config: &Config, old: Option<&Files>) -> Survey {
        let data_dir = &config.data_dir;
        // A server follows every link to its directory, also as root.
        let volume = match data_dir.canonicalize() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Volume::without_directory(Ok(None)),
            real => match ReadOnlyDisk::beside_server(real.as_deref().unwrap_or(data_dir)) {
                Ok(disk) => Volume::read(&disk, pod_volume(config), old.map(|old| old as &dyn OldFiles)),
                Err(error) => Volume::without_directory(Err(error)),
            },
        };
        Survey::with(volume, config, old)
    }

    /// Like [`Survey::of`], through the disk that a start has locked. Its reads wait for a file that another program has
    /// leased, and show the liveness probe that the start makes progress.
    pub fn of_locked(config: &Config, old: Option<&Files>, disk: &impl Disk) -> Survey {
        Survey::with(Volume::read(disk, pod_volume(config), old.map(|old| old as &dyn OldFiles)), config, old)
    }

    fn with(volume: Volume, config: &Config, old: Option<&Files>) -> Survey {
        let data_dir = &config.data_dir;
        let found = Found::of(config, matches!(volume.identity, Ok(None)));
        let zookeeper_dir = old.map_or(data_dir, |old| &old.place.data_dir).clone();
        let lacks_zookeeper = old.is_some_and(|old| {
            matches!((old.place.has_files(), old.place.is_fenced()), (Ok(false), Ok(false)))
        });
        Survey { volume, found, zookeeper_dir, lacks_zookeeper }
    }
}

impl Found {
    fn of(config: &Config, is_unused: bool) -> Result<Found, Refusal> {
        let Config { data_dir, log_dir, .. } = config;
        let dirs = || [data_dir, log_dir].into_iter();
        let mut found = Found {
            missing_dir: dirs().find(|dir| matches!(dir.try_exists(), Ok(false))).cloned(),
            permits: dirs().map(|dir| dir.join(INITIALIZE)).filter(|file| file.exists()).collect(),
            log: first_file(log_dir, &[LOG])?,
            ..Found::default()
        };
        if !shares_directory(config) {
            found.second_log = first_file(data_dir, &[LOG])?;
        }
        if is_unused {
            found.snapshot = first_file(data_dir, &SNAPSHOTS)?;
            let other =
                |root: &Path| if config.is_in_chart { root.to_owned() } else { root.join(CHART_FOLDER) };
            found.other_deployment = pod_volume(config).map(other).filter(|dir| dir.join(IDENTITY).exists());
            if !config.replaces_zookeeper && found.other_deployment.is_none() {
                found.zookeeper = find_zookeeper(config)?;
            }
        }
        Ok(found)
    }
}

/// Whether `dataDir` and `dataLogDir` are the same directory, also under two names.
pub(super) fn shares_directory(Config { data_dir, log_dir, .. }: &Config) -> bool {
    data_dir == log_dir || log_dir.canonicalize().is_ok_and(|log| data_dir.canonicalize().ok() == Some(log))
}

/// Returns the root of the claim, if this server runs in a pod.
fn pod_volume(config: &Config) -> Option<&Path> {
    match config.ensemble {
        Ensemble::Managed(_) => Some(&config.data_dir),
        _ => config.data_dir.parent().filter(|_| config.is_in_chart),
    }
}

/// See [`super::prepare::seal`].
fn is_sealed(root: &Path) -> bool {
    let folder = root.join(CHART_FOLDER);
    root.join(IDENTITY).exists() && folder.is_dir() && !folder.join(IDENTITY).exists()
}

/// Searches the whole volume of a pod of the chart, the server's directories, and those of other images. A Compose file
/// in which only the image was changed still mounts its volumes there.
fn find_zookeeper(config: &Config) -> Result<Option<ZooKeeperFile>, Refusal> {
    let mut places = Vec::new();
    for dir in pod_volume(config).filter(|_| config.is_in_chart).iter().flat_map(|it| search(it, usize::MAX))
    {
        let dir = dir.map_err(|error| Refusal::Unsearchable(Arc::new(error)))?;
        places.push((dir.clone(), dir));
    }
    places.push((config.data_dir.clone(), config.log_dir.clone()));
    places.extend_from_slice(&config.dirs_of_other_images);
    places.iter().find_map(|(data_dir, log_dir)| zookeeper_in(data_dir, log_dir).transpose()).transpose()
}

fn zookeeper_in(data_dir: &Path, log_dir: &Path) -> Result<Option<ZooKeeperFile>, Refusal> {
    // Other files, such as those with epochs, contain no nodes.
    let find = |dir: &Path| first_file(&dir.join(FOLDER), &["snapshot.", "log."]);
    let (in_data_dir, in_log_dir) = (find(data_dir)?, find(log_dir)?);
    let mut source_dirs = data_dir.display().to_string();
    // An import refuses a second directory without files.
    if log_dir != data_dir && in_log_dir.is_some() {
        source_dirs += &format!(",{}", log_dir.display());
    }
    Ok(in_data_dir.or(in_log_dir).map(|file| ZooKeeperFile { file, source_dirs }))
}

/// Finds a file in `folder` whose name has one of these prefixes.
fn first_file(folder: &Path, beginnings: &[&str]) -> Result<Option<PathBuf>, Refusal> {
    find_file(folder, |name| beginnings.iter().any(|begin| name.starts_with(begin)))
        .map_err(|source| Refusal::Unreadable { folder: folder.to_owned(), source: Arc::new(source) })
}
