//! Deletion of a subtree. One transaction deletes exactly the nodes that the user has confirmed, or none.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use zke_wire::{ErrorCode, Request, Stat, path};

use crate::context::Reader;
use crate::problem::Problem;
use crate::text;
use crate::walk::Walk;

/// Maximum number of nodes in one deletion. A transaction of this size delays other clients for a few milliseconds.
const NODES_MAX: usize = 1_000;
/// The work limit of the walk: enough for `NODES_MAX` nodes with the longest paths.
const WORK: usize = 50 * NODES_MAX;

/// The nodes of a subtree: at least one. Parents come before their children. A node that cannot be read has no stat.
/// It can still be deleted, because that needs only a permission of its parent.
pub struct Subtree(pub Vec<(String, Option<Stat>)>);

impl Subtree {
    pub fn read(reader: Reader<'_>, root: &str) -> Result<Self, Problem> {
        let stat = reader.stat(root)?;
        let count =
            reader.state.read().all_children_number(root, reader.identities).unwrap_or(0) as usize + 1;
        if count > NODES_MAX {
            return Err(Problem::Invalid(format!(
                "Cannot delete {} nodes: the console deletes at most {} at a time. Use zke rm --recursive.",
                text::number(count),
                text::number(NODES_MAX)
            )));
        }
        let mut nodes = vec![(root.to_owned(), stat)];
        let mut walk = Walk::new(reader, root, "", WORK);
        nodes.extend(walk.by_ref().take(NODES_MAX));
        if walk.has_skipped {
            return Err(Problem::Invalid(format!(
                "Cannot delete these nodes: a path is longer than {} bytes. Use zke rm --recursive.",
                text::number(text::PATH_MAX_BYTES)
            )));
        }
        Ok(Self(nodes))
    }

    /// A number that changes when any of the nodes does.
    pub fn fingerprint(&self) -> u64 {
        BuildHasherDefault::<DefaultHasher>::new().hash_one(&self.0)
    }

    /// The name that the user has to type, if there is more than one node.
    pub fn name_to_confirm(&self) -> Option<&str> {
        self.0.first().filter(|_| self.0.len() > 1).map(|(root, _)| path::name(root))
    }

    /// Returns the delete request, if the user has seen exactly these nodes and has confirmed the deletion.
    pub fn deletion(self, seen: u64, typed: &str) -> Result<Request, Problem> {
        if seen != self.fingerprint() {
            let has_become_unreadable = matches!(self.0[..], [(_, None)]);
            return Err(if has_become_unreadable { ErrorCode::NoAuth } else { ErrorCode::BadVersion }.into());
        }
        // A reader cannot tell the number and the kind of spaces.
        if self.name_to_confirm().is_some_and(|name| name.split_whitespace().ne(typed.split_whitespace())) {
            return Err(Problem::Invalid(
                "Nothing was deleted. Type the name of the node to confirm.".to_owned(),
            ));
        }
        let ops = self.0.into_iter().rev();
        let ops =
            ops.map(|(path, stat)| Request::Delete { path, version: stat.map_or(-1, |stat| stat.version) });
        Ok(Request::Multi { ops: ops.collect() })
    }
}
