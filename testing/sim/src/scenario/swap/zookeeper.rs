//! A model of ZooKeeper's disks and of its election. A tree is a set of paths.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use parking_lot::Mutex;
use zke_consensus::{Condition, Examined, OldFiles, OldPosition};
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
    pub data: Option<Data>,
    pub is_damaged: bool,
    pub is_fenced: bool,
    pub was_started: bool,
    staged: Option<Data>,
}

pub type SharedFolder = Arc<Mutex<Folder>>;

impl Folder {
    pub fn with(data: Data) -> Folder {
        Folder { data: Some(data), ..Folder::default() }
    }

    pub fn intact_position(&self) -> Option<OldPosition> {
        self.data.as_ref().filter(|_| !self.is_damaged).map(|data| data.position)
    }

    pub fn examine(&self) -> (Examined, Option<State>) {
        let Some(Data { position, paths }) = &self.data else { return (Examined::default(), None) };
        let condition = if self.is_damaged { Condition::Damaged } else { Condition::Intact };
        let examined =
            Examined { condition, position: *position, accepted_epoch: position.epoch as u64, voters: 0 };
        let (mut builder, acl, zxid) =
            (StateBuilder::default(), Arc::from([Acl::open()]), Zxid(position.zxid));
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
        (examined, (!self.is_damaged).then(|| builder.finish(zxid)))
    }
}

/// Elects the newest of the running servers, which copies its data to the others. Returns `None` without a quorum.
/// An empty server has no vote, because ZooKeeper itself could lose writes through it.
pub fn elect(running: &[&SharedFolder], servers: usize) -> Option<Data> {
    let copies: Vec<Data> = running.iter().filter_map(|folder| folder.lock().data.clone()).collect();
    let has_quorum = 2 * copies.len() > servers;
    let mut newest = copies.into_iter().max_by_key(|data| data.position).filter(|_| has_quorum)?;
    newest.position.epoch += 1;
    running.iter().for_each(|folder| folder.lock().data = Some(newest.clone()));
    Some(newest)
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
        Ok(self.folder.lock().data.as_ref().map(|data| data.position))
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

    fn stage(&self, state: &State, zxid: Zxid) -> io::Result<()> {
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
            self.change(|folder| (folder.data, folder.is_damaged) = (None, false))?;
            self.change(|folder| {
                folder.data = folder.staged.take().filter(|staged| staged.position.zxid == zxid.0);
                assert!(folder.data.is_some(), "MODEL: the export {zxid} is installed, but is not staged");
            })?;
        }
        self.change(|folder| folder.was_started = false)
    }

    fn remove_fence(&self) -> io::Result<()> {
        self.change(|folder| folder.is_fenced = false)
    }

    fn has_run_on(&self, _: Zxid) -> bool {
        self.folder.lock().was_started
    }
}
