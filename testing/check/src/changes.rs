//! The acknowledged changes of znodes, in the order of their zxids, and the nodes that other operations may have
//! changed. All checks that need no search are based on these changes.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use crate::event::{EventKind, NodeKind, Op, SessionState, is_within, parent};
use crate::history::{History, Item, Operation};

/// The acknowledged changes, and what is uncertain.
#[derive(Default)]
pub(crate) struct Changes {
    /// All changes, in the order of their zxids.
    pub all: Vec<Change>,
    by_path: HashMap<String, Vec<usize>>,
    by_parent: HashMap<String, Vec<usize>>,
    /// Nodes that may have been changed by an operation whose outcome or position is unknown.
    open: HashSet<String>,
    /// Prefixes of names that a sequential create of unknown outcome may have created.
    open_prefixes: HashSet<String>,
    /// The tops of subtrees that may have been deleted.
    open_trees: HashSet<String>,
    /// The parents of the nodes in `open` and `open_prefixes`.
    open_parents: HashSet<String>,
    /// Acknowledged writes in the order of their replies. Each entry has the time of the reply, the largest zxid until
    /// then, and the operation with that zxid.
    acknowledged: Vec<(u64, i64, usize)>,
    /// Successful writes by their zxid.
    pub writes: BTreeMap<i64, usize>,
    pub ends: HashMap<i64, End>,
    /// The smallest zxid that a write of the history can have. Changes before it need no
    /// explanation.
    pub base: i64,
}

#[derive(Debug, Clone)]
pub(crate) struct Change {
    pub zxid: i64,
    pub path: String,
    pub what: ChangeKind,
    /// The operation that made the change. For the end of a session, the request that closed it.
    pub by: usize,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ChangeKind {
    /// A node was created. `mortal` is set for nodes that the server may delete by itself: ephemeral nodes, containers
    /// and TTL nodes.
    Created {
        data: std::sync::Arc<str>,
        owner: i64,
        mortal: bool,
    },
    Set {
        data: std::sync::Arc<str>,
    },
    Deleted,
}

/// The known facts about the end of a session.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct End {
    /// The zxid at which the client closed the session, and the operation that closed it.
    pub closed: Option<(i64, usize)>,
    /// The time by which the client had closed the session or had been informed of its end.
    pub told_us: Option<u64>,
    /// The server reported the session as expired.
    pub expired: bool,
}

impl Changes {
    pub fn of(history: &History) -> Changes {
        let mut changes = Changes { base: i64::MAX, ..Changes::default() };
        for (index, operation) in history.operations.iter().enumerate() {
            if let Some(zxid) = operation.zxid {
                // The zxid of a read is that of the last write before it.
                let first = if operation.op.is_write() { zxid } else { zxid + 1 };
                changes.base = changes.base.min(first);
            }
            if !operation.op.is_write() {
                continue;
            }
            match (operation.answer(), operation.place()) {
                (Some(_), Some(zxid)) => {
                    changes.writes.entry(zxid).or_insert(index);
                    if operation.op.is_conditional() {
                        changes.leave_open(operation);
                    } else {
                        changes.add(operation, index, zxid);
                    }
                }
                (Some(_), None) => changes.leave_open(operation),
                (None, _) if operation.is_unknown() => changes.leave_open(operation),
                (None, _) => {}
            }
        }
        changes.sessions(history);
        changes.all.sort_by_key(|change| change.zxid);
        changes.end_sessions();
        for (index, change) in changes.all.iter().enumerate() {
            changes.by_path.entry(change.path.clone()).or_default().push(index);
            if let Some(parent) = change.parent() {
                changes.by_parent.entry(parent.to_owned()).or_default().push(index);
            }
        }
        changes.acknowledge(history);
        changes
    }

    /// The changes of the node itself, in order.
    pub fn of_path(&self, path: &str) -> impl DoubleEndedIterator<Item = &Change> {
        self.by_path.get(path).into_iter().flatten().map(|&index| &self.all[index])
    }

    /// The changes of the node's list of children, in order.
    pub fn of_children(&self, path: &str) -> impl DoubleEndedIterator<Item = &Change> {
        self.by_parent.get(path).into_iter().flatten().map(|&index| &self.all[index])
    }

    /// The changes at one zxid.
    pub fn at(&self, zxid: i64) -> &[Change] {
        let first = self.after(zxid - 1);
        &self.all[first..self.after(zxid)]
    }

    /// The index of the first change with a zxid above `zxid`.
    pub fn after(&self, zxid: i64) -> usize {
        self.all.partition_point(|change| change.zxid <= zxid)
    }

    pub fn paths(&self) -> impl Iterator<Item = &String> {
        self.by_path.keys()
    }

    /// Whether an operation of unknown outcome may have changed this node.
    pub fn is_open(&self, path: &str) -> bool {
        self.open.contains(path)
            || self.is_in_open_tree(path)
            || path
                .char_indices()
                .nth_back(9)
                .is_some_and(|(cut, _)| self.open_prefixes.contains(&path[..cut]))
    }

    /// Whether the server may have automatically deleted the node that existed at `zxid`.
    pub fn may_be_auto_deleted(&self, path: &str, zxid: i64) -> bool {
        let mut changes = self.of_path(path).rev().filter(|change| change.zxid <= zxid);
        let made = changes.find_map(|change| match change.what {
            ChangeKind::Created { mortal, .. } => Some(mortal),
            ChangeKind::Deleted => Some(false),
            ChangeKind::Set { .. } => None,
        });
        made.unwrap_or(false)
    }

    /// Whether an operation of unknown outcome may have created or deleted children of this node.
    pub fn has_open_children(&self, path: &str) -> bool {
        self.open_parents.contains(path) || self.is_in_open_tree(path)
    }

    fn is_in_open_tree(&self, path: &str) -> bool {
        self.open_trees.iter().any(|top| is_within(path, top))
    }

    /// The write with the largest zxid among those that were acknowledged before `at_us`.
    pub fn acknowledged_before(&self, at_us: u64) -> Option<(i64, usize)> {
        let before = self.acknowledged.partition_point(|(returned_us, ..)| *returned_us < at_us);
        before.checked_sub(1).map(|last| (self.acknowledged[last].1, self.acknowledged[last].2))
    }

    fn add(&mut self, operation: &Operation, index: usize, zxid: i64) {
        for (op, answer) in operation.answered() {
            let (path, what) = match op {
                Op::Create { path, data, kind, .. } => {
                    let path = answer.path.as_ref().unwrap_or(path);
                    let mortal = *kind != NodeKind::Persistent;
                    if mortal {
                        self.open_parents.extend(parent(path).map(str::to_owned));
                    }
                    let owner = if *kind == NodeKind::Ephemeral { operation.session } else { 0 };
                    (path, ChangeKind::Created { data: data.clone(), owner, mortal })
                }
                Op::SetData { path, data, .. } => (path, ChangeKind::Set { data: data.clone() }),
                Op::Delete { path, .. } => (path, ChangeKind::Deleted),
                Op::Close {} => {
                    self.ends.entry(operation.session).or_default().closed = Some((zxid, index));
                    continue;
                }
                _ => continue,
            };
            self.all.push(Change { zxid, path: path.clone(), what, by: index });
        }
    }

    fn leave_open(&mut self, operation: &Operation) {
        for op in operation.op.parts() {
            match op {
                Op::Create { path, sequential: true, .. } => {
                    self.open_prefixes.insert(path.clone());
                    self.open_parents.extend(path.rsplit_once('/').map(|(parent, _)| match parent {
                        "" => "/".to_owned(),
                        parent => parent.to_owned(),
                    }));
                }
                Op::RemoveRecursive { path, .. } => {
                    self.open_trees.insert(path.clone());
                    self.open_parents.extend(parent(path).map(str::to_owned));
                }
                Op::Create { path, .. } | Op::CreateIfNotExists { path, .. } | Op::Delete { path, .. } => {
                    self.open.insert(path.clone());
                    self.open_parents.extend(parent(path).map(str::to_owned));
                }
                Op::SetData { path, .. } => {
                    self.open.insert(path.clone());
                }
                _ => {}
            }
        }
    }

    fn sessions(&mut self, history: &History) {
        for process in &history.processes {
            for item in &process.stream {
                match item {
                    Item::Session(session) if session.state == SessionState::Expired => {
                        let end = self.ends.entry(session.session).or_default();
                        end.told_us = Some(end.told_us.unwrap_or(u64::MAX).min(session.at_us));
                        end.expired = true;
                    }
                    Item::Returned(index) => {
                        let operation = &history.operations[*index];
                        if operation.op == (Op::Close {}) && operation.answer().is_some() {
                            let end = self.ends.entry(operation.session).or_default();
                            end.told_us = operation.returned_us;
                        }
                    }
                    _ => {}
                }
            }
        }
    }

    /// Adds the deletions at the end of a session. A deletion is certain only if no uncertain operation may have
    /// changed the node.
    fn end_sessions(&mut self) {
        let mut closes: Vec<(i64, usize, i64)> = self
            .ends
            .iter()
            .filter_map(|(session, end)| end.closed.map(|(zxid, by)| (zxid, by, *session)))
            .collect();
        closes.sort_unstable();
        let mut owned: HashMap<i64, BTreeSet<String>> = HashMap::new();
        let mut owners: HashMap<String, i64> = HashMap::new();
        let mut all = Vec::with_capacity(self.all.len());
        let mut close = |until: i64,
                         owned: &mut HashMap<i64, BTreeSet<String>>,
                         owners: &mut HashMap<String, i64>,
                         all: &mut Vec<Change>| {
            while closes.first().is_some_and(|(zxid, ..)| *zxid <= until) {
                let (zxid, by, session) = closes.remove(0);
                for path in owned.remove(&session).unwrap_or_default() {
                    owners.remove(&path);
                    all.push(Change { zxid, path, what: ChangeKind::Deleted, by });
                }
            }
        };
        for change in std::mem::take(&mut self.all) {
            close(change.zxid, &mut owned, &mut owners, &mut all);
            match &change.what {
                ChangeKind::Created { owner, .. } if *owner != 0 && !self.is_open(&change.path) => {
                    owned.entry(*owner).or_default().insert(change.path.clone());
                    owners.insert(change.path.clone(), *owner);
                }
                ChangeKind::Deleted => {
                    if let Some(owner) = owners.remove(&change.path) {
                        owned.get_mut(&owner).map(|paths| paths.remove(&change.path));
                    }
                }
                _ => {}
            }
            all.push(change);
        }
        close(i64::MAX, &mut owned, &mut owners, &mut all);
        self.all = all;
    }

    fn acknowledge(&mut self, history: &History) {
        let writes = self
            .writes
            .iter()
            .filter_map(|(zxid, &index)| Some((history.operations[index].returned_us?, *zxid, index)));
        self.acknowledged = writes.collect();
        self.acknowledged.sort_unstable();
        let mut largest = (i64::MIN, 0);
        for (_, zxid, index) in &mut self.acknowledged {
            largest = largest.max((*zxid, *index));
            (*zxid, *index) = largest;
        }
    }
}

impl Change {
    /// The kind of event that a watcher of the node gets.
    pub fn kind(&self) -> EventKind {
        match self.what {
            ChangeKind::Created { .. } => EventKind::NodeCreated,
            ChangeKind::Set { .. } => EventKind::NodeDataChanged,
            ChangeKind::Deleted => EventKind::NodeDeleted,
        }
    }

    /// The node whose list of children changes.
    pub fn parent(&self) -> Option<&str> {
        match self.what {
            ChangeKind::Created { .. } | ChangeKind::Deleted => parent(&self.path),
            ChangeKind::Set { .. } => None,
        }
    }
}

impl Operation {
    /// The zxid of a successful write, from the reply's header or from a Stat that contains it.
    pub fn place(&self) -> Option<i64> {
        self.answer()?;
        self.zxid.or_else(|| {
            self.answered().into_iter().find_map(|(op, answer)| match op {
                Op::Create { .. } | Op::SetData { .. } => answer.stat.map(|stat| stat.mzxid),
                _ => None,
            })
        })
    }

    /// Whether a write with this error code was checked against the state at its own zxid.
    pub fn is_refused_at_its_zxid(&self) -> bool {
        const CODES: [&str; 5] =
            ["NoNode", "NodeExists", "BadVersion", "NotEmpty", "NoChildrenForEphemerals"];
        match &self.outcome {
            crate::event::Outcome::Error(refusal) => CODES.contains(&refusal.code.as_str()),
            _ => false,
        }
    }
}
