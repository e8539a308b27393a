//! The reads with which the leader empties a stale copy, compares a copy, and finds what zkd would refuse in it.

use std::collections::BTreeMap;

use zke_wire::{Acl, StoredStat};

use super::copying::{UNSUPPORTED, list, stored_stat};
use crate::acl::{ACL_MAX_BYTES, ACL_MAX_ENTRIES};
use crate::collections::arena::Slot;
use crate::entries::configuration::CONFIG_PATH;
use crate::entries::follow_step::Finding;
use crate::state::State;
use crate::tree::is_fresh;
use crate::tree::quota_text::STATS;

/// The root, `/zookeeper`, and its two children.
const FRESH_NODES: usize = 4;
/// The number of distinct findings about lists. Each new scheme is another one.
const LIST_FINDINGS_MAX: usize = 8;

impl State {
    pub(super) fn has_no_own_nodes(&self) -> bool {
        self.tree.len() == FRESH_NODES
    }

    /// Returns the paths of all nodes that a new server lacks, children before their parents.
    pub fn own_paths(&self) -> impl Iterator<Item = String> {
        self.tree.walk("").map(|(_, path)| path).filter(|path| !is_fresh(path))
    }

    /// Compares a node of ZooKeeper with its copy, and says what differs. `has_data` gets the data of the copy.
    pub fn difference_to(
        &self,
        path: &str,
        stat: &StoredStat,
        acl: &[Acl],
        has_data: impl FnOnce(Option<&[u8]>) -> bool,
    ) -> Option<&'static str> {
        let Some(place) = self.tree.find(path) else { return Some("a node is missing") };
        let is_usage = path.starts_with("/zookeeper/quota/") && path.ends_with(STATS);
        if **self.tree.acl(place) != list(acl) {
            Some("a node has another ACL")
        } else if path == CONFIG_PATH {
            None
        } else if !is_usage && !has_data(self.tree.node(place).data()) {
            Some("a node has other data")
        } else {
            (stored_stat(&self.tree, place) != *stat)
                .then_some("a node has other versions, times or another owner")
        }
    }

    /// Lists what exceeds zkd's limits, with one node as an example of each. `can_log_in` says whether clients can get
    /// identities of a scheme.
    pub fn beyond_limits(&self, can_log_in: impl Fn(&str) -> bool) -> Vec<Finding> {
        let mut lists = BTreeMap::new();
        for (index, list) in self.tree.acls.iter() {
            if list.len() > ACL_MAX_ENTRIES || list.written_bytes() > ACL_MAX_BYTES {
                lists.insert(
                    "an ACL is longer than zkd allows: it stays valid, but cannot be set again".to_owned(),
                    index,
                );
            }
            for Acl { id, .. } in list.to_vec() {
                if let Some(scheme) = id.id.strip_prefix(UNSUPPORTED) {
                    lists.insert(format!("an ACL has the unsupported scheme {scheme:?}, so only the super user could use its node: set another ACL in ZooKeeper"), index);
                } else if !can_log_in(&id.scheme) {
                    lists.insert(
                        format!("an ACL has the scheme {}, but zkd has no such login configured", id.scheme),
                        index,
                    );
                }
            }
        }
        let with_list = |index| {
            (0..self.tree.nodes.end())
                .find(|at| self.tree.nodes.get(*at).is_some_and(|node| node.acl.index() == index))
        };
        let lists = lists
            .into_iter()
            .take(LIST_FINDINGS_MAX)
            .map(|(text, index)| (text, with_list(index).and_then(Slot::from_index)));
        let full = self.sessions().find(|session| !self.sessions.has_room(session.id, 1)).map(|session| {
            let text =
                "a session has more ephemeral nodes than zkd allows: they stay, but it cannot create others";
            (text.to_owned(), session.ephemerals.first().copied())
        });
        lists
            .chain(full)
            .map(|(text, slot)| Finding {
                text,
                path: slot.map(|slot| self.tree.path_of(slot)).unwrap_or_default(),
            })
            .collect()
    }
}
