//! Walks through a subtree in the order of names, parents first, with a limit on the work.
//!
//! It uses only the reads of clients, so it never enters a node that the ACL hides. The state is locked for one read at
//! a time. A walk can continue after any path, even if that node was deleted meanwhile. Paths that are too long for
//! the console are skipped.
//!
//! The tree keeps names unsorted, so a walk that continues in a directory must list all of it again. Such a walk may then
//! do as much work as the list took. So the lists never cost more than the visits, however wide the directory is.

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
    /// nodes, or more if it continues in a very wide directory, and always advances the position.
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

    /// Adds the children whose names come after `after`. `budget` gets the work that is left and the work of the list, and
    /// returns the work that is left then.
    fn enter(&mut self, parent: &str, after: &str, budget: fn(usize, usize) -> usize) {
        let children = self.reader.children(parent);
        self.has_skipped |= matches!(children, Err(ErrorCode::MarshallingError));
        let Ok(children) = children else { return };
        let mut names = children.names();
        let bytes: usize = names.iter().map(|name| name.len()).sum();
        self.work_left = budget(self.work_left, (names.len() / NAMES_PER_UNIT).max(bytes / BYTES_PER_UNIT));
        names.retain(|name| {
            let fits = parent.len() + name.len() < PATH_MAX_BYTES;
            self.has_skipped |= !fits;
            fits && *name > after
        });
        // Keep one name more than can be visited, so that a truncated list never looks complete.
        let names = paging::first(names, self.work_left + 1, Ord::cmp);
        let names: Vec<String> = names.into_iter().map(str::to_owned).collect();
        self.levels.push((parent.to_owned(), names.into_iter()));
    }
}

impl Iterator for Walk<'_> {
    /// A path, with the stat if the node can be read.
    type Item = (String, Option<Stat>);

    fn next(&mut self) -> Option<Self::Item> {
        while self.work_left > 0 {
            if self.levels.is_empty() {
                let (parent, after) = self.pending.pop()?;
                self.enter(&parent, &after, usize::max);
            }
            let Some((parent, names)) = self.levels.last_mut() else { continue };
            let Some(name) = names.next() else {
                self.position = child_path(parent, "");
                self.levels.pop();
                continue;
            };
            let path = child_path(parent, &name);
            self.position.clone_from(&path);
            self.work_left -= 1;
            self.charge(path.len());
            // The node may have been deleted since its name was listed.
            let Ok(stat) = self.reader.stat(&path) else { continue };
            if stat.is_some_and(|stat| stat.num_children > 0) {
                self.enter(&path, "", usize::saturating_sub);
            }
            return Some((path, stat));
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use parking_lot::RwLock;
    use zke_tree::{Command, Now, Origin, Proposal, Settings, State, WriteOp};
    use zke_wire::{Acl, SessionId};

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

    fn state_with(paths: impl Iterator<Item = String>) -> State {
        let session = SessionId(1);
        let create = |path| {
            let op = WriteOp::Create { path, data: None, acl: vec![Acl::open()], flags: 0, with_stat: false };
            Command::Client { session, attach_epoch: 0, identities: Vec::new(), op }
        };
        let mut commands = vec![Command::CreateSession { session, password: [1; 16], timeout_ms: 500 }];
        commands.extend(paths.map(create));
        let (now, settings, origin) = (Now::default(), Settings::default(), Origin::default());
        let proposal = Proposal { now, settings, origin, first_sequence: 1, commands };
        let mut state = State::new();
        state.apply(&proposal, &mut |_, applied| assert!(applied.result.is_ok()));
        state
    }

    /// Walks page by page through a directory whose children each have `below` children. Returns the number of visited
    /// nodes plus the number of names, of which each page lists all.
    fn work_for(children: usize, name_bytes: usize, below: usize) -> usize {
        let child = |number| format!("/wide/{number:0name_bytes$}");
        let subtree = |number| {
            (0..=below).map(move |n| if n == 0 { child(number) } else { format!("{}/{n:02}", child(number)) })
        };
        let paths: Vec<String> = (0..children).flat_map(subtree).collect();
        let state = RwLock::new(state_with(["/wide".to_owned()].into_iter().chain(paths.clone())));
        let (mut after, mut visited, mut listed) = (String::new(), Vec::new(), 0);
        loop {
            let mut walk = Walk::new(Reader { state: &state, identities: &[] }, "/wide", &after, 10);
            visited.extend(walk.by_ref().map(|(path, _)| path));
            listed += children;
            if walk.is_complete() {
                assert_eq!(visited, paths);
                return visited.len() + listed;
            }
            after = walk.position().to_owned();
        }
    }

    #[test]
    fn ten_times_the_children_take_ten_times_the_work() {
        for (name_bytes, below) in [(8, 0), (45, 0), (600, 0), (8, 12)] {
            let [small, large] = [200, 2_000].map(|children| work_for(children, name_bytes, below));
            assert!(large <= 11 * small, "{small} and {large} for {name_bytes} bytes and {below} below");
        }
    }
}
