//! The member's end of a comparison of histories, and its isolation after a conflict: see [`crate::history`].

use std::io;
use std::time::Duration;

use openraft::AsyncRuntime;
use openraft::async_runtime::watch::WatchReceiver;
use zke_net::causes::chain;

use super::acceptor::{Acceptor, after_disk};
use crate::history::frames::{Answer, Verdict};
use crate::runtime::detach;
use crate::transport::peer::{self, FrameStream};
use crate::types::stored::from_raft;
use crate::types::{RaftLogId, RaftVote};

/// Time limit for the verdict of a leader, which waits for its quorum first.
const VERDICT_DEADLINE: Duration = Duration::from_secs(3);

impl<R: AsyncRuntime> Acceptor<R> {
    pub(super) fn vote(&self) -> RaftVote {
        self.core.raft.server_metrics().borrow_watched().vote
    }

    /// Whether the leader with this vote is neither deposed nor the second one of its term.
    pub(super) fn is_current(&self, vote: RaftVote) -> bool {
        #[cfg(feature = "fault")]
        if zke_tree::fault::is_on("second-leader-followed")
            && vote.leader_id.term == self.vote().leader_id.term
        {
            return true;
        }
        vote >= self.vote()
    }

    /// Shows this member's history to a leader, and follows its verdict. Raft takes no part.
    pub(super) async fn serve_comparison(&self, mut stream: FrameStream) -> io::Result<()> {
        let outline = after_disk::<R, _>(self.history.outline()).await?;
        let answer = Answer { vote: self.vote(), outline }.encode::<R>();
        stream.outgoing.send(answer).await.map_err(|_| peer::closed())?;
        let Ok(Some(verdict)) = R::timeout(VERDICT_DEADLINE, stream.incoming.recv()).await else {
            return Ok(());
        };
        match Verdict::decode(verdict).map_err(io::Error::other)? {
            // The two sides can have different members, and so each can have a quorum.
            Verdict::Conflict if self.serving.has_quorum() => {}
            Verdict::Conflict => self.on_conflict(),
            Verdict::Dispute => self.history.on_dispute(),
        }
        Ok(())
    }

    /// Whether Raft may handle a request that names these entries, and has this commit.
    ///
    /// Another leader may have committed entries here since a comparison. This check keeps Raft from replacing them, but
    /// knows only their ids.
    pub(super) fn may_follow(
        &self,
        vote: RaftVote,
        committed: Option<RaftLogId>,
        mut named: impl Iterator<Item = RaftLogId>,
    ) -> bool {
        let excluded = |id| self.history.excludes(from_raft(id));
        let (is_conflict, is_excluded) = (committed.is_some_and(excluded), named.any(excluded));
        // A deposed leader is told the later vote instead.
        if (is_conflict || is_excluded) && self.is_current(vote) {
            if is_conflict {
                self.on_contradiction(vote);
            }
            return false;
        }
        !self.core.member.is_isolated()
    }

    /// Called when the leader with this vote has committed another history.
    pub(super) fn on_contradiction(&self, vote: RaftVote) {
        if !self.serving.has_quorum() || self.vote() == vote {
            self.on_conflict();
        }
    }

    /// Stops serving, and restarts the process as an isolated member.
    fn on_conflict(&self) {
        if self.core.member.is_isolated() {
            return;
        }
        tracing::error!(
            own = ?self.history.committed(),
            "the leader lacks committed entries, probably because a member was started from an older copy of its disk"
        );
        self.core.member.isolate();
        self.serving.review();
        let (history, core) = (self.history.clone(), self.core.clone());
        detach::<R>(async move {
            match history.record_on_worker().await {
                Ok(()) => core.restart.notify_one(),
                Err(error) => tracing::error!(
                    error = chain(&error),
                    "cannot record the conflict, so a backup is not possible: copy the data directory"
                ),
            }
        });
    }
}
