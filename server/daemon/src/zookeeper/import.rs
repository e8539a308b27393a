//! Converts the tree and the sessions of ZooKeeper to a state of zkd, for an import and for a swap.

use zke_tree::{CONFIG_PATH, State, StateBuilder, StoredNode, is_session_id};
use zke_wire::{SessionId, Zxid};
use zke_zookeeper_files::{DataTree, session_password};

pub struct Converted {
    pub state: State,
    /// The number of sessions whose ids are not valid in zkd.
    pub ended: usize,
}

/// Returns the text of `/zookeeper/config`, which is empty if ZooKeeper has not stored it.
pub fn servers(tree: &DataTree) -> String {
    let text = tree.nodes().find(|(path, _)| *path == CONFIG_PATH).and_then(|(_, node)| node.data.as_deref());
    String::from_utf8_lossy(text.unwrap_or_default()).into_owned()
}

/// Converts a tree that ends with `zxid`. `note` gets a sentence for each change. The error says what to do.
pub fn convert(mut tree: DataTree, zxid: i64, note: &mut dyn FnMut(String)) -> Result<Converted, String> {
    let ended = settle_owners(&mut tree, zxid, note)?;
    Ok(Converted { state: into_state(tree, zxid)?, ended })
}

/// Converts or deletes the nodes whose owner is not valid in zkd. Returns the number of ended sessions.
fn settle_owners(tree: &mut DataTree, zxid: i64, note: &mut dyn FnMut(String)) -> Result<usize, String> {
    let may_be = |id: i64| is_session_id(SessionId(id));
    let converted = tree.convert_old_ttls();
    if converted > 0 {
        note(format!("converted {converted} TTL nodes of ZooKeeper 3.5.3"));
    }
    if let Some(path) = tree.ephemeral_parent(may_be) {
        let message = format!(
            "cannot import {path:?}, because it is stored as an ephemeral node but has children: in ZooKeeper, \
             copy the children that you need to a persistent node, and then delete this one"
        );
        return Err(message);
    }
    let before = tree.nodes().len();
    // After a reconnect, clients are notified only of changes after the last zxid that they have seen. The new ensemble
    // begins in a much later epoch, so it does not use this zxid.
    let ended = tree.end_sessions(zxid.saturating_add(1), may_be);
    let deleted = before - tree.nodes().len();
    if deleted > 0 {
        note(format!("left out {deleted} ephemeral nodes, because their sessions have ended"));
    }
    Ok(ended)
}

/// Converts a tree. Each node is freed after its conversion, so that a large tree is not in memory twice.
fn into_state(tree: DataTree, zxid: i64) -> Result<State, String> {
    let mut builder = StateBuilder::default();
    for (id, timeout_ms) in tree.sessions() {
        builder.add_session(SessionId(id), session_password(id), timeout_ms);
    }
    for (path, node) in tree.into_nodes() {
        let (stat, acl) = (node.stat, node.acl.unwrap_or_default());
        let stored = StoredNode {
            path: &path,
            data: node.data.as_deref(),
            acl: &acl,
            czxid: Zxid(stat.czxid),
            mzxid: Zxid(stat.mzxid),
            pzxid: Zxid(stat.pzxid),
            ctime_ms: stat.ctime_ms,
            mtime_ms: stat.mtime_ms,
            version: stat.version,
            cversion: stat.cversion.into(),
            aversion: stat.aversion,
            owner: stat.ephemeral_owner,
        };
        builder.add_node(&stored).map_err(|error| error.to_string())?;
    }
    Ok(builder.finish(Zxid(zxid)))
}

#[cfg(test)]
mod tests {
    use zke_zookeeper_files::{Node, Stat};

    use super::*;

    #[test]
    fn nodes_of_ended_sessions_are_deleted_after_the_last_zxid_that_clients_have_seen() {
        let mut tree = DataTree::default();
        for (path, ephemeral_owner) in [("", 0), ("/ended", 7)] {
            let node = Node { data: None, acl: None, stat: Stat { ephemeral_owner, ..Stat::default() } };
            tree.add_node(path.to_owned(), node).unwrap();
        }
        assert_eq!(settle_owners(&mut tree, 9, &mut drop).ok(), Some(0));
        let nodes: Vec<_> = tree.nodes().map(|(path, node)| (path, node.stat.pzxid)).collect();
        assert_eq!(nodes, [("", 10)]);
    }
}
