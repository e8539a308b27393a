//! Makes a tree from the nodes of a snapshot, which contain only the slots of their parents.
//!
//! Any set of links that does not form a tree is refused.

use foldhash::fast::FixedState;
use hashbrown::HashMap;

use super::{Place, Tree};
use crate::collections::arena::{Arena, Slot};
use crate::tree::child_table::ChildTable;
use crate::tree::node::Node;

/// Runs two functions, at the same time or one after the other. This crate has no threads of its
/// own.
pub type Join<'a> = &'a dyn Fn(&mut (dyn FnMut() + Send), &mut (dyn FnMut() + Send));

impl Tree {
    /// Links nodes that have a parent but were not linked yet: adds them to the child table, to the
    /// lists of children, to the counters and to the digest. There must be no free slots.
    ///
    /// # Errors
    /// If two children of a node have the same name, or a node cannot be reached from the root.
    pub fn link_all(&mut self, join: Join<'_>) -> Result<(), &'static str> {
        let slots = (0..self.nodes.end()).filter_map(Slot::from_index);
        let mut children = ChildTable::with_capacity(self.len());
        let (mut are_distinct, mut counted) = (false, None);
        let tree = &*self;
        join(
            &mut || {
                are_distinct = slots.clone().skip(1).all(|slot| children.insert_new(&tree.nodes, slot));
            },
            &mut || counted = tree.count(slots.clone()),
        );
        if !are_distinct {
            return Err("name (two children have the same name)");
        }
        let Totals { parents, size_bytes, digest, large } =
            counted.ok_or("tree (the parent links form a cycle)")?;
        self.children = children;
        self.size_bytes += size_bytes;
        self.digest = digest;
        for (slot, digest) in large {
            self.nodes[slot].keep_digest(digest);
        }
        for slot in slots {
            self.register(slot, None);
            if let Some(parent) = self.nodes[slot].parent {
                self.attach(slot, parent);
                if !parents.by_slot.contains_key(&slot) {
                    let bytes = self.nodes[slot].data_len() as i64;
                    self.extra_mut(parent).change_below(1, bytes);
                }
            }
        }
        // Process children before their parents, so that each subtree is complete when it is added.
        for place in parents.places.into_iter().rev() {
            if let Some(parent) = self.nodes[place.slot].parent {
                let (nodes, bytes) = self.subtree(place.slot);
                self.extra_mut(parent).change_below(nodes as i32, bytes as i64);
            }
        }
        Ok(())
    }

    /// Computes the sums over all nodes. Returns `None` if a node cannot be reached from the root.
    fn count(&self, slots: impl Iterator<Item = Slot>) -> Option<Totals> {
        let mut counted = Totals { parents: Parents::new(), size_bytes: 0, digest: 0, large: Vec::new() };
        for slot in slots {
            let node = &self.nodes[slot];
            let place = match node.parent {
                Some(parent) => counted.parents.place(&self.nodes, parent)?.child(slot, node.name_bytes()),
                None => Place::ROOT,
            };
            let content = self.content_digest(place);
            if node.is_large() {
                counted.large.push((slot, content));
            }
            counted.size_bytes += (place.path_len + node.data_len()) as u64;
            counted.digest = counted.digest.wrapping_add(content).wrapping_add(self.stat_digest(place));
        }
        Some(counted)
    }
}

/// Sums over all nodes of a tree.
struct Totals {
    parents: Parents,
    /// The total size of all paths and all data.
    size_bytes: u64,
    digest: u64,
    /// Large nodes, with the digests of their contents.
    large: Vec<(Slot, u64)>,
}

/// The nodes that have children.
struct Parents {
    /// The nodes, sorted so that each comes after its parent.
    places: Vec<Place>,
    // This map is never iterated, so its order cannot affect results.
    by_slot: HashMap<Slot, Place, FixedState>,
}

impl Parents {
    fn new() -> Self {
        Self { places: vec![Place::ROOT], by_slot: HashMap::from_iter([(Slot::FIRST, Place::ROOT)]) }
    }

    /// Returns the place of a node that has children, or `None` if it cannot be reached from the
    /// root.
    fn place(&mut self, nodes: &Arena<Node>, slot: Slot) -> Option<Place> {
        let mut unknown = Vec::new();
        let mut next = slot;
        let mut place = loop {
            if let Some(known) = self.by_slot.get(&next) {
                break *known;
            }
            if unknown.len() == nodes.len() {
                return None;
            }
            unknown.push(next);
            next = nodes[next].parent?;
        };
        for slot in unknown.into_iter().rev() {
            place = place.child(slot, nodes[slot].name_bytes());
            self.places.push(place);
            self.by_slot.insert(slot, place);
        }
        Some(place)
    }
}
