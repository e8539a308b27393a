//! The counters for sequential names. A copy raises them above the numbers of the children that it copies.
//!
//! The counter of a parent is the number of children that were ever created. A client cannot set it, so it creates and
//! deletes a child. Servers do not record whether a name was sequential.

pub mod lost;

use std::collections::BTreeMap;

use anyhow::Result;
use zke_wire::path::parent;
use zke_wire::{Request, Response, Stat};

use super::below;
use super::write::{ANY_VERSION, create, delete};
use crate::exit::Exit;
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

/// The children of one parent.
#[derive(Clone, Default)]
struct Children {
    /// The number of children that the copy creates.
    created: u32,
    /// The number after the highest one in their names; 0 if they have none.
    end: u32,
}

impl Children {
    fn add(&mut self, path: &str, is_created: bool) {
        self.created += u32::from(is_created);
        self.end = self.end.max(likely_number(path).map_or(0, |number| number + 1));
    }

    /// Returns by how much a copy raises a counter of `before`. It is 0 if the creates raise it far enough. Otherwise
    /// it covers all numbers, so that no client gets one of them during the copy.
    fn rise(&self, before: u32) -> u32 {
        if before.saturating_add(self.created) < self.end { self.end - before } else { 0 }
    }
}

/// Returns by how much the counters must rise before children are copied, by the position of the first child. `nodes`
/// has each path of an import in tree order, and whether it is new. `path_at` returns the path at a position.
pub async fn rises(
    session: &mut Session,
    nodes: impl Iterator<Item = (String, bool)>,
    path_at: impl Fn(usize) -> String,
) -> Result<BTreeMap<usize, u32>> {
    let parent_at = |first| parent(&path_at(first)).unwrap_or("/").to_owned();
    let (mut rises, mut gaps) = (BTreeMap::new(), 0);
    for batch in with_gaps(nodes).chunks(BATCH) {
        let requests =
            batch.iter().map(|(first, _)| Request::Exists { path: parent_at(*first), watch: false });
        for ((first, children), answer) in batch.iter().zip(session.batch(requests).await?) {
            let rise = children.rise(if let Ok(Response::Stat(stat)) = answer { counter(stat) } else { 0 });
            gaps += rise.saturating_sub(children.created);
            if gaps > GAPS_MAX {
                return Err(Exit::Conflict.because(format!(
                    "nothing was written, because the sequence counter of {} must rise to {}, and one command \
                     skips at most {GAPS_MAX} unused numbers. {WITHOUT_COUNTERS}. zke restore --path restores counters \
                     of any size from a backup",
                    parent_at(*first),
                    children.end
                )));
            }
            rises.insert(*first, rise);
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

/// Returns the children whose numbers have gaps, with the position of the first one.
fn with_gaps(nodes: impl Iterator<Item = (String, bool)>) -> Vec<(usize, Children)> {
    // Only the ancestors of the current node can get more children.
    let (mut ancestors, mut found) = (Vec::<(String, usize, Children)>::new(), Vec::new());
    let mut close = |(_, first, children): (String, usize, Children)| {
        found.extend((children.rise(0) > 0).then_some((first, children)));
    };
    for (position, (path, is_created)) in nodes.enumerate() {
        let parent = parent(&path).unwrap_or("/");
        while let Some(done) = ancestors.pop_if(|(ancestor, ..)| below(ancestor, parent).is_none()) {
            close(done);
        }
        let own = ancestors.pop_if(|(ancestor, ..)| ancestor == parent);
        let (parent, first, mut children) =
            own.unwrap_or_else(|| (parent.to_owned(), position, Children::default()));
        children.add(&path, is_created);
        ancestors.push((parent, first, children));
    }
    ancestors.into_iter().for_each(close);
    found.sort_unstable_by_key(|(first, _)| *first);
    found
}

/// Like [`number`], without times and ids. One UUID in a thousand ends with a number below [`LIKELY_TIME`], so a high
/// number does not count if it is the end of a longer hexadecimal word.
fn likely_number(path: &str) -> Option<u32> {
    let word = last_word(path);
    number(word).filter(|number| *number < if may_be_id(word) { GAPS_MAX } else { LIKELY_TIME })
}

fn last_word(path: &str) -> &str {
    path.rsplit(|letter: char| !letter.is_alphanumeric()).next().unwrap_or_default()
}

fn may_be_id(word: &str) -> bool {
    word.len() > DIGITS && word.bytes().all(|byte| byte.is_ascii_hexdigit())
}

pub fn number(path: &str) -> Option<u32> {
    path.get(path.len().checked_sub(DIGITS)?..)?.parse().ok()
}

/// Returns the next number, modulo 2^31. The `cversion` of a Stat counts both the creates and the deletes of children.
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
