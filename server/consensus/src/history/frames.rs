//! The frames of a comparison.
//!
//! ```text
//! leader                                member
//!   pre-vote with a committed vote ──►
//!   ◄───────────────── refusal, outline
//!   verdict, if the history differs ──►
//! ```
//!
//! No candidate has a committed vote.

use bytes::{Bytes, BytesMut};
use openraft::AsyncRuntime;
use openraft::raft::VoteResponse;

use super::outline::Outline;
use crate::types::codec::{self, DecodeError, Decoded, Decoder};
use crate::types::{RaftVote, TypeConfig};

/// The answer of the member.
#[derive(Debug)]
pub(crate) struct Answer {
    pub vote: RaftVote,
    pub outline: Outline,
}

/// The message of a leader that lacks a part of the member's history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// A quorum follows the leader.
    Conflict = 0,
    /// No quorum follows it.
    Dispute = 1,
}

impl Answer {
    pub(crate) fn encode<R: AsyncRuntime>(&self) -> Bytes {
        let refusal = VoteResponse::<TypeConfig<R>>::new(self.vote, None, false);
        let mut out = BytesMut::from(codec::encode_vote_response(&refusal));
        self.outline.write(&mut out);
        out.freeze()
    }

    /// Returns `None` for the shorter answer of a member that is too old.
    pub(crate) fn decode(bytes: Bytes) -> Decoded<Option<Answer>> {
        let mut from = Decoder::new(bytes, "the outline of a history");
        let (vote, _last, _is_granted) = (from.vote()?, from.optional_log_id()?, from.bool()?);
        if from.is_at_end() {
            return Ok(None);
        }
        // Further bytes are ignored, so that a later release can add some.
        Ok(Outline::read(&mut from)?.map(|outline| Answer { vote, outline }))
    }
}

impl Verdict {
    pub(crate) fn encode(&self) -> Bytes {
        Bytes::from(vec![*self as u8])
    }

    pub(crate) fn decode(bytes: Bytes) -> Decoded<Verdict> {
        let known = [Verdict::Conflict, Verdict::Dispute].into_iter().find(|known| known.encode() == bytes);
        known.ok_or(DecodeError { what: "the verdict on a history" })
    }
}

#[cfg(test)]
mod tests {
    use openraft_rt_tokio::TokioRuntime as Tokio;
    use zke_storage::LogId;
    use zke_tree::{MemberId, Origin};

    use super::*;
    use crate::history::pending::Pending;

    #[test]
    fn the_length_of_an_answer_shows_whether_its_member_is_too_old() {
        let vote = RaftVote::new_committed(3, 7);
        let origin = Origin { member: MemberId(7), incarnation: 2 };
        let pending = vec![Pending { entry: LogId { term: 3, index: 6 }, origin, sequence: 9 }];
        let outline = Outline {
            incarnation: 2,
            committed: Some(5),
            samples: Vec::new(),
            commands: Vec::new(),
            pending,
        };
        let whole = Answer { vote, outline: outline.clone() }.encode::<Tokio>();
        assert_eq!(Answer::decode(whole.clone()).unwrap().unwrap().outline, outline);
        // For 0.6.0: it sends no list of pending commands.
        let released = whole.slice(..whole.len() - 44);
        assert_eq!(Answer::decode(released.clone()).unwrap().unwrap().outline.pending, []);
        let refusal = codec::encode_vote_response(&VoteResponse::<TypeConfig<Tokio>>::new(vote, None, false));
        for old in [refusal, released.slice(..released.len() - 1)] {
            assert!(Answer::decode(old).unwrap().is_none());
        }
    }
}
