//! Finds writes that make the tree larger. A leader refuses them while volumes or memory are nearly full.
//!
//! This is an estimate from the leader's current state. The refusal itself goes through the log, so
//! it is the same on all members.

use bytes::Bytes;
use zke_wire::{Acl, CreateMode, Id, SessionId};

use crate::acl::list_record::{ENTRY_BYTES, NUMBERS_BYTES};
use crate::entries::command::{Command, WriteOp};
use crate::entries::subtree_batch::{RestoreBatch, RestoreNode};
use crate::state::State;
use crate::state::session::{LENGTHS_BYTES, LIST_BYTES, SESSION_BYTES};
use crate::tree::record::NODE_BYTES;

/// The most that one byte of an encoded proposal adds to [`State::snapshot_bytes`]. The shortest valid create has 19
/// bytes and adds 145. Like [`Command::growth_bytes`], it does not include the identities that `auth` stands for.
pub const GROWTH_PER_BYTE_MAX: u64 = 8;

/// The most that [`State::memory_bytes`] grows for each byte of [`Command::growth_bytes`]: a new ACL with one short entry
/// comes closest. Two steps can be larger: longer data can need the next size class, and the names of a node's children
/// are copied when it reaches [`WIDE_FROM`](crate::WIDE_FROM).
pub const MEMORY_PER_GROWTH_BYTE_MAX: u64 = 16;

/// The most that a write for a lock or an election may add to a snapshot. The registration of a Kafka broker or a Helix
/// participant has some hundred bytes.
const LOCK_BYTES_MAX: u64 = 2 << 10;

/// The longest suffix of a sequential node.
const SUFFIX_BYTES: u64 = 11;
/// The most that a snapshot needs for an identity or an entry of an ACL besides its text, or for the start of an ACL.
const ID_BYTES: u64 = 16;
const _: () = assert!(ID_BYTES >= ENTRY_BYTES + NUMBERS_BYTES && ID_BYTES >= LENGTHS_BYTES);

impl Command {
    /// An upper bound of what a write or a command for a session adds to [`State::snapshot_bytes`]. With a `state`, the
    /// data that a write replaces there is subtracted.
    ///
    /// It does not include the identities that `auth` stands for, the mark of a new origin, a longer text of a quota's
    /// usage, and the server list, which is kept when a client overwrites its node.
    pub fn growth_bytes(&self, state: Option<&State>) -> u64 {
        match self {
            Command::CreateSession { .. } => SESSION_BYTES,
            Command::Identify { identities, .. } => LIST_BYTES + identities.iter().map(id_bytes).sum::<u64>(),
            Command::Restore(batch) => batch.request.record_bytes() as u64 + restored_bytes(batch, state),
            Command::Follow(step) => GROWTH_PER_BYTE_MAX * step.data_bytes() as u64,
            _ => self.client_write().map_or(0, |(_, op)| op_bytes(op, state)),
        }
    }
}

fn op_bytes(op: &WriteOp, state: Option<&State>) -> u64 {
    let data_bytes = |data: &Option<Bytes>| data.as_ref().map_or(0, Bytes::len) as u64;
    let acl_bytes = |acl: &[Acl]| acl.iter().map(|entry| id_bytes(&entry.id)).sum::<u64>();
    match op {
        WriteOp::Create { path, data, acl, .. }
        | WriteOp::CreateContainer { path, data, acl, .. }
        | WriteOp::CreateIfNotExists { path, data, acl, .. }
        | WriteOp::CreateTtl { path, data, acl, .. } => {
            NODE_BYTES + path.len() as u64 + SUFFIX_BYTES + data_bytes(data) + acl_bytes(acl)
        }
        WriteOp::SetAcl { acl, .. } => ID_BYTES + acl_bytes(acl),
        WriteOp::SetData { path, data, .. } => {
            let there = state.and_then(|state| Some(state.tree.stat(state.tree.find(path)?).data_length));
            data_bytes(data).saturating_sub(u64::try_from(there.unwrap_or(0)).unwrap_or(0))
        }
        // A reconfig is allowed: the server list is short, and a new member may provide the missing space.
        WriteOp::Delete { .. }
        | WriteOp::Check { .. }
        | WriteOp::CheckNotExists { .. }
        | WriteOp::RemoveRecursive { .. }
        | WriteOp::Reconfig(_) => 0,
        WriteOp::Multi { ops } => ops.iter().map(|op| op_bytes(op, state)).sum(),
    }
}

/// Whether a create makes an ephemeral node or a container. `None` for other operations.
fn is_transient(op: &WriteOp) -> Option<bool> {
    match op {
        WriteOp::CreateContainer { .. } => Some(true),
        WriteOp::CreateTtl { .. } => Some(false),
        WriteOp::Create { flags, .. } | WriteOp::CreateIfNotExists { flags, .. } => Some(
            CreateMode::from_flags(*flags)
                .is_ok_and(|mode| mode.is_ephemeral() || mode == CreateMode::Container),
        ),
        _ => None,
    }
}

fn restored_bytes(batch: &RestoreBatch, state: Option<&State>) -> u64 {
    let node_bytes = |node: &RestoreNode| {
        let data = node.data.as_ref().map_or(0, Bytes::len) as u64;
        let acl = node.acl.iter().map(|entry| id_bytes(&entry.id)).sum::<u64>();
        match state.and_then(|state| Some((&state.tree, state.tree.find(&node.path)?))) {
            None => NODE_BYTES + node.path.len() as u64 + data + acl,
            Some((tree, place)) if batch.request.overwrite => {
                let acl = if node.has_acl(tree.acl(place)) { 0 } else { ID_BYTES + acl };
                data.saturating_sub(tree.node(place).data_len() as u64) + acl
            }
            Some(_) => 0,
        }
    };
    batch.nodes.iter().map(node_bytes).sum()
}

fn id_bytes(id: &Id) -> u64 {
    ID_BYTES + (id.scheme.len() + id.id.len()) as u64
}

impl State {
    /// An estimate of the resident memory of this state, including the tables that a snapshot of it needs. It is kept up
    /// to date, so this call is cheap.
    ///
    /// It leaves out what deleted nodes have left for new ones, so deletes always lower it. It can differ a little between
    /// members, and no result of a command may depend on it.
    pub fn memory_bytes(&self) -> u64 {
        self.tree.memory_bytes() + self.sessions.memory_bytes()
    }

    /// The part of [`State::snapshot_bytes`] that is not for sessions.
    pub fn nodes_bytes(&self) -> u64 {
        self.snapshot_bytes() - self.sessions_bytes()
    }

    /// Returns the session of a small write that can be part of a lock or an election: it creates only ephemeral nodes
    /// and containers, perhaps in a multi that also updates an epoch, or it creates a parent that exists already.
    pub fn locking_session(&self, command: &Command) -> Option<SessionId> {
        let (session, op) = command.client_write()?;
        let is_for_lock = match op {
            WriteOp::Multi { ops } => {
                let mut creates = ops.iter().filter_map(is_transient).peekable();
                creates.peek().is_some() && creates.all(|is_transient| is_transient)
            }
            WriteOp::Create { path, flags: 0, .. } | WriteOp::CreateIfNotExists { path, flags: 0, .. } => {
                self.tree.find(path).is_some()
            }
            op => is_transient(op) == Some(true),
        };
        (is_for_lock && op_bytes(op, Some(self)) <= LOCK_BYTES_MAX).then_some(session)
    }

    /// Whether `command` would make the tree larger than it is now. A client needs a session to delete data, so a new
    /// session counts only if sessions already need more than `sessions_bytes_max` in a snapshot.
    pub fn would_grow(&self, command: &Command, sessions_bytes_max: u64) -> bool {
        match command {
            Command::CreateSession { .. } => self.sessions_bytes() > sessions_bytes_max,
            Command::Restore(batch) => restored_bytes(batch, Some(self)) > 0,
            Command::Follow(step) => step.data_bytes() > 0,
            _ => command.client_write().is_some_and(|(_, op)| op_bytes(op, Some(self)) > 0),
        }
    }
}

#[cfg(test)]
mod tests {
    use zke_wire::SessionId;

    use super::*;

    fn client(op: WriteOp) -> Command {
        Command::Client { session: SessionId(1), attach_epoch: 1, identities: Vec::new(), op }
    }

    fn set(path: &str, data: &'static [u8]) -> WriteOp {
        WriteOp::SetData { path: path.to_owned(), data: Some(Bytes::from_static(data)), version: -1 }
    }

    fn create(path: &str) -> WriteOp {
        WriteOp::Create { path: path.to_owned(), data: None, acl: Vec::new(), flags: 0, with_stat: false }
    }

    fn delete(path: &str) -> WriteOp {
        WriteOp::Delete { path: path.to_owned(), version: -1 }
    }

    #[test]
    fn only_small_writes_without_a_lasting_node_are_for_locks() {
        let with = |path: &str, flags, bytes| {
            let data = Some(vec![0; bytes].into());
            WriteOp::Create { path: path.to_owned(), data, acl: Vec::new(), flags, with_stat: false }
        };
        let multi = |ops: &[WriteOp]| WriteOp::Multi { ops: ops.to_vec() };
        for (op, expected) in [
            (with("/lock", 3, 500), true),
            (with("/lock", 1, 5_000), false),
            (with("/locks", 4, 0), true),
            (create("/zookeeper"), true),
            (with("/zookeeper", 2, 0), false),
            (create("/new"), false),
            (multi(&[with("/controller", 1, 50), set("/zookeeper", b"10")]), true),
            (multi(&[with("/controller", 1, 50), create("/new")]), false),
            (multi(&[delete("/zookeeper"), create("/zookeeper")]), false),
            (multi(&[set("/zookeeper", b"10")]), false),
        ] {
            assert_eq!(State::new().locking_session(&client(op.clone())).is_some(), expected, "{op:?}");
        }
    }

    #[test]
    fn only_writes_that_add_data_grow_the_tree() {
        let state = State::new();
        let grows = [
            create("/a"),
            set("/zookeeper/quota", b"x"),
            WriteOp::Multi { ops: vec![delete("/b"), create("/a")] },
        ];
        for op in grows {
            assert!(state.would_grow(&client(op.clone()), 0), "{op:?}");
        }
        let fits = [delete("/a"), set("/zookeeper/quota", b""), WriteOp::Multi { ops: vec![delete("/b")] }];
        for op in fits {
            assert!(!state.would_grow(&client(op.clone()), 0), "{op:?}");
        }
        let write = Command::Write { session: SessionId(1), attach_epoch: 1, op: create("/a") };
        assert!(state.would_grow(&write, 0));
        let identify = Command::Identify { session: SessionId(1), attach_epoch: 1, identities: Vec::new() };
        assert!(!state.would_grow(&identify, 0), "later writes need it");
        let close = Command::CloseSession { session: SessionId(1), attach_epoch: 1 };
        let begin = Command::CreateSession { session: SessionId(1), password: [0; 16], timeout_ms: 4_000 };
        assert!(!state.would_grow(&close, 0) && !state.would_grow(&begin, 0));
    }
}
