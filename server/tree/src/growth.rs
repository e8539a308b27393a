//! Finds writes that make the tree larger. A leader refuses them while the volumes are nearly full.
//!
//! This is an estimate from the leader's current state. The refusal itself goes through the log, so
//! it is the same on all members.

use bytes::Bytes;

use crate::command::{Command, WriteOp};
use crate::state::State;

impl State {
    /// Whether `command` would make the tree larger than it is now. A client needs a session to delete data, so a new
    /// session counts only if sessions already need more than `sessions_bytes_max` in a snapshot.
    pub fn would_grow(&self, command: &Command, sessions_bytes_max: u64) -> bool {
        match command {
            Command::CreateSession { .. } => self.sessions_bytes() > sessions_bytes_max,
            _ => command.client_write().is_some_and(|(_, op)| self.grows_by(op)),
        }
    }

    fn grows_by(&self, op: &WriteOp) -> bool {
        match op {
            WriteOp::Create { .. }
            | WriteOp::CreateContainer { .. }
            | WriteOp::CreateTtl { .. }
            | WriteOp::SetAcl { .. } => true,
            WriteOp::SetData { path, data, .. } => {
                let there = self.tree.find(path).map_or(0, |place| self.tree.stat(place).data_length);
                data.as_ref().map_or(0, Bytes::len) > usize::try_from(there).unwrap_or(0)
            }
            // A reconfig is allowed: the server list is short, and a new member may provide the missing space.
            WriteOp::Delete { .. } | WriteOp::Check { .. } | WriteOp::Reconfig(_) => false,
            WriteOp::Multi { ops } => ops.iter().any(|op| self.grows_by(op)),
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
