//! Rolls back a multi that fails. Each change records how to undo it.
//!
//! When changes are undone in reverse order, the tree reads as before and has the same digest. A
//! running snapshot treats the undo as further changes. Slots and the order of siblings may change,
//! but no result depends on them. Events are not handled here.

use zke_wire::Zxid;

use crate::state::session::Sessions;
use crate::tree::node::{Extra, NodeContent};
use crate::tree::{Removed, Tree};

/// One change with the previous values. Nodes are identified by path, because their slots may
/// change during the undo.
pub(crate) enum Undo {
    Create { path: String, parent: Extra },
    Delete { path: String, parent: Extra, node: Removed },
    SetData { path: String, before: NodeContent },
}

/// The reason why the nodes of an undo are always found.
const AS_IT_WAS: &str = "every later change was undone";

impl Undo {
    /// Releases the data that was kept for the undo. Call this when the change is final.
    pub fn forget(self, tree: &mut Tree) {
        if let Self::Delete { node, .. } = self {
            tree.forget(&node);
        }
    }

    /// Undoes the change. Call this after every later change was undone.
    pub fn revert(self, tree: &mut Tree, sessions: &mut Sessions) {
        match self {
            Self::Create { path, parent: before } => {
                let (parent, place) = tree.find_with_parent(&path).expect(AS_IT_WAS);
                let removed = tree.remove(parent, place, Zxid(before.pzxid));
                tree.forget(&removed);
                if let Some(session) = removed.session() {
                    sessions.remove_ephemeral(session, place.slot, place.path_len());
                }
                tree.put_back_extra(parent, &before);
            }
            Self::Delete { path, parent: before, node } => {
                let parent = zke_wire::path::parent(&path).and_then(|parent| tree.find(parent));
                let parent = parent.expect(AS_IT_WAS);
                let session = node.session();
                let place = tree.put_back(parent, node);
                if let Some(session) = session {
                    sessions.own(session, place.slot, place.path_len());
                }
                tree.put_back_extra(parent, &before);
            }
            Self::SetData { path, before } => {
                let place = tree.find(&path).expect(AS_IT_WAS);
                tree.replace_written(place, before);
            }
        }
    }
}
