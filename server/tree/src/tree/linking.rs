//! Makes a tree from the nodes of a snapshot, which contain only the slots of their parents.
//!
//! Any set of links that does not form a tree is refused.

use std::ops::Range;

use foldhash::fast::FixedState;
use hashbrown::HashMap;

use super::{Place, Tree};
use crate::collections::arena::{Arena, Slot};
use crate::entries::owner::Owner;
use crate::tree::child_table::ChildTable;
use crate::tree::node::Node;
use crate::tree::quota_text::QuotaText;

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
        let slots = |numbers: Range<u32>| numbers.filter_map(Slot::from_index);
        let (end, tree) = (self.nodes.end(), &*self);
        // The table takes about as long as the sums of three quarters of the nodes.
        let (mut children, mut first, mut rest) = (None, None, None);
        join(
            &mut || (children, first) = (ChildTable::of(&tree.nodes), tree.count(slots(0..end / 8))),
            &mut || rest = tree.count(slots(end / 8..end)),
        );
        self.children = children.ok_or("name (two children have the same name)")?;
        let (first, rest) = first.zip(rest).ok_or("tree (the parent links form a cycle)")?;
        for slot in slots(1..end) {
            self.attach(slot, self.nodes[slot].parent.ok_or("parent of a node")?);
        }
        self.add_totals(first);
        self.add_totals(rest);
        Ok(())
    }

    fn add_totals(&mut self, Totals { mut parents, size_bytes, content_bytes, digest, special }: Totals) {
        self.size_bytes += size_bytes;
        self.content_bytes += content_bytes;
        self.digest = self.digest.wrapping_add(digest);
        for (slot, digest) in special {
            self.nodes[slot].keep_digest(digest);
            self.register(slot, None);
        }
        // Process children before their parents, so that each subtree is complete when it is added.
        while let Some(Parent { place, nodes, bytes }) = parents.sorted.pop() {
            self.extra_mut(place.slot).change_below(nodes, bytes);
            if let Some(above) = self.nodes[place.slot].parent {
                parents.sorted[parents.by_slot[&above] as usize].add(nodes, bytes);
            }
        }
    }

    /// Computes the sums over these nodes. Returns `None` if one cannot be reached from the root.
    fn count(&self, slots: impl Iterator<Item = Slot>) -> Option<Totals> {
        let mut counted = Totals {
            parents: Parents::new(),
            size_bytes: 0,
            content_bytes: 0,
            digest: 0,
            special: Vec::new(),
        };
        for slot in slots {
            let (node, mut place) = (&self.nodes[slot], Place::ROOT);
            if let Some(parent) = node.parent {
                let parent = counted.parents.find(&self.nodes, parent)?;
                parent.add(1, node.data_len() as i64);
                place = parent.place.child(slot, node.name_bytes());
            }
            let content = self.content_digest(place);
            let is_quota = QuotaText::of(node.name_bytes(), node.data()).is_some();
            if node.is_large() || is_quota || self.owner_of(node) != Owner::Nobody {
                counted.special.push((slot, content));
            }
            counted.size_bytes += (place.path_len + node.data_len()) as u64;
            counted.content_bytes += node.content_bytes();
            counted.digest = counted.digest.wrapping_add(content).wrapping_add(self.stat_digest(place));
        }
        Some(counted)
    }
}

/// Sums over a part of the nodes.
struct Totals {
    parents: Parents,
    /// The total size of all paths and all data.
    size_bytes: u64,
    content_bytes: u64,
    digest: u64,
    /// The nodes that are large, have an owner or describe a quota, with the digests of their contents.
    special: Vec<(Slot, u64)>,
}

/// The ancestors of the counted nodes.
struct Parents {
    /// Each comes after its own parent.
    sorted: Vec<Parent>,
    /// The positions in `sorted`. This map is never iterated, so its order cannot affect results.
    by_slot: HashMap<Slot, u32, FixedState>,
}

/// A node, with the number of counted nodes below it and the size of their data.
struct Parent {
    place: Place,
    nodes: i32,
    bytes: i64,
}

impl Parent {
    fn at(place: Place) -> Self {
        Self { place, nodes: 0, bytes: 0 }
    }

    fn add(&mut self, nodes: i32, bytes: i64) {
        (self.nodes, self.bytes) = (self.nodes.wrapping_add(nodes), self.bytes + bytes);
    }
}

impl Parents {
    fn new() -> Self {
        Self { sorted: vec![Parent::at(Place::ROOT)], by_slot: HashMap::from_iter([(Slot::FIRST, 0)]) }
    }

    /// Finds or adds a node that has children. Returns `None` if it cannot be reached from the root.
    fn find(&mut self, nodes: &Arena<Node>, slot: Slot) -> Option<&mut Parent> {
        let mut unknown = Vec::new();
        let mut next = slot;
        let mut position = loop {
            if let Some(known) = self.by_slot.get(&next) {
                break *known as usize;
            }
            if unknown.len() == nodes.len() {
                return None;
            }
            unknown.push(next);
            next = nodes[next].parent?;
        };
        for slot in unknown.into_iter().rev() {
            self.sorted.push(Parent::at(self.sorted[position].place.child(slot, nodes[slot].name_bytes())));
            position = self.sorted.len() - 1;
            self.by_slot.insert(slot, position as u32);
        }
        self.sorted.get_mut(position)
    }
}
