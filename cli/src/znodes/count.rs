//! `zke du --count-only`: finds the subtrees with the most znodes. The server counts them, and the number of requests is
//! bounded for any tree.
//!
//! A child has fewer znodes than its parent, so the search takes the largest subtree first. It looks into a directory
//! only when one of its children could be the next row.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use anyhow::Result;
use zke_wire::{ErrorCode, Request, Response};

use super::source::Readable;
use super::walk::{VisitedNode, not_listed, warn_of_hidden};
use super::wrong_answer;
use crate::output::{self, counted};
use crate::reach::session::{BATCH, refused};

/// The maximum number of children that one search counts, and the widest directory that it lists. Each count is a
/// request, for which the server visits the subtree.
const CHILDREN_MAX: u64 = 1_000;

/// The fields are in the order of their rank.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Candidate {
    /// The number of znodes, or for `Children` the most that one of them can have.
    nodes: u64,
    kind: Kind,
    path: Reverse<String>,
    depth: usize,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Subtree,
    /// This number of children, which are not listed yet.
    Children(u64),
}

/// Returns up to `limit` subtrees with their numbers of znodes, the largest first.
pub async fn largest(
    tree: &mut impl Readable,
    root: &str,
    depth_max: usize,
    limit: usize,
) -> Result<Vec<(u64, String)>> {
    let (mut rows, mut hidden, mut budget) = (Vec::new(), Vec::new(), CHILDREN_MAX);
    let mut open = BinaryHeap::from(count(tree, &[root.to_owned()], 0, &mut hidden).await?);
    while rows.len() < limit {
        let Some(Candidate { nodes, kind, path: Reverse(path), depth }) = open.pop() else { break };
        match kind {
            Kind::Subtree => {
                if nodes > 1 && depth < depth_max {
                    let children = width(tree, &path).await?;
                    let (nodes, path) = (nodes.saturating_sub(children).max(1), Reverse(path.clone()));
                    open.push(Candidate { nodes, kind: Kind::Children(children), path, depth });
                }
                rows.push((nodes, path));
            }
            Kind::Children(..=CHILDREN_MAX) if nodes == 1 => {
                let leaves = list(tree, &path).await?.into_iter();
                open.extend(leaves.map(|path| subtree(1, path, depth + 1)));
            }
            Kind::Children(children) if nodes == 1 => {
                output::note(&format!(
                    "The {children} children of {path} are not shown. They have no children."
                ));
            }
            Kind::Children(children) if children <= budget => {
                budget -= children;
                let paths = list(tree, &path).await?;
                open.extend(count(tree, &paths, depth + 1, &mut hidden).await?);
            }
            Kind::Children(children) => output::note(&format!(
                "The {children} children of {path} are not shown. Each has at most {}: to compare them, run \
                 zke du --sort nodes for that path.",
                counted(nodes, "znode")
            )),
        }
    }
    warn_of_hidden(&hidden);
    // Clients may have changed the tree between two counts.
    rows.sort_by_key(|(nodes, _)| Reverse(*nodes));
    Ok(rows)
}

fn subtree(nodes: u64, path: String, depth: usize) -> Candidate {
    Candidate { nodes, kind: Kind::Subtree, path: Reverse(path), depth }
}

async fn count(
    tree: &mut impl Readable,
    paths: &[String],
    depth: usize,
    hidden: &mut Vec<VisitedNode>,
) -> Result<Vec<Candidate>> {
    let mut found = Vec::new();
    for batch in paths.chunks(BATCH) {
        let requests = batch.iter().map(|path| Request::GetAllChildrenNumber { path: path.clone() });
        for (answer, path) in tree.answers(requests).await?.into_iter().zip(batch.iter().cloned()) {
            match answer {
                Ok(Response::ChildrenNumber(below)) => {
                    found.push(subtree(u64::from(below.unsigned_abs()) + 1, path, depth));
                }
                Ok(_) => return wrong_answer(),
                Err(ErrorCode::NoNode) if depth > 0 => {}
                Err(ErrorCode::NoAuth) if depth > 0 => hidden.push(VisitedNode { path, depth, stat: None }),
                Err(code) => return Err(refused(&format!("count the znodes of {path}"), code)),
            }
        }
    }
    Ok(found)
}

/// Returns the number of children, without reading their names.
async fn width(tree: &mut impl Readable, path: &str) -> Result<u64> {
    match ask(tree, path, Request::Exists { path: path.to_owned(), watch: false }).await? {
        Some(Response::Stat(stat)) => Ok(stat.num_children.unsigned_abs().into()),
        Some(_) => wrong_answer(),
        None => Ok(0),
    }
}

async fn list(tree: &mut impl Readable, path: &str) -> Result<Vec<String>> {
    let request = Request::GetChildren { path: path.to_owned(), watch: false, with_stat: false };
    match ask(tree, path, request).await? {
        Some(Response::Children { children }) => {
            Ok(children.iter().map(|name| format!("{}/{name}", path.trim_end_matches('/'))).collect())
        }
        Some(_) => wrong_answer(),
        None => Ok(Vec::new()),
    }
}

/// Returns `None` if the znode was deleted meanwhile.
async fn ask(tree: &mut impl Readable, path: &str, request: Request) -> Result<Option<Response>> {
    match tree.answers([request].into_iter()).await?.pop().transpose() {
        Err(ErrorCode::NoNode) => Ok(None),
        answer => answer.map_err(|code| not_listed(path, code)),
    }
}
