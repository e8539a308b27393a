//! Consistent snapshots that do not block writers. A snapshot contains the state at the time of
//! [`State::snapshot_begin`], and is written in small steps between applied commands.
//!
//! A snapshot is a sequence of frames: kind (u8), length of the body (u32), body. The order is: one
//! `HEADER`; one `SESSIONS`; any number of `IDENTITIES`, each with a list and its sessions; one
//! `MARKS`; `ACLS` with the access control lists; `NODES` with nodes in ascending order of their
//! numbers; one `END` with the digest of the state. There can be several `ACLS` and `NODES`, except
//! that version 1 has a single `ACLS`. The storage crate adds checksums and file names, and syncs
//! the file.

pub(crate) mod check;
pub(crate) mod marks;
pub(crate) mod nodes;
pub(crate) mod restore;
pub(crate) mod size;

use std::ops::Range;
use std::sync::Arc;
use std::vec;

use bytes::{BufMut, Bytes};

use crate::acl::list_record::ListWriter;
use crate::codec::BufMutExt;
use crate::collections::capture::OriginalSlot;
use crate::entries::follow_codec::Field as _;
use crate::entries::level::{CONFIG_DATA_LEVEL, FOLLOW_LEVEL, SUBTREE_LEVEL};
use crate::state::State;
use crate::state::session::{IdentifiedSessions, SESSION_BYTES};
use crate::tree::record::{NODE_BYTES, NodeLink};
use crate::tree::{Tree, record};

pub(crate) const VERSION: u8 = 2;
/// The version in which every access control list is expanded. It is only read.
pub(crate) const VERSION_WRITTEN_OUT: u8 = 1;
/// The size of a frame's header: its kind and its length.
pub(crate) const FRAME_HEADER_LEN: usize = 5;

pub(crate) mod kind {
    pub const HEADER: u8 = 1;
    pub const SESSIONS: u8 = 2;
    pub const MARKS: u8 = 3;
    pub const ACLS: u8 = 4;
    pub const NODES: u8 = 5;
    pub const END: u8 = 6;
    pub const IDENTITIES: u8 = 7;
}

/// Maximum number of slots per step. A tree that was once large has many empty slots, and skipping
/// millions of them in one step would block writers although hardly any bytes are written.
const SLOTS_PER_STEP: usize = 65_536;
/// A slot counts as this many bytes in a step of the search for parents. That is about the size of the shortest record,
/// so such a step reads no more nodes than a step that writes them.
const SEARCHED_SLOT_BYTES: usize = 70;

/// An upper bound of the frames and fields that every snapshot has once.
const FIXED_BYTES: u64 = 256;

/// A snapshot in progress. Dropping it cancels the snapshot. The state then releases the kept values at its next
/// change, unless [`State::snapshot_cancel`] has taken them.
pub struct Snapshot {
    handle: Arc<()>,
    /// The unwritten part of the frames before `IDENTITIES`. They are small, so they are encoded at the start.
    head: Bytes,
    /// The unwritten lists of identities. They are encoded in steps, because each session can have 32 KiB.
    identities: vec::IntoIter<IdentifiedSessions>,
    /// Like `head`, for `MARKS`.
    marks: Bytes,
    lists: ListWriter,
    /// The slots that [`State::snapshot_parents`] has not searched yet.
    unsearched: Range<u32>,
    digest: u64,
    num_nodes: u64,
    done: bool,
}

impl State {
    /// An upper bound of the size of a snapshot that begins now. It is kept up to date, so this call is cheap.
    ///
    /// The limit of the tree relies on it: whatever is added to a snapshot must be counted here.
    pub fn snapshot_bytes(&self) -> u64 {
        let (facts, acls) = (&self.facts, &self.tree.acls);
        let config_bytes = facts.overwritten_config.as_ref().map_or(0, Bytes::len);
        let facts_bytes = facts.retired.len() * size_of::<u64>() + config_bytes + facts.moves_bytes();
        let head = FIXED_BYTES + facts_bytes as u64;
        let nodes = NODE_BYTES * self.tree.len() as u64 + self.tree.size_bytes();
        head + self.sessions_bytes() + self.marks.record_bytes() + acls.record_bytes() + nodes
    }

    /// The part of [`State::snapshot_bytes`] for sessions and their identities.
    pub(crate) fn sessions_bytes(&self) -> u64 {
        SESSION_BYTES * self.sessions.len() as u64 + self.sessions.list_bytes()
    }

    /// Starts a snapshot of the current state. Copies the small tables. Small nodes are copied when
    /// they change, and large ones are shared.
    ///
    /// # Panics
    /// If an earlier snapshot is neither finished nor dropped. Only one can run at a time.
    pub fn snapshot_begin(&mut self) -> Snapshot {
        let handle = Arc::new(());
        self.tree.capture.begin(self.tree.nodes.end(), &handle);
        let end = self.tree.acls.end();
        self.tree.acls.capture.begin(end, &handle);
        let mut marks = Vec::new();
        put_frame(&mut marks, kind::MARKS, |body| self.marks.write(body));
        Snapshot {
            handle,
            head: self.snapshot_head(),
            identities: self.sessions.by_identities().into_iter(),
            marks: marks.into(),
            lists: ListWriter::default(),
            unsearched: 0..self.tree.nodes.end(),
            digest: self.digest(),
            num_nodes: self.tree.len() as u64,
            done: false,
        }
    }

    /// Returns the next nodes that may have children in the snapshot, for a [`SnapshotCheck`](crate::SnapshotCheck).
    /// Returns `None` after the last ones. Get all of them before the first call of
    /// [`snapshot_next`](Self::snapshot_next). `max_bytes` limits the work of one call, as it does there.
    ///
    /// # Panics
    /// If `snapshot` belongs to another state.
    pub fn snapshot_parents(&self, snapshot: &mut Snapshot, max_bytes: usize) -> Option<Vec<NodeLink>> {
        self.expect_own(snapshot);
        if snapshot.unsearched.is_empty() {
            return None;
        }
        let (mut links, mut bytes) = (Vec::new(), 0);
        for index in snapshot.unsearched.by_ref() {
            let link = parent_at(&self.tree, index);
            bytes += SEARCHED_SLOT_BYTES + link.as_ref().map_or(0, |link| link.name.len());
            links.extend(link);
            if bytes >= max_bytes {
                break;
            }
        }
        Some(links)
    }

    /// Appends the next bytes to `out`, up to about `max_bytes`, which may be exceeded by one znode
    /// or list. Returns true when the snapshot is complete.
    ///
    /// # Panics
    /// If `snapshot` belongs to another state.
    pub fn snapshot_next(&mut self, snapshot: &mut Snapshot, out: &mut Vec<u8>, max_bytes: usize) -> bool {
        if snapshot.done {
            return true;
        }
        self.expect_own(snapshot);
        let limit = out.len().saturating_add(max_bytes.max(1));
        // Each part either ends or reaches the limit, so no part begins before the previous one has ended.
        put_some(out, &mut snapshot.head, limit);
        while out.len() < limit
            && let Some((identities, sessions)) = snapshot.identities.next()
        {
            put_frame(out, kind::IDENTITIES, |body| {
                body.put_ids(&identities);
                body.put_varint(sessions.len() as u64);
                sessions.iter().for_each(|session| body.put_i64(session.0));
            });
        }
        put_some(out, &mut snapshot.marks, limit);
        let tree = &mut self.tree;
        let finished = out.len() < limit
            && put_all(out, kind::ACLS, limit, |body| put_next_list(tree, &mut snapshot.lists, body))
            && out.len() < limit
            && put_all(out, kind::NODES, limit, |body| put_next_node(tree, body));
        if !finished {
            return false;
        }
        put_frame(out, kind::END, |body| {
            body.put_u64(snapshot.digest);
            body.put_u64(snapshot.num_nodes);
        });
        self.tree.capture.end();
        self.tree.acls.capture.end();
        snapshot.done = true;
        true
    }

    /// Ends the running snapshot, if there is one, and returns the values that were kept for it. Drop them after the
    /// state's lock is released, because there can be millions.
    #[must_use]
    pub fn snapshot_cancel(&mut self) -> impl Sized + use<> {
        (self.tree.capture.end(), self.tree.acls.capture.end())
    }

    fn expect_own(&self, snapshot: &Snapshot) {
        assert!(
            self.tree.capture.belongs_to(&snapshot.handle),
            "a snapshot is continued by the state that began it"
        );
    }

    fn snapshot_head(&self) -> Bytes {
        let mut out = Vec::new();
        put_frame(&mut out, kind::HEADER, |body| {
            body.put_u8(VERSION);
            self.put_facts(body);
        });
        put_frame(&mut out, kind::SESSIONS, |body| {
            body.put_varint(self.sessions.len() as u64);
            for session in self.sessions.iter() {
                body.put_i64(session.id.0);
                body.put_slice(&session.password);
                body.put_i32(session.timeout_ms);
                body.put_u32(session.attach_epoch);
            }
        });
        out.into()
    }

    fn put_facts(&self, out: &mut Vec<u8>) {
        let facts = &self.facts;
        out.put_u32(facts.apply_level);
        out.put_i64(facts.zxid.0);
        out.put_u64(facts.applied.0.0);
        out.put_u64(facts.applied.1.0);
        out.put_i64(facts.wall_ms);
        out.put_u8(facts.serving.into());
        out.put_u64(facts.control_epoch);
        out.put_varint(facts.retired.len() as u64);
        for member in &facts.retired {
            out.put_u64(member.0);
        }
        if facts.has_age() {
            out.put_u64(facts.age.ms());
        }
        if facts.apply_level >= CONFIG_DATA_LEVEL {
            out.put_u8(facts.overwritten_config.is_some().into());
            facts.overwritten_config.iter().for_each(|text| out.put_bytes_with_len(text));
        }
        if facts.apply_level >= SUBTREE_LEVEL {
            facts.restores.write(out);
        }
        if facts.apply_level >= FOLLOW_LEVEL {
            facts.follow.put(out);
        }
    }
}

/// Moves bytes from the start of `from` to `out`, until `out` has `limit` bytes.
fn put_some(out: &mut Vec<u8>, from: &mut Bytes, limit: usize) {
    let len = from.len().min(limit.saturating_sub(out.len()));
    out.extend_from_slice(&from.split_to(len));
}

/// Writes as many items as fit into one frame, or no frame if there are none. Returns true when
/// `put_next` reports that no items are left.
fn put_all(
    out: &mut Vec<u8>,
    kind: u8,
    limit: usize,
    mut put_next: impl FnMut(&mut Vec<u8>) -> bool,
) -> bool {
    let start = out.len();
    let mut finished = false;
    put_frame(out, kind, |body| {
        // Write at least one item, because the frame's header alone may exceed the limit.
        for _ in 0..SLOTS_PER_STEP {
            finished = !put_next(body);
            if finished || body.len() >= limit {
                break;
            }
        }
    });
    if out.len() == start + FRAME_HEADER_LEN {
        out.truncate(start);
    }
    finished
}

/// The node that was in a slot at the start of the snapshot, unless it had no children then.
fn parent_at(tree: &Tree, index: u32) -> Option<NodeLink> {
    match tree.capture.original(index) {
        // An image has no number of children.
        Some(OriginalSlot::Occupied(image)) => image.link(index),
        Some(OriginalSlot::Empty) => None,
        // The creation or deletion of a child changes the parent, so this node has its original children.
        None => {
            let node = tree.nodes.get(index)?;
            (tree.extras[node.extra?].num_children > 0).then(|| record::link(index, node))
        }
    }
}

fn put_next_node(tree: &mut Tree, out: &mut Vec<u8>) -> bool {
    let Some((index, before)) = tree.capture.step() else { return false };
    match before {
        Some(OriginalSlot::Occupied(image)) => image.write(out, index),
        Some(OriginalSlot::Empty) => {}
        None => {
            if let Some(node) = tree.nodes.get(index) {
                record::write(out, index, node, &tree.extra_of(node));
            }
        }
    }
    true
}

fn put_next_list(tree: &mut Tree, lists: &mut ListWriter, out: &mut Vec<u8>) -> bool {
    let Some((index, before)) = tree.acls.capture.step() else { return false };
    match before {
        Some(OriginalSlot::Occupied(list)) => lists.write(out, index, &list),
        Some(OriginalSlot::Empty) => {}
        None => {
            if let Some(list) = tree.acls.at(index) {
                lists.write(out, index, list);
            }
        }
    }
    true
}

fn put_frame(out: &mut Vec<u8>, kind: u8, put_body: impl FnOnce(&mut Vec<u8>)) {
    out.put_u8(kind);
    let len_at = out.len();
    out.put_u32(0);
    put_body(out);
    let len = u32::try_from(out.len() - len_at - 4)
        .expect("a frame holds one small table or the items of one step");
    out[len_at..len_at + 4].copy_from_slice(&len.to_be_bytes());
}
