//! Adds up the lists of all members, and chooses the rows to show. Pure.
//!
//! The rows of a list never overlap, so together with the remainder they are the whole load.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use clap::ValueEnum;
use zke_admin::usage::{Sum, Usage};
use zke_wire::path::parent;

/// A subtree is shown as its children if those with at least one part in this many leave at most one such part.
const PARTS: u64 = 5;

/// The figure that orders the rows.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Figure {
    Requests,
    Bytes,
    Errors,
    Connections,
    Watches,
    NewConnections,
}

#[derive(Default)]
pub struct Sums(BTreeMap<String, Usage>);

impl Figure {
    pub fn of(self, usage: Usage) -> u64 {
        usage.figures()[self as usize]
    }

    /// Returns a sort key that puts the largest row first.
    fn rank(self, usage: Usage) -> impl Ord {
        Reverse((self.of(usage), usage.figures()))
    }
}

impl Sums {
    pub fn add(&mut self, rows: Option<Vec<Sum>>) {
        for Sum { name, usage } in rows.into_iter().flatten() {
            *self.0.entry(name).or_default() += usage;
        }
    }

    pub fn largest(self, figure: Figure, limit: usize) -> Vec<Sum> {
        let mut rows: Vec<_> = self.0.into_iter().map(|(name, usage)| Sum { name, usage }).collect();
        rows.sort_by_key(|row| figure.rank(row.usage));
        rows.truncate(limit);
        rows
    }

    /// Of nested subtrees, keeps the deepest ones that still have most of the load.
    pub fn disjoint_subtrees(&self, figure: Figure) -> Self {
        let mut children = BTreeMap::<_, Vec<_>>::new();
        // Clients can send invalid paths.
        for (path, usage) in self.0.iter().filter(|(path, _)| zke_wire::path::validate(path).is_ok()) {
            children.entry(parent(path)).or_default().push((path.as_str(), *usage));
        }
        let (mut open, mut chosen) = (children.remove(&Some("/")).unwrap_or_default(), BTreeMap::new());
        // One connection can use many children, so its count cannot be divided among them.
        let figure = match figure {
            Figure::Connections | Figure::NewConnections => Figure::Requests,
            other => other,
        };
        while let Some((path, usage)) = open.pop() {
            let (whole, mut large) = (figure.of(usage), children.remove(&Some(path)).unwrap_or_default());
            large.retain(|(_, child)| figure.of(*child) >= whole.div_ceil(PARTS));
            let rest = figure.of(remainder(usage, large.iter().map(|(_, child)| *child)));
            if whole > 0 && rest <= whole / PARTS {
                open.extend(large);
            } else {
                chosen.insert(path.to_owned(), usage);
            }
        }
        Self(chosen)
    }
}

fn remainder(total: Usage, rows: impl Iterator<Item = Usage>) -> Usage {
    rows.fold(total, Usage::saturating_sub)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subtree_is_divided_only_if_a_few_children_have_most_of_its_load() {
        let sum = |(name, requests): (&str, u64)| Sum {
            name: name.into(),
            usage: Usage { requests, ..Usage::default() },
        };
        let mut sums = Sums::default();
        sums.add(Some(
            [("/a", 60), ("/a/jobs", 58), ("/a/jobs/1", 30), ("/a/rare", 2), ("/b", 1)].map(sum).into(),
        ));
        sums.add(Some(
            [("/a", 40), ("/a/jobs", 10), ("/a/x", 30), ("/a/x/y", 30), ("/c", 5)].map(sum).into(),
        ));
        let rows = sums.disjoint_subtrees(Figure::Requests).largest(Figure::Requests, 3);
        assert_eq!(rows, [("/a/jobs", 68), ("/a/x/y", 30), ("/c", 5)].map(sum));
        assert_eq!(remainder(sum(("", 106)).usage, rows.iter().map(|row| row.usage)).requests, 3);
    }
}
