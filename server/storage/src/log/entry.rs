//! The data that consensus stores in the log. These types are independent of the consensus library.

use bytes::Bytes;

/// The vote of this member: the highest term that it has seen, and the member that it voted for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Vote {
    pub term: u64,
    /// The member id voted for.
    pub member: Option<u64>,
    /// Whether a quorum granted this vote, which makes `member` the leader of `term`.
    pub committed: bool,
}

impl Vote {
    /// Whether a member that stored `before` may store this vote. Terms never decrease, and a
    /// member votes for at most one candidate per term. The elected leader of a term may replace
    /// the candidate that was voted for; that is not a second vote.
    pub(super) fn may_follow(&self, before: &Vote) -> bool {
        match self.term.cmp(&before.term) {
            std::cmp::Ordering::Greater => true,
            std::cmp::Ordering::Less => false,
            std::cmp::Ordering::Equal => {
                before.member.is_none()
                    || before.member == self.member
                    || (self.committed && !before.committed)
            }
        }
    }
}

/// The position of an entry. The first index of a log is 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogId {
    pub term: u64,
    pub index: u64,
}

/// One entry of the log. A clone shares the payload.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    pub id: LogId,
    pub payload: Payload,
}

/// The content of an entry. This crate does not interpret the bytes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Payload {
    /// Written by a new leader, to commit the entries of earlier leaders.
    Blank,
    Membership(Bytes),
    Proposal(Bytes),
}

impl Payload {
    pub fn bytes(&self) -> &[u8] {
        match self {
            Payload::Blank => &[],
            Payload::Membership(bytes) | Payload::Proposal(bytes) => bytes,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_term_of_a_vote_never_decreases_and_a_vote_is_unique_per_term() {
        let vote = |term, member, committed| Vote { term, member, committed };
        let before = vote(5, Some(1), false);
        assert!(vote(6, None, false).may_follow(&before));
        assert!(vote(5, Some(1), true).may_follow(&before));
        assert!(vote(5, Some(2), true).may_follow(&before), "another candidate of the term was elected");
        assert!(!vote(5, Some(2), false).may_follow(&before), "a second vote in the term");
        assert!(!vote(5, None, false).may_follow(&before));
        assert!(!vote(4, Some(1), true).may_follow(&before));
        assert!(!vote(5, Some(2), true).may_follow(&vote(5, Some(1), true)), "two leaders in one term");
    }
}
