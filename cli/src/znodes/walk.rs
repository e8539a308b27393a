//! Lists a subtree, with many requests at a time. Nodes that are deleted meanwhile are left out.

use anyhow::{Error, Result};
use zke_wire::{ErrorCode, Request, Response, Stat};

use super::wrong_answer;
use crate::exit::Exit;
use crate::output::{self, counted};
use crate::reach::session::{BATCH, Session, refused};

pub struct VisitedNode {
    pub path: String,
    /// The depth below the root of the subtree, which has depth 0.
    pub depth: usize,
    /// The stat; `None` if an ACL hides the node, and with it its children.
    pub stat: Option<Stat>,
}

/// Returns the nodes sorted by name, each directly before its subtree.
pub async fn walk(session: &mut Session, root: &str, depth_max: usize) -> Result<Vec<VisitedNode>> {
    let bar = output::progress("listing", Some(1));
    let (mut found, mut open) = (Vec::new(), vec![(root.to_owned(), 0)]);
    while !open.is_empty() {
        let batch = open.split_off(open.len().saturating_sub(BATCH));
        let requests = batch.iter().cloned().map(|(path, depth)| match depth < depth_max {
            true => Request::GetChildren { path, watch: false, with_stat: true },
            false => Request::Exists { path, watch: false },
        });
        for (answer, (path, depth)) in session.batch(requests).await?.into_iter().zip(batch) {
            bar.inc(1);
            let stat = match answer {
                Ok(Response::Children2 { children, stat }) => {
                    bar.inc_length(children.len() as u64);
                    open.extend(
                        children
                            .iter()
                            .map(|name| (format!("{}/{name}", path.trim_end_matches('/')), depth + 1)),
                    );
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
    }
    found.sort_by_cached_key(|node| tree_order(&node.path));
    Ok(found)
}

/// Returns a sort key that puts `/a/b` before `/a-b`.
pub fn tree_order(path: &str) -> String {
    path.replace('/', "\0")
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
