//! The data directory of one ZooKeeper server. It is read and never changed.
//!
//! Like ZooKeeper, this module reads the newest intact snapshot and replays the log after it. If a server was killed
//! while it wrote a snapshot, nothing is lost: an older snapshot and more of the log give the same state. ZooKeeper
//! assumes that the log is complete. This module checks it: the numbers of the transactions must have no gaps, and the
//! digest of the tree must be correct.

mod missing;
mod progress;
mod replay;
mod snapshot_file;
mod tail;
#[cfg(test)]
mod tests;

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

pub use missing::Loss;
pub use progress::Progress;
pub use replay::Restored;
pub use snapshot_file::restore_snapshot_file;

use crate::damage::Damage;
use crate::in_place::FENCE;
use crate::log::Log;
use missing::without_log;
use progress::{open_regular, read};

/// The folders that may contain the files, relative to the path that the user gives. That path can be ZooKeeper's
/// `dataDir`, the folder `version-2` in it, or the root of a volume. With pravega's operator, the `dataDir` is the
/// volume's root (pravega/zookeeper-operator, pkg/zk/generators.go). With Bitnami's chart, it is the folder `data`
/// (bitnami/charts, bitnami/zookeeper/templates/statefulset.yaml).
const FOLDERS: [&str; 4] = ["version-2", "", "data/version-2", "zookeeper/data/version-2"];

/// The files of one server.
#[derive(Debug)]
pub struct Directory {
    folder: PathBuf,
    /// The snapshots, newest first.
    snapshots: Vec<ZxidFile>,
    /// The transaction logs, oldest first.
    logs: Vec<ZxidFile>,
    accepted_epoch: i64,
    current_epoch: Option<i64>,
}

#[derive(Debug, Clone)]
struct ZxidFile {
    zxid: i64,
    path: PathBuf,
}

/// How far a server's log has advanced. Among a majority of the servers, the one with the highest position has all
/// acknowledged writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    pub epoch: i64,
    pub zxid: i64,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}: {damage}", path.display())]
pub struct FileDamage {
    pub path: PathBuf,
    pub damage: Damage,
}

#[derive(Debug, thiserror::Error)]
pub enum DirectoryError {
    #[error("cannot read {}", path.display())]
    Io { path: PathBuf, source: io::Error },
    #[error(
        "{} contains no snapshot and no transaction log of ZooKeeper: pass its dataDir, which has a folder version-2, \
         or the file that /commands/snapshot wrote",
        path.display()
    )]
    Nothing { path: PathBuf },
    #[error(
        "{} contains snapshots of ZooKeeper, but no transaction log: pass the dataDir first, and the dataLogDir \
         after the comma",
        path.display()
    )]
    NoLog { path: PathBuf },
    #[error(
        "{} contains newer transaction logs than {}: pass the dataDir alone, or with the dataLogDir that its server \
         used last",
        data_dir.display(),
        log_dir.display()
    )]
    StaleLogDir { data_dir: PathBuf, log_dir: PathBuf },
    #[error(
        "{} does not begin with the first transaction, and there is no snapshot: pass both the dataDir and the \
         dataLogDir, with a comma between them",
        path.display()
    )]
    NoSnapshot { path: PathBuf },
    #[error("{damage}. No other snapshot or log contains data")]
    NoState { damage: FileDamage },
    #[error(
        "{damage}. It is therefore unknown which writes this server had. Use the directories of a majority of the \
         servers without this one"
    )]
    NoPosition { damage: FileDamage },
    #[error("{} is not a snapshot of ZooKeeper: {what}", path.display())]
    NotASnapshot { path: PathBuf, what: &'static str },
    #[error("{damage}. Download or copy the snapshot again, or use another one")]
    DamagedSnapshot { damage: FileDamage },
    #[error(
        "{paths:?} has no transaction log: also name the dataLogDir; or, if this ZooKeeper is unused, connect a client to it once"
    )]
    NoTail { paths: Vec<PathBuf> },
    #[error(
        "{paths:?} must exist, be readable, and contain one dataDir of ZooKeeper with its file myid, and its dataLogDir if it has one"
    )]
    NoServer { paths: Vec<PathBuf> },
}

fn unreadable(path: &Path) -> impl FnOnce(io::Error) -> DirectoryError {
    move |source| DirectoryError::Io { path: path.to_owned(), source }
}

impl Directory {
    /// Finds the files of a server. `log_dir` is its `dataLogDir`, if it has one.
    ///
    /// # Errors
    /// [`DirectoryError`], if there are no such files, or if `data_dir` has newer logs than `log_dir`.
    pub fn open(data_dir: &Path, log_dir: Option<&Path>) -> Result<Directory, DirectoryError> {
        let (folder, mut snapshots, own_logs) = match find(data_dir) {
            // ZooKeeper 3.4 starts without a snapshot, so there may be only logs.
            Err(DirectoryError::Nothing { .. }) if log_dir.is_some() => {
                (data_dir.join(FOLDERS[0]), Vec::new(), Vec::new())
            }
            found => found?,
        };
        let mut logs = match log_dir {
            Some(log_dir) => separate_logs(data_dir, &own_logs, log_dir)?,
            None => own_logs,
        };
        snapshots.sort_by_key(|file| std::cmp::Reverse(file.zxid));
        logs.sort_by_key(|file| file.zxid);
        let current_epoch = epoch(&folder.join("currentEpoch"))?;
        let accepted_epoch = epoch(&folder.join("acceptedEpoch"))?.max(current_epoch).unwrap_or_default();
        Ok(Directory { folder, snapshots, logs, accepted_epoch, current_epoch })
    }

    /// The folder with the files.
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// The highest epoch that the server has accepted from a leader.
    pub fn accepted_epoch(&self) -> i64 {
        self.accepted_epoch
    }

    /// Whether the server has ever belonged to an ensemble. `None` if its epoch is that of an export, whose log is only a header.
    pub fn has_voted(&self) -> Option<bool> {
        let is_export = |file: &ZxidFile| {
            Some(epoch_of(file.zxid)) == self.current_epoch
                && self.snapshots.iter().any(|snapshot| snapshot.zxid == file.zxid)
                && file.path.metadata().is_ok_and(|file| file.len() == crate::log::header().len() as u64)
        };
        (!self.logs.iter().any(is_export)).then_some(self.current_epoch.is_some())
    }

    /// Whether zkd has replaced this server in place.
    pub fn is_fenced(&self) -> bool {
        self.logs.last().is_some_and(|file| file.path.with_file_name(FENCE).exists())
    }

    /// Whether a log and one of its transactions are both newer than `time`. A copy changes the first, and the clock of
    /// the leader sets the second.
    pub fn has_writes_after(&self, time: SystemTime) -> bool {
        let is_newer =
            |file: &&ZxidFile| file.path.metadata().and_then(|it| it.modified()).is_ok_and(|it| it > time);
        let logs = self.logs.iter().rev().filter(is_newer);
        let mut logs = logs.filter_map(|file| Log::open(read(&file.path, &mut |_| {}).ok()?).ok()?);
        let last_ms = logs.find_map(|mut log| std::iter::from_fn(|| Some(log.next().ok()??.1.time_ms)).max());
        last_ms.is_some_and(|ms| UNIX_EPOCH + Duration::from_millis(ms.max(0).unsigned_abs()) > time)
    }

    /// Returns the highest zxid of a write that can be read, and the highest time in the newest log that has one.
    /// Both are 0 if there is none. Damage only ends the reading of its file.
    pub fn last_write(&self) -> Result<(i64, i64), DirectoryError> {
        // No transaction has the counter 0.
        let in_snapshot = self.snapshots.iter().map(|file| file.zxid).find(|zxid| *zxid as u32 != 0);
        let last = self.logs.iter().rev().find_map(|file| last_intact(file).transpose()).transpose()?;
        let (zxid, time_ms) = last.unwrap_or_default();
        Ok((zxid.max(in_snapshot.unwrap_or_default()), time_ms))
    }

    /// Returns the position of the newest snapshot, if there is no log. The server may have had one elsewhere.
    pub fn position_without_log(&self) -> Option<Position> {
        let zxid = self.snapshots.first().filter(|_| self.logs.is_empty())?.zxid;
        Some(Position { epoch: self.current_epoch.unwrap_or_else(|| epoch_of(zxid)), zxid })
    }

    /// Returns the last transaction that the server has received.
    ///
    /// # Errors
    /// If a log cannot be read to its end. Otherwise, a server that lacks acknowledged writes could seem to be the most
    /// advanced one.
    pub fn position(&self) -> Result<Position, DirectoryError> {
        if let (Some(newest), true) = (self.snapshots.first(), self.logs.is_empty()) {
            return Err(DirectoryError::NoPosition { damage: without_log(newest) });
        }
        // Even an empty log shows that the server had the transaction before the one in its name.
        // The first transaction of an epoch does not show where the previous epoch ended.
        let before_log = self.logs.last().filter(|log| log.zxid as u32 > 1).map_or(0, |log| log.zxid - 1);
        let mut zxid = self.snapshots.first().map_or(0, |snapshot| snapshot.zxid).max(before_log);
        for file in self.logs.iter().rev() {
            let hidden = |damage| {
                let damage = FileDamage { path: file.path.clone(), damage };
                DirectoryError::NoPosition { damage }
            };
            let mut last = None;
            if let Some(mut log) = Log::open(read(&file.path, &mut |_| {})?).map_err(hidden)? {
                while let Some((_, transaction)) = log.next().map_err(hidden)? {
                    last = last.max(Some(transaction.zxid));
                }
            }
            if let Some(last) = last {
                zxid = zxid.max(last);
                break;
            }
        }
        Ok(Position { epoch: self.current_epoch.unwrap_or_else(|| epoch_of(zxid)), zxid })
    }
}

fn epoch_of(zxid: i64) -> i64 {
    zxid >> 32
}

/// Returns the logs in `log_dir`, unless `own_logs`, which are in `data_dir`, have later transactions.
fn separate_logs(
    data_dir: &Path,
    own_logs: &[ZxidFile],
    log_dir: &Path,
) -> Result<Vec<ZxidFile>, DirectoryError> {
    // Read the logs of `data_dir` first: both paths may be the same folder, to which a running server still appends.
    let own_end = end_of(own_logs)?;
    let (_, _, logs) = find(log_dir)?;
    if logs.is_empty() {
        return Err(DirectoryError::NoLog { path: log_dir.to_owned() });
    }
    if own_end.is_some() && own_end > end_of(&logs)? {
        return Err(DirectoryError::StaleLogDir {
            data_dir: data_dir.to_owned(),
            log_dir: log_dir.to_owned(),
        });
    }
    Ok(logs)
}

/// Returns the highest zxid in the name or in the intact part of the newest log.
fn end_of(logs: &[ZxidFile]) -> Result<Option<i64>, DirectoryError> {
    let Some(newest) = logs.iter().max_by_key(|file| file.zxid) else { return Ok(None) };
    Ok(Some(last_intact(newest)?.map_or(newest.zxid, |(zxid, _)| zxid.max(newest.zxid))))
}

/// Returns the highest zxid and the highest time in the intact part of a log. `None` if that part is empty.
fn last_intact(file: &ZxidFile) -> Result<Option<(i64, i64)>, DirectoryError> {
    let mut last = None;
    if let Ok(Some(mut log)) = Log::open(read(&file.path, &mut |_| {})?) {
        while let Ok(Some((_, transaction))) = log.next() {
            let (zxid, time_ms) = last.unwrap_or((0, 0));
            last = Some((transaction.zxid.max(zxid), transaction.time_ms.max(time_ms)));
        }
    }
    Ok(last)
}

/// Returns the folder that contains the files, with its snapshots and logs.
fn find(path: &Path) -> Result<(PathBuf, Vec<ZxidFile>, Vec<ZxidFile>), DirectoryError> {
    for folder in FOLDERS.map(|folder| path.join(folder)) {
        let entries = match fs::read_dir(&folder) {
            Err(error) if error.kind() == io::ErrorKind::NotFound && folder != path => continue,
            entries => entries.map_err(unreadable(&folder))?,
        };
        let (mut snapshots, mut logs) = (Vec::new(), Vec::new());
        for entry in entries {
            let path = entry.map_err(unreadable(&folder))?.path();
            let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
            if let Some(zxid) = number(name, "snapshot.") {
                snapshots.push(ZxidFile { zxid, path });
            } else if let Some(zxid) = number(name, "log.").filter(|_| name != FENCE) {
                logs.push(ZxidFile { zxid, path });
            }
        }
        if !snapshots.is_empty() || !logs.is_empty() {
            return Ok((folder, snapshots, logs));
        }
    }
    Err(DirectoryError::Nothing { path: path.to_owned() })
}

/// Returns the zxid in the name of a file such as `snapshot.1f.gz`.
fn number(name: &str, prefix: &str) -> Option<i64> {
    let number = name.strip_prefix(prefix)?;
    let number = number.strip_suffix(".gz").or_else(|| number.strip_suffix(".snappy")).unwrap_or(number);
    i64::from_str_radix(number, 16).ok().filter(|zxid| *zxid >= 0)
}

/// Reads a file with an epoch. Returns `None` if it does not exist or has no number: ZooKeeper 3.4 and standalone
/// servers do not write it.
fn epoch(path: &Path) -> Result<Option<i64>, DirectoryError> {
    match open_regular(path).and_then(io::read_to_string) {
        Ok(text) => Ok(text.trim().parse().ok()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(unreadable(path)(error)),
    }
}
