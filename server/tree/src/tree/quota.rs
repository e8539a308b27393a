//! Quotas: the limits of a subtree, and its current usage.
//!
//! Both are in ZooKeeper's own nodes. A client writes the limits to
//! `/zookeeper/quota<path>/zookeeper_limits`. This module writes the usage to `zookeeper_stats`
//! next to it, without changing its version or zxid and without triggering watches. Both are
//! ordinary nodes, so quotas are replicated, included in snapshots, and rolled back with a multi. A
//! limit applies only if both nodes exist. Only the nearest quota above a node applies to it. Nodes
//! below `/zookeeper` have no quota.
//!
//! Unlike in ZooKeeper, which checks only the applied state, each operation of a multi sees the
//! usage after the operations before it.

use crate::entries::level::QUOTA_LEVEL;
use crate::tree::quota_text::{LIMITS, Limits, STATS, Usage};
use crate::tree::{Place, Tree};

const ROOT: &str = "/zookeeper/quota";

/// A quota limit that a write exceeded, or would have exceeded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OverQuota {
    /// The root of the subtree with this quota.
    pub path: String,
    pub measure: Measure,
    /// The usage including that write.
    pub usage: i64,
    pub limit: i64,
    /// True if the limit is hard and enforced, and the write was refused. False if the write was
    /// applied and only a warning is needed.
    pub refused: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Measure {
    Count,
    Bytes,
}

/// The quota that applies to one node.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Quota {
    /// The node below `/zookeeper/quota`.
    at: Place,
    stats: Place,
    /// The usage before the current change.
    usage: Usage,
}

impl Quota {
    /// The quota for the node at `path`, which need not exist.
    pub fn of(tree: &Tree, path: &str) -> Option<Quota> {
        let mut at = tree.find(ROOT)?;
        // Fast path: most ensembles have no quotas.
        if tree.extra(at.slot).num_children == 0 || path == "/zookeeper" || path.starts_with("/zookeeper/") {
            return None;
        }
        let mut found = None;
        for name in path.strip_prefix('/')?.split('/') {
            let Some(below) = tree.child(at, name) else { break };
            at = below;
            if tree.child(at, LIMITS).is_some() {
                found = Some(at);
            }
        }
        let at = found?;
        let stats = tree.child(at, STATS)?;
        Some(Quota { at, stats, usage: usage(tree, at, stats) })
    }

    /// Returns the place and path of the stats node, and its new text after this change.
    pub fn changed(self, tree: &Tree, change: Usage) -> (Place, String, Vec<u8>) {
        let usage = self.usage.plus(change);
        (self.stats, tree.path_of(self.stats.slot), usage.to_string().into_bytes())
    }

    /// The limits that the usage exceeds after this change. As in ZooKeeper, a measure is checked only if it changes;
    /// below [`QUOTA_LEVEL`], only if it increases.
    pub fn exceeded(self, tree: &Tree, change: Usage, enforced: bool, apply_level: u32) -> Vec<OverQuota> {
        let limits = tree.child(self.at, LIMITS).and_then(|place| tree.quota_text(place));
        let limits = limits.map_or_else(Limits::default, |text| text.limits);
        let usage = self.usage.plus(change);
        let measures = [
            (Measure::Count, change.count, usage.count, limits.count, limits.count_hard),
            (Measure::Bytes, change.bytes, usage.bytes, limits.bytes, limits.bytes_hard),
        ];
        let counts = |change: i64| change > 0 || (apply_level >= QUOTA_LEVEL && change < 0);
        let mut exceeded = Vec::new();
        for (measure, change, usage, soft, hard) in measures {
            // As in ZooKeeper, a hard limit replaces the soft one.
            let Some(limit) = hard.or(soft).filter(|limit| counts(change) && usage > *limit) else {
                continue;
            };
            let path = tree.path_of(self.at.slot)[ROOT.len()..].to_owned();
            exceeded.push(OverQuota { path, measure, usage, limit, refused: enforced && hard.is_some() });
        }
        exceeded
    }
}

/// The usage in the stats node. If the text cannot be read, the usage is counted again.
fn usage(tree: &Tree, at: Place, stats: Place) -> Usage {
    tree.quota_text(stats).and_then(|text| text.usage).unwrap_or_else(|| counted(tree, at))
}

/// Counts the usage of the subtree that this quota applies to.
fn counted(tree: &Tree, at: Place) -> Usage {
    let path = tree.path_of(at.slot);
    tree.find(&path[ROOT.len()..]).map_or_else(Usage::default, |root| {
        let (nodes, bytes) = tree.subtree(root.slot);
        Usage { count: nodes.into(), bytes: bytes as i64 }
    })
}

/// Initializes the usage of a quota. Call this after a node was created. If the quota now has both of its nodes,
/// returns the place and path of the stats node, and the current usage as text.
pub(crate) fn begun(tree: &Tree, path: &str) -> Option<(Place, String, Vec<u8>)> {
    let (parent, name) = path.strip_prefix(ROOT)?.rsplit_once('/')?;
    if parent.is_empty() || !matches!(name, LIMITS | STATS) {
        return None;
    }
    let at = tree.find(&format!("{ROOT}{parent}"))?;
    let stats = tree.child(at, STATS)?;
    Some((stats, tree.path_of(stats.slot), counted(tree, at).to_string().into_bytes()))
}

pub(crate) fn recount(tree: &mut Tree, path: &str) {
    if let Some((place, _, usage)) = begun(tree, path) {
        tree.refill(place, &usage);
    }
}
