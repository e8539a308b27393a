//! The writes that ClickHouse Keeper adds. Each consists of ZooKeeper's writes, and has their checks and events.

use zke_wire::{Acl, CreateMode, ErrorCode, path, perms};

use super::{Client, Kind, Transaction, is_permanent};
use crate::entries::command::WriteOp;
use crate::state::event::{ApplyLimit, Reply};
use crate::tree::Place;

/// Maximum number of nodes that one request deletes recursively. All other writes wait meanwhile, as they do for the end
/// of a session with this many ephemeral nodes.
const REMOVED_NODES_MAX: usize = 20_000;
/// A node counts once more for each such part of its path, because its deletion visits every level.
const WEIGHT_PATH_BYTES: usize = 256;

impl WriteOp {
    /// An upper bound of the nodes that this write deletes recursively.
    pub fn removed_nodes_max(&self) -> usize {
        REMOVED_NODES_MAX.min(match self {
            Self::RemoveRecursive { limit, .. } => *limit as usize,
            Self::Multi { ops } => ops.iter().map(Self::removed_nodes_max).sum(),
            _ => 0,
        })
    }
}

impl Transaction<'_> {
    pub(super) fn check_not_exists(
        &mut self,
        client: Client<'_, '_>,
        path: &str,
        version: i32,
    ) -> Result<Reply, ErrorCode> {
        match self.check(client, path, version) {
            Ok(_) => Err(ErrorCode::NodeExists),
            Err(ErrorCode::NoNode | ErrorCode::BadVersion) => Ok(Reply::Done),
            Err(code) => Err(code),
        }
    }

    pub(super) fn create_if_not_exists(
        &mut self,
        client: Client<'_, '_>,
        path: &str,
        data: Option<&[u8]>,
        acl: &[Acl],
        flags: i32,
    ) -> Result<Reply, ErrorCode> {
        let kind = Kind::of(CreateMode::from_flags(flags)?, client.session)?;
        if kind.sequential {
            return Err(ErrorCode::BadArguments);
        }
        match self.create(client, path, data, acl, kind) {
            Err(ErrorCode::NodeExists) => Ok(Reply::Done),
            created => created,
        }
    }

    pub(super) fn remove_recursive(
        &mut self,
        client: Client<'_, '_>,
        path: &str,
        limit: u32,
    ) -> Result<Reply, ErrorCode> {
        self.sessions.check(client.session, client.attach_epoch)?;
        path::validate(path)?;
        if is_permanent(path) {
            return Err(ErrorCode::BadArguments);
        }
        let Some((parent, top)) = self.tree.find_with_parent(path) else { return Ok(Reply::Done) };
        client.requester.check(self.tree.acl(parent), perms::DELETE)?;
        if self.tree.subtree(top.slot).0 > limit {
            return Err(ErrorCode::NotEmpty);
        }
        let Some(nodes) = self.removable(top, path) else {
            *self.refused_by = Some(ApplyLimit::RemovedNodes);
            return Err(ErrorCode::NotEmpty);
        };
        for (_, place) in &nodes {
            client.requester.check(self.tree.acl(*place), perms::DELETE)?;
        }
        for (path, _) in &nodes {
            self.delete(client, path, -1).expect("each node was checked, and its children are deleted");
        }
        Ok(Reply::Done)
    }

    /// Returns the nodes of a subtree, children first, in the same order on all members. `None` if there are too many.
    fn removable(&mut self, top: Place, path: &str) -> Option<Vec<(String, Place)>> {
        if self.tree.subtree(top.slot).0 > REMOVED_NODES_MAX as u32 {
            return None;
        }
        let mut counted = |place: Place| {
            self.removed_weight += 1 + place.path_len() / WEIGHT_PATH_BYTES;
            (self.removed_weight <= REMOVED_NODES_MAX).then_some(place)
        };
        let (mut nodes, mut unvisited) = (Vec::new(), vec![(path.to_owned(), counted(top)?)]);
        while let Some((path, place)) = unvisited.pop() {
            for (name, child) in self.tree.child_places(place) {
                unvisited.push((format!("{path}/{name}"), counted(child)?));
            }
            nodes.push((path, place));
        }
        nodes.sort_unstable_by(|(one, _), (other, _)| other.cmp(one));
        Some(nodes)
    }
}
