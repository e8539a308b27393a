//! The nodes of a document in one buffer. A node needs 16 bytes more than its path, ACL and data, which is about what
//! the names of its fields need in a file. With a string for each part, a small node would need ten times as much.

use std::fmt;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use serde::de::{self, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use zke_wire::Acl;

use super::{Node, parse_acl};
use crate::znodes::walk::tree_order;

/// The byte before each ACL entry. No text in UTF-8 has it.
const ENTRY: u8 = 0xff;
/// The byte before the data, if the node has any. No text in UTF-8 has it.
const DATA: u8 = 0xfe;

#[derive(Clone, Default)]
pub struct NodesBuilder {
    buffer: Vec<u8>,
    records: Vec<Record>,
}

/// Nodes in tree order: each is directly before its subtree.
pub struct Nodes {
    buffer: Bytes,
    records: Vec<Record>,
}

/// The place of a node in the buffer, which has its path, its ACL and its data, in this order.
#[derive(Clone, Copy)]
struct Record {
    start: usize,
    path_len: u32,
    len: u32,
}

impl Record {
    fn path(self, buffer: &[u8]) -> &[u8] {
        &buffer[self.start..][..self.path_len as usize]
    }
}

impl NodesBuilder {
    pub fn push(&mut self, path: &str, acl: impl Iterator<Item = String>, data: Option<&[u8]>) -> Result<()> {
        let start = self.buffer.len();
        self.buffer.extend(path.as_bytes());
        for entry in acl {
            self.buffer.push(ENTRY);
            self.buffer.extend(entry.as_bytes());
        }
        if let Some(data) = data {
            self.buffer.push(DATA);
            self.buffer.extend(data);
        }
        let len = u32::try_from(self.buffer.len() - start).context("it has more than 4 GiB")?;
        self.records.push(Record { start, path_len: path.len() as u32, len });
        Ok(())
    }

    pub fn finish(self) -> Nodes {
        let Self { buffer, mut records } = self;
        records.sort_unstable_by(|one, other| tree_order(one.path(&buffer), other.path(&buffer)));
        Nodes { buffer: buffer.into(), records }
    }

    fn push_node(&mut self, node: &mut Node) -> Result<()> {
        let data = node.take_data()?;
        // An empty list is kept as one empty entry, so that it differs from a missing one.
        let acl = node.acl.take().map(|acl| if acl.is_empty() { vec![String::new()] } else { acl });
        self.push(&node.path, acl.into_iter().flatten(), data.as_deref())
    }
}

impl Nodes {
    pub fn len(&self) -> usize {
        self.records.len()
    }

    pub fn position(&self, path: &str) -> Option<usize> {
        self.records.binary_search_by(|record| tree_order(record.path(&self.buffer), path)).ok()
    }

    pub fn path(&self, at: usize) -> &str {
        text(self.records[at].path(&self.buffer))
    }

    pub fn data(&self, at: usize) -> Option<Bytes> {
        self.acl_and_data(at).1.map(|data| self.buffer.slice_ref(data))
    }

    /// Returns the ACL, which is empty if the document has none.
    pub fn acl(&self, at: usize) -> Result<Vec<Acl>> {
        ensure!(
            !self.entries(at).eq([""]),
            "its acl is empty: list who may use the node, or remove the field to leave a new node open to everybody"
        );
        self.entries(at).map(parse_acl).collect()
    }

    fn entries(&self, at: usize) -> impl Iterator<Item = &str> {
        self.acl_and_data(at).0.split(|byte| *byte == ENTRY).skip(1).map(text)
    }

    fn acl_and_data(&self, at: usize) -> (&[u8], Option<&[u8]>) {
        let Record { start, path_len, len } = self.records[at];
        let rest = &self.buffer[start..][path_len as usize..len as usize];
        let mut parts = rest.splitn(2, |byte| *byte == DATA);
        (parts.next().unwrap_or_default(), parts.next())
    }
}

fn text(bytes: &[u8]) -> &str {
    str::from_utf8(bytes).expect("paths and entries were pushed as text")
}

impl Serialize for Nodes {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq((0..self.len()).map(|at| {
            let mut node = Node::new(self.path(at).to_owned(), self.data(at));
            node.set_acl(self.entries(at).map(str::to_owned).collect());
            node
        }))
    }
}

impl<'de> Deserialize<'de> for Nodes {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(NodesBuilder::default())
    }
}

impl<'de> Visitor<'de> for NodesBuilder {
    type Value = Nodes;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a list of znodes")
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut list: A) -> Result<Nodes, A::Error> {
        while let Some(mut node) = list.next_element::<Node>()? {
            self.push_node(&mut node)
                .map_err(|error| de::Error::custom(format!("{}: {error:#}", node.path)))?;
        }
        Ok(self.finish())
    }
}
