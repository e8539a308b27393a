//! Lists a subtree, with many requests at a time. Nodes that are deleted meanwhile are left out.

use std::cmp::Ordering;
use std::iter;

use anyhow::{Error, Result};
use bytes::Bytes;
use indicatif::ProgressBar;
use zke_wire::path::name;
use zke_wire::{Acl, ErrorCode, Request, Response, Stat};

use super::source::Readable;
use super::{SYSTEM, wrong_answer};
use crate::exit::Exit;
use crate::output::{self, counted};
use crate::reach::session::{BATCH, batches, refused};

pub struct VisitedNode {
    pub path: String,
    /// The depth below the root of the subtree, which has depth 0.
    pub depth: usize,
    /// The stat; `None` if an ACL hides the node, and with it its children.
    pub stat: Option<Stat>,
}

/// The listing of a subtree. It holds only the names of the nodes that it has not visited yet.
pub struct Walk {
    /// The root, until it is visited.
    root: Option<String>,
    depth_max: usize,
    skips_system: bool,
    open: Vec<Unvisited>,
    bar: ProgressBar,
}

/// The remaining children of one parent.
struct Unvisited {
    parent: String,
    depth: usize,
    names: Vec<String>,
}

/// Calls [`Walk::all`].
pub async fn walk(tree: &mut impl Readable, root: &str, depth_max: usize) -> Result<Vec<VisitedNode>> {
    Walk::new(root, depth_max).all(tree).await
}

impl Walk {
    fn new(root: &str, depth_max: usize) -> Self {
        let bar = output::progress("reading", Some(1));
        Self { root: Some(root.to_owned()), depth_max, skips_system: false, open: Vec::new(), bar }
    }

    /// Lists a whole subtree. For `/`, it leaves out `/zookeeper`, with all quotas in it.
    pub fn without_system(root: &str) -> Self {
        Self { skips_system: root == "/", ..Self::new(root, usize::MAX) }
    }

    /// Returns the nodes sorted by name, each directly before its subtree.
    pub async fn all(mut self, tree: &mut impl Readable) -> Result<Vec<VisitedNode>> {
        let mut found = Vec::new();
        while let Some(batch) = self.next(tree).await? {
            found.extend(batch);
        }
        found.sort_unstable_by(|one, other| tree_order(&one.path, &other.path));
        Ok(found)
    }

    /// Returns some more nodes, in no particular order. Their parents were returned earlier.
    pub async fn next(&mut self, tree: &mut impl Readable) -> Result<Option<Vec<VisitedNode>>> {
        let batch: Vec<_> = iter::from_fn(|| self.pop()).take(BATCH).collect();
        if batch.is_empty() {
            return Ok(None);
        }
        let requests = batch.iter().cloned().map(|(path, depth)| match depth < self.depth_max {
            true => Request::GetChildren { path, watch: false, with_stat: true },
            false => Request::Exists { path, watch: false },
        });
        let mut found = Vec::new();
        for (answer, (path, depth)) in tree.answers(requests).await?.into_iter().zip(batch) {
            self.bar.inc(1);
            let stat = match answer {
                Ok(Response::Children2 { children, stat }) => {
                    self.push(&path, depth + 1, children);
                    Some(stat)
                }
                Ok(Response::Stat(stat)) => Some(stat),
                Ok(_) => return wrong_answer(),
                Err(ErrorCode::NoNode) if depth > 0 => continue,
                Err(ErrorCode::NoAuth) if depth > 0 => None,
                Err(code) => return Err(not_listed(&path, code)),
            };
            found.push(VisitedNode { path, depth, stat });
        }
        Ok(Some(found))
    }

    fn push(&mut self, parent: &str, depth: usize, mut names: Vec<String>) {
        if self.skips_system && depth == 1 {
            names.retain(|one| one != name(SYSTEM));
        }
        self.bar.inc_length(names.len() as u64);
        self.open.push(Unvisited { parent: parent.trim_end_matches('/').to_owned(), depth, names });
    }

    fn pop(&mut self) -> Option<(String, usize)> {
        while let Some(Unvisited { parent, depth, names }) = self.open.last_mut() {
            if let Some(name) = names.pop() {
                return Some((format!("{parent}/{name}"), *depth));
            }
            self.open.pop();
        }
        Some((self.root.take()?, 0))
    }
}

/// Calls `visit` with the path, the data and the ACL of each node. Fails if an ACL hides one.
pub async fn read_each(
    tree: &mut impl Readable,
    found: &[VisitedNode],
    mut visit: impl FnMut(String, Option<Bytes>, Vec<Acl>) -> Result<()>,
) -> Result<()> {
    let data_bytes =
        |node: &&VisitedNode| node.stat.map_or(0, |stat| stat.data_length.unsigned_abs() as usize);
    for batch in batches(found.iter(), data_bytes) {
        let paths = || batch.iter().map(|node| node.path.clone());
        let data = tree.answers(paths().map(|path| Request::GetData { path, watch: false })).await?;
        let acls = tree.answers(paths().map(|path| Request::GetAcl { path })).await?;
        for (path, answers) in paths().zip(data.into_iter().zip(acls)) {
            match answers {
                (Ok(Response::Data { data, .. }), Ok(Response::Acl { acl, .. })) => visit(path, data, acl)?,
                (Err(ErrorCode::NoNode), _) | (_, Err(ErrorCode::NoNode)) => {}
                (Err(code), _) | (_, Err(code)) => return Err(refused(&format!("read {path}"), code)),
                _ => return wrong_answer(),
            }
        }
    }
    Ok(())
}

/// Compares paths name by name, so that `/a/b` is before `/a-b`.
pub fn tree_order(one: impl AsRef<[u8]>, other: impl AsRef<[u8]>) -> Ordering {
    let (one, other) = (one.as_ref(), other.as_ref());
    match one.iter().zip(other).find(|(one, other)| one != other) {
        Some((one, other)) => (*one != b'/', one).cmp(&(*other != b'/', other)),
        None => one.len().cmp(&other.len()),
    }
}

/// Explains why the children of a node were not listed.
pub fn not_listed(path: &str, code: ErrorCode) -> Error {
    match code {
        ErrorCode::MarshallingError => Exit::Failed.because(format!(
            "cannot read {path}: the names of its children are too long for one answer of the server ({code:?})"
        )),
        _ => refused(&format!("read {path}"), code),
    }
}

/// Fails if an ACL hides a node.
pub fn expect_visible(found: &[VisitedNode]) -> Result<()> {
    let hidden = found.iter().find(|node| node.stat.is_none());
    hidden.map_or(Ok(()), |node| Err(not_listed(&node.path, ErrorCode::NoAuth)))
}

/// Prints a warning if ACLs hide some nodes.
pub fn warn_of_hidden(found: &[VisitedNode]) {
    let hidden: Vec<_> = found.iter().filter(|node| node.stat.is_none()).collect();
    if let Some(VisitedNode { path, .. }) = hidden.first() {
        output::note(&format!(
            "warning: ACLs hide {}, such as {path}: log in to see more",
            counted(hidden.len(), "subtree")
        ));
    }
}
