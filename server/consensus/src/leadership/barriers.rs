//! Finds the index of a read barrier.
//!
//! The commit index covers the commits of all leaders if no later leader existed when the `sync` arrived. That is certain
//! if a quorum had this leader's vote at any time after it. Heartbeats can show this, at the cost of a round trip. A
//! request that names the vote of its sender shows it for that member, which with three voters completes the quorum.
//!
//! A follower can be ahead of the commit index, so a barrier also waits for the [announcements](super::announcements) that
//! were made before it.
//!
//! Nobody knows how long the request was under way. So it proves nothing for a lease or another barrier, and is not recorded.

use std::collections::BTreeSet;

use bytes::Bytes;
use openraft::AsyncRuntime;
use tokio::sync::mpsc;
use zke_tree::Origin;
#[cfg(feature = "fault")]
use zke_tree::fault::is_on;

use super::Leadership;
use super::appends::REFUSAL_PAUSE;
use crate::core::is_quorum_of;
use crate::types::codec::term_of;
use crate::types::{RaftLogId, RaftVote};

/// The sender of a request, and the vote that it had after its syncs arrived.
#[derive(Clone, Copy)]
pub(super) struct Confirmation {
    pub(super) sender: Origin,
    pub(super) vote: RaftVote,
}

impl Confirmation {
    /// Returns the index of the barrier, unless a leader with this state of Raft needs further confirmations.
    fn index(self, own: RaftVote, voter_sets: &[BTreeSet<u64>], committed: RaftLogId) -> Option<u64> {
        let confirming = BTreeSet::from([own.leader_id.voted_for, self.sender.member.0]);
        let is_quorum = is_quorum_of(voter_sets, &confirming);
        // Before that, earlier leaders may have committed more.
        let has_committed = term_of(&committed) == own.leader_id.term;
        #[cfg(feature = "fault")]
        let (is_quorum, has_committed) =
            (is_quorum || is_on("learner-confirms"), has_committed || is_on("sync-before-first-commit"));
        (self.vote == own && is_quorum && has_committed).then_some(committed.index)
    }
}

impl<R: AsyncRuntime> Leadership<R> {
    /// Returns the index of a read barrier for a member. If the quorum was silent for a moment, the request is
    /// repeated, because the member waits for an answer as long as its link exists. Returns `None` when the term has
    /// ended or the link is closed. The member then asks again over a new link.
    pub(super) async fn barrier_of(
        &self,
        term: u64,
        confirmation: Option<Confirmation>,
        link: &mpsc::Sender<Bytes>,
    ) -> Option<u64> {
        let announced = self.announced_index(term)?;
        let index = self.leader_index(term, confirmation, link).await?;
        #[cfg(feature = "fault")]
        let announced = if is_on("sync-ignores-followers") { 0 } else { announced };
        if announced <= index {
            return Some(index);
        }
        Some(index.max(self.settled_index(term, announced, link).await?))
    }

    /// Returns an index that covers every write that a leader has committed before this call.
    async fn leader_index(
        &self,
        term: u64,
        confirmation: Option<Confirmation>,
        link: &mpsc::Sender<Bytes>,
    ) -> Option<u64> {
        #[cfg(feature = "fault")]
        let confirmation = self.in_term(term, |state| {
            state.confirmation = confirmation.or(state.confirmation.filter(|_| is_on("reused-confirmation")));
            state.confirmation
        })?;
        if let Some(confirmation) = confirmation
            && let Some(index) = self.confirmed_index(term, confirmation).await
        {
            return Some(index);
        }
        while self.core.leads(term) && !link.is_closed() {
            if let Some(index) = self.core.barrier_index().await {
                return Some(index);
            }
            #[cfg(feature = "fault")]
            if is_on("barrier-asked-once") {
                return None;
            }
            R::sleep(REFUSAL_PAUSE).await;
        }
        None
    }

    async fn confirmed_index(&self, term: u64, confirmation: Confirmation) -> Option<u64> {
        if !self.core.followers.lock().has_admitted(confirmation.sender, term) {
            return None;
        }
        let leading = RaftVote::new_committed(term, self.core.member.id().0);
        // The metrics can be older than a vote that was granted, or than a commit that was acknowledged.
        let index = self.core.query(move |state| {
            let own = Some(*state.vote_ref()).filter(|own| *own == leading)?;
            confirmation.index(
                own,
                state.membership_state.effective().get_joint_config(),
                *state.local_committed()?,
            )
        });
        index.await?
    }
}

#[cfg(test)]
mod tests {
    use zke_tree::MemberId;

    use super::*;
    use crate::types::log_id;

    /// The answer of member 1, which leads in term 5, to member 2.
    fn index(vote: RaftVote, sets: &[&[u64]], committed_term: u64) -> Option<u64> {
        let sets: Vec<_> = sets.iter().map(|set| set.iter().copied().collect()).collect();
        let sender = Origin { member: MemberId(2), incarnation: 1 };
        Confirmation { sender, vote }.index(RaftVote::new_committed(5, 1), &sets, log_id(committed_term, 9))
    }

    #[test]
    fn the_sender_and_the_leader_must_be_a_majority_of_each_voter_set() {
        let index = |sets: &[&[u64]]| index(RaftVote::new_committed(5, 1), sets, 5);
        assert_eq!(index(&[&[1, 2, 3]]), Some(9));
        assert_eq!(index(&[&[1, 2, 3], &[1, 2, 4]]), Some(9));
        for set in [&[1, 3, 4][..], &[2, 3, 4], &[1, 2, 3, 4]] {
            assert_eq!((index(&[set]), index(&[&[1, 2, 3], set])), (None, None), "{set:?}");
        }
    }

    #[test]
    fn the_vote_and_the_commit_must_be_those_of_this_leadership() {
        let led = RaftVote::new_committed;
        for (vote, committed_term) in
            [(RaftVote::new(5, 1), 5), (led(4, 1), 5), (led(6, 1), 5), (led(5, 3), 5), (led(5, 1), 4)]
        {
            assert_eq!(index(vote, &[&[1, 2, 3]], committed_term), None, "{vote:?}");
        }
    }
}
