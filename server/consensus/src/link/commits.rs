//! Commits the entries that the leader has announced as durable, as soon as they are durable here too.
//!
//! The leader must assume that an announced entry is acknowledged (see `leadership/announcements.rs`). So if its own flush
//! takes too long, this member *declines* the announcement: it discards it, and reports the last index that it has
//! committed. It then waits for the leader's commit, as with five voters.

use std::convert::Infallible;
use std::time::Duration;

use bytes::Bytes;
use openraft::AsyncRuntime;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::{AppendEntriesRequest, FlushPoint};
use tokio::sync::mpsc;
use zke_tree::MemberId;
#[cfg(feature = "fault")]
use zke_tree::fault::is_on;

use crate::core::Core;
use crate::runtime::latest::Latest;
use crate::transport::link_frame::ToLeader;
use crate::types::codec::term_of;
use crate::types::{RaftLogId, RaftVote, TypeConfig};

/// The time for which an announcement waits for this disk. Barriers wait as long, and so can elections, because Raft takes
/// the commit for a message from the leader.
const FLUSH_WAIT: Duration = Duration::from_millis(50);

/// What this process has done with announcements. It outlasts a link, because the next one can repeat them.
#[derive(Default)]
pub(super) struct Commits {
    committed: Option<RaftLogId>,
    declined: Option<RaftLogId>,
}

impl Commits {
    /// Commits or declines each entry that is `announced` on one link. Drop this future with the link.
    pub(super) async fn follow<R: AsyncRuntime>(
        &mut self,
        core: &Core<R>,
        leader: MemberId,
        announced: &Latest<Option<RaftLogId>>,
        link: mpsc::Sender<Bytes>,
    ) -> Infallible {
        let mut handled = None;
        loop {
            let next = announced.until(|last| last.filter(|_| last > handled)).await;
            handled = Some(next);
            if handled > self.declined
                && let Ok(Some(())) = R::timeout(FLUSH_WAIT, self.commit(core, leader, next)).await
            {
                continue;
            }
            let last = announced.get().unwrap_or(next);
            (handled, self.declined) = (Some(last), self.declined.max(Some(last)));
            let committed = self.committed.filter(|id| term_of(id) == term_of(&last));
            let declined =
                ToLeader::Declined { index: last.index, committed: committed.map_or(0, |id| id.index) };
            // If the link is closed, the next one repeats the announcement.
            let _ = link.send(declined.encode()).await;
            #[cfg(feature = "fault")]
            if is_on("declined-commits") {
                self.commit(core, leader, last).await;
            }
        }
    }

    /// Commits the entries up to `announced`, each after its flush. Returns `None` if this member no longer follows `leader`.
    async fn commit<R: AsyncRuntime>(
        &mut self,
        core: &Core<R>,
        leader: MemberId,
        announced: RaftLogId,
    ) -> Option<()> {
        let vote = RaftVote::new_committed(term_of(&announced), leader.0);
        let mut flushes = core.raft.watch_log_progress();
        while self.committed < Some(announced) {
            let before = self.committed;
            let is_further = move |point: &_| on_both_disks::<R>(point, vote, announced) > before;
            let point = flushes.wait_until(is_further).await.ok()?;
            // Raft would refuse the request of a deposed leader, but remember its commit.
            if core.raft.server_metrics().borrow_watched().vote != vote || core.member.is_isolated() {
                return None;
            }
            self.committed = on_both_disks::<R>(&point, vote, announced);
            if core.raft.metrics().borrow_watched().local_committed >= self.committed {
                continue;
            }
            // It names no previous entry, because a mismatch would truncate the log.
            let leader_commit = self.committed;
            let request =
                AppendEntriesRequest { vote, prev_log_id: None, entries: Vec::new(), leader_commit };
            core.raft.append_entries(request).await.ok()?.ok()?;
        }
        Some(())
    }
}

/// Returns the last entry of the leader's term that both it and this member have flushed.
fn on_both_disks<R: AsyncRuntime>(
    own: &Option<FlushPoint<TypeConfig<R>>>,
    vote: RaftVote,
    announced: RaftLogId,
) -> Option<RaftLogId> {
    #[cfg(feature = "fault")]
    if is_on("committed-before-flush") {
        return Some(announced);
    }
    // Entries that were flushed under another vote need not be the leader's.
    let flushed = own.as_ref().filter(|own| own.vote == vote)?.last_log_id?;
    (term_of(&flushed) == vote.leader_id.term).then(|| flushed.min(announced))
}
