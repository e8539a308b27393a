//! The nodes of a checked document at their new place, parents first. The node `/` is never among them.
//!
//! A plan holds no copy of the document: it builds a path or an ACL when that is needed.

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use bytes::Bytes;
use zke_wire::Acl;
use zke_wire::path::parent;

use crate::exit::Exit;
use crate::znodes::document::{Document, Nodes};
use crate::znodes::{below, path_to_change};

pub struct Plan<'a> {
    nodes: &'a Nodes,
    /// The old root, without a slash at its end.
    from: &'a str,
    /// The new root, without a slash at its end.
    to: &'a str,
    /// 1 if the first node would become `/`, and otherwise 0.
    skipped: usize,
    no_acl: bool,
}

impl<'a> Plan<'a> {
    pub fn new(Document { root, nodes }: &'a Document, to: &'a str, no_acl: bool) -> Result<Self> {
        let check = |at: usize| {
            let path = nodes.path(at);
            path_to_change(path).map_err(|_| anyhow!("its path is not valid"))?;
            below(root, path).with_context(|| format!("it is outside {root}"))?;
            ensure!(at == 0 || nodes.path(at - 1) != path, "it appears twice");
            if no_acl { Ok(()) } else { nodes.acl(at).map(drop) }
        };
        (0..nodes.len())
            .try_for_each(|at| check(at).with_context(|| format!("cannot import {}", nodes.path(at))))?;
        let (from, to) = (root.trim_end_matches('/'), to.trim_end_matches('/'));
        let skipped = usize::from(to.is_empty() && nodes.len() > 0 && below(from, nodes.path(0)) == Some(""));
        if skipped == 1 && nodes.len() == 1 && root != "/" {
            return Err(Exit::Usage
                .because("nothing was written, because / cannot be replaced: name a path below it"));
        }
        for at in 0..nodes.len() {
            // In tree order, the node before a child is its parent or another descendant of that parent.
            if let Some(parent) = parent(nodes.path(at))
                && let Some(rest) = below(from, parent).filter(|rest| !rest.is_empty())
                && (at == 0 || below(parent, nodes.path(at - 1)).is_none())
            {
                bail!("cannot import the children of {to}{rest}: add the znode {parent} to the file");
            }
        }
        Ok(Self { nodes, from, to, skipped, no_acl })
    }

    pub fn len(&self) -> usize {
        self.nodes.len() - self.skipped
    }

    pub fn path(&self, at: usize) -> String {
        [self.to, self.nodes.path(at + self.skipped)[self.from.len()..].trim_end_matches('/')].concat()
    }

    pub fn data(&self, at: usize) -> Option<Bytes> {
        self.nodes.data(at + self.skipped)
    }

    /// Returns the ACL, which is empty if none is set.
    pub fn acl(&self, at: usize) -> Vec<Acl> {
        if self.no_acl {
            Vec::new()
        } else {
            self.nodes.acl(at + self.skipped).expect("each ACL was checked")
        }
    }

    pub fn has_children(&self, at: usize) -> bool {
        let at = at + self.skipped;
        at + 1 < self.nodes.len() && parent(self.nodes.path(at + 1)) == Some(self.nodes.path(at))
    }

    /// Finds a node by its new path.
    pub fn position(&self, path: &str) -> Option<usize> {
        let old = [self.from, below(self.to, path)?].concat();
        self.nodes.position(if old.is_empty() { "/" } else { &old })?.checked_sub(self.skipped)
    }
}
