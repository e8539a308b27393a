//! The only changes that zkd makes in the directories of a ZooKeeper server: the fence, an export in place of its files, and
//! a missing `myid`.
//!
//! No file of ZooKeeper is deleted or rewritten. Each change is durable when it returns, and can be repeated after a
//! crash. The folders stay, so they keep their owner, their permissions and any mount.

use std::fs::{self, File, Permissions};
use std::io::{self, BufReader, BufWriter, Write as _};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, fchown};
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, Dir, Mode, renameat, unlinkat};
use rustix::io::Errno;
use zke_config::myid::FILE as MYID;
use zke_storage::disk::links;
use zke_storage::disk::owner::{self, Owner};

use crate::log;
use crate::snapshot::Snapshot;
use crate::writing::write;

/// The name of the last possible log. ZooKeeper reads it at every start, and fails because it has no valid header.
pub const FENCE: &str = "log.7fffffffffffffff";
const FENCE_TEXT: &str = "zkd has replaced ZooKeeper here, and has newer data. Do not delete this file: start zkd, and run `zke hand-back`.\n";
/// The folder of ZooKeeper's files, in `dataDir` and in `dataLogDir`.
pub const FOLDER: &str = "version-2";
const UNFINISHED: &str = "zkd-unfinished";
/// The beginnings of the names of an export that is not installed yet, and of the folder with the files before it.
const STAGED: &str = "zkd-export.";
const SET_ASIDE: &str = "set-aside-";
/// A file in `dataLogDir` that ZooKeeper 3.6 and later delete when they load their data. Beside a snapshot, it has no other effect.
const START_MARK: &str = "initialize";

/// The `dataDir` and the `dataLogDir` of a server. They can be equal, and need not exist.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    pub data_dir: PathBuf,
    pub log_dir: PathBuf,
}

impl Place {
    pub fn is_fenced(&self) -> io::Result<bool> {
        self.log_dir.join(FOLDER).join(FENCE).try_exists()
    }

    pub fn fence(&self) -> io::Result<()> {
        let folder = open(&self.log_dir)?;
        if self.is_fenced()? {
            folder.sync_all()
        } else {
            put(&folder, FENCE, |file| file.write_all(FENCE_TEXT.as_bytes()))
        }
    }

    pub fn remove_fence(&self) -> io::Result<()> {
        let folder = open(&self.log_dir)?;
        remove(&folder, FENCE)?;
        folder.sync_all()
    }

    /// Writes `snapshot` under a name that ZooKeeper ignores, and reads it back.
    pub fn stage(&self, snapshot: Snapshot, zxid: i64) -> io::Result<()> {
        let (folder, name) = (open(&self.data_dir)?, format!("{STAGED}{zxid:x}"));
        names(&folder)?
            .iter()
            .filter(|name| name.starts_with(STAGED))
            .try_for_each(|name| remove(&folder, name))?;
        put(&folder, &name, |file| snapshot.write(file))?;
        // This frees the first tree before the second one is built.
        let summary = |Snapshot { tree, .. }| (tree.digest(), tree.nodes().len(), tree.sessions().len());
        let written = summary(snapshot);
        let file = BufReader::with_capacity(1 << 20, links::open_file_in(&folder, name.as_ref())?);
        if Snapshot::read(file).map(summary) == Ok(written) {
            return Ok(());
        }
        Err(io::Error::other("the export differs after it was read back: check the disk"))
    }

    /// Moves all files except the fence to a subfolder, and makes the staged export the only snapshot. ZooKeeper derives
    /// its epochs from that.
    ///
    /// An empty log shows the next reader that none is missing. But ZooKeeper refuses a log beside its snapshots if it has a
    /// `dataLogDir`. So one is written only if `is_log_dir_known`, or if logs were there before.
    pub fn install(&self, zxid: i64, is_log_dir_known: bool) -> io::Result<()> {
        let (data, logs) = (open(&self.data_dir)?, open(&self.log_dir)?);
        let [staged, aside, snapshot] =
            [STAGED, SET_ASIDE, "snapshot."].map(|start| format!("{start}{zxid:x}"));
        if !names(&data)?.contains(&snapshot) {
            links::open_file_in(&data, staged.as_ref())?;
            [&data, &logs].into_iter().try_for_each(|folder| set_aside(folder, &aside))?;
            renameat(&data, &staged, &data, &snapshot)?;
        }
        data.sync_all()?;
        if is_log_dir_known || has_file(&self.log_dir.join(FOLDER).join(aside), "log.")? {
            put(&logs, &format!("log.{zxid:x}"), |file| file.write_all(&log::header()))?;
        }
        put(&links::open_directory(&self.log_dir)?, START_MARK, |_| Ok(()))
    }

    /// The number in the file `myid`. `None` if there is none, or if it cannot be read.
    pub fn myid(&self) -> Option<u64> {
        crate::read_myid(&self.data_dir).ok().flatten()
    }

    /// Writes the file `myid`, and sets an earlier one aside. The images of ZooKeeper write it only to an empty directory.
    pub fn put_myid(&self, id: u64) -> io::Result<()> {
        let folder = links::open_directory(&self.data_dir)?;
        match renameat(&folder, MYID, &folder, format!("{SET_ASIDE}{MYID}")) {
            Ok(()) | Err(Errno::NOENT) => put(&folder, MYID, |file| writeln!(file, "{id}")),
            Err(error) => Err(error.into()),
        }
    }

    /// Whether the server has run as part of an ensemble, and not in standalone mode.
    pub fn has_voted(&self) -> bool {
        self.data_dir.join(FOLDER).join("currentEpoch").exists()
    }

    /// Whether ZooKeeper has left a sign of a start since [`Place::install`]. A standalone server before 3.6 leaves none.
    pub fn was_started(&self) -> bool {
        matches!(self.log_dir.join(START_MARK).try_exists(), Ok(false)) || self.has_voted()
    }

    pub fn has_logs(&self) -> io::Result<bool> {
        has_file(&self.log_dir.join(FOLDER), "log.")
    }

    /// Whether there is a snapshot or a log, besides the fence.
    pub fn has_files(&self) -> io::Result<bool> {
        let data = self.data_dir.join(FOLDER);
        Ok(self.has_logs()? || has_file(&data, "snapshot.")? || has_file(&data, "log.")?)
    }
}

fn has_file(folder: &Path, beginning: &str) -> io::Result<bool> {
    Ok(find_file(folder, |name| name != FENCE && name.starts_with(beginning))?.is_some())
}

/// Finds a file by its name. A missing folder counts as empty.
pub fn find_file(folder: &Path, matches: impl Fn(&str) -> bool) -> io::Result<Option<PathBuf>> {
    let entries = match fs::read_dir(folder) {
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => {
            return Ok(None);
        }
        entries => entries?.collect::<io::Result<Vec<_>>>()?,
    };
    Ok(entries.iter().find(|entry| matches(&entry.file_name().to_string_lossy())).map(fs::DirEntry::path))
}

fn open(dir: &Path) -> io::Result<File> {
    owner::create_directory(&dir.join(FOLDER), Mode::RWXU | Mode::RWXG, None)
}

fn names(folder: &File) -> io::Result<Vec<String>> {
    Dir::read_from(folder)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
}

fn set_aside(folder: &File, subfolder: &str) -> io::Result<()> {
    let aside = owner::create_directory_in(folder, subfolder.as_ref(), Mode::RWXU, Owner::of(folder))?;
    share(&aside, folder, 0o777)?;
    let is_old =
        |name: &&String| name.starts_with("snapshot.") || name.starts_with("log.") || name.contains("Epoch");
    for name in names(folder)?.iter().filter(is_old).filter(|name| *name != FENCE) {
        renameat(folder, name, &aside, name)?;
    }
    aside.sync_all().and_then(|()| folder.sync_all())
}

/// Creates or replaces a file as a whole.
fn put(
    folder: &File,
    name: &str,
    fill: impl FnOnce(&mut BufWriter<File>) -> io::Result<()>,
) -> io::Result<()> {
    remove(folder, UNFINISHED)?;
    write(folder, UNFINISHED, |file| share(file.get_ref(), folder, 0o666).and_then(|()| fill(file)))?;
    renameat(folder, UNFINISHED, folder, name)?;
    folder.sync_all()
}

/// Gives `file` the group and the permissions of its folder, because ZooKeeper may run as another user. Some file
/// systems choose both themselves.
fn share(file: &File, folder: &File, mask: u32) -> io::Result<()> {
    let folder = folder.metadata()?;
    let mask = if fchown(file, None, Some(folder.gid())).is_ok() { mask } else { mask & !0o070 };
    let _ = file.set_permissions(Permissions::from_mode(folder.mode() & mask));
    Ok(())
}

fn remove(folder: &File, name: &str) -> io::Result<()> {
    match unlinkat(folder, name, AtFlags::empty()) {
        Err(Errno::NOENT) => Ok(()),
        removed => Ok(removed?),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{DataTree, Directory, Node, Stat, write_directory};

    fn snapshot(path: &str) -> Snapshot {
        let mut tree = DataTree::default();
        for path in ["", path] {
            let node = Node { data: None, acl: Some([zke_wire::Acl::open()].into()), stat: Stat::default() };
            tree.add_node(path.to_owned(), node).unwrap();
        }
        Snapshot { tree, digest: None }
    }

    #[test]
    fn an_interrupted_installation_is_finished_behind_the_fence_and_keeps_the_old_files() {
        let root = tempfile::tempdir().unwrap();
        let place = Place { data_dir: root.path().to_owned(), log_dir: root.path().to_owned() };
        let has = |folder: &str, path| {
            let restored =
                Directory::open(&root.path().join(folder), None).unwrap().restore(&mut |_| {}).unwrap();
            restored.loss.is_none() && restored.tree.has_node(path)
        };
        write_directory(root.path(), &snapshot("/old"), 5).unwrap();
        place.fence().unwrap();
        place.stage(snapshot("/earlier"), 8).unwrap();
        place.stage(snapshot("/new"), 9).unwrap();
        assert!(place.install(8, false).is_err() && has("", "/old"));

        set_aside(&open(root.path()).unwrap(), "set-aside-9").unwrap();
        for _ in 0..2 {
            place.install(9, false).unwrap();
            assert!(has("", "/new") && has("version-2/set-aside-9", "/old"));
            assert!(place.is_fenced().unwrap() && !place.was_started());
        }
    }
}
