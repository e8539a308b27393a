//! Encodes the state in short steps, between which further entries are applied.

use std::{io, iter};

use zke_tree::SnapshotCheck;
use zke_wire::Zxid;

use super::STEP_BYTES;
use crate::replica::{DAMAGED, Replica};
use crate::types::RaftSnapshotMeta;

/// A snapshot that is being written. Its bytes are checked while the state is not locked, so that a file that cannot
/// be loaded neither replaces a good snapshot nor becomes a backup.
pub(super) struct PendingSnapshot<'a> {
    replica: &'a Replica,
    snapshot: zke_tree::Snapshot,
    check: SnapshotCheck,
    pub meta: RaftSnapshotMeta,
    pub zxid: Zxid,
    pub znodes: u64,
    pub memory_bytes: u64,
}

impl<'a> PendingSnapshot<'a> {
    pub fn now(replica: &'a Replica) -> io::Result<Self> {
        let mut state = replica.state().write();
        if replica.is_loading() {
            return Err(io::Error::other(
                "this member has no tree, because it could not load the leader's snapshot",
            ));
        }
        let (Some(last), last_membership) = replica.applied() else {
            return Err(io::Error::other("nothing is applied yet: there is nothing to take a snapshot of"));
        };
        let meta = RaftSnapshotMeta { last_log_id: Some(last), last_membership };
        let (znodes, memory_bytes) = (state.node_count() as u64, state.memory_bytes());
        let (mut snapshot, zxid) = (state.snapshot_begin(), state.last_zxid());
        drop(state);
        let parents = iter::from_fn(|| replica.state().read().snapshot_parents(&mut snapshot, STEP_BYTES));
        let check = SnapshotCheck::new(parents.flatten());
        Ok(PendingSnapshot { replica, snapshot, check, meta, zxid, znodes, memory_bytes })
    }

    /// Appends the next bytes to `out`. Returns true after the last ones.
    pub fn next(&mut self, out: &mut Vec<u8>) -> io::Result<bool> {
        let start = out.len();
        let done = self.replica.state().write().snapshot_next(&mut self.snapshot, out, STEP_BYTES);
        let checked =
            self.check.feed(&out[start..]).and_then(|()| if done { self.check.finish() } else { Ok(()) });
        checked.map(|()| done).map_err(|corrupt| {
            tracing::error!(invalid = corrupt.what, "discarding a new snapshot that could not be loaded");
            self.replica.on_damage();
            io::Error::other(DAMAGED)
        })
    }
}

impl Drop for PendingSnapshot<'_> {
    fn drop(&mut self) {
        // Two statements, so that the values are freed after the lock is released.
        let kept = self.replica.state().write().snapshot_cancel();
        drop(kept);
    }
}
