//! Restores a state from the bytes of a snapshot.
//!
//! Every count, length and link is checked. The digest of the result must equal the digest in the snapshot, so an
//! accepted snapshot gives exactly the state that it was taken from.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::{Buf as _, Bytes, BytesMut};
use zke_wire::{SessionId, Zxid};

use crate::acl::access_list::AccessList;
use crate::acl::list_record::{ExpandedListReader, ListReader};
use crate::acl::table::{AclRef, AclTable};
use crate::codec::{Malformed, Reader};
use crate::collections::arena::{Arena, Slot};
use crate::entries::age::Age;
use crate::entries::follow_codec::Field;
use crate::entries::ids::{LogIndex, MemberId, Term};
use crate::entries::level::{CONFIG_DATA_LEVEL, FOLLOW_LEVEL, NEWEST_APPLY_LEVEL, SUBTREE_LEVEL};
use crate::snapshot::{FRAME_HEADER_LEN, VERSION, VERSION_WRITTEN_OUT, kind};
use crate::state::marks::Marks;
use crate::state::session::{Session, Sessions};
use crate::state::subtree::runs::Runs;
use crate::state::{Facts, State};
use crate::tree::node::{Extra, Node};
use crate::tree::record::{self, Record};
use crate::tree::{Join, Tree};

impl State {
    /// Restores a snapshot whose bytes come in pieces of any size.
    ///
    /// # Errors
    /// [`CorruptSnapshot`] unless the pieces form one complete snapshot.
    pub fn restore(chunks: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Result<State, CorruptSnapshot> {
        let mut reader = SnapshotReader::new();
        for chunk in chunks {
            reader.feed(chunk.as_ref())?;
        }
        reader.finish()
    }
}

/// Restores a snapshot from a stream of bytes. It holds the nodes that were read so far, and one
/// incomplete frame.
pub struct SnapshotReader {
    frames: FrameReader,
    nodes: Nodes,
}

impl SnapshotReader {
    pub fn new() -> Self {
        Self { frames: FrameReader::new(), nodes: Nodes::new() }
    }

    /// # Errors
    /// [`CorruptSnapshot`]. Do not feed more bytes after an error.
    pub fn feed(&mut self, chunk: &[u8]) -> Result<(), CorruptSnapshot> {
        self.frames.feed(chunk, &mut self.nodes)
    }

    /// # Errors
    /// [`CorruptSnapshot`] if bytes are missing, or the restored state does not match the snapshot's description.
    pub fn finish(self) -> Result<State, CorruptSnapshot> {
        self.finish_with(&|first, second| {
            first();
            second();
        })
    }

    /// Like [`finish`](Self::finish), but uses `join` to run two parts of the work in parallel.
    ///
    /// # Errors
    /// See [`finish`](Self::finish).
    pub fn finish_with(self, join: Join<'_>) -> Result<State, CorruptSnapshot> {
        let Self { frames, nodes } = self;
        frames.end()?;
        let tree = nodes.into_tree(join).map_err(|what| frames.wrong(what))?;
        let facts = frames.verify(tree.len(), tree.digest())?.clone();
        let mut sessions = frames.sessions;
        for (slot, owner) in tree.owned().take(tree.ephemerals()) {
            sessions.own(owner, slot, tree.path_of(slot).len());
        }
        Ok(State::of_parts(tree, sessions, frames.marks, facts))
    }
}

impl Default for SnapshotReader {
    fn default() -> Self {
        Self::new()
    }
}

/// The receiver of the lists and nodes of a snapshot. An error names what is invalid.
pub(crate) trait NodeSink {
    fn push_list(&mut self, index: u32, list: AccessList) -> Result<(), &'static str>;
    fn push(&mut self, record: Record<'_>) -> Result<(), &'static str>;
}

/// Decodes the frames of a snapshot. It keeps the small tables, and passes lists and nodes to a [`NodeSink`].
pub(crate) struct FrameReader {
    unread: BytesMut,
    /// The number of bytes before `unread`.
    offset: u64,
    /// The kind of the last frame.
    last: u8,
    version: u8,
    /// The frame with expanded lists that is being read in parts, because it may not fit into
    /// memory.
    written_out: Option<ExpandedListReader>,
    lists: ListReader,
    facts: Option<Facts>,
    sessions: Sessions,
    marks: Marks,
    /// The digest and the number of nodes in the last frame.
    promised: Option<(u64, u64)>,
}

impl FrameReader {
    pub fn new() -> Self {
        Self {
            unread: BytesMut::new(),
            offset: 0,
            last: 0,
            version: 0,
            written_out: None,
            lists: ListReader::default(),
            facts: None,
            sessions: Sessions::new(),
            marks: Marks::default(),
            promised: None,
        }
    }

    pub fn feed(&mut self, chunk: &[u8], nodes: &mut impl NodeSink) -> Result<(), CorruptSnapshot> {
        self.unread.extend_from_slice(chunk);
        while self.pass_written_out_lists(nodes)?
            && let Some((kind, body)) = self.next_frame()
        {
            let len = body.len();
            let body_at = self.offset + FRAME_HEADER_LEN as u64;
            self.frame(kind, body, nodes).map_err(|malformed| CorruptSnapshot::at(body_at, malformed))?;
            self.offset = body_at + len as u64;
        }
        Ok(())
    }

    /// Checks that the snapshot is complete, and that its last frame describes a state with such a tree.
    pub fn verify(&self, num_nodes: usize, tree_digest: u64) -> Result<&Facts, CorruptSnapshot> {
        let (facts, (promised_digest, promised_nodes)) = self.end()?;
        if num_nodes as u64 != promised_nodes {
            return Err(self.wrong("number of nodes"));
        }
        if facts.digest_with(tree_digest, &self.sessions, &self.marks) != promised_digest {
            return Err(self.wrong("digest"));
        }
        Ok(facts)
    }

    /// The content of the first and the last frame of a complete snapshot.
    pub fn end(&self) -> Result<(&Facts, (u64, u64)), CorruptSnapshot> {
        let is_whole = self.unread.is_empty() && self.written_out.is_none();
        let both = self.facts.as_ref().zip(self.promised).filter(|_| is_whole);
        both.ok_or_else(|| self.wrong("end (the snapshot is truncated)"))
    }

    pub fn sessions(&self) -> &Sessions {
        &self.sessions
    }

    /// The marks, after their frame was read.
    pub fn marks(&self) -> Option<&Marks> {
        (self.last >= kind::MARKS).then_some(&self.marks)
    }

    pub fn wrong(&self, what: &'static str) -> CorruptSnapshot {
        CorruptSnapshot { what, offset: self.offset }
    }

    /// Reads the available part of a frame with expanded lists. Returns false if it needs more
    /// bytes.
    fn pass_written_out_lists(&mut self, nodes: &mut impl NodeSink) -> Result<bool, CorruptSnapshot> {
        if self.version == VERSION_WRITTEN_OUT
            && self.last == kind::MARKS
            && let Some(&[kind::ACLS, len @ ..]) = self.unread.first_chunk::<FRAME_HEADER_LEN>()
        {
            self.last = kind::ACLS;
            self.unread.advance(FRAME_HEADER_LEN);
            self.offset += FRAME_HEADER_LEN as u64;
            self.written_out = Some(ExpandedListReader::new(u32::from_be_bytes(len) as usize));
        }
        let Some(frame) = &mut self.written_out else { return Ok(true) };
        let mut unread = self.unread.split().freeze();
        let before = unread.len();
        let finished = frame.read(&mut unread, &mut |index, list| nodes.push_list(index, list));
        let finished = finished.map_err(|malformed| CorruptSnapshot::at(self.offset, malformed))?;
        self.offset += (before - unread.len()) as u64;
        self.unread = unread.into();
        if finished {
            self.written_out = None;
        }
        Ok(finished)
    }

    fn next_frame(&mut self) -> Option<(u8, Bytes)> {
        let header: [u8; FRAME_HEADER_LEN] = *self.unread.first_chunk()?;
        let [kind, len @ ..] = header;
        let end = FRAME_HEADER_LEN + u32::from_be_bytes(len) as usize;
        if self.unread.len() < end {
            return None;
        }
        Some((kind, self.unread.split_to(end).freeze().slice(FRAME_HEADER_LEN..)))
    }

    fn frame(&mut self, kind: u8, body: Bytes, nodes: &mut impl NodeSink) -> Result<(), Malformed> {
        let mut from = Reader::new(body.clone());
        if kind == kind::IDENTITIES && self.last == kind::SESSIONS {
            read_identities(&mut from, &mut self.sessions)?;
            return from.finish();
        }
        let more = kind == self.last && matches!(kind, kind::ACLS | kind::NODES);
        let without_nodes = kind == kind::END && self.last == kind::ACLS;
        if kind != self.last + 1 && !more && !without_nodes {
            return Err(from.malformed("order of frames"));
        }
        self.last = kind;
        match kind {
            kind::HEADER => {
                self.version = from.u8("version")?;
                if !matches!(self.version, VERSION | VERSION_WRITTEN_OUT) {
                    return Err(from.malformed("format version (a newer program wrote the snapshot)"));
                }
                self.facts = Some(read_facts(&mut from)?);
            }
            kind::SESSIONS => self.sessions = read_sessions(&mut from)?,
            kind::MARKS => self.marks = Marks::read(&mut from)?,
            kind::ACLS => {
                while from.remaining() > 0 {
                    let (index, list) = self.lists.read(&mut from)?;
                    nodes.push_list(index, list).map_err(|what| from.malformed(what))?;
                }
            }
            kind::NODES => return record::each(&body, |record| nodes.push(record)),
            kind::END => self.promised = Some((from.u64("digest")?, from.u64("number of nodes")?)),
            _ => return Err(from.malformed("kind of frame")),
        }
        from.finish()
    }
}

/// The input is not a complete snapshot that this version can read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("cannot load a snapshot: invalid {what} before byte {offset}; use another snapshot")]
pub struct CorruptSnapshot {
    pub what: &'static str,
    pub offset: u64,
}

impl CorruptSnapshot {
    fn at(body_at: u64, malformed: Malformed) -> Self {
        Self { what: malformed.what, offset: body_at + malformed.offset as u64 }
    }
}

/// The nodes that were read. They get new numbers without gaps, so restoring a snapshot releases
/// unused memory.
struct Nodes {
    /// The lists by their old numbers. This map counts as one user of each list.
    lists: BTreeMap<u32, AclRef>,
    acls: AclTable,
    nodes: Arena<Node>,
    extras: Arena<Extra>,
    /// The old number of each node, in ascending order. The index is its new number.
    old_index: Vec<u32>,
    /// The old number of each node's parent, by the node's new number. Parents may come after their
    /// children.
    old_parent: Vec<u32>,
}

impl Nodes {
    fn new() -> Self {
        Self {
            lists: BTreeMap::new(),
            acls: AclTable::new(),
            nodes: Arena::new(),
            extras: Arena::new(),
            old_index: Vec::new(),
            old_parent: Vec::new(),
        }
    }

    fn into_tree(mut self, join: Join<'_>) -> Result<Tree, &'static str> {
        if self.old_index.is_empty() {
            return Err("tree (there is no root)");
        }
        let slots = (0..self.nodes.end()).filter_map(Slot::from_index);
        for (slot, &old_parent) in slots.zip(&self.old_parent).skip(1) {
            self.nodes[slot].parent = Some(self.slot_of(old_parent).ok_or("parent of a node")?);
        }
        drop((self.old_index, self.old_parent));
        self.lists.into_values().for_each(|list| self.acls.release(list));
        let mut tree = Tree::unlinked(self.nodes, self.extras, self.acls);
        tree.link_all(join)?;
        Ok(tree)
    }

    fn slot_of(&self, old_index: u32) -> Option<Slot> {
        // In a tree without gaps, which is the usual case, the numbers stay the same.
        let new_index = match self.old_index.get(old_index as usize) {
            Some(&same) if same == old_index => old_index,
            _ => self.old_index.binary_search(&old_index).ok()? as u32,
        };
        Slot::from_index(new_index)
    }
}

impl NodeSink for Nodes {
    fn push_list(&mut self, index: u32, list: AccessList) -> Result<(), &'static str> {
        let list = self.acls.acquire(Arc::new(list));
        if self.lists.insert(index, list).is_none() { Ok(()) } else { Err("acl (duplicate number)") }
    }

    fn push(&mut self, record: Record<'_>) -> Result<(), &'static str> {
        let name = record.checked_name(self.old_index.last().copied())?;
        let acl = *self.lists.get(&record.acl).ok_or("acl of a node")?;
        self.acls.share(acl);
        let mut node = Node::new(name, record.data, acl, &record.stamps);
        let extra = record.extra();
        if extra != Extra::first(record.stamps.czxid) {
            node.extra = Some(self.extras.insert(extra));
        }
        self.nodes.insert(node);
        self.old_index.push(record.index);
        self.old_parent.push(record.parent.unwrap_or_default());
        Ok(())
    }
}

fn read_facts(from: &mut Reader) -> Result<Facts, Malformed> {
    let apply_level = from.u32("apply level")?;
    if apply_level > NEWEST_APPLY_LEVEL {
        return Err(
            from.malformed("apply level (a newer version wrote the snapshot: run that or a later version)")
        );
    }
    let facts = Facts {
        apply_level,
        zxid: Zxid(from.i64("zxid")?),
        applied: (LogIndex(from.u64("index")?), Term(from.u64("term")?)),
        wall_ms: from.i64("time")?,
        serving: from.bool("serving")?,
        control_epoch: from.u64("control epoch")?,
        retired: {
            let count = from.count(8, "retired members")?;
            (0..count)
                .map(|_| from.u64("retired member").map(MemberId))
                .collect::<Result<BTreeSet<_>, _>>()?
        },
        age: Age::ZERO,
        overwritten_config: None,
        restores: Runs::default(),
        follow: None,
    };
    let age = if facts.has_age() { Age::from_ms(from.u64("age")?) } else { Age::ZERO };
    let is_overwritten = apply_level >= CONFIG_DATA_LEVEL && from.bool("overwritten configuration")?;
    let overwritten_config = is_overwritten.then(|| from.bytes("configuration")).transpose()?;
    let restores = if apply_level >= SUBTREE_LEVEL { Runs::read(from)? } else { Runs::default() };
    let follow = if apply_level >= FOLLOW_LEVEL { Field::get(from)? } else { None };
    Ok(Facts { age, overwritten_config, restores, follow, ..facts })
}

fn read_identities(from: &mut Reader, sessions: &mut Sessions) -> Result<(), Malformed> {
    let identities = from.ids()?;
    for _ in 0..from.count(8, "sessions of identities")? {
        let id = SessionId(from.i64("session of identities")?);
        let attach_epoch = sessions.get(id).map(|session| session.attach_epoch);
        let identified = attach_epoch.map(|epoch| sessions.identify(id, epoch, &identities));
        if !matches!(identified, Some(Ok(()))) {
            return Err(from.malformed("session of identities (no such session)"));
        }
    }
    Ok(())
}

fn read_sessions(from: &mut Reader) -> Result<Sessions, Malformed> {
    let mut sessions = Sessions::new();
    for _ in 0..from.count(32, "sessions")? {
        let id = SessionId(from.i64("session")?);
        let mut session = Session::new(id, from.array("password")?, from.i32("timeout")?);
        session.attach_epoch = from.u32("attach epoch")?;
        if sessions.get(id).is_some() {
            return Err(from.malformed("session (duplicate id)"));
        }
        sessions.insert(session);
    }
    Ok(sessions)
}

#[cfg(test)]
mod tests {
    use zke_wire::perms;

    use super::*;
    use crate::tree::node::Stamps;

    fn record(index: u32, parent: Option<u32>, name: &str) -> Record<'_> {
        let data = None;
        let (stamps, pzxid) = (Stamps::new(1, 1), 1);
        let (aversion, owner, cversion, acl) = (0, 0, 0, 5);
        let name = name.as_bytes();
        Record {
            index,
            parent,
            acl,
            stamps,
            aversion,
            owner,
            pzxid,
            cversion,
            written: Age::ZERO,
            name,
            data,
        }
    }

    fn tree_of(records: impl IntoIterator<Item = Record<'static>>) -> Result<Tree, &'static str> {
        let mut nodes = Nodes::new();
        nodes.push_list(5, AccessList::open(perms::ALL)).expect("the first of its number");
        records.into_iter().try_for_each(|record| nodes.push(record))?;
        nodes.into_tree(&|first, second| {
            first();
            second();
        })
    }

    #[test]
    fn gaps_are_removed_and_parents_may_come_later() {
        let records = [record(0, None, ""), record(3, Some(9), "child"), record(9, Some(0), "parent")];
        let tree = tree_of(records).expect("a tree");
        let child = tree.find("/parent/child").expect("is there");
        assert_eq!(
            (tree.len(), tree.nodes.end(), tree.path_of(child.slot)),
            (3, 3, "/parent/child".to_owned())
        );
    }

    #[test]
    fn invalid_trees_are_refused() {
        let root = || record(0, None, "");
        let wrong = [
            (vec![], "tree (there is no root)"),
            (vec![record(0, Some(0), "a")], "parent or name of a node"),
            (vec![root(), record(1, None, "")], "parent or name of a node"),
            (vec![root(), record(1, Some(0), "")], "parent or name of a node"),
            (vec![root(), record(1, Some(0), "a/b")], "parent or name of a node"),
            (vec![root(), record(2, Some(0), "a"), record(2, Some(0), "b")], "order of nodes"),
            (vec![root(), record(1, Some(7), "a")], "parent of a node"),
            (vec![root(), Record { acl: 4, ..record(1, Some(0), "a") }], "acl of a node"),
            (
                vec![root(), record(1, Some(0), "a"), record(2, Some(0), "a")],
                "name (two children have the same name)",
            ),
            (
                vec![root(), record(1, Some(2), "a"), record(2, Some(1), "b")],
                "tree (the parent links form a cycle)",
            ),
        ];
        for (records, expected) in wrong {
            assert_eq!(tree_of(records).err(), Some(expected));
        }
    }

    #[test]
    fn frames_of_another_order_or_version_are_refused() {
        let refusal = |bytes: &[u8]| State::restore([bytes]).err().map(|error| error.what);
        assert_eq!(refusal(&[kind::SESSIONS, 0, 0, 0, 1, 0]), Some("order of frames"));
        assert_eq!(
            refusal(&[kind::HEADER, 0, 0, 0, 1, 9]),
            Some("format version (a newer program wrote the snapshot)")
        );
        assert_eq!(refusal(&[]), Some("end (the snapshot is truncated)"));
    }
}
