//! Reads the nodes of one subtree from a snapshot, without building the tree.
//!
//! A snapshot can have a node before its parent, so it is read in passes. The first pass finds the names of the nodes
//! with children. The nodes are then visited in rounds, each in the order of the snapshot: a node is in the round of its
//! parent, or in the next one if the snapshot has it before its parent. A pass visits one round while it reads, and keeps
//! as many later rounds in memory as fit. So only a large subtree can need more than two passes.
//!
//! The order of the visits depends only on the snapshot and the path. It must never change, because the progress of a
//! restore is a position in this order. The digest is not checked: the caller checks the checksums of the file.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::{iter, mem};

use bytes::Bytes;
use zke_wire::Stat;

use crate::acl::access_list::AccessList;
use crate::entries::owner::Owner;
use crate::entries::subtree_batch::RestoreNode;
use crate::snapshot::restore::{CorruptSnapshot, FrameReader, NodeSink};
use crate::tree::node::Extra;
use crate::tree::record::Record;
use crate::tree::stat_of;

/// The memory for the nodes of later rounds. Two passes in a row visit at least this much, and a Job with little memory
/// can still afford it.
const HELD_BYTES_MAX: usize = 32 << 20;

/// A node of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SnapshotNode {
    pub path: String,
    pub data: Option<Bytes>,
    pub acl: Arc<AccessList>,
    pub stat: Stat,
    pub owner: Owner,
    /// The number in the name of the next sequential child.
    pub next_sequence: i64,
}

impl SnapshotNode {
    /// Counts the struct twice, because a vector can be half empty.
    fn memory_bytes(&self) -> usize {
        2 * size_of::<Self>() + self.path.len() + self.data.as_ref().map_or(0, Bytes::len)
    }
}

impl From<SnapshotNode> for RestoreNode {
    fn from(SnapshotNode { path, data, acl, stat, owner, next_sequence }: SnapshotNode) -> Self {
        Self {
            path,
            data,
            acl: acl.to_vec(),
            owner,
            version: stat.version,
            aversion: stat.aversion,
            next_sequence,
        }
    }
}

/// The result of a pass.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pass {
    /// The same snapshot must be fed again from its start.
    Again,
    Done,
    /// The snapshot has no node with the path. No node was visited.
    NoSuchPath,
}

/// Visits the node at a path, its ancestors and its descendants: each once, and parents first.
///
/// It holds one frame, the sessions, the access control lists, and about 60 bytes plus the name for each node that has
/// had children. It also holds up to 32 MiB of nodes that the snapshot has before their parents.
pub struct NodeReader {
    frames: FrameReader,
    outline: Outline,
    pass: PassState,
}

#[derive(Default)]
struct PassState {
    /// The first round that this pass visits. `None` while the outline is incomplete.
    round: Option<u32>,
    /// The number of the last node.
    last: Option<u32>,
    lists: BTreeMap<u32, Arc<AccessList>>,
    /// The children that were counted in this pass, by the number of their parent.
    children: BTreeMap<u32, u32>,
    /// The nodes of later rounds, by their round. They are visited after the last node of the snapshot.
    held: BTreeMap<u32, Vec<SnapshotNode>>,
    held_bytes: usize,
    /// The first round that is left to the next pass.
    postponed: Option<u32>,
}

impl PassState {
    fn hold(&mut self, round: u32, node: SnapshotNode) {
        self.held_bytes += node.memory_bytes();
        self.held.entry(round).or_default().push(node);
        while self.held_bytes > HELD_BYTES_MAX
            && let Some((latest, nodes)) = self.held.pop_last()
        {
            self.held_bytes -= nodes.iter().map(SnapshotNode::memory_bytes).sum::<usize>();
            self.postponed = Some(latest);
        }
    }
}

impl NodeReader {
    pub fn new(path: &str) -> Self {
        let wanted = path.split('/').filter(|name| !name.is_empty()).map(str::to_owned).collect();
        let outline = Outline { wanted, ..Outline::default() };
        Self { frames: FrameReader::new(), outline, pass: PassState::default() }
    }

    /// Like [`Self::new`], but a node may be visited before its parent. The second pass visits all nodes, and holds none.
    pub fn in_any_order(path: &str) -> Self {
        let mut reader = Self::new(path);
        reader.outline.is_any_order = true;
        reader
    }

    /// Reads the next bytes of the snapshot. The first pass visits nothing.
    ///
    /// # Errors
    /// [`CorruptSnapshot`]. Do not use the reader after an error.
    pub fn feed(&mut self, chunk: &[u8], visit: &mut dyn FnMut(SnapshotNode)) -> Result<(), CorruptSnapshot> {
        self.frames.feed(chunk, &mut Sink { outline: &mut self.outline, pass: &mut self.pass, visit })
    }

    /// Ends a pass after the last byte of the snapshot.
    ///
    /// # Errors
    /// [`CorruptSnapshot`] if bytes or parents are missing.
    pub fn end_pass(&mut self) -> Result<Pass, CorruptSnapshot> {
        let frames = mem::replace(&mut self.frames, FrameReader::new());
        frames.end()?;
        let ended = mem::take(&mut self.pass);
        if ended.round.is_some() {
            self.pass.round = ended.postponed;
            return Ok(if ended.postponed.is_some() { Pass::Again } else { Pass::Done });
        }
        let outline = &mut self.outline;
        outline.last = ended.last;
        let was_first = mem::replace(&mut outline.children, ended.children).is_empty();
        if outline.children.keys().all(|parent| outline.branch(*parent).is_some()) {
            self.pass.round = Some(0);
            return Ok(if outline.select() { Pass::Again } else { Pass::NoSuchPath });
        }
        // An imported node can have children although its counter is 0. The next pass has the numbers of all parents.
        outline.branches.clear();
        outline.names.clear();
        if was_first { Ok(Pass::Again) } else { Err(frames.wrong("parent of a node")) }
    }
}

/// The nodes that may have children, or may be the wanted node.
#[derive(Default)]
struct Outline {
    /// The names in the wanted path.
    wanted: Vec<String>,
    /// Whether all nodes are in the first round.
    is_any_order: bool,
    /// The number of the last node of the snapshot.
    last: Option<u32>,
    /// In ascending order of their numbers, so the root is the first.
    branches: Vec<Branch>,
    names: String,
    /// The number of children, by the number of their parent.
    children: BTreeMap<u32, u32>,
}

struct Branch {
    index: u32,
    parent: Option<u32>,
    name: Range<usize>,
    /// `None` for a node that is not visited.
    visit: Option<Visit>,
}

/// The depth of a visited node, and the round that visits it. Both are 0 for the root.
#[derive(Clone, Copy, Default)]
struct Visit {
    depth: u32,
    round: u32,
}

impl Outline {
    fn add(&mut self, record: &Record<'_>, name: &str) {
        // The nodes of a new server have zxid 0, and did not count their first children.
        let may_be_parent =
            record.cversion != 0 || record.stamps.czxid == 0 || self.children.contains_key(&record.index);
        if may_be_parent || self.wanted.last().is_some_and(|last| last == name) {
            let start = self.names.len();
            self.names.push_str(name);
            let name = start..self.names.len();
            self.branches.push(Branch { index: record.index, parent: record.parent, name, visit: None });
        }
    }

    fn branch(&self, index: u32) -> Option<&Branch> {
        self.branches.get(self.branches.binary_search_by_key(&index, |branch| branch.index).ok()?)
    }

    /// Marks the branches that are visited. Returns whether the wanted node exists.
    fn select(&mut self) -> bool {
        let mut by_parent: Vec<usize> = (0..self.branches.len()).collect();
        by_parent.sort_unstable_by_key(|at| self.branches[*at].parent);
        let (mut parents, mut is_found) = (vec![None], false);
        while let Some(parent) = parents.pop() {
            let start = by_parent.partition_point(|at| self.branches[*at].parent < parent);
            let end = by_parent.partition_point(|at| self.branches[*at].parent <= parent);
            for &at in &by_parent[start..end] {
                let Branch { index, ref name, .. } = self.branches[at];
                let Some(visit) = self.visit(index, parent, &self.names[name.clone()]) else { continue };
                self.branches[at].visit = Some(visit);
                is_found |= visit.depth as usize == self.wanted.len();
                parents.push(Some(index));
            }
        }
        is_found
    }

    fn visit(&self, index: u32, parent: Option<u32>, name: &str) -> Option<Visit> {
        let Some(parent) = parent else { return Some(Visit::default()) };
        let Visit { depth, round } = self.branch(parent)?.visit?;
        let is_wanted = self.wanted.get(depth as usize).is_none_or(|wanted| wanted == name);
        let is_early = index < parent && !self.is_any_order;
        is_wanted.then_some(Visit { depth: depth + 1, round: round + u32::from(is_early) })
    }

    /// The path of a visited node. Its ancestors were reached from the root, so they form no cycle.
    fn path(&self, parent: Option<u32>, name: &str) -> String {
        let Some(parent) = parent else { return "/".to_owned() };
        let ancestors = iter::successors(self.branch(parent), |branch| self.branch(branch.parent?));
        let mut names: Vec<&str> = ancestors.map(|branch| &self.names[branch.name.clone()]).collect();
        names.reverse();
        names.push(name);
        names.join("/")
    }
}

struct Sink<'a> {
    outline: &'a mut Outline,
    pass: &'a mut PassState,
    visit: &'a mut dyn FnMut(SnapshotNode),
}

impl NodeSink for Sink<'_> {
    fn push_list(&mut self, index: u32, list: AccessList) -> Result<(), &'static str> {
        self.pass.lists.insert(index, Arc::new(list)).map_or(Ok(()), |_| Err("acl (duplicate number)"))
    }

    fn push(&mut self, record: Record<'_>) -> Result<(), &'static str> {
        let name = record.checked_name(self.pass.last.replace(record.index))?;
        let acl = self.pass.lists.get(&record.acl).ok_or("acl of a node")?;
        let owner = Owner::checked(record.owner).ok_or("owner of a node")?;
        let Some(round) = self.pass.round else {
            self.outline.add(&record, name);
            if let Some(parent) = record.parent {
                *self.pass.children.entry(parent).or_default() += 1;
            }
            return Ok(());
        };
        let rounds = round..self.pass.postponed.unwrap_or(u32::MAX);
        let visit = self.outline.visit(record.index, record.parent, name);
        if let Some(visit) = visit.filter(|visit| rounds.contains(&visit.round)) {
            let num_children = self.outline.children.get(&record.index).copied().unwrap_or(0);
            let extra = Extra { num_children, ..record.extra() };
            let node = SnapshotNode {
                path: self.outline.path(record.parent, name),
                // A slice would keep its whole frame in memory.
                data: record.data.map(Bytes::copy_from_slice),
                acl: Arc::clone(acl),
                stat: stat_of(&record.stamps, &extra, record.data.map_or(0, <[u8]>::len)),
                owner,
                next_sequence: record.cversion,
            };
            if visit.round == round { (self.visit)(node) } else { self.pass.hold(visit.round, node) }
        }
        if self.pass.last == self.outline.last {
            mem::take(&mut self.pass.held).into_values().flatten().for_each(&mut *self.visit);
        }
        Ok(())
    }
}
