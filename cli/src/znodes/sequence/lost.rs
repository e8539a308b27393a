//! Finds the counters that are higher than those of a copy, for parents with numbered children and for emptied ones.
//!
//! The nodes may come in any order. A parent is held only until it and all its children have come.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use zke_wire::Stat;
use zke_wire::path::parent;

use super::{Children, DIGITS, GAPS_MAX, counter, last_word, likely_number, may_be_id};
use crate::output::{self, counted};

/// The number of parents that are named. A tree of locks can have millions.
const WARNINGS_MAX: usize = 50;
/// A Stat shows a counter modulo this number. In zkd, the counter itself continues to rise.
const MODULUS: u64 = 1 << 31;

#[derive(Clone, Default)]
pub struct LostCounters {
    open: BTreeMap<Box<str>, Family>,
    /// The first lost counters: whether the parent is empty, its path, and its next number.
    named: BTreeSet<(bool, Box<str>, u64)>,
    count: usize,
}

#[derive(Clone, Default)]
struct Family {
    /// The counter in the parent's Stat, and its number of children.
    parent: Option<(u32, u32)>,
    seen: u32,
    has_numbers: bool,
    /// The highest number of ten digits at the end of a name. It may also be a time.
    highest: u64,
    copied: Children,
}

impl LostCounters {
    pub fn add(&mut self, path: &str, stat: Stat) {
        self.update(path, |family| family.parent = Some((counter(stat), stat.num_children.unsigned_abs())));
        self.update(parent(path).unwrap_or_default(), |family| {
            let word = last_word(path);
            let digits =
                word.len().checked_sub(DIGITS).filter(|_| !may_be_id(word)).and_then(|at| word.get(at..));
            family.highest = family.highest.max(digits.and_then(|digits| digits.parse().ok()).unwrap_or(0));
            family.has_numbers |= likely_number(path).is_some();
            family.seen += 1;
            if stat.ephemeral_owner == 0 {
                family.copied.add(path, true);
            }
        });
    }

    pub fn warn(mut self) {
        // Children of these parents were deleted during the listing.
        for (path, family) in mem::take(&mut self.open) {
            self.close(path, &family);
        }
        for (_, path, next) in &self.named {
            output::warn(&format!(
                "the sequence counter of {path} is not copied: a new copy uses numbers below {next} again"
            ));
        }
        if self.count > WARNINGS_MAX {
            let more = counted(self.count - WARNINGS_MAX, "other sequence counter");
            output::warn(&format!("this also applies to {more}"));
        }
    }

    fn update(&mut self, path: &str, change: impl FnOnce(&mut Family)) {
        let (path, mut family) =
            self.open.remove_entry(path).unwrap_or_else(|| (path.into(), Family::default()));
        change(&mut family);
        if family.parent.is_some_and(|(_, children)| children == family.seen) {
            self.close(path, &family);
        } else {
            self.open.insert(path, family);
        }
    }

    fn close(&mut self, path: Box<str>, family: &Family) {
        let Some(next) = family.lost_counter() else { return };
        self.count += 1;
        self.named.insert((family.seen == 0, path, next));
        if self.named.len() > WARNINGS_MAX {
            self.named.pop_last();
        }
    }
}

impl Family {
    fn lost_counter(&self) -> Option<u64> {
        let shown = u64::from(self.parent?.0);
        // A high number is a sequence number if the counter is just above it.
        let above = shown + (self.highest + 1).saturating_sub(shown).next_multiple_of(MODULUS);
        let next = if self.highest > 0 && above - self.highest <= GAPS_MAX.into() {
            above
        } else if self.seen == 0 || self.has_numbers || (1..shown).contains(&self.highest) {
            shown
        } else {
            return None;
        };
        (next > (self.copied.rise(0) + self.copied.created).into()).then_some(next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_high_counter_is_found_by_the_name_of_a_child_in_any_order() {
        for (next, name, is_lost) in [
            // A copy skips to 8, and its create then raises the counter to 9.
            (9_u64, "item-0000000007", false),
            (10, "item-0000000007", true),
            (1, "item-0000000000", false),
            (1_500_000_000, "item-1400000000", true),
            (MODULUS, "item-2147483647", true),
            (MODULUS + 1, "item-2147483648", true),
            (2 * MODULUS + 9, "item-4294967300", true),
            (9, "time-1799365102", false),
            (9, "plain", false),
        ] {
            let cversion = (next as i32).wrapping_mul(2).wrapping_sub(1);
            let queue = ("/q".to_owned(), Stat { cversion, num_children: 1, ..Stat::default() });
            let item = (format!("/q/{name}"), Stat::default());
            for nodes in [[&queue, &item], [&item, &queue]] {
                let mut lost = LostCounters::default();
                nodes.iter().for_each(|(path, stat)| lost.add(path, *stat));
                assert_eq!(lost.named.first().map(|(.., next)| *next), is_lost.then_some(next), "{name}");
            }
        }
    }
}
