//! Keeps the note about the committed history current: see [`MemberHandle::record_history`]. No write waits for it.

use std::time::Duration;

use zke_consensus::MemberHandle;
use zke_net::causes::chain;
use zke_tree::LogIndex;

/// The shortest time between two notes. After a kill, the writes of this time are not known to be committed.
const INTERVAL: Duration = Duration::from_millis(100);

/// Writes the note after entries were applied. Runs as long as it is polled.
pub(crate) async fn keep_current(member: MemberHandle) {
    loop {
        let applied = member.status().applied_index;
        write(member.clone()).await;
        tokio::time::sleep(INTERVAL).await;
        member.wait_applied(LogIndex(applied.0 + 1)).await;
    }
}

pub(crate) async fn write(member: MemberHandle) {
    // The log reports a disk that is full or has failed.
    if let Ok(Err(error)) = tokio::task::spawn_blocking(move || member.record_history()).await {
        tracing::debug!(error = chain(&error), "cannot note how much of the log is committed");
    }
}
