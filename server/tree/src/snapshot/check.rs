//! Checks the bytes of a snapshot while they are written, to find a bit that has changed in memory.
//!
//! The digest of a state is updated only by writes, so it stays the same after such a change. This check computes it
//! again from the bytes, with the code that restores a snapshot. It builds no second tree, and therefore omits one check
//! of a restore: that the children of a node have different names. A changed name changes the digest.

use foldhash::fast::RandomState;
use hashbrown::HashMap;

use crate::acl::access_list::AccessList;
use crate::snapshot::restore::{CorruptSnapshot, FrameReader, NodeSink};
use crate::tree::node_digest;
use crate::tree::record::{NodeLink, Record};

/// Checks that a stream of bytes can be restored. It holds the sessions, one incomplete frame, and one hash for each
/// access control list and each node with children.
pub struct SnapshotCheck {
    frames: FrameReader,
    sums: Sums,
}

impl SnapshotCheck {
    /// Starts a check. It needs the nodes with children first, because the digest of a node depends on its path, and a
    /// snapshot can have a node before its parent.
    pub fn new(parents: impl IntoIterator<Item = NodeLink>) -> Self {
        let (paths, lists) = (path_hashes(parents), Hashes::default());
        let sums = Sums { paths, lists, last: None, num_nodes: 0, confirmed_paths: 0, digest: 0 };
        Self { frames: FrameReader::new(), sums }
    }

    /// # Errors
    /// [`CorruptSnapshot`]. Do not feed more bytes after an error.
    pub fn feed(&mut self, chunk: &[u8]) -> Result<(), CorruptSnapshot> {
        self.frames.feed(chunk, &mut self.sums)
    }

    /// # Errors
    /// [`CorruptSnapshot`] if bytes are missing, or their digest differs from that of the state.
    pub fn finish(&self) -> Result<(), CorruptSnapshot> {
        let Self { frames, sums } = self;
        frames.verify(sums.num_nodes, sums.digest)?;
        if sums.confirmed_paths == sums.paths.len() { Ok(()) } else { Err(frames.wrong("parent of a node")) }
    }
}

/// Hashes by the number of a node or list. These maps are never iterated, so their order cannot affect results.
type Hashes = HashMap<u32, u64, RandomState>;

/// Sums over the nodes that were read.
struct Sums {
    paths: Hashes,
    lists: Hashes,
    /// The number of the last node.
    last: Option<u32>,
    num_nodes: usize,
    /// The number of `paths` that a node of the snapshot has. The paths come from the state, but only the bytes count.
    confirmed_paths: usize,
    digest: u64,
}

impl NodeSink for Sums {
    fn push_list(&mut self, index: u32, list: AccessList) -> Result<(), &'static str> {
        if self.lists.insert(index, list.digest()).is_none() { Ok(()) } else { Err("acl (duplicate number)") }
    }

    fn push(&mut self, record: Record<'_>) -> Result<(), &'static str> {
        record.checked_name(self.last)?;
        let acl = *self.lists.get(&record.acl).ok_or("acl of a node")?;
        let path = path_hash(&self.paths, record.parent, record.name).ok_or("parent of a node")?;
        let content = node_digest::of_content(path, record.data);
        let stat = node_digest::of_stat(path, &record.stamps, &record.extra(), acl);
        self.digest = self.digest.wrapping_add(content).wrapping_add(stat);
        self.num_nodes += 1;
        self.confirmed_paths += usize::from(self.paths.get(&record.index) == Some(&path));
        self.last = Some(record.index);
        Ok(())
    }
}

/// The hash of a node's path. `None` if that of its parent is unknown.
fn path_hash(paths: &Hashes, parent: Option<u32>, name: &[u8]) -> Option<u64> {
    let Some(parent) = parent else { return Some(node_digest::OF_ROOT_PATH) };
    Some(node_digest::of_path(*paths.get(&parent)?, name))
}

/// The hashes of the paths of those nodes that can be reached from the root.
fn path_hashes(links: impl IntoIterator<Item = NodeLink>) -> Hashes {
    let mut paths = Hashes::default();
    // The nodes that came before their parent, by that parent.
    let mut early: HashMap<Option<u32>, Vec<NodeLink>, RandomState> = HashMap::default();
    let mut pending = Vec::new();
    for link in links {
        pending.push(link);
        while let Some(link) = pending.pop() {
            let Some(hash) = path_hash(&paths, link.parent, &link.name) else {
                early.entry(link.parent).or_default().push(link);
                continue;
            };
            paths.insert(link.index, hash);
            pending.extend(early.remove(&Some(link.index)).unwrap_or_default());
        }
    }
    paths
}
