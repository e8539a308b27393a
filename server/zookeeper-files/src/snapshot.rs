//! Reads and writes snapshots of ZooKeeper.

use std::collections::BTreeMap;
use std::io::{self, BufRead, Write};
use std::sync::Arc;

use adler2::Adler32;
use bytes::BytesMut;
use zke_wire::transaction::DIGEST_VERSION;
use zke_wire::{Acl, Id, Writer};

use crate::damage::Damage;
use crate::data_tree::{DataTree, Node, Stat};
use crate::stream::{InMemory, Stream};

pub(crate) const MAGIC: [u8; 4] = *b"ZKSN";
const VERSION: i32 = 2;
const DATABASE: i64 = -1;
/// The number of the access control list that allows everything to everyone. The file does not contain this list.
const OPEN: i64 = -1;
/// The marker that is written instead of a path after the last node.
const END: &str = "/";
/// The size of the digest section: zxid, version, digest, checksum and `/`.
const DIGEST_BYTES: usize = 8 + 4 + 8 + 8 + 5;
/// An upper bound on the bytes that any version writes after the tree.
const TAIL_BYTES_MAX: usize = 256;
/// The limit for the entries of one access control list: twelve times as many as fit into a request of ZooKeeper's
/// default size. Without it, a small compressed file could fill the memory with one list.
const ACL_ENTRIES_MAX: i32 = 1 << 20;

/// The content of a snapshot.
#[derive(Debug, PartialEq, Eq)]
pub struct Snapshot {
    pub tree: DataTree,
    /// The digest of the tree. Only ZooKeeper 3.6 and later write it.
    pub digest: Option<TreeDigest>,
}

/// The digest of the tree at a zxid.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TreeDigest {
    pub zxid: i64,
    pub value: i64,
}

/// One item of a snapshot. All sessions come first, and each parent comes before its children.
#[derive(Debug)]
pub enum Part {
    Session { id: i64, timeout_ms: i32 },
    Node { path: String, node: Node },
}

impl Part {
    /// Reads the sessions and nodes that a leader sends to another server: a snapshot without header and checksums.
    ///
    /// # Errors
    /// [`Damage`], also with the text of an error of `take`.
    pub fn read_all(
        from: impl BufRead,
        take: &mut dyn FnMut(Part) -> Result<(), &'static str>,
    ) -> Result<(), Damage> {
        read_parts(&mut Stream::new(from), take)
    }

    /// # Errors
    /// Those of [`DataTree::add_node`].
    pub fn add_to(self, tree: &mut DataTree) -> Result<(), &'static str> {
        match self {
            Part::Session { id, timeout_ms } => tree.add_session(id, timeout_ms),
            Part::Node { path, node } => tree.add_node(path, node)?,
        }
        Ok(())
    }
}

impl Snapshot {
    /// Reads a snapshot, which must be decompressed.
    ///
    /// # Errors
    /// [`Damage`], if the snapshot is incomplete or its checksum is wrong.
    pub fn read(from: impl BufRead) -> Result<Snapshot, Damage> {
        Self::read_with_rest(from).map(|(snapshot, ..)| snapshot)
    }

    /// Like [`Snapshot::read`], but also returns the last zxid, which ZooKeeper 3.9 writes at the end.
    pub(crate) fn read_with_zxid(from: impl BufRead) -> Result<(Snapshot, Option<i64>), Damage> {
        let (snapshot, mut rest, len) = Self::read_with_rest(from)?;
        if len == 0 {
            return Ok((snapshot, None));
        }
        let zxid = rest.long()?;
        check_seal(&mut rest)?;
        Ok((snapshot, Some(zxid)))
    }

    /// Reads the tree and its digest. Also returns the bytes after them, and their number.
    fn read_with_rest(from: impl BufRead) -> Result<(Snapshot, InMemory, usize), Damage> {
        let mut from = Stream::new(from);
        if from.array()? != MAGIC {
            return Err(Damage::at(0, "this is not a snapshot"));
        }
        let (_version, _database) = (from.int()?, from.long()?);
        let mut tree = DataTree::default();
        read_parts(&mut from, &mut |part| part.add_to(&mut tree))?;
        if tree.nodes().len() == 0 {
            return Err(Damage::at(from.offset(), "there is no root node"));
        }
        check_seal(&mut from)?;
        let (mut rest, len) = from.into_rest(TAIL_BYTES_MAX)?;
        // Versions before 3.6 write no digest. The section with the last zxid is shorter, and can appear without it.
        Ok(match len.checked_sub(DIGEST_BYTES) {
            Some(len) => (Snapshot { tree, digest: read_digest(&mut rest)? }, rest, len),
            None => (Snapshot { tree, digest: None }, rest, len),
        })
    }

    /// Writes the snapshot without compression.
    ///
    /// # Errors
    /// Those of `to`, and an error if a node has no access control list.
    pub fn write(&self, to: impl Write) -> io::Result<()> {
        let mut to = ChecksumWriter { to, sum: Adler32::new(), buffer: BytesMut::new() };
        to.fields(|to| {
            to.int(i32::from_be_bytes(MAGIC));
            to.int(VERSION);
            to.long(DATABASE);
            to.int(self.tree.sessions().len() as i32);
        })?;
        for (id, timeout_ms) in self.tree.sessions() {
            to.fields(|to| {
                to.long(id);
                to.int(timeout_ms);
            })?;
        }
        // Each different list gets a number. The entries of a shared list are compared only for its first node.
        let mut lists: BTreeMap<&[Acl], i64> = BTreeMap::new();
        let mut numbers = BTreeMap::new();
        for (path, node) in self.tree.nodes() {
            let list = node.acl.as_deref();
            let list =
                list.ok_or_else(|| io::Error::other(format!("{path:?} has no access control list")))?;
            let next = lists.len() as i64 + 1;
            numbers.entry(node.acl_address()).or_insert_with(|| *lists.entry(list).or_insert(next));
        }
        to.fields(|to| to.int(lists.len() as i32))?;
        for (list, number) in &lists {
            to.fields(|to| {
                to.long(*number);
                to.vec(list);
            })?;
        }
        for (path, node) in self.tree.nodes() {
            to.fields(|to| {
                to.string(path);
                to.buffer(node.data.as_deref());
                to.long(numbers[&node.acl_address()]);
                write_stat(&node.stat, to);
            })?;
        }
        to.fields(|to| to.string(END))?;
        to.seal()?;
        if let Some(TreeDigest { zxid, value }) = self.digest {
            to.fields(|to| {
                to.long(zxid);
                to.int(DIGEST_VERSION);
                to.long(value);
            })?;
            to.seal()?;
            // ZooKeeper 3.9 also reads the last zxid.
            to.fields(|to| to.long(zxid))?;
            to.seal()?;
        }
        to.to.flush()
    }
}

fn read_parts<R: BufRead>(
    from: &mut Stream<R>,
    take: &mut dyn FnMut(Part) -> Result<(), &'static str>,
) -> Result<(), Damage> {
    for _ in 0..from.int()? {
        take(Part::Session { id: from.long()?, timeout_ms: from.int()? })
            .map_err(|what| Damage::at(from.offset(), what))?;
    }
    let lists = read_lists(from)?;
    loop {
        let offset = from.offset();
        let path = from.text()?;
        if path == END {
            return Ok(());
        }
        let data = from.buffer()?.map(Vec::into_boxed_slice);
        let acl = lists.get(&from.long()?).cloned();
        let node = Node { data, acl, stat: read_stat(from)? };
        take(Part::Node { path, node }).map_err(|what| Damage::at(offset, what))?;
    }
}

fn read_lists<R: BufRead>(from: &mut Stream<R>) -> Result<BTreeMap<i64, Arc<[Acl]>>, Damage> {
    let mut lists = BTreeMap::from([(OPEN, Arc::from([Acl::open()]))]);
    for _ in 0..from.int()? {
        let number = from.long()?;
        let (offset, entries) = (from.offset(), from.int()?);
        if entries > ACL_ENTRIES_MAX {
            return Err(Damage::at(offset, "an access control list has too many entries"));
        }
        let mut list = Vec::new();
        for _ in 0..entries {
            let perms = from.int()?;
            list.push(Acl { perms, id: Id { scheme: from.text()?, id: from.text()? } });
        }
        lists.insert(number, list.into());
    }
    Ok(lists)
}

fn read_stat<R: BufRead>(from: &mut Stream<R>) -> Result<Stat, Damage> {
    Ok(Stat {
        czxid: from.long()?,
        mzxid: from.long()?,
        ctime_ms: from.long()?,
        mtime_ms: from.long()?,
        version: from.int()?,
        cversion: from.int()?,
        aversion: from.int()?,
        ephemeral_owner: from.long()?,
        pzxid: from.long()?,
    })
}

fn write_stat(stat: &Stat, to: &mut Writer<'_>) {
    for long in [stat.czxid, stat.mzxid, stat.ctime_ms, stat.mtime_ms] {
        to.long(long);
    }
    for int in [stat.version, stat.cversion, stat.aversion] {
        to.int(int);
    }
    to.long(stat.ephemeral_owner);
    to.long(stat.pzxid);
}

fn check_seal<R: BufRead>(from: &mut Stream<R>) -> Result<(), Damage> {
    let (offset, expected) = (from.offset(), from.checksum());
    if from.long()? != expected || from.text()? != END {
        return Err(Damage::at(offset, "the checksum is wrong"));
    }
    Ok(())
}

fn read_digest(from: &mut InMemory) -> Result<Option<TreeDigest>, Damage> {
    let (zxid, version, value) = (from.long()?, from.int()?, from.long()?);
    check_seal(from)?;
    // A server without any transaction writes zeros.
    Ok((version == DIGEST_VERSION && zxid > 0).then_some(TreeDigest { zxid, value }))
}

/// A writer that calculates the checksum of everything it writes.
struct ChecksumWriter<W> {
    to: W,
    sum: Adler32,
    buffer: BytesMut,
}

impl<W: Write> ChecksumWriter<W> {
    fn fields(&mut self, put: impl FnOnce(&mut Writer<'_>)) -> io::Result<()> {
        self.buffer.clear();
        put(&mut Writer::new(&mut self.buffer));
        self.sum.write_slice(&self.buffer);
        self.to.write_all(&self.buffer)
    }

    fn seal(&mut self) -> io::Result<()> {
        let checksum = self.sum.checksum().into();
        self.fields(|to| {
            to.long(checksum);
            to.string(END);
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn node(owner: i64, acl: &[Acl]) -> Node {
        let stat = Stat { czxid: 5, cversion: 2, ephemeral_owner: owner, ..Stat::default() };
        Node { data: Some(b"data"[..].into()), acl: Some(acl.into()), stat }
    }

    fn snapshot() -> Snapshot {
        let mut tree = DataTree::default();
        tree.add_session(7, 4_000);
        let open = [Acl::open()];
        let other = [Acl { perms: 1, id: Id::new("digest", "a:b") }];
        for (path, owner, acl) in [("", 0, &open), ("/a", 0, &other), ("/a-b", 7, &open), ("/a/b", 0, &other)]
        {
            tree.add_node(path.to_owned(), node(owner, acl)).unwrap();
        }
        let digest = Some(TreeDigest { zxid: 9, value: tree.digest() });
        Snapshot { tree, digest }
    }

    fn written(snapshot: &Snapshot) -> Vec<u8> {
        let mut file = Vec::new();
        snapshot.write(&mut file).unwrap();
        file
    }

    #[test]
    fn what_is_written_is_read_back() {
        let snapshot = snapshot();
        assert_eq!(Snapshot::read(&*written(&snapshot)), Ok(snapshot));
    }

    #[test]
    fn the_first_snapshot_has_no_digest() {
        let digest = Some(TreeDigest { zxid: 0, value: 0 });
        let first = Snapshot::read(&*written(&Snapshot { digest, ..snapshot() }));
        assert_eq!(first, Ok(Snapshot { digest: None, ..snapshot() }));
    }

    #[test]
    fn every_truncation_before_the_digest_is_detected() {
        let file = written(&Snapshot { digest: None, ..snapshot() });
        for cut in 0..file.len() {
            assert!(Snapshot::read(&file[..cut]).is_err(), "cut to {cut}");
        }
    }

    #[test]
    fn a_huge_access_control_list_is_refused_before_it_is_read() {
        let lists = [&1_i32.to_be_bytes()[..], &[0; 8], &i32::MAX.to_be_bytes()].concat();
        assert_eq!(read_lists(&mut Stream::new(&lists[..])).unwrap_err().offset, Some(12));
    }

    proptest! {
        /// The header is excluded, because its version and database are not checked.
        #[test]
        fn every_bit_flip_after_the_header_is_detected(byte in 16_usize..400, bit in 0_u32..8) {
            let mut file = written(&Snapshot { digest: None, ..snapshot() });
            let byte = byte % file.len();
            file[byte] ^= 1_u8 << bit;
            prop_assert!(Snapshot::read(&*file).is_err() || byte < 16);
        }
    }
}
