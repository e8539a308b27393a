//! The encoding of one znode in a snapshot.
//!
//! Links are slot numbers of the member that wrote the snapshot. Children are not listed: each node
//! contains its parent's slot.

use bytes::BufMut;

use crate::codec::{BufMutExt, Malformed, Reader};
use crate::collections::arena::Slot;
use crate::entries::age::Age;
use crate::tree::node::{Extra, Node, Stamps};

/// Flags in the byte after a node's name, for optional fields.
const HAS_DATA: u8 = 1;
/// The flag for a record that contains an age. It is set only for a TTL node that was written to since apply level 2.
const HAS_AGE: u8 = 2;

/// The most that a node adds to a snapshot, without its path and data: 98 bytes for its record, 21 for the numbers at
/// the start of its list, and the header of a frame.
pub(crate) const NODE_BYTES: u64 = 128;

/// The fields of a znode in a snapshot.
pub(crate) struct Record<'a> {
    pub index: u32,
    /// The slot of the parent. `None` for the root, which is the first record.
    pub parent: Option<u32>,
    pub acl: u32,
    pub stamps: Stamps,
    pub aversion: i32,
    pub owner: i64,
    pub pzxid: i64,
    pub cversion: i64,
    pub written: Age,
    pub name: &'a [u8],
    pub data: Option<&'a [u8]>,
}

impl Record<'_> {
    /// Checks that this record can follow the record with the index `previous`, and returns the node's name.
    pub fn checked_name(&self, previous: Option<u32>) -> Result<&str, &'static str> {
        if previous.is_some_and(|previous| self.index <= previous) {
            return Err("order of nodes");
        }
        let is_root = previous.is_none();
        let name = std::str::from_utf8(self.name).map_err(|_| "name of a node")?;
        if is_root != self.parent.is_none() || is_root != name.is_empty() || name.contains('/') {
            return Err("parent or name of a node");
        }
        Ok(name)
    }

    /// The additional fields of the node, as if it had no children.
    pub fn extra(&self) -> Extra {
        let Record { owner, pzxid, cversion, written, aversion, .. } = *self;
        Extra { owner, pzxid, cversion, written, aversion, ..Extra::first(self.stamps.czxid) }
    }
}

/// A node as it was at one moment.
pub(crate) enum Image {
    Encoded(Box<[u8]>),
    /// A large node. It is encoded later, so that a small request does not copy its data.
    Shared(Box<(Node, Extra)>),
}

impl Image {
    pub fn of(slot: Slot, node: &Node, extra: Extra) -> Self {
        if node.is_cloned_by_reference() {
            return Self::Shared(Box::new((node.clone(), extra)));
        }
        let mut out = Vec::with_capacity(96 + node.name_bytes().len() + node.data_len());
        write(&mut out, slot.index(), node, &extra);
        Self::Encoded(out.into_boxed_slice())
    }

    /// Appends the node's record. `index` is that of its slot.
    pub fn write(&self, out: &mut Vec<u8>, index: u32) {
        match self {
            Self::Encoded(record) => out.extend_from_slice(record),
            Self::Shared(node) => write(out, index, &node.0, &node.1),
        }
    }

    /// The node's place in the tree. `None` if its record is damaged.
    pub fn link(&self, index: u32) -> Option<NodeLink> {
        match self {
            Self::Encoded(record) => {
                let record = read(&mut Reader::new(&record[..])).ok()?;
                Some(NodeLink { index, parent: record.parent, name: record.name[..].into() })
            }
            Self::Shared(node) => Some(link(index, &node.0)),
        }
    }
}

/// The place of a node in the tree of a snapshot: see [`State::snapshot_parents`](crate::State::snapshot_parents).
pub struct NodeLink {
    pub(crate) index: u32,
    pub(crate) parent: Option<u32>,
    pub(crate) name: Box<[u8]>,
}

pub(crate) fn link(index: u32, node: &Node) -> NodeLink {
    NodeLink { index, parent: node.parent.map(Slot::index), name: node.name_bytes().into() }
}

pub(crate) fn write(out: &mut Vec<u8>, index: u32, node: &Node, extra: &Extra) {
    out.put_varint(index.into());
    out.put_varint(node.parent.map_or(0, |parent| u64::from(parent.index()) + 1));
    out.put_varint(node.acl.index().into());
    let Stamps { czxid, mzxid, ctime_ms, mtime_ms, version } = node.stamps();
    for long in [czxid, mzxid, ctime_ms, mtime_ms, extra.owner, extra.pzxid, extra.cversion] {
        out.put_i64(long);
    }
    out.put_i32(version);
    out.put_i32(extra.aversion);
    out.put_bytes_with_len(node.name_bytes());
    let has_data = if node.data().is_some() { HAS_DATA } else { 0 };
    let has_age = if extra.written == Age::ZERO { 0 } else { HAS_AGE };
    out.put_u8(has_data | has_age);
    if let Some(data) = node.data() {
        out.put_bytes_with_len(data);
    }
    if has_age != 0 {
        out.put_u64(extra.written.ms());
    }
}

/// Passes each record of a frame to `visit`.
pub(crate) fn each(
    body: &[u8],
    mut visit: impl FnMut(Record<'_>) -> Result<(), &'static str>,
) -> Result<(), Malformed> {
    let mut from = Reader::new(body);
    while from.remaining() > 0 {
        visit(read(&mut from)?).map_err(|what| from.malformed(what))?;
    }
    Ok(())
}

fn read<'a>(from: &mut Reader<&'a [u8]>) -> Result<Record<'a>, Malformed> {
    let index = from.varint_u32("node index")?;
    let parent = from.varint("parent index")?;
    let parent = parent.checked_sub(1).map(u32::try_from).transpose();
    let parent = parent.map_err(|_| from.malformed("parent index"))?;
    let acl = from.varint_u32("acl index")?;
    let mut long = || from.i64("node");
    let [czxid, mzxid, ctime_ms, mtime_ms] = [long()?, long()?, long()?, long()?];
    let [owner, pzxid, cversion] = [long()?, long()?, long()?];
    let (version, aversion) = (from.i32("version")?, from.i32("aversion")?);
    let name = from.slice("name")?;
    let follows = from.u8("flags of a node")?;
    if follows & !(HAS_DATA | HAS_AGE) != 0 {
        return Err(from.malformed("flags of a node"));
    }
    Ok(Record {
        index,
        parent,
        acl,
        stamps: Stamps { czxid, mzxid, ctime_ms, mtime_ms, version },
        owner,
        pzxid,
        cversion,
        aversion,
        name,
        data: if follows & HAS_DATA != 0 { Some(from.slice("data")?) } else { None },
        written: if follows & HAS_AGE != 0 { Age::from_ms(from.u64("age")?) } else { Age::ZERO },
    })
}
