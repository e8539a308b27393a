//! The full comparison: a second copy of ZooKeeper's tree, built by the code of the import instead of the state machine.
//!
//! It keeps only hashes of longer data, so it needs about 300 bytes of memory for each node.

use anyhow::{Result, bail};
use aws_lc_rs::digest::{SHA256, SHA256_OUTPUT_LEN, digest};
use parking_lot::{RwLock, RwLockReadGuard};
use zke_tree::{Finding, State};
use zke_wire::Zxid;
use zke_wire::transaction::Change;
use zke_zookeeper_files::{DataTree, Part};
use zke_zookeeper_peer::{Event, Start};

use super::old_servers::OldServers;

pub(super) struct SecondCopy {
    tree: DataTree,
    /// The zxid at which the copy is exact.
    pub zxid: Zxid,
    /// The epoch of the leader that has sent it.
    pub epoch: u32,
}

impl SecondCopy {
    pub fn take(old: &OldServers<'_>, configuration: &str) -> Result<SecondCopy> {
        let (mut connection, Start::Copy(mut zxid)) = old.join(None, configuration)? else {
            bail!("ZooKeeper's leader has sent no second copy")
        };
        let mut tree = DataTree::default();
        connection.read_copy(&mut |mut part| {
            if let Part::Node { node, .. } = &mut part {
                node.data = node.data.as_deref().map(shortened);
            }
            part.add_to(&mut tree)
        })?;
        loop {
            match connection.next_event()? {
                Event::Transaction { mut decoded, .. } => {
                    shorten(&mut decoded.change);
                    tree.apply(&decoded);
                    zxid = Zxid(decoded.zxid);
                }
                Event::Joined { epoch, .. } => return Ok(SecondCopy { tree, zxid, epoch }),
                Event::Heartbeat => {}
            }
        }
    }

    /// Returns the first difference to a state at the same zxid.
    pub fn difference(&self, state: &RwLock<State>) -> Option<Finding> {
        let found = |text: &str, path: &str| Some(Finding { text: text.to_owned(), path: path.to_owned() });
        let mut state = state.read();
        for (path, node) in self.tree.nodes() {
            let has_data = |data: Option<&[u8]>| data.map(shortened) == node.data;
            if let Some(text) = state.difference_to(path, &node.stat, &node.acl_or_closed(), has_data) {
                return found(text, if path.is_empty() { "/" } else { path });
            }
            // Entries that change no node, such as a new member, need not wait.
            RwLockReadGuard::bump(&mut state);
        }
        // `node_count` counts the root twice, as ZooKeeper does.
        if state.node_count() > self.tree.nodes().len() + 1
            && let Some(path) = state.own_paths().find(|path| !self.tree.has_node(path))
        {
            return found("a node exists only in the copy", &path);
        }
        // A session without a timeout only stands in for the missing owner of a node.
        let sessions = state
            .sessions()
            .filter(|session| session.timeout_ms != 0)
            .map(|session| (session.id.0, session.timeout_ms));
        if sessions.eq(self.tree.sessions()) {
            None
        } else {
            found("the sessions or their timeouts differ", "")
        }
    }
}

fn shortened(data: &[u8]) -> Box<[u8]> {
    if data.len() < SHA256_OUTPUT_LEN { data.into() } else { digest(&SHA256, data).as_ref().into() }
}

fn shorten(change: &mut Change) {
    match change {
        Change::Create { data: Some(data), .. } | Change::SetData { data: Some(data), .. } => {
            *data = shortened(data).into()
        }
        Change::Multi(changes) => changes.iter_mut().for_each(shorten),
        _ => {}
    }
}
