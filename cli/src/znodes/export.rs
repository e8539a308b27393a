//! `export`. An export is complete or fails: nothing is printed before all nodes were read.

use anyhow::{Result, ensure};
use clap::Args;
use zke_tree::SnapshotNode;
use zke_wire::{Acl, ErrorCode, Stat};

use super::document::{Document, NodesBuilder, acl_text, is_masked};
use super::saved::Collector;
use super::sequence::lost::LostCounters;
use super::source::Source;
use super::walk::{Walk, not_listed, read_each};
use super::{SYSTEM, below, in_session, path};
use crate::exit::Exit;
use crate::output::{self, Format, counted};
use crate::reach::ConnectOptions;
use crate::reach::session::Session;

#[derive(Args)]
pub struct Export {
    /// The root of the subtree
    #[arg(default_value = "/", value_parser = path)]
    path: String,
    /// Leave out the ACLs
    #[arg(long)]
    no_acl: bool,
    #[command(flatten)]
    source: Source,
}

/// A document that is being collected.
#[derive(Clone, Default)]
pub struct Draft {
    root: String,
    no_acl: bool,
    has_root: bool,
    nodes: NodesBuilder,
    ephemerals: usize,
    lost: LostCounters,
}

impl Export {
    pub async fn run(&self, place: &ConnectOptions, format: Format) -> Result<()> {
        let empty = Draft::new(&self.path, self.no_acl);
        let document = match self.source.saved(place, &self.path, empty.clone()).await? {
            Some(draft) => draft.finish()?,
            None => in_session(&place.find(None).await?, async |session| empty.read(session).await).await?,
        };
        if format == Format::Text { Format::Json } else { format }.print(&document, String::new)
    }
}

impl Draft {
    pub fn new(root: &str, no_acl: bool) -> Self {
        Self { root: root.to_owned(), no_acl, ..Self::default() }
    }

    /// Reads the live subtree.
    pub async fn read(mut self, session: &mut Session) -> Result<Document> {
        let mut walk = Walk::without_system(&self.root);
        while let Some(mut found) = walk.next(session).await? {
            found.retain(|node| node.stat.is_none_or(|stat| self.admit(&node.path, stat)));
            read_each(session, &found, |path, data, acl| self.push(&path, data.as_deref(), &acl)).await?;
        }
        drop(walk);
        self.finish()
    }

    /// Counts a node, and returns whether it belongs in the document.
    fn admit(&mut self, path: &str, stat: Stat) -> bool {
        self.has_root |= path == self.root;
        let is_system = self.root == "/" && (path == "/" || below(SYSTEM, path).is_some());
        if is_system || below(&self.root, path).is_none() {
            return false;
        }
        self.lost.add(path, stat);
        self.ephemerals += usize::from(stat.ephemeral_owner != 0);
        stat.ephemeral_owner == 0
    }

    fn push(&mut self, path: &str, data: Option<&[u8]>, acl: &[Acl]) -> Result<()> {
        let acl = if self.no_acl { &[] } else { acl };
        // A copy of a masked entry is useless.
        if acl.iter().any(is_masked) {
            return Err(Exit::Denied.because(format!(
                "cannot read the whole ACL of {path}: log in as its owner, or use --no-acl if the copies may be \
                 open to everybody. If its owner also sees the digest x, correct the ACL"
            )));
        }
        self.nodes.push(path, acl.iter().map(acl_text), data)
    }

    fn finish(self) -> Result<Document> {
        ensure!(self.has_root, not_listed(&self.root, ErrorCode::NoNode));
        self.lost.warn();
        if self.ephemerals > 0 {
            output::note(&format!("left out {}", counted(self.ephemerals, "ephemeral node")));
        }
        Ok(Document { root: self.root, nodes: self.nodes.finish() })
    }
}

impl Collector for Draft {
    fn add(&mut self, node: SnapshotNode) -> Result<()> {
        if self.admit(&node.path, node.stat) {
            self.push(&node.path, node.data.as_deref(), &node.acl.to_vec())?;
        }
        Ok(())
    }
}
