//! Prepares the votes that other members report in their refusals, which Raft adopts if they are later than its own.
//!
//! A member on an old disk can learn of an election that it has forgotten. If that vote is for itself, Raft would lead in
//! its term without an election, or continue a campaign of an earlier term. So Raft gets a vote for the reporter instead.
//! That ends the leadership or the campaign, and commits the member to nothing.

use bytes::Bytes;
use openraft::AsyncRuntime;
use openraft::raft::{AppendError, AppendResult, VoteResponse};

use super::{PeerClient, Rpc, garbled};
use crate::types::{RaftVote, TypeConfig, codec};

impl<R: AsyncRuntime> PeerClient<R> {
    pub(super) fn decode_vote_response(&self, frame: Bytes) -> Rpc<R, VoteResponse<TypeConfig<R>>> {
        let mut response = codec::decode_vote_response::<R>(frame).map_err(garbled::<R>)?;
        if !response.vote_granted {
            response.vote = self.not_for_this_member(response.vote);
        }
        Ok(response)
    }

    pub(super) fn decode_result(&self, frame: Bytes) -> Rpc<R, AppendResult<TypeConfig<R>>> {
        Ok(match codec::decode_append_result::<R>(frame).map_err(garbled::<R>)? {
            Err(AppendError::HigherVote(reported)) => Err(AppendError::HigherVote(self.for_leader(reported))),
            result => result,
        })
    }

    /// Returns a vote that makes this leader step down, unless the member has reported the leader's own.
    pub(super) fn for_leader(&self, reported: RaftVote) -> RaftVote {
        #[cfg(feature = "fault")]
        if zke_tree::fault::is_on("reported-vote-adopted") {
            return reported;
        }
        match self.leader_vote.get() {
            Some(own) if reported > *own => self.not_for_this_member(reported),
            // Another member has won the same term. Raft would ignore that, and never reach this member.
            Some(own) if reported != *own => RaftVote::new(own.leader_id.term + 1, self.target.0),
            _ => reported,
        }
    }

    fn not_for_this_member(&self, reported: RaftVote) -> RaftVote {
        let is_own = reported.leader_id.voted_for == self.member.id().0;
        if is_own { RaftVote::new(reported.leader_id.term, self.target.0) } else { reported }
    }
}
