//! Carries out the tasks of [`crate::history::claim`]: asks the voters for their logs, and records the uid of the claim.

use std::io;
use std::time::Duration;

use futures::future::join_all;
use openraft::AsyncRuntime;
use openraft::raft::VoteRequest;
use zke_net::causes::chain;
use zke_storage::LogId;
use zke_tree::MemberId;

use super::MemberHandle;
use super::acceptor::Acceptor;
use crate::history::claim::Task;
use crate::transport::peer::{StreamKind, Transport as _};
use crate::types::stored::from_raft;
use crate::types::{PeerNode, RaftVote, TypeConfig, codec};

/// The pause between two questions to the voters. It delays the election after all volumes were restored.
const ASK_INTERVAL: Duration = Duration::from_millis(200);
/// The pause after the uid could not be recorded, for example on a full volume.
const RECORD_RETRY: Duration = Duration::from_secs(10);

impl<R: AsyncRuntime> MemberHandle<R> {
    /// Sets the uid of the PersistentVolumeClaim of this disk, or `None` if the operator names none. Call this after each
    /// start: until then, a disk that has recorded a uid counts as a restored copy, which limits its votes.
    pub fn set_claim(&self, uid: Option<String>) {
        self.parts.acceptor.history.claim.set(uid);
    }
}

impl<R: AsyncRuntime> Acceptor<R> {
    /// Runs until the process ends.
    pub(super) async fn follow_claim(&self) {
        let (claim, flushes) = (&self.history.claim, &self.core.flushes);
        loop {
            let task = claim.next_task().await;
            match task {
                _ if self.core.is_stopping() => return,
                Task::CatchUp if self.serving.has_caught_up() => {
                    // An entry can be applied before this disk has it.
                    flushes.wait_durable(flushes.last_append()).await;
                    claim.on_caught_up();
                }
                Task::CatchUp => {
                    claim.on_answers(self.newest_log_of_voters().await);
                    R::sleep(ASK_INTERVAL).await;
                }
                Task::Record(uid) => {
                    if let Err(error) = claim.record(uid).await {
                        tracing::warn!(
                            error = chain(&error),
                            "cannot record the uid of the PVC: trying again"
                        );
                        R::sleep(RECORD_RETRY).await;
                    }
                }
            }
        }
    }

    /// Returns the end of the newest log of any voter. `None` if a voter does not answer, or if the copy is from before
    /// this member had a vote, so that it does not know the voters.
    async fn newest_log_of_voters(&self) -> Option<LogId> {
        let me = self.core.member.id().0;
        let membership = self.core.query(|state| state.membership_state.effective().clone()).await?;
        membership.voter_ids().find(|voter| *voter == me)?;
        let limit = Duration::from_millis(self.core.flushes.timeouts().call_ms());
        let ask = |voter: u64| {
            let node = membership.get_node(&voter).cloned();
            async move {
                if voter == me {
                    return Some(
                        self.core.raft.pre_vote(self.question()).await.ok()?.last_log_id.map(from_raft),
                    );
                }
                let answer = R::timeout(limit, self.end_of_log(MemberId(voter), node?)).await.ok()?;
                if let Err(error) = &answer {
                    self.core.member.on_refusal(error).await;
                }
                answer.ok()
            }
        };
        let answers: Option<Vec<_>> = join_all(membership.voter_ids().map(ask)).await.into_iter().collect();
        answers?.into_iter().max()?
    }

    async fn end_of_log(&self, voter: MemberId, node: PeerNode) -> io::Result<Option<LogId>> {
        let hello = self.core.member.hello(StreamKind::PreVote, voter)?;
        let stream = self.addresses.open(node, hello).await?;
        let answer = stream.call(codec::encode_vote_request(&self.question())).await?;
        Ok(codec::decode_vote_response::<R>(answer).map_err(io::Error::other)?.last_log_id.map(from_raft))
    }

    /// Returns a request for a pre-vote that changes nothing. Its answer has the vote of the voter, and the end of its log.
    pub(super) fn question(&self) -> VoteRequest<TypeConfig<R>> {
        VoteRequest::new(RaftVote::new(0, self.core.member.id().0), None)
    }
}
