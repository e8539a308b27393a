//! Opens the streams of a leader, but only to members whose history it contains: see [`crate::history`].

use std::io;
use std::sync::OnceLock;
use std::time::Duration;

use futures::future::{BoxFuture, try_join};
use openraft::AsyncRuntime;
use openraft::raft::VoteRequest;
#[cfg(feature = "fault")]
use zke_tree::fault::is_on;

use super::PeerClient;
use crate::history::frames::{Answer, Verdict};
use crate::transport::dials::first_answer;
use crate::transport::peer::{self, FrameStream, StreamKind};
use crate::types::{RaftVote, TypeConfig, codec};

/// Time limit for a comparison, which may have to wait for a read barrier and for its entry.
const COMPARISON_DEADLINE: Duration = Duration::from_millis(2_500);

/// Returns whether a quorum confirms this member as the leader of a term, after the call. It is set when Raft runs.
pub(crate) type Confirm = OnceLock<Box<dyn Fn(u64) -> BoxFuture<'static, bool> + Send + Sync>>;

impl<R: AsyncRuntime> PeerClient<R> {
    /// Opens a stream for the requests of the leader with this vote.
    pub(super) async fn open_as_leader(&self, kind: StreamKind, vote: RaftVote) -> io::Result<FrameStream> {
        self.leader_vote.get_or_init(|| vote);
        // The question is sent after both streams are open, so the process that answers also has the other one.
        let open_both = || try_join(self.open(kind), self.open(StreamKind::PreVote));
        let (stream, question) = first_answer::<R, _, _>(open_both).await?;
        let compared = R::timeout(COMPARISON_DEADLINE, self.compare(question, vote)).await;
        compared.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())).map(|()| stream)
    }

    /// Fails unless the member's Raft may see the requests of this leader.
    async fn compare(&self, mut stream: FrameStream, vote: RaftVote) -> io::Result<()> {
        let question = codec::encode_vote_request(&VoteRequest::<TypeConfig<R>>::new(vote, None));
        stream.outgoing.send(question).await.map_err(|_| peer::closed())?;
        let answer = stream.incoming.recv().await.ok_or_else(peer::closed)?;
        let Some(Answer { vote: their_vote, outline }) = Answer::decode(answer).map_err(io::Error::other)?
        else {
            self.logged_too_old.call_once(|| {
                tracing::error!(member = self.node.name, "cannot replicate to a member: {}", peer::TOO_OLD);
            });
            return Err(io::Error::other("the member is too old"));
        };
        let term = vote.leader_id.term;
        // The writes of another leader of this term are not in this log, although a purged entry may have the same id.
        let has_rival = their_vote.committed && their_vote.leader_id.term == term && their_vote != vote;
        #[cfg(feature = "fault")]
        let has_rival = has_rival && !is_on("rival-writes-ignored");
        #[cfg(feature = "fault")]
        if is_on("uncompared-history") {
            self.followers.lock().admit(self.target, term, outline.incarnation);
            return Ok(());
        }
        let incarnation = outline.incarnation;
        let is_contained =
            !(has_rival && outline.has_proposal_of(term)) && self.history.contains(term, outline).await?;
        if is_contained {
            self.followers.lock().admit(self.target, term, incarnation);
            return Ok(());
        }
        let verdict = if self.is_confirmed(term).await {
            Verdict::Conflict
        } else if their_vote > vote {
            // The member refuses the first request, and this leader steps down.
            return Ok(());
        } else {
            self.followers.lock().disputed_term = Some(term);
            self.history.on_dispute();
            Verdict::Dispute
        };
        stream.send_last::<R>(verdict.encode()).await;
        Err(io::Error::other("the member has another history than this leader"))
    }

    async fn is_confirmed(&self, term: u64) -> bool {
        #[cfg(feature = "fault")]
        if is_on("unconfirmed-conflict") {
            return true;
        }
        let Some(confirm) = self.confirm.get() else { return false };
        confirm(term).await
    }
}
