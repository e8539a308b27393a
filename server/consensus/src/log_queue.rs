//! Limits the entries that wait for a slow disk, before Raft gets them.
//!
//! Raft's loop awaits each append, and also handles heartbeats, votes and hand-overs. So the log accepts every operation at
//! once, and proposals wait here instead: a leader's before they are written, and a follower's in their stream. All other
//! operations are small, and must not wait.
//!
//! A full queue is not a [full volume](crate::space::log_room): it starts no snapshot, and ends when a flush does.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use openraft::AsyncRuntime;

use crate::core::Core;
use crate::space::log_room::LogRoom;

/// Maximum size of the admitted entries that Raft may still hold. Raft alone would queue thousands of requests while it
/// saves a vote, and the check for room on the volume does not count them. This is a quarter of the smallest segment.
const HELD_BYTES_MAX: u64 = 512 << 10;
/// The time between two checks of a full queue. The flush that empties it takes longer, so the disk is never idle.
const FULL_INTERVAL: Duration = Duration::from_millis(10);

/// Whether entries add proposals to the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Need {
    Room,
    /// They are blank entries or memberships, or the log has them already.
    NoRoom,
}

pub(crate) struct LogQueue<R: AsyncRuntime> {
    core: Arc<Core<R>>,
    log: Arc<LogRoom>,
    /// The size of all entries that were admitted since the start, and of those that Raft is known to have handled.
    admitted_bytes: AtomicU64,
    handled_bytes: AtomicU64,
}

impl<R: AsyncRuntime> LogQueue<R> {
    pub(crate) fn new(core: Arc<Core<R>>, log: Arc<LogRoom>) -> LogQueue<R> {
        LogQueue { core, log, admitted_bytes: AtomicU64::new(0), handled_bytes: AtomicU64::new(0) }
    }

    /// Waits until Raft may get entries of this size. Returns `None` if Raft has stopped.
    pub(crate) async fn admit(&self, bytes: u64, need: Need) -> Option<()> {
        loop {
            let admitted_bytes = self.admitted_bytes.load(Relaxed);
            let held_bytes = admitted_bytes.saturating_sub(self.handled_bytes.load(Relaxed));
            match next_step(need, held_bytes, self.bytes(), self.core.options.log_queue_bytes) {
                Step::Admit => break,
                Step::AskRaft => {
                    // Raft answers after it has given all earlier entries to the log.
                    self.core.query(|_| ()).await?;
                    self.handled_bytes.fetch_max(admitted_bytes, Relaxed);
                }
                Step::Wait => {
                    #[cfg(feature = "fault")]
                    if zke_tree::fault::is_on("full-queue-blocks") {
                        let (log, bytes_max) = (self.log.clone(), self.core.options.log_queue_bytes);
                        crate::fault::block_thread_while(Box::new(move || log.queued_bytes() > bytes_max));
                    }
                    R::sleep(FULL_INTERVAL).await;
                }
            }
        }
        self.admitted_bytes.fetch_add(bytes, Relaxed);
        Some(())
    }

    /// The size of the entries that wait for the next flush.
    pub(crate) fn bytes(&self) -> u64 {
        self.log.queued_bytes()
    }

    pub(crate) fn is_full(&self) -> bool {
        self.bytes() > self.core.options.log_queue_bytes
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Admit,
    AskRaft,
    Wait,
}

/// Decides about the next entries. Their own size does not count, so small ones cannot starve a large one. `held_bytes` is
/// an upper bound, which can include a part of `queued_bytes`.
fn next_step(need: Need, held_bytes: u64, queued_bytes: u64, queued_bytes_max: u64) -> Step {
    match need {
        _ if held_bytes > HELD_BYTES_MAX => Step::AskRaft,
        Need::Room if queued_bytes > queued_bytes_max => Step::Wait,
        Need::Room if queued_bytes + held_bytes > queued_bytes_max => Step::AskRaft,
        Need::Room | Need::NoRoom => Step::Admit,
    }
}

#[cfg(test)]
mod tests {
    use super::Step::{Admit, AskRaft, Wait};
    use super::*;

    #[test]
    fn proposals_wait_for_the_queue_and_all_entries_for_raft() {
        for (held_bytes, queued_bytes, expected) in [
            (40, 60, [Admit, Admit]),
            (41, 60, [AskRaft, Admit]),
            (0, 101, [Wait, Admit]),
            (HELD_BYTES_MAX + 1, 0, [AskRaft, AskRaft]),
        ] {
            let steps = [Need::Room, Need::NoRoom].map(|need| next_step(need, held_bytes, queued_bytes, 100));
            assert_eq!(steps, expected, "{held_bytes} held, {queued_bytes} queued");
        }
    }
}
