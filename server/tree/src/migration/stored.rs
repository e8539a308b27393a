//! Znodes in the form that ZooKeeper's files contain.

use std::collections::BTreeMap;
use std::sync::Arc;

use zke_wire::{Acl, Zxid};

use crate::state::State;
use crate::tree::node::Stamps;

/// A znode with all fields that ZooKeeper stores.
#[derive(Debug, Clone, Copy)]
pub struct StoredNode<'a> {
    /// The path of the node. It is empty for the root.
    pub path: &'a str,
    pub data: Option<&'a [u8]>,
    /// Nodes with the same list should share it, so that it is converted only once.
    pub acl: &'a Arc<[Acl]>,
    pub czxid: Zxid,
    pub mzxid: Zxid,
    pub pzxid: Zxid,
    pub ctime_ms: i64,
    pub mtime_ms: i64,
    pub version: i32,
    /// The number of children that were ever created. ZooKeeper stores it in 32 bits.
    pub cversion: i64,
    pub aversion: i32,
    /// The owner in ZooKeeper's encoding: a session, a container, a TTL, or 0.
    pub owner: i64,
}

impl State {
    /// Whether the tree has only ever had the nodes of a new server, with unchanged data and access control lists.
    pub fn is_empty(&self) -> bool {
        let content = |state: &State| {
            let mut nodes = BTreeMap::new();
            state.each_stored_node(&mut |node| {
                nodes.insert(
                    node.path.to_owned(),
                    (node.data.unwrap_or_default().to_vec(), Arc::clone(node.acl), node.pzxid),
                );
            });
            nodes
        };
        let new = State::new();
        self.node_count() == new.node_count() && content(self) == content(&new)
    }

    /// Calls `show` for every node, parents before their children.
    pub fn each_stored_node(&self, show: &mut dyn FnMut(&StoredNode<'_>)) {
        let tree = &self.tree;
        let mut lists = BTreeMap::new();
        let mut waiting = vec![(tree.root(), String::new())];
        while let Some((place, path)) = waiting.pop() {
            let (node, extra) = (tree.node(place), tree.extra(place.slot));
            let Stamps { czxid, mzxid, ctime_ms, mtime_ms, version } = node.stamps();
            let acl = lists.entry(node.acl).or_insert_with(|| Arc::<[Acl]>::from(tree.acl(place).to_vec()));
            show(&StoredNode {
                path: &path,
                data: node.data(),
                acl,
                czxid: Zxid(czxid),
                mzxid: Zxid(mzxid),
                pzxid: Zxid(extra.pzxid),
                ctime_ms,
                mtime_ms,
                version,
                cversion: extra.cversion,
                aversion: extra.aversion,
                owner: extra.owner,
            });
            for slot in tree.children(place.slot) {
                let name = tree.nodes[slot].name();
                if let Some(child) = tree.child(place, name) {
                    waiting.push((child, format!("{path}/{name}")));
                }
            }
        }
    }
}
