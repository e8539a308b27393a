//! The content of a log entry that restores a part of a subtree, and its encoding. The admin API uses it too.
//!
//! Decoding refuses every node that a tree cannot contain.

use bytes::{BufMut, Bytes, BytesMut};
use zke_wire::{Acl, path};

use crate::codec::{BufMutExt, Malformed, Reader};
use crate::entries::command_codec::{read_data, write_data};
use crate::entries::owner::Owner;
use crate::entries::proposal::CorruptProposal;

/// The limits for the texts of a request, which stay in the replicated state.
const TOKEN_BYTES_MAX: usize = 256;
const PATH_BYTES_MAX: usize = 4_096;
/// The highest sequence counter. It leaves enough numbers that the counter cannot overflow.
const SEQUENCE_MAX: i64 = i64::MAX / 2;

/// The arguments of a restore.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RestoreRequest {
    /// The name under which the progress is recorded.
    pub token: String,
    /// The root of the subtree.
    pub path: String,
    /// Whether existing nodes get the data and the access control lists of the backup.
    pub overwrite: bool,
}

/// Consecutive nodes of a backup, in the order of [`NodeReader`](crate::NodeReader).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RestoreBatch {
    pub request: RestoreRequest,
    /// A checksum of the backup. `None` in a query for the progress, before the backup was read.
    pub source: Option<[u8; 32]>,
    /// The number of nodes before this batch.
    pub position: u64,
    pub nodes: Vec<RestoreNode>,
    pub is_last: bool,
}

/// The fields of a node that are restored. Zxids and times are new.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RestoreNode {
    pub path: String,
    pub data: Option<Bytes>,
    pub acl: Vec<Acl>,
    pub owner: Owner,
    pub version: i32,
    pub aversion: i32,
    pub next_sequence: i64,
}

impl RestoreRequest {
    /// # Errors
    /// The name of the invalid argument, with its rule.
    pub fn check(&self) -> Result<(), &'static str> {
        if !(1..=TOKEN_BYTES_MAX).contains(&self.token.len()) {
            return Err("token (it must have 1 to 256 bytes)");
        }
        if path::validate(&self.path).is_err() || self.path.len() > PATH_BYTES_MAX {
            return Err("path (it must have the form /a/b, and at most 4096 bytes)");
        }
        if is_within(&self.path, "/zookeeper") { Err("path (/zookeeper is never restored)") } else { Ok(()) }
    }

    /// An upper bound of the size of this request with its progress, in an entry or in a snapshot.
    pub(crate) fn record_bytes(&self) -> usize {
        96 + self.token.len() + self.path.len()
    }

    pub(crate) fn write(&self, source: Option<&[u8; 32]>, out: &mut impl BufMut) {
        out.put_bytes_with_len(self.token.as_bytes());
        out.put_bytes_with_len(self.path.as_bytes());
        out.put_u8(self.overwrite.into());
        out.put_u8(source.is_some().into());
        source.into_iter().for_each(|source| out.put_slice(source));
    }

    pub(crate) fn read(from: &mut Reader) -> Result<(Self, Option<[u8; 32]>), Malformed> {
        let request = Self {
            token: from.string("token")?,
            path: from.string("path")?,
            overwrite: from.bool("overwrite")?,
        };
        request.check().map_err(|what| from.malformed(what))?;
        Ok((request, from.bool("has source")?.then(|| from.array("source")).transpose()?))
    }
}

impl RestoreBatch {
    /// Maximum number of nodes. It limits the time for which other writes wait to a few milliseconds.
    pub const NODES_MAX: usize = 512;
    /// The size at which a batch is full: half of the largest batch of client writes. Its last node may exceed it.
    pub const FULL_BYTES: usize = 256 << 10;

    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(self.size_hint());
        self.write(&mut out);
        out.freeze()
    }

    /// # Errors
    /// [`CorruptProposal`] unless the input is an encoded, valid batch.
    pub fn decode(encoded: Bytes) -> Result<Self, CorruptProposal> {
        let mut from = Reader::new(encoded);
        let batch = Self::read(&mut from)?;
        from.finish()?;
        Ok(batch)
    }

    pub(crate) fn size_hint(&self) -> usize {
        self.request.record_bytes() + self.nodes.iter().map(RestoreNode::size_hint).sum::<usize>()
    }

    pub(crate) fn write(&self, out: &mut BytesMut) {
        self.request.write(self.source.as_ref(), out);
        out.put_u64(self.position);
        out.put_u8(self.is_last.into());
        out.put_varint(self.nodes.len() as u64);
        self.nodes.iter().for_each(|node| node.write(out));
    }

    pub(crate) fn read(from: &mut Reader) -> Result<Self, Malformed> {
        let (request, source) = RestoreRequest::read(from)?;
        let (position, is_last) = (from.u64("position")?, from.bool("is last")?);
        let count = from.count(1, "number of nodes")?;
        if count > Self::NODES_MAX {
            return Err(from.malformed("number of nodes"));
        }
        let nodes = (0..count).map(|_| RestoreNode::read(from)).collect::<Result<_, _>>()?;
        Ok(Self { request, source, position, nodes, is_last })
    }
}

impl RestoreNode {
    /// An upper bound of the node's encoded size.
    pub fn size_hint(&self) -> usize {
        let acl: usize = self.acl.iter().map(|entry| 12 + entry.id.scheme.len() + entry.id.id.len()).sum();
        40 + self.path.len() + self.data.as_ref().map_or(0, Bytes::len) + acl
    }

    fn write(&self, out: &mut BytesMut) {
        out.put_bytes_with_len(self.path.as_bytes());
        write_data(out, self.data.as_deref());
        out.put_acl(&self.acl);
        out.put_i64(self.owner.stored());
        out.put_i32(self.version);
        out.put_i32(self.aversion);
        out.put_i64(self.next_sequence);
    }

    fn read(from: &mut Reader) -> Result<Self, Malformed> {
        let node = Self {
            path: from.string("path")?,
            data: read_data(from)?,
            acl: from.acl()?,
            owner: Owner::checked(from.i64("owner")?).ok_or_else(|| from.malformed("owner"))?,
            version: from.i32("version")?,
            aversion: from.i32("aversion")?,
            next_sequence: from.i64("sequence counter")?,
        };
        // An imported node can have a name that clients cannot create.
        let is_name = |name: &str| !name.is_empty() && !name.contains('\0');
        if !node.path.strip_prefix('/').is_some_and(|names| names.is_empty() || names.split('/').all(is_name))
        {
            return Err(from.malformed("path"));
        }
        if node.next_sequence > SEQUENCE_MAX { Err(from.malformed("sequence counter")) } else { Ok(node) }
    }
}

/// Whether `path` is `root` or below it.
pub(crate) fn is_within(path: &str, root: &str) -> bool {
    root == "/" || path.strip_prefix(root).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}
