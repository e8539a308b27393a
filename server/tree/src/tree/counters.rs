//! Updates the sums over the nodes of a tree: sizes, numbers of nodes by kind, and the digest.
//!
//! A node is subtracted before it changes and added again afterwards, so no change reads the whole tree.

use super::{Place, Tree};
use crate::age::Age;
use crate::arena::Slot;
use crate::digest::Digest;
use crate::node::Stamps;
use crate::owner::Owner;
use crate::quota_text::QuotaText;

impl Tree {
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
        let node = self.node(place);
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
        let node = self.node(place);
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

    /// The digest of a node's path and data. It is separate from the digest of the other fields, so that a new child
    /// does not require hashing its parent's data.
    pub(super) fn content_digest(&self, place: Place) -> u64 {
        if let Some(digest) = self.node(place).kept_digest() {
            return digest;
        }
        let data = self.node(place).data();
        let digest = Digest::new(1).word(place.path_hash).word(data.is_some().into());
        digest.bytes(data.unwrap_or_default()).value()
    }

    pub(super) fn stat_digest(&self, place: Place) -> u64 {
        let node = self.node(place);
        let Stamps { czxid, mzxid, ctime_ms, mtime_ms, version } = node.stamps();
        let extra = self.extra_since(node, czxid);
        let versions = (u64::from(version as u32) << 32) | u64::from(extra.aversion as u32);
        let times = [czxid, mzxid, extra.pzxid, ctime_ms, mtime_ms];
        let digest = Digest::new(2).word(place.path_hash).word(versions).word(self.acls.digest(node.acl));
        let digest = digest.signed(extra.cversion).signed(extra.owner);
        // Apply level 1 has no ages, and its digests must stay the same.
        let digest = if extra.written == Age::ZERO { digest } else { digest.word(extra.written.ms()) };
        times.into_iter().fold(digest, Digest::signed).value()
    }
}
