//! Walks through a subtree in the order of names, parents first, with a limit on the work.
//!
//! It uses only the reads of clients, so it never enters a node that the ACL hides. The state is locked for one read at
//! a time. A walk can continue after any path, even if that node was deleted meanwhile. Paths that are too long for
//! the console are skipped.

use std::vec;

use zke_wire::{ErrorCode, Stat};

use crate::context::Reader;
use crate::paging;
use crate::text::{PATH_MAX_BYTES, child_path};

/// The unit of work is the visit of one node. The following amounts each cost about one unit.
const NAMES_PER_UNIT: usize = 16;
const BYTES_PER_UNIT: usize = 256;

pub struct Walk<'a> {
    reader: Reader<'a>,
    /// The ancestors of the next node, each with the children that are still to be visited.
    levels: Vec<(String, vec::IntoIter<String>)>,
    /// The ancestors above `levels` that are not entered yet, each with the last child that was visited.
    pending: Vec<(String, String)>,
    position: String,
    work_left: usize,
    /// Whether a node was skipped because its path, or the list of names that contains it, is too long.
    pub has_skipped: bool,
}

impl<'a> Walk<'a> {
    /// Begins below `root`, after the [position](Self::position) `after` if that is below it. Visits at most `work`
    /// nodes, and always advances the position.
    pub fn new(reader: Reader<'a>, root: &str, after: &str, work: usize) -> Self {
        let done = after.strip_prefix(&child_path(root, "")).unwrap_or_default();
        let (mut parent, mut pending) = (root.to_owned(), Vec::new());
        for name in done.split('/').filter(|name| !name.is_empty()) {
            pending.push((parent.clone(), name.to_owned()));
            parent = child_path(&parent, name);
        }
        if !done.ends_with('/') {
            pending.push((parent, String::new()));
        }
        Self {
            reader,
            levels: Vec::new(),
            pending,
            position: after.to_owned(),
            work_left: work,
            has_skipped: false,
        }
    }

    /// Returns the last visited path. It ends with a slash if its subtree is finished too.
    pub fn position(&self) -> &str {
        &self.position
    }

    /// Counts the work for bytes that the caller has read.
    pub fn charge(&mut self, bytes: usize) {
        self.work_left = self.work_left.saturating_sub(bytes / BYTES_PER_UNIT);
    }

    /// Whether it is certain that no node is left.
    pub fn is_complete(&self) -> bool {
        self.pending.is_empty() && self.levels.iter().all(|(_, names)| names.len() == 0)
    }

    /// Adds the children whose names come after `after`, and returns the work that this took.
    fn enter(&mut self, parent: &str, after: &str) -> usize {
        let children = self.reader.children(parent);
        self.has_skipped |= matches!(children, Err(ErrorCode::MarshallingError));
        let Ok(children) = children else { return 0 };
        let mut names = children.names();
        let bytes: usize = names.iter().map(|name| name.len()).sum();
        let work = (names.len() / NAMES_PER_UNIT).max(bytes / BYTES_PER_UNIT);
        names.retain(|name| {
            let fits = parent.len() + name.len() < PATH_MAX_BYTES;
            self.has_skipped |= !fits;
            fits && *name > after
        });
        // Keep one name more than can be visited, so that a truncated list never looks complete.
        let names = paging::first(names, self.work_left + 1, Ord::cmp);
        let names: Vec<String> = names.into_iter().map(str::to_owned).collect();
        self.levels.push((parent.to_owned(), names.into_iter()));
        work
    }
}

impl Iterator for Walk<'_> {
    /// A path, with the stat if the node can be read.
    type Item = (String, Option<Stat>);

    fn next(&mut self) -> Option<Self::Item> {
        let path = loop {
            if self.work_left == 0 {
                return None;
            }
            if self.levels.is_empty() {
                let (parent, after) = self.pending.pop()?;
                let work = self.enter(&parent, &after);
                self.work_left = self.work_left.saturating_sub(work);
            }
            let Some((parent, names)) = self.levels.last_mut() else { continue };
            if let Some(name) = names.next() {
                break child_path(parent, &name);
            }
            self.position = child_path(parent, "");
            self.levels.pop();
        };
        self.position.clone_from(&path);
        self.work_left = self.work_left.saturating_sub(1);
        self.charge(path.len());
        let stat = self.reader.state.read().exists(&path, self.reader.identities).ok();
        if stat.is_some_and(|stat| stat.num_children > 0) {
            let work = self.enter(&path, "");
            self.work_left = self.work_left.saturating_sub(work);
        }
        Some((path, stat))
    }
}

#[cfg(test)]
mod tests {
    use parking_lot::RwLock;
    use zke_tree::State;

    use super::*;

    #[test]
    fn a_walk_stops_at_its_limit_and_continues_after_any_path() {
        let state = RwLock::new(State::new());
        let walk = |after, work| {
            let mut walk = Walk::new(Reader { state: &state, identities: &[] }, "/", after, work);
            let paths: Vec<String> = walk.by_ref().map(|(path, _)| path).collect();
            paths.join(" ") + if walk.is_complete() { "." } else { " …" }
        };
        assert_eq!(walk("", 3), "/zookeeper /zookeeper/config /zookeeper/quota.");
        assert_eq!(walk("", 1), "/zookeeper …");
        assert_eq!(walk("/zookeeper", 1), "/zookeeper/config …");
        assert_eq!(walk("/zookeeper/config", 2), "/zookeeper/quota.");
        assert_eq!(walk("/zookeeper/", 9), ".");
        assert_eq!(walk("/zookeeper/deleted/too", 9), "/zookeeper/quota.");
        assert_eq!(walk("/zz", 9), ".");
    }
}
