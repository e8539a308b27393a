//! Whether this member is the only one of its ensemble.
//!
//! If so, no other member waits for its heartbeats, and a small entry is written and applied on the thread that Raft
//! runs on. A single write then waits only for the disk, and not for one thread to wake another. This decides only
//! where work is done, never what is done. If it is wrong for a moment, a heartbeat is late by one flush.
//!
//! Followers do not write on Raft's thread: if their disk hung, they would lose their lease, and their clients would
//! have to connect to other members.

use std::sync::atomic::{AtomicBool, Ordering};

/// Maximum total size of entries that are handled on Raft's thread. Larger batches go to the log and apply threads,
/// which work in parallel. The size is enough for one short write from each of 32 clients.
const SMALL_BYTES: usize = 8 << 10;

#[derive(Debug, Default)]
pub(crate) struct SoleMember(AtomicBool);

impl SoleMember {
    /// Records whether this is the only member. The leader calls this several times a second.
    pub(crate) fn set(&self, alone: bool) {
        self.0.store(alone, Ordering::Relaxed);
    }

    pub(crate) fn is_alone(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

/// Whether entries with these sizes may be handled on the thread that Raft runs on.
pub(crate) fn are_small(entry_bytes: impl Iterator<Item = usize>) -> bool {
    entry_bytes.sum::<usize>() <= SMALL_BYTES
}
