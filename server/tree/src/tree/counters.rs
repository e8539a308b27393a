//! Updates the sums over the nodes of a tree: sizes, numbers of nodes by kind, and the digest.
//!
//! A node is subtracted before it changes and added again afterwards, so no change reads the whole tree.

use super::{Place, Tree};
use crate::collections::arena::Slot;
use crate::collections::slot_table::BYTES_PER_SLOT;
use crate::entries::owner::Owner;
use crate::tree::node_digest;
use crate::tree::quota_text::QuotaText;

/// The memory for a node with children or an owner in the sets of such nodes, and while a snapshot is checked or loaded.
const EXTRA_TABLES_BYTES: u64 = 48;

impl Tree {
    /// The tree's part of [`State::memory_bytes`](crate::State::memory_bytes).
    pub fn memory_bytes(&self) -> u64 {
        let nodes = self.nodes.memory_bytes() + BYTES_PER_SLOT * self.nodes.len() as u64;
        let extras = self.extras.memory_bytes() + EXTRA_TABLES_BYTES * self.extras.len() as u64;
        // The nodes of a map can be half empty.
        let quotas = (2 * size_of::<(Slot, QuotaText)>() * self.quota_texts.len()) as u64;
        nodes + self.content_bytes + extras + quotas + self.wide.memory_bytes() + self.acls.memory_bytes()
    }

    /// Updates the number of nodes and bytes of data below all ancestors of this node. The
    /// arguments may be negative.
    pub(super) fn change_below(&mut self, slot: Slot, nodes: i32, bytes: i64) {
        let mut next = self.nodes[slot].parent;
        while let Some(slot) = next {
            self.extra_mut(slot).change_below(nodes, bytes);
            next = self.nodes[slot].parent;
        }
    }

    /// Adds a node to the counters and the digest. When undoing a change, pass the result of
    /// [`count_out`](Self::count_out) as `quota_text`, to avoid parsing a long text again.
    pub(super) fn count_in(&mut self, place: Place, quota_text: Option<Box<QuotaText>>) {
        let node = &self.nodes[place.slot];
        self.content_bytes += node.content_bytes();
        self.size_bytes += (place.path_len + node.data_len()) as u64;
        self.register(place.slot, quota_text);
        let content = self.content_digest(place);
        self.nodes[place.slot].keep_digest(content);
        self.digest = self.digest.wrapping_add(content).wrapping_add(self.stat_digest(place));
    }

    /// Adds a node to the tables of owners and quotas that apply to it.
    pub(super) fn register(&mut self, slot: Slot, quota_text: Option<Box<QuotaText>>) {
        let node = &self.nodes[slot];
        match self.owner_of(node) {
            Owner::Nobody => {}
            Owner::Session(_) => self.ephemerals += 1,
            owner @ (Owner::Container | Owner::Ttl { .. }) => {
                self.transient.insert(slot);
                self.ttl_nodes += usize::from(owner != Owner::Container);
            }
        }
        let quota_text = quota_text.map(|text| *text);
        if let Some(text) = quota_text.or_else(|| QuotaText::of(node.name_bytes(), node.data())) {
            self.quota_texts.insert(slot, text);
        }
    }

    pub(super) fn count_out(&mut self, place: Place) -> Option<Box<QuotaText>> {
        let node = &self.nodes[place.slot];
        self.content_bytes -= node.content_bytes();
        self.size_bytes -= (place.path_len + node.data_len()) as u64;
        match self.owner_of(self.node(place)) {
            Owner::Nobody => {}
            Owner::Session(_) => self.ephemerals -= 1,
            owner @ (Owner::Container | Owner::Ttl { .. }) => {
                self.transient.remove(&place.slot);
                self.ttl_nodes -= usize::from(owner != Owner::Container);
            }
        }
        self.digest =
            self.digest.wrapping_sub(self.content_digest(place)).wrapping_sub(self.stat_digest(place));
        self.quota_texts.remove(&place.slot).map(Box::new)
    }

    pub(super) fn content_digest(&self, place: Place) -> u64 {
        let node = self.node(place);
        node.kept_digest().unwrap_or_else(|| node_digest::of_content(place.path_hash, node.data()))
    }

    pub(super) fn stat_digest(&self, place: Place) -> u64 {
        let node = self.node(place);
        let stamps = node.stamps();
        let extra = self.extra_since(node, stamps.czxid);
        node_digest::of_stat(place.path_hash, &stamps, &extra, self.acls.digest(node.acl))
    }
}
