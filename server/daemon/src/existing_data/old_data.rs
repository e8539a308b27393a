//! Refuses to start with an empty tree in a directory that contains data of Apache ZooKeeper or an unfinished import.
//!
//! Only `zkd import` and a swap read ZooKeeper's snapshots and logs. To its clients, an empty tree would look
//! like the loss of all data. A second, outdated log is refused for a similar reason.

use std::io;
use std::path::{Path, PathBuf};

/// The folder of ZooKeeper's files, in `dataDir` and in `dataLogDir`. zkd has no such folder, but reports its
/// directories with it, because monitoring tools append it to the values of `zoo.cfg` before they compare them.
pub use zke_zookeeper_files::FOLDER;
/// The file that zkd writes first into a `dataDir`: see [`zke_storage::Identity`].
pub(super) const IDENTITY: &str = "identity";
/// The file name prefixes of our own snapshots. An import and an offline restore write a snapshot before the identity.
const SNAPSHOTS: [&str; 2] = ["snapshot-", "staged-"];
/// The file name prefix of our own log, whose numbers have leading zeros. A folder such as `log-dir` does not match.
const LOG: &str = "log-000";

#[derive(Debug, thiserror::Error)]
pub enum OldData {
    #[error(
        "{} is data of Apache ZooKeeper. To continue with it in place, set zke.replaceZooKeeper=true on all servers \
         (ZKD_ZKE_REPLACEZOOKEEPER=true in Compose): see docs/tasks/move-in.md. \
         Or run zkd import --from {source_dirs} --data-dir NEW and start zkd with \
         the directory NEW. In an ensemble, do that on one server, with --myid N and a --from for each server. On the \
         other servers, or to begin with an empty tree, move version-2 elsewhere, or do not mount its volume",
        file.display()
    )]
    Found { file: PathBuf, source_dirs: String },
    #[error(
        "{} is a snapshot without a log and without the file identity. Keep all files. If an import or a restore did not \
         finish, run it again with a new directory. Otherwise check dataDir and dataLogDir",
        file.display()
    )]
    Unfinished { file: PathBuf },
    #[error(
        "{} is the log of a server, but the file identity is missing in dataDir. Keep all files. Check dataDir and dataLogDir, \
         or copy identity from a backup of this directory. If the other servers have a majority, you can instead \
         move both directories elsewhere, and start with new ones that contain only myid",
        file.display()
    )]
    NoIdentity { file: PathBuf },
    #[error(
        "{} is a log in dataDir, but dataLogDir is another directory. If you have changed dataLogDir, move its files too. \
         If both directories have files log-*, keep only the newer set in dataLogDir, and move the other set elsewhere",
        file.display()
    )]
    SecondLog { file: PathBuf },
    #[error("cannot look for earlier data in {}: give zkd the right to read it", folder.display())]
    Unreadable { folder: PathBuf, source: io::Error },
}

/// Checks the directories of a server before it uses them. ZooKeeper's files are allowed on a disk that zkd has used
/// before, because its tree cannot be empty by mistake.
///
/// # Errors
/// [`OldData`].
pub fn refuse(data_dir: &Path, log_dir: &Path) -> Result<(), OldData> {
    refuse_unfinished(data_dir, log_dir)?;
    if data_dir.join(IDENTITY).exists() { Ok(()) } else { refuse_zookeeper(data_dir, log_dir) }
}

/// Like [`refuse`], for the files of zkd alone.
pub(crate) fn refuse_unfinished(data_dir: &Path, log_dir: &Path) -> Result<(), OldData> {
    if data_dir.join(IDENTITY).exists() {
        return Ok(());
    }
    let unreadable = |source| OldData::Unreadable { folder: data_dir.to_owned(), source };
    if let Some(file) = first_file(data_dir, &SNAPSHOTS).map_err(unreadable)? {
        let log = first_file(log_dir, &[LOG])
            .map_err(|source| OldData::Unreadable { folder: log_dir.to_owned(), source })?;
        return Err(log.map_or(OldData::Unfinished { file }, |file| OldData::NoIdentity { file }));
    }
    Ok(())
}

/// Checks the `dataDir` and `dataLogDir` of other images, unless zkd has used `data_dir` before. A compose file in which
/// only the image was changed still mounts its volumes there.
///
/// # Errors
/// [`OldData`].
pub fn refuse_other_images(data_dir: &Path, others: &[(PathBuf, PathBuf)]) -> Result<(), OldData> {
    if data_dir.join(IDENTITY).exists() {
        return Ok(());
    }
    others.iter().try_for_each(|(data_dir, log_dir)| refuse_zookeeper(data_dir, log_dir))
}

pub(super) fn refuse_zookeeper(data_dir: &Path, log_dir: &Path) -> Result<(), OldData> {
    let find = |dir: &Path| {
        let folder = dir.join(FOLDER);
        // Other files, such as those with epochs, contain no nodes.
        first_file(&folder, &["snapshot.", "log."]).map_err(|source| OldData::Unreadable { folder, source })
    };
    let (in_data_dir, in_log_dir) = (find(data_dir)?, find(log_dir)?);
    let mut source_dirs = data_dir.display().to_string();
    // An import refuses a second directory without files.
    if log_dir != data_dir && in_log_dir.is_some() {
        source_dirs += &format!(",{}", log_dir.display());
    }
    in_data_dir.or(in_log_dir).map_or(Ok(()), |file| Err(OldData::Found { file, source_dirs }))
}

/// Checks the `dataDir` of a server whose log is elsewhere. A log there would become outdated, and `zkd export` or a start
/// without `dataLogDir` would use it without the later writes.
///
/// # Errors
/// [`OldData`].
pub fn refuse_second_log(data_dir: &Path) -> Result<(), OldData> {
    let unreadable = |source| OldData::Unreadable { folder: data_dir.to_owned(), source };
    first_file(data_dir, &[LOG]).map_err(unreadable)?.map_or(Ok(()), |file| Err(OldData::SecondLog { file }))
}

/// Finds a file in `folder` whose name has one of these prefixes.
fn first_file(folder: &Path, beginnings: &[&str]) -> io::Result<Option<PathBuf>> {
    zke_zookeeper_files::find_file(folder, |name| beginnings.iter().any(|begin| name.starts_with(begin)))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use tempfile::TempDir;
    use zke_storage::{Identity, RealDisk};

    use super::*;

    /// A data directory and a log directory, each with these files.
    fn directories(data: &[&str], log: &[&str]) -> (TempDir, TempDir) {
        let [data_dir, log_dir] = [data, log].map(|files| {
            let dir = TempDir::new().unwrap();
            for file in files {
                let path = dir.path().join(file);
                fs::create_dir_all(path.parent().unwrap()).unwrap();
                fs::write(path, "").unwrap();
            }
            dir
        });
        (data_dir, log_dir)
    }

    #[test]
    fn snapshots_and_logs_of_zookeeper_are_refused() {
        for (data, log) in [
            (&["myid", "version-2/snapshot.0"][..], &[][..]),
            (&["version-2/log.100000001"], &[]),
            (&[], &["version-2/log.1"]),
            (&["version-2/snapshot.5.gz"], &["version-2/log.1"]),
        ] {
            let (data_dir, log_dir) = directories(data, log);
            let refused = refuse(data_dir.path(), log_dir.path()).unwrap_err();
            let second =
                if log.is_empty() { String::new() } else { format!(",{}", log_dir.path().display()) };
            let command = format!("zkd import --from {}{second} ", data_dir.path().display());
            assert!(refused.to_string().contains("ZKD_ZKE_REPLACEZOOKEEPER"));
            assert!(refused.to_string().contains(&command), "{data:?} {log:?}: {refused}");
        }
    }

    #[test]
    fn an_import_that_did_not_finish_is_refused() {
        for file in ["snapshot-0.tmp", "staged-0000000000000001-0000000000000001"] {
            let (data_dir, log_dir) = directories(&["lock", file], &[]);
            let refused = refuse(data_dir.path(), log_dir.path()).unwrap_err();
            assert!(matches!(refused, OldData::Unfinished { .. }), "{refused}");
            assert!(!refused.to_string().contains("delete"), "it may be the only copy: {refused}");
            // A running member has an identity before it restores an archive, and must start again.
            Identity::load_or_create(&RealDisk::open(data_dir.path()).unwrap(), || 7).unwrap();
            refuse(data_dir.path(), log_dir.path()).unwrap();
        }
    }

    #[test]
    fn a_server_that_has_lost_its_identity_is_not_told_to_delete_its_data() {
        let (data_dir, log_dir) = directories(&["snapshot-0001"], &["log-0001"]);
        let refused = refuse(data_dir.path(), log_dir.path()).unwrap_err().to_string();
        assert!(refused.contains("Keep all files") && !refused.contains("delete"), "{refused}");
    }

    #[test]
    fn unrelated_files_are_accepted() {
        let (data_dir, log_dir) = directories(
            &["myid", "lost+found/x", "log.1", "version-2/currentEpoch", "version-2/acceptedEpoch"],
            &["lost+found/x", "version-2"],
        );
        refuse(data_dir.path(), log_dir.path()).unwrap();
        refuse(&data_dir.path().join("none"), &log_dir.path().join("none")).unwrap();
        assert!(!data_dir.path().join("none").exists());
    }

    #[test]
    fn an_initialized_zkd_disk_may_contain_zookeeper_files() {
        let (data_dir, log_dir) = directories(&["version-2/snapshot.0"], &["version-2/log.1"]);
        Identity::load_or_create(&RealDisk::open(data_dir.path()).unwrap(), || 7).unwrap();
        refuse(data_dir.path(), log_dir.path()).unwrap();
    }
}
