//! Compares the states of the members, to find bugs of apply and flipped bits in memory.
//!
//! After every 256th entry, each member sends its leader a digest of its replicated state. A member whose digest
//! differs from that of a majority of the voters stops serving at once, marks its disk, hands over the leadership if it
//! has it, and shuts down. Its disk cannot be started again and must be replaced, like a corrupt one. If no majority
//! agrees, it is unknown which state is wrong: all members continue, and a metric reports it.
//!
//! The members that shut down are never part of the majority that agrees, so a quorum remains.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;
use tokio::sync::Notify;
use zke_tree::{LogIndex, MemberId, State};

/// Number of entries between two comparisons. A digest takes less than a microsecond, and its message has
/// about thirty bytes.
const INTERVAL: u64 = 256;
/// Maximum number of comparisons that wait for members. A member that lags further behind takes part in a
/// later one.
const OPEN_MAX: usize = 64;

/// The state of a member after one entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DigestReport {
    pub index: LogIndex,
    pub apply_level: u32,
    pub digest: u64,
}

/// The state digest to send to the leader. Only the newest is kept, because a link may be down for a long time.
#[derive(Debug, Default)]
pub(crate) struct Reports {
    newest: Mutex<Option<DigestReport>>,
    more: Notify,
}

impl Reports {
    /// Reports the digest of `state` if a comparison is due. Call this after each applied entry.
    pub(crate) fn applied(&self, state: &State) {
        let index = state.applied().0;
        if !index.0.is_multiple_of(INTERVAL) {
            return;
        }
        let seen = DigestReport { index, apply_level: state.apply_level(), digest: state.digest() };
        *self.newest.lock() = Some(seen);
        self.more.notify_one();
    }

    pub(crate) async fn next(&self) -> DigestReport {
        loop {
            if let Some(seen) = self.newest.lock().take() {
                return seen;
            }
            self.more.notified().await;
        }
    }
}

/// The reports that the leader has received in one term.
#[derive(Debug, Default)]
pub(crate) struct Agreement {
    /// The reported state of each member, by the index of the entry after which it had that state.
    pub(crate) reports: BTreeMap<LogIndex, BTreeMap<MemberId, DigestReport>>,
}

/// The result of comparing a new state digest with the earlier ones.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// No reports differ so far.
    Alike,
    /// A majority of the voters agrees, and these members differ.
    Wrong(BTreeSet<MemberId>),
    /// There are different states, and none of them is that of a majority.
    Unclear,
}

impl Agreement {
    /// Compares the report of a member with those of the others.
    pub(crate) fn compare(
        &mut self,
        voters: &BTreeSet<MemberId>,
        member: MemberId,
        seen: DigestReport,
    ) -> Verdict {
        self.reports.entry(seen.index).or_default().insert(member, seen);
        if self.reports.len() > OPEN_MAX {
            self.reports.pop_first();
        }
        let Some(reports) = self.reports.get(&seen.index) else { return Verdict::Alike };
        if reports.values().all(|other| *other == seen) {
            return Verdict::Alike;
        }
        let votes_for = |state: &DigestReport| {
            reports.iter().filter(|(member, other)| *other == state && voters.contains(member)).count()
        };
        match reports.values().find(|state| 2 * votes_for(state) > voters.len()) {
            Some(right) => {
                let wrong = reports.iter().filter(|(_, other)| *other != right);
                Verdict::Wrong(wrong.map(|(member, _)| *member).collect())
            }
            None => Verdict::Unclear,
        }
    }
}

/// The leader's verdict on this member's state.
#[derive(Debug, Default)]
pub(crate) struct Divergence {
    behind: Mutex<Option<LogIndex>>,
    told: Notify,
}

impl Divergence {
    pub(crate) fn is_known(&self) -> bool {
        self.behind.lock().is_some()
    }

    /// Records that a majority has a different state after the entry at `index`.
    pub(crate) fn learn(&self, index: LogIndex) {
        self.behind.lock().get_or_insert(index);
    }

    /// Wakes the task that waits in [`Divergence::found`].
    pub(crate) fn announce(&self) {
        self.told.notify_one();
    }

    /// Completes when this member's state differs from that of a majority. Returns the entry after which the states
    /// were compared.
    pub(crate) async fn found(&self) -> LogIndex {
        loop {
            if let Some(index) = *self.behind.lock() {
                return index;
            }
            self.told.notified().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members(ids: &[u64]) -> BTreeSet<MemberId> {
        ids.iter().copied().map(MemberId).collect()
    }

    fn seen(index: u64, digest: u64) -> DigestReport {
        DigestReport { index: LogIndex(index), apply_level: 1, digest }
    }

    /// The verdicts after reports of the members 1, 2, … with these digests, in this order.
    fn verdicts(voters: &[u64], digests: &[u64]) -> Vec<Verdict> {
        let mut agreement = Agreement::default();
        let report = |(member, digest): (u64, &u64)| {
            agreement.compare(&members(voters), MemberId(member), seen(256, *digest))
        };
        (1..).zip(digests).map(report).collect()
    }

    #[test]
    fn a_member_that_differs_from_a_majority_of_the_voters_is_wrong() {
        let wrong = |ids: &[u64]| Verdict::Wrong(members(ids));
        assert_eq!(verdicts(&[1, 2, 3], &[7, 7, 8]), [Verdict::Alike, Verdict::Alike, wrong(&[3])]);
        assert_eq!(verdicts(&[1, 2, 3], &[8, 7, 7]), [Verdict::Alike, Verdict::Unclear, wrong(&[1])]);
        assert_eq!(verdicts(&[1, 2, 3], &[7, 8, 9]), [Verdict::Alike, Verdict::Unclear, Verdict::Unclear]);
        assert_eq!(verdicts(&[1, 2], &[7, 8]), [Verdict::Alike, Verdict::Unclear]);
        assert_eq!(verdicts(&[1], &[7]), [Verdict::Alike]);
    }

    #[test]
    fn a_learner_has_no_vote_and_can_be_wrong() {
        assert_eq!(verdicts(&[1], &[7, 8]), [Verdict::Alike, Verdict::Wrong(members(&[2]))]);
        assert_eq!(verdicts(&[1, 2], &[7, 8, 7]), [Verdict::Alike, Verdict::Unclear, Verdict::Unclear]);
    }

    #[test]
    fn a_different_apply_level_counts_as_a_different_state() {
        let mut agreement = Agreement::default();
        let voters = members(&[1]);
        assert_eq!(agreement.compare(&voters, MemberId(1), seen(256, 7)), Verdict::Alike);
        let raised = DigestReport { apply_level: 2, ..seen(256, 7) };
        assert_eq!(agreement.compare(&voters, MemberId(2), raised), Verdict::Wrong(members(&[2])));
    }

    #[test]
    fn the_number_of_pending_digest_comparisons_is_limited() {
        let mut agreement = Agreement::default();
        for turn in 1..1_000 {
            agreement.compare(&members(&[1, 2, 3]), MemberId(1), seen(turn * INTERVAL, 7));
            assert!(agreement.reports.len() <= OPEN_MAX);
        }
        // This report is too late to be compared, and has no effect.
        assert_eq!(agreement.compare(&members(&[1, 2, 3]), MemberId(2), seen(INTERVAL, 8)), Verdict::Alike);
    }
}
