//! A model of ZooKeeper's files on one volume, and of what zkd reads there. A tree is a set of paths.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use parking_lot::Mutex;
use zke_consensus::swap_verdict::{Content, Reading};
use zke_consensus::{LastWrite, OldFiles, OldPosition};
use zke_storage::{Disk as _, SimDisk};
use zke_tree::{State, StateBuilder, StoredNode};
use zke_wire::{Acl, Zxid};

#[derive(Clone, Debug, Default)]
pub struct Data {
    pub position: OldPosition,
    pub paths: BTreeSet<String>,
}

/// ZooKeeper's part of one volume.
#[derive(Clone, Debug, Default)]
pub struct Folder {
    /// What ZooKeeper would load.
    pub data: Option<Data>,
    pub snapshot: Data,
    /// The last zxid in a log. It is below that of the snapshot if the leader has sent one. `None` without a log.
    pub log_end: Option<i64>,
    /// Whether the settings of zkd name a `dataLogDir` that ZooKeeper has left before the snapshot.
    pub has_stale_log_dir: bool,
    pub has_wrong_digest: bool,
    pub is_damaged: bool,
    pub is_fenced: bool,
    pub was_started: bool,
    staged: Option<Data>,
}

pub type SharedFolder = Arc<Mutex<Folder>>;

impl Folder {
    pub fn new(has_log: bool) -> Folder {
        Folder { data: Some(Data::default()), log_end: has_log.then_some(0), ..Folder::default() }
    }

    pub fn receive_log(&mut self, data: &Data) {
        (self.data, self.log_end) = (Some(data.clone()), Some(data.position.zxid));
    }

    pub fn receive_snapshot(&mut self, data: &Data) {
        (self.data, self.snapshot) = (Some(data.clone()), data.clone());
    }

    /// Does what a job does that deletes the files `log.*`.
    pub fn delete_logs(&mut self) {
        (self.data, self.log_end, self.is_fenced) =
            (self.data.as_ref().map(|_| self.snapshot.clone()), None, false);
    }

    /// The data that zkd finds with its settings.
    pub fn visible(&self) -> Option<Data> {
        let data = self.data.clone()?;
        let position = OldPosition { epoch: data.position.epoch, ..self.snapshot.position };
        Some(if self.has_stale_log_dir { Data { position, ..self.snapshot.clone() } } else { data })
    }

    /// Reports what the reader of the real files reports.
    pub fn read(&self) -> (Reading, Option<State>) {
        let Some(Data { position, paths }) = self.visible() else { return (Reading::Nothing, None) };
        if self.is_damaged {
            let why = "they are damaged: check dataDir".to_owned();
            return (Reading::Unusable { why, position: Some(position) }, None);
        }
        let Some(log_end) = self.log_end else {
            return (Reading::NoLog { position, is_unused: false }, None);
        };
        let is_short = self.has_stale_log_dir || log_end < position.zxid;
        let content = Content {
            position,
            accepted_epoch: position.epoch as u64,
            short_log: is_short.then(|| "the log ends before the snapshot: check dataLogDir".to_owned()),
            wrong_digest: self.has_wrong_digest.then(|| "the digest is wrong".to_owned()),
            ..Content::default()
        };
        (Reading::Read(content), Some(state(&paths, Zxid(position.zxid))))
    }
}

fn state(paths: &BTreeSet<String>, zxid: Zxid) -> State {
    let (mut builder, acl) = (StateBuilder::default(), Arc::from([Acl::open()]));
    for path in paths {
        let node = StoredNode {
            path,
            acl: &acl,
            data: None,
            owner: 0,
            czxid: zxid,
            mzxid: zxid,
            pzxid: zxid,
            version: 0,
            cversion: 0,
            aversion: 0,
            ctime_ms: 0,
            mtime_ms: 0,
        };
        builder.add_node(&node).expect("each path is a child of the root");
    }
    builder.finish(zxid)
}

impl Data {
    pub fn expect_all(&self, acknowledged: &BTreeSet<String>) {
        let lost = acknowledged.difference(&self.paths).next();
        assert!(lost.is_none(), "DUR: ZooKeeper has a tree without {lost:?}");
    }

    pub fn create(&mut self, path: String) {
        self.position.zxid = self.position.zxid.max(self.position.epoch << 32) + 1;
        self.paths.insert(path);
    }
}

/// The folder as one process of zkd sees it. It shares the power of that process's disk.
pub struct Files {
    pub folder: SharedFolder,
    pub disk: SimDisk,
}

impl Files {
    /// The power can fail before the change, and after it.
    fn change(&self, change: impl FnOnce(&mut Folder)) -> io::Result<()> {
        self.disk.sync_dir()?;
        change(&mut self.folder.lock());
        self.disk.sync_dir()
    }
}

impl OldFiles for Files {
    fn position(&self) -> io::Result<Option<OldPosition>> {
        Ok(self.folder.lock().visible().map(|data| data.position))
    }

    fn last_write(&self) -> io::Result<Option<LastWrite>> {
        Ok(self.position()?.map(|OldPosition { zxid, .. }| LastWrite { zxid, time_ms: 0 }))
    }

    fn id_offset(&self) -> Option<u64> {
        Some(0)
    }

    fn changed_since_last_start(&self) -> bool {
        false
    }

    fn is_fenced(&self) -> io::Result<bool> {
        Ok(self.folder.lock().is_fenced)
    }

    fn fence(&self) -> io::Result<()> {
        self.change(|folder| folder.is_fenced = true)
    }

    fn expect_room(&self, _: u64, _: u64) -> io::Result<()> {
        Ok(())
    }

    fn stage(&self, state: &State, zxid: Zxid, _: Option<u64>) -> io::Result<()> {
        let mut paths = BTreeSet::new();
        state.each_stored_node(&mut |node| {
            paths.extend(node.path.starts_with("/w").then(|| node.path.to_owned()))
        });
        let position = OldPosition { epoch: zxid.epoch().into(), zxid: zxid.0 };
        self.change(|folder| folder.staged = None)?;
        self.change(|folder| folder.staged = Some(Data { position, paths }))
    }

    fn install(&self, zxid: Zxid) -> io::Result<()> {
        if self.position()?.is_none_or(|position| position.zxid != zxid.0) {
            self.change(|folder| {
                *folder =
                    Folder { is_fenced: folder.is_fenced, staged: folder.staged.take(), ..Folder::default() };
            })?;
            self.change(|folder| {
                let staged = folder.staged.take().filter(|staged| staged.position.zxid == zxid.0);
                let Some(staged) = staged else {
                    panic!("MODEL: the export {zxid} is installed, but is not staged")
                };
                folder.receive_snapshot(&staged);
            })?;
        }
        self.change(|folder| (folder.log_end, folder.was_started) = (Some(zxid.0), false))
    }

    fn remove_fence(&self) -> io::Result<()> {
        self.change(|folder| folder.is_fenced = false)
    }

    fn has_run_on(&self, _: Zxid) -> bool {
        self.folder.lock().was_started
    }
}
