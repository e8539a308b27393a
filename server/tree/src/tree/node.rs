//! One znode in memory: 40 bytes, and one allocation with its name, its data and its [`Stamps`].
//!
//! Most znodes are persistent, never have children and keep their first access control list. The
//! fields that only other nodes need are in [`Extra`].

use std::mem;
use std::num::NonZeroU32;
use std::ops::Deref;
use std::sync::Arc;

use bytes::Bytes;

use crate::acl::table::AclRef;
use crate::codec::BufMutExt as _;
use crate::collections::allocation::{allocated_bytes, shared_bytes};
use crate::collections::arena::Slot;
use crate::entries::age::{Age, Now};
use crate::entries::owner::Owner;
use crate::tree::quota_text::QuotaText;

#[derive(Clone)]
pub(crate) struct Node {
    pub acl: AclRef,
    pub extra: Option<Slot>,
    /// The slot of the parent. `None` only for the root.
    pub parent: Option<Slot>,
    pub next_sibling: Option<Slot>,
    pub previous_sibling: Option<Slot>,
    /// The length of the name in `content`. The highest bit is set if the node has data, even empty
    /// data.
    name_len: u32,
    /// One allocation with, in this order: the name; the data; the digest of the content, only if the data is large
    /// (zeros until it is computed); the stamps; and one byte with the length of the stamps.
    content: Packed,
}

/// The allocation with a node's name, data and stamps.
#[derive(Clone)]
enum Packed {
    Small(Box<[u8]>),
    /// At least [`LARGE`] bytes, which snapshots and replies share. With `Arc<[u8]>`, every node would be 8 bytes larger.
    Large(Arc<Box<[u8]>>),
}

/// When a node was created and last written, and how often it was written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Stamps {
    pub czxid: i64,
    pub mzxid: i64,
    pub ctime_ms: i64,
    pub mtime_ms: i64,
    pub version: i32,
}

/// Additional fields of a node that has an owner, has ever had a child, or got another access
/// control list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Extra {
    /// The owner in the encoding of [`Owner`](crate::entries::owner::Owner).
    pub owner: i64,
    /// The zxid of the last creation or deletion of a child.
    pub pzxid: i64,
    /// The number of children ever created, which is part of the names of sequential nodes. ZooKeeper stores 32 bits
    /// and fails permanently after 2^31. Here, clients see the low 32 bits, and the numbers in names keep increasing.
    pub cversion: i64,
    /// The time of the last write to a TTL node. Zero for other nodes, and for writes before apply
    /// level 2.
    pub written: Age,
    pub aversion: i32,
    pub num_children: u32,
    pub first_child: Option<Slot>,
    /// The number of nodes in the subtree, including this one. This field and the next one can be
    /// computed from the tree, so they are not in snapshots or digests.
    pub subtree_len: NonZeroU32,
    /// The size of the data of all nodes below this one.
    pub bytes_below: u64,
}

impl Stamps {
    /// The longest encoding: four numbers of 64 bits and one of 32, seven bits per byte.
    const BYTES_MAX: usize = 4 * 10 + 5;

    /// The stamps of a node that was never written after its creation.
    pub fn new(zxid: i64, time_ms: i64) -> Self {
        Self { czxid: zxid, mzxid: zxid, ctime_ms: time_ms, mtime_ms: time_ms, version: 0 }
    }

    /// Writes the stamps and their length to the start of `room`, and returns that part. They take
    /// 15 bytes for most nodes, because the last write is stored as its distance from the creation.
    fn put<'a>(&self, room: &'a mut [u8; Self::BYTES_MAX + 1]) -> &'a [u8] {
        let mut rest = &mut room[..];
        rest.put_varint(self.czxid as u64);
        rest.put_varint(self.mzxid.wrapping_sub(self.czxid) as u64);
        rest.put_varint(self.ctime_ms as u64);
        rest.put_varint(self.mtime_ms.wrapping_sub(self.ctime_ms) as u64);
        rest.put_varint((self.version as u32).into());
        let len = Self::BYTES_MAX + 1 - rest.len();
        room[len] = len as u8;
        &room[..=len]
    }

    /// Reads the stamps that [`put`](Self::put) has written, without the length.
    fn read(mut from: &[u8]) -> Self {
        let mut next = || varint(&mut from) as i64;
        let czxid = next();
        let mzxid = czxid.wrapping_add(next());
        let ctime_ms = next();
        let mtime_ms = ctime_ms.wrapping_add(next());
        Self { czxid, mzxid, ctime_ms, mtime_ms, version: next() as i32 }
    }
}

/// Reads a number that [`put_varint`](crate::codec::BufMutExt::put_varint) has written.
fn varint(from: &mut &[u8]) -> u64 {
    let (mut value, mut shift) = (0, 0);
    while let Some((&byte, rest)) = from.split_first() {
        *from = rest;
        value |= u64::from(byte & 0x7f) << shift;
        shift += 7;
        if byte < 0x80 {
            break;
        }
    }
    value
}

impl Extra {
    pub fn owner(&self) -> Owner {
        Owner::from_stored(self.owner)
    }

    /// The default additional fields for a node that has none yet.
    pub fn of(node: &Node) -> Self {
        Self::first(node.stamps().czxid)
    }

    /// The initial fields of a node that was created at this zxid.
    pub fn first(czxid: i64) -> Self {
        Self {
            owner: 0,
            pzxid: czxid,
            cversion: 0,
            written: Age::ZERO,
            aversion: 0,
            num_children: 0,
            first_child: None,
            subtree_len: NonZeroU32::MIN,
            bytes_below: 0,
        }
    }

    /// Adds to the number of nodes and bytes of data below this node. The arguments may be
    /// negative.
    pub fn change_below(&mut self, nodes: i32, bytes: i64) {
        let subtree_len = self.subtree_len.get().wrapping_add_signed(nodes);
        self.subtree_len = NonZeroU32::new(subtree_len).expect("a subtree always contains its root");
        self.bytes_below = self.bytes_below.wrapping_add_signed(bytes);
    }
}

/// The content of a node, which setData replaces.
pub(crate) struct NodeContent {
    /// The new value of [`Extra::written`]. `None` leaves it unchanged.
    pub age: Option<Age>,
    /// The parsed text of a quota node whose data was replaced. `None` if it has to be parsed.
    pub quota_text: Option<Box<QuotaText>>,
    name_len: u32,
    content: Packed,
}

const HAS_DATA: u32 = 1 << 31;
/// Data of at least this size is stored with its digest. Otherwise a small request that replaces or
/// deletes large data would have to read it all.
const LARGE: usize = 4 << 10;
/// One byte that is 1 once the digest is computed, and the digest. No value of the digest can mean "missing", because a
/// client can construct data with any digest.
type StoredDigest = [u8; 1 + size_of::<u64>()];

impl Node {
    /// Creates a node without links to other nodes.
    pub fn new(name: &str, data: Option<&[u8]>, acl: AclRef, stamps: &Stamps) -> Self {
        let (name_len, content) = pack(name, data, stamps);
        Self { acl, extra: None, parent: None, next_sibling: None, previous_sibling: None, name_len, content }
    }

    pub fn name(&self) -> &str {
        std::str::from_utf8(self.name_bytes()).expect("the name was packed from a str")
    }

    pub fn name_bytes(&self) -> &[u8] {
        &self.content[..self.split()]
    }

    pub fn data(&self) -> Option<&[u8]> {
        (self.name_len & HAS_DATA != 0).then(|| &self.content[self.split()..][..self.data_len()])
    }

    /// The data, which stays valid after the node has changed. Large data is not copied.
    pub fn shared_data(&self) -> Option<Bytes> {
        let data = self.data()?;
        Some(match &self.content {
            Packed::Small(_) => Bytes::copy_from_slice(data),
            Packed::Large(_) => Bytes::from_owner(self.content.clone()).slice_ref(data),
        })
    }

    pub fn data_len(&self) -> usize {
        let len = self.stamps_at() - self.split();
        if len < LARGE { len } else { len - size_of::<StoredDigest>() }
    }

    /// The memory of the name, the data and the stamps.
    pub fn content_bytes(&self) -> u64 {
        let shared = if self.is_cloned_by_reference() { shared_bytes::<Box<[u8]>>() } else { 0 };
        allocated_bytes(self.content.len()) + shared
    }

    pub fn stamps(&self) -> Stamps {
        Stamps::read(&self.content[self.stamps_at()..self.content.len() - 1])
    }

    /// Whether the data is large enough for the digest of the path and data to be stored.
    pub fn is_large(&self) -> bool {
        self.data_len() >= LARGE
    }

    /// Whether a clone of the node shares its name and data, and does not copy them.
    pub fn is_cloned_by_reference(&self) -> bool {
        matches!(self.content, Packed::Large(_))
    }

    /// Stores the digest of the node's path and data if the data is large.
    pub fn keep_digest(&mut self, digest: u64) {
        let (data_end, stamps_at) = (self.split() + self.data_len(), self.stamps_at());
        // Shared content was in the tree before, so it has its digest already.
        if let Packed::Large(content) = &mut self.content
            && let Some(content) = Arc::get_mut(content)
            && let Ok(stored) = <&mut StoredDigest>::try_from(&mut content[data_end..stamps_at])
        {
            stored[0] = 1;
            stored[1..].copy_from_slice(&digest.to_le_bytes());
        }
    }

    /// The stored digest, if there is one. It stays valid as long as the data, because nodes are
    /// never renamed.
    pub fn kept_digest(&self) -> Option<u64> {
        let data_end = self.split() + self.data_len();
        let stored = StoredDigest::try_from(&self.content[data_end..self.stamps_at()]).ok()?;
        let [is_computed, digest @ ..] = stored;
        (is_computed == 1).then_some(u64::from_le_bytes(digest))
    }

    /// The content that a setData would write.
    pub fn next_written(&self, data: Option<&[u8]>, zxid: i64, now: Now) -> NodeContent {
        let written = self.written_at(self.stamps().version.wrapping_add(1), data, zxid, now.wall_ms);
        NodeContent { age: now.age, ..written }
    }

    /// Like [`next_written`](Self::next_written), with the given version.
    pub fn written_at(&self, version: i32, data: Option<&[u8]>, zxid: i64, time_ms: i64) -> NodeContent {
        self.repacked(data, &Stamps { mzxid: zxid, mtime_ms: time_ms, version, ..self.stamps() })
    }

    /// Returns the content for data that the server itself writes. The version and all times stay the same.
    pub fn refilled(&self, data: &[u8]) -> NodeContent {
        self.repacked(Some(data), &self.stamps())
    }

    fn repacked(&self, data: Option<&[u8]>, stamps: &Stamps) -> NodeContent {
        let (name_len, content) = pack(self.name(), data, stamps);
        NodeContent { age: None, quota_text: None, name_len, content }
    }

    /// Replaces the content and returns the old content, which can be passed in again to undo the change. `new` must
    /// have been made for this node, because it contains the node's name.
    pub fn replace_written(&mut self, new: NodeContent) -> NodeContent {
        NodeContent {
            age: None,
            quota_text: None,
            name_len: mem::replace(&mut self.name_len, new.name_len),
            content: mem::replace(&mut self.content, new.content),
        }
    }

    fn split(&self) -> usize {
        (self.name_len & !HAS_DATA) as usize
    }

    /// The offset of the stamps in `content`.
    fn stamps_at(&self) -> usize {
        let len = self.content.last().expect("the length of the stamps is always there");
        self.content.len() - 1 - usize::from(*len)
    }
}

impl AsRef<[u8]> for Packed {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

impl Deref for Packed {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match self {
            Self::Small(bytes) => bytes,
            Self::Large(bytes) => bytes,
        }
    }
}

/// Packs name, data and stamps into one allocation. The data is copied, because it is a slice of a proposal and would
/// keep the whole proposal in memory.
fn pack(name: &str, data: Option<&[u8]>, stamps: &Stamps) -> (u32, Packed) {
    // Requests are shorter than 2^31 bytes, because the length of a frame is a signed 32-bit number.
    let name_len =
        u32::try_from(name.len()).ok().filter(|len| len & HAS_DATA == 0).expect("names fit a frame");
    let (name, bytes) = (name.as_bytes(), data.unwrap_or_default());
    let digest = if bytes.len() < LARGE { &[][..] } else { &[0; size_of::<StoredDigest>()] };
    let mut room = [0; Stamps::BYTES_MAX + 1];
    let content = [name, bytes, digest, stamps.put(&mut room)].concat().into_boxed_slice();
    let content =
        if content.len() < LARGE { Packed::Small(content) } else { Packed::Large(Arc::new(content)) };
    (if data.is_some() { name_len | HAS_DATA } else { name_len }, content)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use zke_wire::{Zxid, perms};

    use super::*;
    use crate::acl::access_list::AccessList;
    use crate::acl::table::AclTable;

    fn node() -> Node {
        let acl = AclTable::new().acquire(Arc::new(AccessList::open(perms::ALL)));
        Node::new("name", None, acl, &Stamps::new(1, 2))
    }

    /// A znode takes 64 bytes, including one slot of the child table (8 bytes at its usual load), plus its name, its
    /// data and the allocator's padding.
    #[test]
    fn a_node_is_small() {
        assert_eq!(size_of::<Option<Node>>(), 40);
        // Most nodes are leaves without an owner, and have no `Extra`.
        assert_eq!(size_of::<Option<Extra>>(), 56);
        let stamps = Stamps::new(Zxid::new(7, 1_000_000).0, 1_766_400_000_000);
        assert_eq!(stamps.put(&mut [0; Stamps::BYTES_MAX + 1]).len(), 15);
    }

    #[test]
    fn stamps_are_read_as_they_were_written() {
        let numbers = [0, 1, -1, 127, 128, i64::MIN, i64::MAX];
        for czxid in numbers {
            for mzxid in numbers {
                for version in [0, -1, i32::MIN, i32::MAX] {
                    let stamps = Stamps { czxid, mzxid, ctime_ms: mzxid, mtime_ms: czxid, version };
                    let node = Node::new("n", Some(b"data"), node().acl, &stamps);
                    assert_eq!((node.stamps(), node.data()), (stamps, Some(&b"data"[..])));
                }
            }
        }
    }

    #[test]
    fn no_data_and_empty_data_differ() {
        let mut node = node();
        let now = Now { wall_ms: 4, age: None };
        let set_data = |node: &mut Node, data| node.replace_written(node.next_written(data, 3, now));
        assert_eq!((node.name(), node.data(), node.data_len()), ("name", None, 0));
        set_data(&mut node, Some(b""));
        assert_eq!((node.name(), node.data(), node.data_len()), ("name", Some(&b""[..]), 0));
        let before = set_data(&mut node, Some(b"data"));
        assert_eq!((node.name(), node.data(), node.data_len()), ("name", Some(&b"data"[..]), 4));
        let written = Stamps { czxid: 1, mzxid: 3, ctime_ms: 2, mtime_ms: 4, version: 2 };
        assert_eq!(node.stamps(), written);
        node.replace_written(before);
        assert_eq!((node.name(), node.data(), node.stamps().version), ("name", Some(&b""[..]), 1));
    }

    #[test]
    fn large_data_keeps_its_digest_until_it_is_replaced() {
        let mut node = node();
        for len in [0, 1, LARGE - 9, LARGE - 8, LARGE - 1, LARGE, LARGE + 1, 3 * LARGE] {
            let data = vec![b'x'; len];
            node.replace_written(node.next_written(Some(&data), 3, Now::default()));
            assert_eq!((node.name(), node.data(), node.data_len()), ("name", Some(&*data), len));
            assert_eq!(node.kept_digest(), None);
            node.keep_digest(7);
            assert_eq!((node.data(), node.kept_digest()), (Some(&*data), (len >= LARGE).then_some(7)));
        }
        let before = node.replace_written(node.next_written(None, 3, Now::default()));
        assert_eq!((node.data(), node.kept_digest()), (None, None));
        node.replace_written(before);
        assert_eq!(node.kept_digest(), Some(7));
    }

    #[test]
    fn a_digest_of_zero_is_kept_like_any_other() {
        let mut node = Node::new("n", Some(&[b'x'; LARGE]), node().acl, &Stamps::new(1, 2));
        node.keep_digest(0);
        assert_eq!(node.kept_digest(), Some(0));
    }
}
