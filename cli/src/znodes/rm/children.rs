//! Deletes the children of a znode with their subtrees, while an application uses the others.
//!
//! A subtree is compared with its listing just before its deletion, and stays if it has changed. One that fits into a
//! multi is deleted atomically.

use anyhow::Result;
use zke_wire::{ErrorCode, Request, Response, Stat};

use crate::output;
use crate::reach::session::{BATCH, Session, refused};
use crate::znodes::changes::trial::first_error;
use crate::znodes::walk::VisitedNode;
use crate::znodes::write::{ANY_VERSION, delete};

/// The size of one multi: about a thousand nodes, far below the usual `jute.maxbuffer`.
const MULTI_BYTES: usize = 64 << 10;
/// The size of a delete in a multi, without its path.
const DELETE_BYTES: usize = 17;

/// A child, followed by its descendants.
pub type Subtree<'a> = &'a [VisitedNode];

#[derive(Default)]
pub struct Deleted {
    pub nodes: usize,
    /// The children that a client has changed since their listing.
    pub changed: Vec<String>,
}

/// The subtrees of a walk, by what happens to them.
#[derive(Default)]
pub struct Selection<'a> {
    pub chosen: Vec<Subtree<'a>>,
    /// Those with a node that is ephemeral, or was written after the limit.
    pub in_use: Vec<Subtree<'a>>,
    /// Those with only old nodes, in which a child may have been created or deleted after the limit.
    pub unproven: Vec<Subtree<'a>>,
}

/// Chooses the subtrees that have no ephemeral node, and are known not to have changed after `until_ms`.
///
/// A node records the last change of its children only as a zxid, the `pzxid`. That change is old if any listed node
/// shows an old time for the same or a later zxid.
pub fn select(found: &[VisitedNode], until_ms: Option<i64>) -> Selection<'_> {
    let is_old = |time_ms: i64| until_ms.is_none_or(|until_ms| time_ms <= until_ms);
    let stats = found.iter().filter_map(|node| node.stat);
    let dated = stats.flat_map(|stat| [(stat.czxid, stat.ctime_ms), (stat.mzxid, stat.mtime_ms)]);
    let last_old = dated.filter(|(_, time_ms)| is_old(*time_ms)).map(|(zxid, _)| zxid).max();
    let mut selection = Selection::default();
    for subtree in found.chunk_by(|_, next| next.depth > 1).skip(1) {
        let all = |holds: &dyn Fn(Stat) -> bool| subtree.iter().all(|node| node.stat.is_some_and(holds));
        if !all(&|stat| stat.ephemeral_owner == 0 && is_old(stat.mtime_ms.max(stat.ctime_ms))) {
            selection.in_use.push(subtree);
        } else if until_ms.is_some() && !all(&|stat| Some(stat.pzxid) <= last_old) {
            selection.unproven.push(subtree);
        } else {
            selection.chosen.push(subtree);
        }
    }
    selection
}

pub async fn delete_unchanged(session: &mut Session, subtrees: &[Subtree<'_>]) -> Result<Deleted> {
    let (bar, mut deleted) = (output::progress("deleting", Some(subtrees.len())), Deleted::default());
    for batch in runs(subtrees, BATCH, |subtree| subtree.len()) {
        let unchanged = unchanged(session, batch, &mut deleted.changed).await?;
        let parts = |subtree| runs(subtree, MULTI_BYTES, |node: &VisitedNode| node.path.len() + DELETE_BYTES);
        let mut open: Vec<_> =
            unchanged.into_iter().map(|subtree| (&subtree[0].path, parts(subtree))).collect();
        // Each round deletes the last part of each subtree, which has no children in earlier parts.
        while !open.is_empty() {
            let answers =
                session.batch(open.iter().filter_map(|(_, parts)| parts.last().copied().map(multi))).await?;
            for ((root, parts), answer) in open.iter_mut().zip(answers) {
                match first_error(answer) {
                    None => deleted.nodes += parts.pop().map_or(0, <[_]>::len),
                    Some(ErrorCode::NotEmpty | ErrorCode::BadVersion | ErrorCode::NoNode) => {
                        deleted.changed.push((*root).clone());
                        parts.clear();
                    }
                    Some(code) => return Err(refused(&format!("delete {root}"), code)),
                }
            }
            open.retain(|(_, parts)| !parts.is_empty());
        }
        bar.inc(batch.len() as u64);
    }
    Ok(deleted)
}

/// Returns the subtrees that are as they were listed. The version in a delete would miss a node that was created again.
async fn unchanged<'a>(
    session: &mut Session,
    subtrees: &[Subtree<'a>],
    changed: &mut Vec<String>,
) -> Result<Vec<Subtree<'a>>> {
    let (nodes, mut answers) = (Vec::from_iter(subtrees.iter().copied().flatten()), Vec::new());
    for batch in nodes.chunks(BATCH) {
        answers.extend(
            session
                .batch(batch.iter().map(|node| Request::Exists { path: node.path.clone(), watch: false }))
                .await?,
        );
    }
    let (mut answers, mut same) = (answers.into_iter().map(Result::ok), Vec::new());
    for subtree in subtrees {
        let now: Vec<_> = answers.by_ref().take(subtree.len()).collect();
        if subtree.iter().zip(&now).all(|(node, now)| node.stat.map(Response::Stat) == *now) {
            same.push(*subtree);
        } else if now[0].is_some() {
            changed.push(subtree[0].path.clone());
        }
    }
    Ok(same)
}

fn multi(nodes: &[VisitedNode]) -> Request {
    let ops =
        nodes.iter().rev().map(|node| delete(&node.path, node.stat.map_or(ANY_VERSION, |stat| stat.version)));
    Request::Multi { ops: ops.collect() }
}

/// Divides `items` into runs whose size is at most `max`, or which have only one item.
fn runs<T>(mut items: &[T], max: usize, size: impl Fn(&T) -> usize) -> Vec<&[T]> {
    let mut runs = Vec::new();
    while !items.is_empty() {
        let mut sum = 0;
        let fitting = items.iter().take_while(|item| {
            sum += size(item);
            sum <= max
        });
        let (run, rest) = items.split_at(fitting.count().max(1));
        runs.push(run);
        items = rest;
    }
    runs
}

#[cfg(test)]
mod tests {
    use zke_wire::Zxid;

    use super::*;

    #[test]
    fn one_newer_or_ephemeral_node_spares_its_whole_subtree() {
        let nodes = [
            ("/q", 9, 0),
            ("/q/a", 1, 0),
            ("/q/a/new", 9, 0),
            ("/q/a/old", 1, 0),
            ("/q/b", 1, 0),
            ("/q/b/old", 5, 0),
            ("/q/c", 1, 0),
            ("/q/c/lock", 1, 7),
        ];
        let found = nodes.map(|(path, mtime_ms, ephemeral_owner)| VisitedNode {
            path: path.to_owned(),
            depth: path.matches('/').count() - 1,
            stat: Some(Stat { mtime_ms, ephemeral_owner, ..Stat::default() }),
        });
        let chosen = |until_ms| {
            Vec::from_iter(
                select(&found, until_ms).chosen.into_iter().map(|all| (all[0].path.as_str(), all.len())),
            )
        };
        assert_eq!(chosen(Some(5)), [("/q/b", 2)]);
        assert_eq!(chosen(None), [("/q/a", 3), ("/q/b", 2)]);
    }

    #[test]
    fn a_change_of_children_is_old_only_if_a_listed_node_proves_it() {
        // Each change has its zxid as its time. The numbers are czxid, mzxid and pzxid.
        let nodes = [
            ("/q", 1, 1, 99),
            ("/q/deep", 2, 2, 3),
            ("/q/deep/lock", 3, 3, 90),
            ("/q/emptied", 4, 4, 15),
            ("/q/leaf", 5, 5, 5),
            ("/q/rewritten", 20, 70, 20),
            ("/q/written", 6, 30, 30),
        ];
        let found = nodes.map(|(path, created, written, children)| VisitedNode {
            path: path.to_owned(),
            depth: path.matches('/').count() - 1,
            stat: Some(Stat {
                czxid: Zxid(created),
                ctime_ms: created,
                mzxid: Zxid(written),
                mtime_ms: written,
                pzxid: Zxid(children),
                ..Stat::default()
            }),
        });
        let names = |all: Vec<Subtree<'_>>| Vec::from_iter(all.iter().map(|one| &one[0].path[3..])).join(" ");
        for (until_ms, expected) in [
            (Some(19), ["leaf", "deep emptied"]),
            (Some(20), ["emptied leaf", "deep"]),
            (Some(95), ["emptied leaf rewritten written", "deep"]),
            (None, ["deep emptied leaf rewritten written", ""]),
        ] {
            let Selection { chosen, unproven, .. } = select(&found, until_ms);
            assert_eq!([chosen, unproven].map(names), expected, "{until_ms:?}");
        }
    }
}
