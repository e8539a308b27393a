//! What a write counts in its pool: its length, plus the work that its length does not show.
//!
//! Writes are applied in the order of their proposal, so the pool limits the delay that one account causes to the
//! writes of others.

use zke_tree::{Session, WriteOp};

/// The maximum that the length of one write counts. A longer write fills one batch, too.
const LENGTH_MAX_BYTES: usize = 1 << 20;
/// The pending requests of a connection up to which its short writes need no reservation.
const UNCOUNTED_MAX: usize = 16;
/// The minimum that any other write counts. One account can then have about 1,400 pending writes, where ZooKeeper allows
/// 1,000 requests for the whole server.
const COUNTED_MIN_BYTES: usize = 4 << 10;
/// Added for each level of a path, because every connection can have a recursive watch on each level.
const LEVEL_BYTES: usize = 16;
/// Added for each operation of a multi, because the check of its ACL can take 10 µs.
const OPERATION_BYTES: usize = 128;
/// Added for each node that the end of a session deletes, or that removeRecursive may delete. The maximum number takes up to
/// 200 ms, and needs nearly all the room of its account.
const DELETED_NODE_BYTES: usize = 256;

/// The bytes that a write must reserve after `pending` requests of its connection. 0 if it needs no reservation.
pub fn counted_bytes(length: usize, extra_bytes: usize, pending: usize, allowance: usize) -> usize {
    let bytes = length.min(LENGTH_MAX_BYTES) + extra_bytes;
    if bytes <= allowance && pending < UNCOUNTED_MAX { 0 } else { bytes.max(COUNTED_MIN_BYTES) }
}

/// The bytes that a write counts in addition to its length.
pub fn extra_bytes_of_write(op: &WriteOp) -> usize {
    bytes_of_paths(op) + DELETED_NODE_BYTES * op.removed_nodes_max()
}

fn bytes_of_paths(op: &WriteOp) -> usize {
    match op {
        WriteOp::Create { path, .. }
        | WriteOp::CreateContainer { path, .. }
        | WriteOp::CreateIfNotExists { path, .. }
        | WriteOp::CreateTtl { path, .. }
        | WriteOp::Delete { path, .. }
        | WriteOp::RemoveRecursive { path, .. }
        | WriteOp::SetData { path, .. } => LEVEL_BYTES * path.bytes().filter(|byte| *byte == b'/').count(),
        WriteOp::Multi { ops } => ops.iter().map(|op| OPERATION_BYTES + bytes_of_paths(op)).sum(),
        // These trigger no watch.
        WriteOp::SetAcl { .. }
        | WriteOp::Check { .. }
        | WriteOp::CheckNotExists { .. }
        | WriteOp::Reconfig(_) => 0,
    }
}

/// The bytes that the end of a session counts in addition to its length.
pub fn extra_bytes_of_close(session: &Session) -> usize {
    DELETED_NODE_BYTES * session.weighted_ephemerals()
}
