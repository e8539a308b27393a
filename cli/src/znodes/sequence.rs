//! Warnings about the counters for sequential names, which a client cannot set.
//!
//! The counter of a parent is the number of children that were ever created. A copy therefore has a lower counter than
//! its original if children were deleted or left out. Servers do not record whether a name was sequential.

use std::collections::BTreeMap;

use anyhow::Result;
use zke_wire::path::parent;
use zke_wire::{Request, Response, Stat};

use super::walk::VisitedNode;
use crate::output::{self, counted};
use crate::reach::session::{BATCH, Session};

const DIGITS: usize = 10;
/// The numbers from here on are more likely Unix times.
const LIKELY_TIME: u32 = 1_000_000_000;
/// The number of parents that are named. A tree of locks can have millions.
const WARNINGS_MAX: usize = 50;

/// The children of one parent.
#[derive(Default)]
struct Children {
    /// The number of children that the copy creates.
    created: u32,
    /// The highest number at the end of a name.
    highest: Option<u32>,
}

/// Warns of the counters that an export loses, for parents with numbered children and for emptied ones.
pub fn warn_of_lost(found: &[VisitedNode]) {
    let is_copied = |node: &VisitedNode| node.stat.is_some_and(|stat| stat.ephemeral_owner == 0);
    let parents = by_parent(found.iter().map(|node| (node.path.as_str(), is_copied(node))), u32::MAX);
    let lost = found.iter().filter_map(|node| {
        let (next, children) = (counter(node.stat?), parents.get(node.path.as_str()));
        let copied = children.map_or(0, |children| children.created);
        let may_be_used = children.is_none_or(|children| children.highest.is_some());
        (may_be_used && next > copied).then_some((children.is_none(), &node.path, next, copied))
    });
    let mut lost: Vec<_> = lost.collect();
    lost.sort_unstable();
    warn(lost.into_iter().map(|(_, path, next, copied)| {
        format!("the sequence counter of {path} is not copied: its next number is {next}, but {copied} in a new copy")
    }));
}

/// Warns of the parents whose next number will not be above those of their children. `nodes` has each path of an import,
/// and whether it is new.
pub async fn warn_of_behind<'a>(
    session: &mut Session,
    nodes: impl Iterator<Item = (&'a str, bool)>,
) -> Result<()> {
    let parents = by_parent(nodes, LIKELY_TIME).into_iter();
    let parents: Vec<_> = parents.filter_map(|(path, all)| Some((path, all.created, all.highest?))).collect();
    let mut behind = Vec::new();
    for batch in parents.chunks(BATCH) {
        let requests =
            batch.iter().map(|(path, ..)| Request::Exists { path: (*path).to_owned(), watch: false });
        for (&(path, created, highest), answer) in batch.iter().zip(session.batch(requests).await?) {
            let before = if let Ok(Response::Stat(stat)) = answer { counter(stat) } else { 0 };
            let next = before.saturating_add(created);
            behind.extend((next <= highest).then_some((path, next, highest)));
        }
    }
    warn(behind.into_iter().map(|(path, next, highest)| {
        format!(
            "the sequence counter of {path} will be {next}, but a child has the number {highest}: new sequential names \
             would sort before it, or exist already. To advance the counter, create and delete {} under {path}",
            counted(highest + 1 - next, "new znode")
        )
    }));
    Ok(())
}

/// Groups paths by their parent. Ignores the numbers from `number_end` on.
fn by_parent<'a>(
    nodes: impl Iterator<Item = (&'a str, bool)>,
    number_end: u32,
) -> BTreeMap<&'a str, Children> {
    let mut parents = BTreeMap::<_, Children>::new();
    for (path, is_created) in nodes {
        let Some(parent) = parent(path) else { continue };
        let children = parents.entry(parent).or_default();
        children.created += u32::from(is_created);
        children.highest = children.highest.max(number(path).filter(|number| *number < number_end));
    }
    parents
}

pub fn number(path: &str) -> Option<u32> {
    path.get(path.len().checked_sub(DIGITS)?..)?.parse().ok()
}

/// Returns the next number. The `cversion` of a Stat counts both the creates and the deletes of children.
fn counter(stat: Stat) -> u32 {
    stat.cversion.wrapping_add(stat.num_children).cast_unsigned() / 2
}

fn warn(warnings: impl ExactSizeIterator<Item = String>) {
    let more = warnings.len().saturating_sub(WARNINGS_MAX);
    warnings.take(WARNINGS_MAX).for_each(|warning| output::note(&format!("warning: {warning}")));
    if more > 0 {
        output::note(&format!("warning: this also applies to {}", counted(more, "other sequence counter")));
    }
}
