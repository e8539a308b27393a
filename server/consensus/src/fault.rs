//! Deliberate bugs for tests that need more than one line of code; see [`zke_tree::fault`]. Never part of a released
//! program.

use std::cell::Cell;
use std::path::PathBuf;
use std::sync::LazyLock;
use std::time::Duration;
use std::{env, thread};

use openraft::impls::EntryPayload;
use zke_storage::{Disk, Entry, Log, LogId, Payload, StorageError};
use zke_tree::Applied;
use zke_tree::fault::{asked, is_on};

use crate::types::RaftEntry;

/// The number of entries that `cut-tail` removes.
const CUT_ENTRIES: u64 = 4;
/// `lost-watch` omits the events of one in this many changes on a leader.
const CHANGES_PER_LOST_WATCH: u32 = 10_000;
/// The number of the change whose events `lost-watch` omits. It is low, so that most runs reach it: leaders in the
/// simulation rarely apply more than a hundred changes.
const LOST_CHANGE: u32 = 60;

/// Whether a thread is still blocked.
pub type IsBlocked = Box<dyn Fn() -> bool + Send>;

thread_local! {
    static BLOCK: Cell<fn(IsBlocked)> = const { Cell::new(sleep_while) };
}

/// Sets how [`block_thread_while`] blocks this thread. A simulation pauses the tasks that a real thread would have.
pub fn block_threads_with(block: fn(IsBlocked)) {
    BLOCK.set(block);
}

pub(crate) fn block_thread_while(is_blocked: IsBlocked) {
    BLOCK.get()(is_blocked);
}

fn sleep_while(is_blocked: IsBlocked) {
    while is_blocked() {
        thread::sleep(Duration::from_millis(10));
    }
}

/// Blocks Raft's thread for as long as the file exists that `ZKE_BLOCK_RAFT` names.
pub(crate) fn block_raft_on_request() {
    static FILE: LazyLock<Option<PathBuf>> =
        LazyLock::new(|| env::var_os("ZKE_BLOCK_RAFT").map(PathBuf::from));
    if let Some(file) = &*FILE {
        block_thread_while(Box::new(|| file.exists()));
    }
}

/// `reused-id`: every disk that a pod ever gets has the same member id.
pub(crate) fn member_id(name: &str, fresh_member_id: u64) -> u64 {
    if let Some(mutant) = asked() {
        tracing::warn!(mutant, "this process is wrong on purpose");
    }
    if is_on("reused-id") {
        return name.bytes().fold(1, |id, byte| id.wrapping_mul(31) + u64::from(byte));
    }
    fresh_member_id
}

/// `cut-tail`: a start removes the last entries of the log, as if they were an incomplete write.
pub(crate) fn opened<D: Disk>(mut log: Log<D>) -> Result<Log<D>, StorageError> {
    let last = log.reader().last().filter(|_| is_on("cut-tail"));
    let Some(LogId { index, .. }) = last else { return Ok(log) };
    let kept = index.saturating_sub(CUT_ENTRIES);
    // Entries that only a snapshot contains cannot be removed from the log.
    let entries = log.reader().entries(kept..kept + 1, usize::MAX).unwrap_or_default();
    if let Some(kept) = entries.first() {
        log.truncate_after(Some(kept.id));
        log.flush()?;
    }
    Ok(log)
}

/// `out-of-order`: if two commands arrive together, they are applied in the wrong order.
pub(crate) fn to_apply(mut entries: Vec<RaftEntry>) -> Vec<RaftEntry> {
    if let [first, second, ..] = &mut *entries
        && let (EntryPayload::Normal(first), EntryPayload::Normal(second)) =
            (&mut first.payload, &mut second.payload)
        && is_on("out-of-order")
    {
        std::mem::swap(first, second);
    }
    entries
}

/// `blank-not-archived`: the archiver gets no blank entries.
pub(crate) fn to_archive(mut entries: Vec<Entry>) -> Vec<Entry> {
    entries.retain(|entry| entry.payload != Payload::Blank || !is_on("blank-not-archived"));
    entries
}

/// `lost-watch`: one change in 10,000 triggers no watches.
pub(crate) fn told(mut applied: Applied<'_>) -> Applied<'_> {
    if is_on("lost-watch") && applied.zxid.counter() % CHANGES_PER_LOST_WATCH == LOST_CHANGE {
        applied.events = &[];
    }
    applied
}
