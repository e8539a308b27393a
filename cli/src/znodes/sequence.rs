//! The counters for sequential names. A copy raises them above the numbers of the children that it copies.
//!
//! The counter of a parent is the number of children that were ever created. A client cannot set it, so it creates and
//! deletes a child. Servers do not record whether a name was sequential.

use std::collections::BTreeMap;

use anyhow::Result;
use zke_wire::path::parent;
use zke_wire::{Request, Response, Stat};

use super::walk::VisitedNode;
use super::write::{ANY_VERSION, create, delete};
use crate::exit::Exit;
use crate::output::{self, counted};
use crate::reach::session::{BATCH, Session, request_bytes};

pub const WITHOUT_COUNTERS: &str =
    "With --no-counters, the znodes are copied, but new sequential names may sort before them";

const DIGITS: usize = 10;
/// The numbers from here on are more likely Unix times.
const LIKELY_TIME: u32 = 1_000_000_000;
/// The unused numbers that one command may skip. Each costs about 100 bytes in the log of every server.
const GAPS_MAX: u32 = 1_000_000;
/// The length of a multi that raises a counter. It is short, so that it delays other clients little.
const MULTI_BYTES: usize = 4_096;
/// The number of parents that are named. A tree of locks can have millions.
const WARNINGS_MAX: usize = 50;

/// The children of one parent.
#[derive(Default)]
struct Children {
    /// The number of children that the copy creates.
    created: u32,
    /// The number after the highest one in their names; 0 if they have none.
    end: u32,
}

impl Children {
    /// Returns by how much a copy raises a counter of `before`. It is 0 if the creates raise it far enough. Otherwise
    /// it covers all numbers, so that no client gets one of them during the copy.
    fn rise(&self, before: u32) -> u32 {
        if before.saturating_add(self.created) < self.end { self.end - before } else { 0 }
    }
}

/// Warns of the counters that are higher than those of a copy, for parents with numbered children and for emptied ones.
pub fn warn_of_lost(found: &[VisitedNode]) {
    let is_copied = |node: &&VisitedNode| node.stat.is_some_and(|stat| stat.ephemeral_owner == 0);
    let all = by_parent(found.iter().map(|node| (node.path.as_str(), false)));
    let copied = by_parent(found.iter().filter(is_copied).map(|node| (node.path.as_str(), true)));
    let lost = found.iter().filter_map(|node| {
        let (next, children) = (counter(node.stat?), all.get(node.path.as_str()));
        let in_copy = copied.get(node.path.as_str()).map_or(0, |copied| copied.rise(0) + copied.created);
        let may_be_used = children.is_none_or(|children| children.end > 0);
        (may_be_used && next > in_copy).then_some((children.is_none(), &node.path, next))
    });
    let mut lost: Vec<_> = lost.collect();
    lost.sort_unstable();
    for (_, path, next) in lost.iter().take(WARNINGS_MAX) {
        output::warn(&format!(
            "the sequence counter of {path} is not copied: a new copy uses numbers below {next} again"
        ));
    }
    if lost.len() > WARNINGS_MAX {
        let more = counted(lost.len() - WARNINGS_MAX, "other sequence counter");
        output::warn(&format!("this also applies to {more}"));
    }
}

/// Returns by how much the counter of each parent must rise before its children are copied. `nodes` has each path of an
/// import, and whether it is new.
pub async fn rises<'a>(
    session: &mut Session,
    nodes: impl Iterator<Item = (&'a str, bool)>,
) -> Result<BTreeMap<&'a str, u32>> {
    let parents: Vec<_> = by_parent(nodes).into_iter().filter(|(_, children)| children.rise(0) > 0).collect();
    let (mut rises, mut gaps) = (BTreeMap::new(), 0);
    for batch in parents.chunks(BATCH) {
        let requests =
            batch.iter().map(|(path, _)| Request::Exists { path: (*path).to_owned(), watch: false });
        for ((path, children), answer) in batch.iter().zip(session.batch(requests).await?) {
            let rise = children.rise(if let Ok(Response::Stat(stat)) = answer { counter(stat) } else { 0 });
            gaps += rise.saturating_sub(children.created);
            if gaps > GAPS_MAX {
                return Err(Exit::Conflict.because(format!(
                    "nothing was written, because the sequence counter of {path} must rise to {}, and one command \
                     skips at most {GAPS_MAX} unused numbers. {WITHOUT_COUNTERS}. zke restore --path restores counters \
                     of any size from a backup",
                    children.end
                )));
            }
            rises.insert(*path, rise);
        }
    }
    Ok(rises)
}

/// Divides a rise into the arguments of [`raise`].
pub fn steps(parent: &str, rise: u32) -> impl Iterator<Item = usize> {
    let (rise, step) =
        (rise as usize, MULTI_BYTES / request_bytes(&Request::Multi { ops: raise(parent, 1) }));
    let step = step.max(1);
    (0..rise).step_by(step).map(move |done| step.min(rise - done))
}

/// Returns the operations of a multi that raises a counter by `count`. No reader sees the child.
pub fn raise(parent: &str, count: usize) -> Vec<Request> {
    let child = format!("{}/zke-counter", parent.trim_end_matches('/'));
    (0..count).flat_map(|_| [create(&child, None, Vec::new()), delete(&child, ANY_VERSION)]).collect()
}

fn by_parent<'a>(nodes: impl Iterator<Item = (&'a str, bool)>) -> BTreeMap<&'a str, Children> {
    let mut parents = BTreeMap::<_, Children>::new();
    for (path, is_created) in nodes {
        let Some(parent) = parent(path) else { continue };
        let children = parents.entry(parent).or_default();
        children.created += u32::from(is_created);
        children.end = children.end.max(likely_number(path).map_or(0, |number| number + 1));
    }
    parents
}

/// Like [`number`], without times and ids. One UUID in a thousand ends with a number below [`LIKELY_TIME`], so a high
/// number does not count if it is the end of a longer hexadecimal word.
fn likely_number(path: &str) -> Option<u32> {
    let word = path.rsplit(|letter: char| !letter.is_alphanumeric()).next()?;
    let may_be_id = word.len() > DIGITS && word.bytes().all(|byte| byte.is_ascii_hexdigit());
    number(word).filter(|number| *number < if may_be_id { GAPS_MAX } else { LIKELY_TIME })
}

pub fn number(path: &str) -> Option<u32> {
    path.get(path.len().checked_sub(DIGITS)?..)?.parse().ok()
}

/// Returns the next number. The `cversion` of a Stat counts both the creates and the deletes of children.
fn counter(stat: Stat) -> u32 {
    stat.cversion.wrapping_add(stat.num_children).cast_unsigned() / 2
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_and_ids_are_not_taken_for_sequence_numbers() {
        for (name, expected) in [
            ("0000000007", Some(7)),
            ("item-0900000000", Some(900_000_000)),
            ("node0002000000", Some(2_000_000)),
            // Curator's priority queue puts the priority before the number.
            ("queue-1000000050000000007", Some(7)),
            ("1799365102", None),
            ("1800123456789", None),
            ("123e4567-e89b-12d3-a456-4a0614174000", None),
            ("+000000007", None),
        ] {
            assert_eq!(likely_number(&format!("/a/{name}")), expected, "{name}");
        }
    }
}
