//! A part of the tree in a backup or at a past moment. It exists only after the archive or the replay has passed its checks.

use std::collections::HashMap;
use std::io::Read as _;

use anyhow::{Context as _, Result};
use zke_backups::replay::Tree;
use zke_backups::{Archive, Moment};
use zke_tree::{NodeReader, Pass, SnapshotNode};
use zke_wire::path::{name, parent};
use zke_wire::{ErrorCode, Request, Response};

use super::below;
use crate::backups::archive::Located;
use crate::backups::blocking;
use crate::backups::bucket::BucketOptions;
use crate::backups::log::ArchivedLog;
use crate::output;
use crate::reach::ConnectOptions;
use crate::reach::session::Answer;

const READ_BYTES: usize = 256 << 10;

/// The part of a tree that a command reads. Only this part of a backup is held in memory.
#[derive(Clone, Copy)]
pub struct Part<'a> {
    pub root: &'a str,
    pub depth_max: usize,
    pub has_data: bool,
}

#[derive(Default)]
pub struct SavedTree {
    /// The nodes and the names of their children, by path.
    nodes: HashMap<String, (SnapshotNode, Vec<String>)>,
}

impl SavedTree {
    pub async fn load(
        place: &ConnectOptions,
        backup: &str,
        bucket: &BucketOptions,
        part: Part<'_>,
    ) -> Result<Self> {
        let located = Located::find(place, backup, bucket).await?;
        let _bar = output::progress("reading the backup", None);
        let (root, Part { depth_max, has_data, .. }) = (part.root.to_owned(), part);
        blocking(move || Self::read(located, Part { root: &root, depth_max, has_data })).await
    }

    pub async fn replay(log: ArchivedLog, at: Moment, part: Part<'_>) -> Result<Self> {
        let (root, Part { depth_max, has_data, .. }) = (part.root.to_owned(), part);
        log.replay(at, move |whole| Ok(Self::copy(whole, Part { root: &root, depth_max, has_data }))).await?.0
    }

    pub fn answer(&self, request: &Request) -> Answer {
        let find = |path: &String| self.nodes.get(path).ok_or(ErrorCode::NoNode);
        match request {
            Request::Exists { path, .. } => find(path).map(|(node, _)| Response::Stat(node.stat)),
            Request::GetData { path, .. } => {
                find(path).map(|(node, _)| Response::Data { data: node.data.clone(), stat: node.stat })
            }
            Request::GetAcl { path } => {
                find(path).map(|(node, _)| Response::Acl { acl: node.acl.to_vec(), stat: node.stat })
            }
            Request::GetChildren { path, with_stat, .. } => find(path).map(|(node, names)| match with_stat {
                true => Response::Children2 { children: names.clone(), stat: node.stat },
                false => Response::Children { children: names.clone() },
            }),
            _ => Err(ErrorCode::Unimplemented),
        }
    }

    /// Returns the nodes in no particular order.
    pub fn into_nodes(self) -> impl Iterator<Item = SnapshotNode> {
        self.nodes.into_values().map(|(node, _)| node)
    }

    fn read(Located { location, access, mut sha256 }: Located, part: Part<'_>) -> Result<Self> {
        let (mut tree, mut reader) = (Self::default(), NodeReader::new(part.root));
        loop {
            let mut archive = Archive::open(&location, &access)?;
            let pass = tree.read_pass(&mut reader, &mut archive, part);
            // All passes must read the same bytes.
            sha256 = Some(archive.finish(sha256.as_deref())?.sha256);
            if pass.with_context(|| format!("cannot read {location}"))? != Pass::Again {
                return Ok(tree);
            }
        }
    }

    fn copy(mut whole: Tree<'_>, part: Part<'_>) -> Result<Self> {
        let (mut tree, mut reader) = (Self::default(), NodeReader::new(part.root));
        loop {
            whole.content(|bytes| reader.feed(bytes, &mut |node| tree.add(node, part)))?;
            if reader.end_pass()? != Pass::Again {
                return Ok(tree);
            }
        }
    }

    fn read_pass(&mut self, reader: &mut NodeReader, archive: &mut Archive, part: Part<'_>) -> Result<Pass> {
        let mut chunk = vec![0; READ_BYTES];
        loop {
            match archive.read(&mut chunk)? {
                0 => return Ok(reader.end_pass()?),
                length => reader.feed(&chunk[..length], &mut |node| self.add(node, part))?,
            }
        }
    }

    fn add(&mut self, mut node: SnapshotNode, part: Part<'_>) {
        if below(part.root, &node.path).is_none_or(|rest| rest.matches('/').count() > part.depth_max) {
            return;
        }
        node.data = node.data.filter(|_| part.has_data);
        if let Some((_, names)) = parent(&node.path).and_then(|parent| self.nodes.get_mut(parent)) {
            names.push(name(&node.path).to_owned());
        }
        self.nodes.insert(node.path.clone(), (node, Vec::new()));
    }
}
