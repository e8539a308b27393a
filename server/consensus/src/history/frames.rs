//! The frames of a comparison.
//!
//! ```text
//! leader                                member
//!   pre-vote with a committed vote ──►
//!   ◄───────────────── refusal, outline
//!   verdict, if the history differs ──►
//! ```
//!
//! No candidate has a committed vote. A member of 0.3.0 or earlier answers it as a pre-vote, without an outline.

use bytes::{BufMut as _, Bytes, BytesMut};
use openraft::AsyncRuntime;
use openraft::raft::VoteResponse;

use super::outline::Outline;
use crate::types::codec::{self, DecodeError, Decoded, Decoder};
use crate::types::{RaftVote, TypeConfig};

/// The answer of the member.
#[derive(Debug)]
pub(crate) struct Answer {
    pub vote: RaftVote,
    pub outline: Option<Outline>,
    /// Whether the member exchanges reports about disks with heartbeats. One of 0.4.0 or earlier does not.
    pub reports_disk: bool,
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
        if let Some(outline) = &self.outline {
            outline.write(&mut out);
            out.put_u8(self.reports_disk.into());
        }
        out.freeze()
    }

    pub(crate) fn decode(bytes: Bytes) -> Decoded<Answer> {
        let mut from = Decoder::new(bytes, "the outline of a history");
        let (vote, _last, _is_granted) = (from.vote()?, from.optional_log_id()?, from.bool()?);
        let outline = if from.is_at_end() { None } else { Some(Outline::read(&mut from)?) };
        // Further bytes are ignored, so that a later release can add some.
        Ok(Answer { vote, outline, reports_disk: !from.is_at_end() && from.bool()? })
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
