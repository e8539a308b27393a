//! The argument `--from` of an import: the directories of a ZooKeeper server, or a single snapshot.

use std::convert::Infallible;
use std::iter::once;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use zke_net::causes::chain;
use zke_storage::ReadOnlyDisk;
use zke_zookeeper_files::{Directory, DirectoryError, Position, Progress, Restored, restore_snapshot_file};

use crate::commands::report::{Failure, Outcome, Reason};
use zkd::config::zookeeper_layout;
use zkd::volume::survey::{CHART_FOLDER, Volume};
use zkd::volume::verdict::State;

/// The location of the files of one server.
#[derive(Debug, Clone)]
pub struct Source {
    data: PathBuf,
    log_dir: Option<PathBuf>,
}

impl FromStr for Source {
    type Err = Infallible;

    fn from_str(text: &str) -> Result<Self, Infallible> {
        // The name of a snapshot may contain a comma.
        Ok(match text.split_once(',').filter(|_| !Path::new(text).is_file()) {
            Some((data_dir, log_dir)) => Source { data: data_dir.into(), log_dir: Some(log_dir.into()) },
            None => Source { data: text.into(), log_dir: None },
        })
    }
}

impl Source {
    /// Reads the directories from ZooKeeper's configuration.
    pub(crate) fn of_config(file: &Path) -> Outcome<Source> {
        let layout =
            zookeeper_layout(file).map_err(|error| Failure::new(Reason::InvalidRequest, chain(&error)))?;
        Ok(Source { data: layout.data_dir, log_dir: layout.log_dir })
    }

    pub(crate) fn paths(&self) -> impl Iterator<Item = &Path> {
        once(self.data.as_path()).chain(self.log_dir.as_deref())
    }

    /// Whether zkd may have served after it has fenced these files. Only the record of an unfinished swap rules that out.
    pub(crate) fn is_replaced(&self, files: &Files) -> bool {
        let is_swapping = |dir: &Path| {
            ReadOnlyDisk::beside_server(dir)
                .is_ok_and(|disk| matches!(Volume::of(dir, &disk).state(), State::Swapping))
        };
        let mut places = [self.data.join(CHART_FOLDER), self.data.clone()].into_iter();
        matches!(files, Files::Directory(directory) if directory.is_fenced())
            && !places.any(|dir| is_swapping(&dir))
    }

    pub(crate) fn open(&self) -> Outcome<Files> {
        let Some(file) = self.paths().find(|path| path.exists() && !path.is_dir()) else {
            let directory = Directory::open(&self.data, self.log_dir.as_deref());
            return directory.map(Files::Directory).map_err(|error| unreadable(&error));
        };
        if self.log_dir.is_some() {
            let message = format!(
                "{} is a file, but a pair must be two directories: pass a snapshot alone, or the dataDir and the dataLogDir \
                 of a server",
                file.display()
            );
            return Err(Failure::new(Reason::InvalidRequest, message));
        }
        Ok(Files::Snapshot(file.to_owned()))
    }
}

/// The files of one server.
pub(crate) enum Files {
    Directory(Directory),
    Snapshot(PathBuf),
}

impl Files {
    pub fn path(&self) -> &Path {
        match self {
            Self::Directory(directory) => directory.folder(),
            Self::Snapshot(file) => file,
        }
    }

    /// The highest epoch that the server has accepted from a leader, or 0 if it is unknown.
    pub fn accepted_epoch(&self) -> i64 {
        match self {
            Self::Directory(directory) => directory.accepted_epoch(),
            Self::Snapshot(_) => 0,
        }
    }

    pub fn position(&self) -> Outcome<Position> {
        match self {
            Self::Directory(directory) => directory.position().map_err(|error| unreadable(&error)),
            Self::Snapshot(_) => {
                self.restore(&mut |_| {}).map(|Restored { epoch, zxid, .. }| Position { epoch, zxid })
            }
        }
    }

    pub fn restore(&self, progress: &mut dyn FnMut(Progress<'_>)) -> Outcome<Restored> {
        let restored = match self {
            Self::Directory(directory) => directory.restore(progress),
            Self::Snapshot(file) => restore_snapshot_file(file, progress),
        };
        restored.map_err(|error| unreadable(&error))
    }
}

fn unreadable(error: &DirectoryError) -> Box<Failure> {
    match error {
        DirectoryError::Io { path, source } => Failure::io(format_args!("read {}", path.display()), source),
        DirectoryError::Nothing { .. }
        | DirectoryError::NoServer { .. }
        | DirectoryError::NoTail { .. }
        | DirectoryError::NoLog { .. }
        | DirectoryError::NoSnapshot { .. } => Failure::new(Reason::NotFound, error.to_string()),
        DirectoryError::StaleLogDir { .. } => Failure::new(Reason::InvalidRequest, error.to_string()),
        DirectoryError::NotASnapshot { .. }
        | DirectoryError::DamagedSnapshot { .. }
        | DirectoryError::NoState { .. }
        | DirectoryError::NoPosition { .. } => Failure::new(Reason::Corrupt, error.to_string()),
    }
}
