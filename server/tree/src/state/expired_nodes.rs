//! Finds and deletes the containers and TTL nodes that have expired.
//!
//! There may be millions of them, so each call checks only a part. A call holds the state's lock, which blocks apply.

use zke_wire::ErrorCode;

use crate::entries::age::Now;
use crate::state::event::Reply;
use crate::state::{Scratch, State};

/// The number of nodes that one call checks. This takes a few milliseconds.
const STEP_NODES: usize = 10_000;
/// The limit for the total size of the paths that one call returns. The last path may exceed it.
const STEP_BYTES: usize = 1 << 20;

/// The result of one step of a search.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ExpiredNodes {
    /// The expired nodes. Delete them with [`Command::DeleteContainer`](crate::Command::DeleteContainer).
    pub paths: Vec<String>,
    /// The position at which the next call continues. `None` at the end of the search.
    pub next: Option<u32>,
}

impl State {
    /// Searches for nodes that have expired at `now`. Pass 0 as `from` to begin a search.
    pub fn expired_nodes(&self, now: Now, from: u32) -> ExpiredNodes {
        let mut found = ExpiredNodes::default();
        let mut bytes = 0;
        let is_held = self.facts.restores.holds(now.age.unwrap_or_default());
        for (seen, slot) in self.tree.transient_from(from).enumerate() {
            if seen == STEP_NODES || bytes >= STEP_BYTES {
                found.next = Some(slot.index());
                break;
            }
            if self.tree.is_expired(slot, now) {
                let path = self.tree.path_of(slot);
                bytes += path.len();
                if !is_held(&path) {
                    found.paths.push(path);
                }
            }
        }
        found
    }

    pub(super) fn delete_expired(&mut self, path: &str, scratch: &mut Scratch) -> Result<Reply, ErrorCode> {
        let is_held = self.facts.restores.holds(self.facts.age)(path);
        let transaction = self.begin_transaction(scratch);
        if is_held {
            return Err(ErrorCode::BadVersion);
        }
        let reply = transaction.delete_container(path)?;
        self.facts.restores.on_expired(path);
        Ok(reply)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use zke_wire::{Zxid, perms};

    use super::*;
    use crate::acl::access_list::AccessList;
    use crate::entries::owner::Owner;
    use crate::tree::NewNode;

    /// A state with TTL nodes that have all expired at the returned time.
    fn with_ttl_nodes(names: impl Iterator<Item = String>) -> (State, Now) {
        let mut state = State::new();
        let acl = Arc::new(AccessList::open(perms::ALL));
        let (owner, zxid, now) = (Owner::Ttl { ttl_ms: 1 }, Zxid(1), Now::default());
        for name in names {
            let node = NewNode { name: &name, data: None, acl: &acl, owner, zxid, now };
            state.tree.insert(state.tree.root(), &node);
        }
        (state, Now { wall_ms: 2, ..now })
    }

    /// The number of paths that each step finds.
    fn steps(state: &State, now: Now) -> Vec<usize> {
        let mut next = Some(0);
        let step = || {
            let found = state.expired_nodes(now, next?);
            next = found.next;
            Some(found.paths.len())
        };
        std::iter::from_fn(step).collect()
    }

    #[test]
    fn a_search_finds_all_expired_nodes_in_limited_steps() {
        let (state, now) = with_ttl_nodes((0..25_000).map(|number| number.to_string()));
        assert_eq!(steps(&state, now), [STEP_NODES, STEP_NODES, 5_000]);
        assert_eq!(steps(&state, Now::default()), [0, 0, 0]);
        let (state, now) = with_ttl_nodes((0..5).map(|number| format!("{number}{}", "x".repeat(500_000))));
        assert_eq!(steps(&state, now), [3, 2]);
    }
}
