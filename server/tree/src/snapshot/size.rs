//! Computes the size of a restored state from the bytes of a snapshot, without building its tree.

use std::collections::BTreeMap;
use std::sync::Arc;

use foldhash::fast::RandomState;
use hashbrown::HashSet;

use crate::acl::access_list::{AccessList, Group};
use crate::acl::list_record::{entries_bytes, group_bytes};
use crate::acl::table::{group_memory_bytes, list_memory_bytes};
use crate::collections::allocation::allocated_bytes;
use crate::snapshot::FIXED_BYTES;
use crate::snapshot::restore::{CorruptSnapshot, FrameReader, NodeSink};
use crate::tree::record::{NODE_BYTES, Record};

/// The number of nodes in one page of lengths. Pages keep the memory small if the numbers of the nodes have gaps.
const PAGE: u32 = 64;
/// The memory of a node or a list in the tables of a tree, rounded up.
const SLOT_BYTES: u64 = 64;
/// The memory of a node's additional fields, rounded up.
const EXTRA_BYTES: u64 = 112;
/// The usual length of the stamps that a node stores with its name and data, rounded up.
const STAMPS_BYTES: usize = 32;

/// Counts what a new ensemble keeps of a snapshot. It holds the sessions, the identities that lists share, and about
/// five bytes for each node.
pub struct RestoredSize {
    frames: FrameReader,
    sums: Sums,
}

impl Default for RestoredSize {
    fn default() -> Self {
        Self { frames: FrameReader::new(), sums: Sums::default() }
    }
}

impl RestoredSize {
    /// # Errors
    /// [`CorruptSnapshot`]. Do not feed more bytes after an error.
    pub fn feed(&mut self, chunk: &[u8]) -> Result<(), CorruptSnapshot> {
        self.frames.feed(chunk, &mut self.sums)
    }

    /// Estimates [`State::memory_bytes`](crate::State::memory_bytes) of the part that was fed, with its sessions. The
    /// result is usually a little too high.
    pub fn memory_bytes(&self) -> u64 {
        self.sums.memory_bytes + self.frames.sessions().memory_bytes()
    }

    /// Returns [`State::snapshot_bytes`](crate::State::snapshot_bytes) after a restore that ends the sessions. It is
    /// higher by the old list of servers, and by the lists that only ephemeral nodes use.
    ///
    /// # Errors
    /// [`CorruptSnapshot`] if bytes are missing. The digest is not checked.
    pub fn finish(self) -> Result<u64, CorruptSnapshot> {
        let (facts, _) = self.frames.end()?;
        let head = FIXED_BYTES + facts.moves_bytes() as u64;
        Ok(head + self.sums.record_bytes + self.sums.bytes)
    }
}

#[derive(Default)]
struct Sums {
    /// The size of the lists. The lists themselves can need most of a member's memory.
    record_bytes: u64,
    /// The groups that were counted. This set is never iterated.
    groups: HashSet<Arc<Group>, RandomState>,
    /// The length of each node's path with a final slash, or 0 if it is not known yet.
    prefixes: BTreeMap<u32, Box<[u32; PAGE as usize]>>,
    /// The numbers and name lengths of nodes that came before an ancestor, by their parent.
    early: BTreeMap<u32, Vec<(u32, u32)>>,
    bytes: u64,
    memory_bytes: u64,
}

impl Sums {
    fn prefix(&mut self, index: u32) -> &mut u32 {
        &mut self.prefixes.entry(index / PAGE).or_insert_with(|| Box::new([0; _]))[(index % PAGE) as usize]
    }
}

impl NodeSink for Sums {
    fn push_list(&mut self, _: u32, list: AccessList) -> Result<(), &'static str> {
        self.record_bytes += entries_bytes(&list);
        self.memory_bytes += SLOT_BYTES + list_memory_bytes(&list);
        if self.groups.insert(list.group().clone()) {
            self.record_bytes += group_bytes(list.group());
            self.memory_bytes += SLOT_BYTES + group_memory_bytes(list.group());
        }
        Ok(())
    }

    fn push(&mut self, record: Record<'_>) -> Result<(), &'static str> {
        let content = allocated_bytes(record.name.len() + record.data.map_or(0, <[u8]>::len) + STAMPS_BYTES);
        let has_extra = record.owner != 0 || record.cversion != 0 || record.aversion != 0;
        // A parent with very many children has a second copy of their names.
        let listed = record.name.len() as u64 * 5 / 4;
        self.memory_bytes += SLOT_BYTES + content + listed + if has_extra { EXTRA_BYTES } else { 0 };
        if record.extra().owner().session().is_some() {
            return Ok(());
        }
        self.bytes += NODE_BYTES + record.data.map_or(0, |data| data.len() as u64);
        let node = (record.index, record.name.len() as u32);
        let prefix = record.parent.map_or(0, |parent| *self.prefix(parent));
        if let (Some(parent), 0) = (record.parent, prefix) {
            self.early.entry(parent).or_default().push(node);
            return Ok(());
        }
        let mut pending = vec![(prefix, node)];
        while let Some((prefix, (index, name_len))) = pending.pop() {
            let path_len = prefix.saturating_add(name_len);
            // The path of the root is "/".
            self.bytes += u64::from(path_len.max(1));
            let prefix = path_len.saturating_add(1);
            *self.prefix(index) = prefix;
            pending.extend(self.early.remove(&index).into_iter().flatten().map(|child| (prefix, child)));
        }
        Ok(())
    }
}
