//! Lists a subtree, with many requests at a time. Nodes that are deleted meanwhile are left out.

use anyhow::{Error, Result};
use bytes::Bytes;
use zke_wire::{Acl, ErrorCode, Request, Response, Stat};

use super::source::Readable;
use super::wrong_answer;
use crate::exit::Exit;
use crate::output::{self, counted};
use crate::reach::session::{BATCH, refused};

pub struct VisitedNode {
    pub path: String,
    /// The depth below the root of the subtree, which has depth 0.
    pub depth: usize,
    /// The stat; `None` if an ACL hides the node, and with it its children.
    pub stat: Option<Stat>,
}

/// Returns the nodes sorted by name, each directly before its subtree.
pub async fn walk(tree: &mut impl Readable, root: &str, depth_max: usize) -> Result<Vec<VisitedNode>> {
    let bar = output::progress("listing", Some(1));
    let (mut found, mut open) = (Vec::new(), vec![(root.to_owned(), 0)]);
    while !open.is_empty() {
        let batch = open.split_off(open.len().saturating_sub(BATCH));
        let requests = batch.iter().cloned().map(|(path, depth)| match depth < depth_max {
            true => Request::GetChildren { path, watch: false, with_stat: true },
            false => Request::Exists { path, watch: false },
        });
        for (answer, (path, depth)) in tree.answers(requests).await?.into_iter().zip(batch) {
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

/// Calls `visit` with the path, the data and the ACL of each node. Fails if an ACL hides one.
pub async fn read_each(
    tree: &mut impl Readable,
    found: &[VisitedNode],
    mut visit: impl FnMut(String, Option<Bytes>, Vec<Acl>) -> Result<()>,
) -> Result<()> {
    let bar = output::progress("reading", Some(found.len()));
    for batch in found.chunks(BATCH) {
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
        bar.inc(batch.len() as u64);
    }
    Ok(())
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
