//! A part of the tree in a backup or at a past moment. It exists only after the archive or the replay has passed its checks.

use std::collections::HashMap;
use std::io::Read as _;

use anyhow::{Context as _, Result};
use zke_backups::replay::Tree;
use zke_backups::{Archive, Moment};
use zke_tree::{CorruptSnapshot, NodeReader, Pass, SnapshotNode};
use zke_wire::path::{name, parent};
use zke_wire::{ErrorCode, Request, Response};

use super::below;
use crate::backups::archive::Located;
use crate::backups::blocking;
use crate::backups::log::ArchivedLog;
use crate::output;
use crate::reach::session::Answer;

const READ_BYTES: usize = 256 << 10;

/// The part of a tree that a command reads. Only this part of a backup is held in memory.
#[derive(Clone, Copy)]
pub struct Part<'a> {
    pub root: &'a str,
    pub depth_max: usize,
    pub has_data: bool,
}

/// A receiver of the nodes of a subtree and of its ancestors, in no particular order.
pub trait Collector: Clone + Send + 'static {
    fn add(&mut self, node: SnapshotNode) -> Result<()>;
}

#[derive(Clone)]
pub struct SavedTree {
    root: String,
    depth_max: usize,
    has_data: bool,
    nodes: HashMap<String, SnapshotNode>,
    /// The names of the children, by the path of their parent.
    children: HashMap<String, Vec<String>>,
}

impl SavedTree {
    /// Returns an empty tree that collects `part`.
    pub fn of(Part { root, depth_max, has_data }: Part<'_>) -> Self {
        Self { root: root.to_owned(), depth_max, has_data, nodes: HashMap::new(), children: HashMap::new() }
    }

    pub fn answer(&self, request: &Request) -> Answer {
        let find = |path: &String| self.nodes.get(path).ok_or(ErrorCode::NoNode);
        match request {
            Request::Exists { path, .. } => find(path).map(|node| Response::Stat(node.stat)),
            Request::GetData { path, .. } => {
                find(path).map(|node| Response::Data { data: node.data.clone(), stat: node.stat })
            }
            Request::GetAcl { path } => {
                find(path).map(|node| Response::Acl { acl: node.acl.to_vec(), stat: node.stat })
            }
            Request::GetChildren { path, with_stat, .. } => {
                let children = self.children.get(path).cloned().unwrap_or_default();
                find(path).map(|node| match with_stat {
                    true => Response::Children2 { children, stat: node.stat },
                    false => Response::Children { children },
                })
            }
            _ => Err(ErrorCode::Unimplemented),
        }
    }

    /// Returns the nodes in no particular order.
    pub fn into_nodes(self) -> impl Iterator<Item = SnapshotNode> {
        self.nodes.into_values()
    }
}

impl Collector for SavedTree {
    fn add(&mut self, mut node: SnapshotNode) -> Result<()> {
        if below(&self.root, &node.path).is_some_and(|rest| rest.matches('/').count() <= self.depth_max) {
            node.data = node.data.filter(|_| self.has_data);
            if let Some(parent) = parent(&node.path) {
                self.children.entry(parent.to_owned()).or_default().push(name(&node.path).to_owned());
            }
            self.nodes.insert(node.path.clone(), node);
        }
        Ok(())
    }
}

/// Adds the subtree `root` of a backup to `empty`.
pub async fn load<C: Collector>(
    Located { location, access, mut sha256 }: Located,
    root: &str,
    empty: C,
) -> Result<C> {
    let _bar = output::progress("reading the backup", None);
    let mut reading = Reading::new(root, empty);
    blocking(move || {
        loop {
            let mut archive = Archive::open(&location, &access)?;
            let pass = reading.read_pass(&mut archive);
            // All passes must read the same bytes.
            sha256 = Some(archive.finish(sha256.as_deref())?.sha256);
            if pass.with_context(|| format!("cannot read {location}"))? != Pass::Again {
                return reading.collected;
            }
        }
    })
    .await
}

/// Adds the subtree `root` of a past moment to `empty`.
pub async fn replay<C: Collector>(log: ArchivedLog, at: Moment, root: &str, empty: C) -> Result<C> {
    let root = root.to_owned();
    log.replay(at, move |whole| Ok(Reading::new(&root, empty.clone()).copy(whole))).await?.0
}

struct Reading<C> {
    reader: NodeReader,
    /// The collector, or its first error. A damaged archive is reported before that error.
    collected: Result<C>,
}

impl<C: Collector> Reading<C> {
    fn new(root: &str, empty: C) -> Self {
        Self { reader: NodeReader::in_any_order(root), collected: Ok(empty) }
    }

    fn copy(mut self, mut whole: Tree<'_>) -> Result<C> {
        loop {
            whole.content(|bytes| self.feed(bytes))?;
            if self.reader.end_pass()? != Pass::Again {
                return self.collected;
            }
        }
    }

    fn read_pass(&mut self, archive: &mut Archive) -> Result<Pass> {
        let mut chunk = vec![0; READ_BYTES];
        loop {
            match archive.read(&mut chunk)? {
                0 => return Ok(self.reader.end_pass()?),
                length => self.feed(&chunk[..length])?,
            }
        }
    }

    fn feed(&mut self, bytes: &[u8]) -> Result<(), CorruptSnapshot> {
        self.reader.feed(bytes, &mut |node| {
            if let Ok(collector) = &mut self.collected
                && let Err(error) = collector.add(node)
            {
                self.collected = Err(error);
            }
        })
    }
}
