//! The commands that stand in for a member's uncommitted entries, if the leader has purged its entries of that term. Pure.
//!
//! A member's note of its commits is late, so after a crash it can take acknowledged writes for uncommitted. If a leader
//! has used their term again, Raft keeps them in the place of the leader's entries, whose checksums are gone.

use std::collections::BTreeMap;
use std::ops::Range;

use zke_storage::LogId;
use zke_tree::Origin;

use super::outline::Sample;

/// A command that is not applied yet, and that every state has which has applied its entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Pending {
    pub entry: LogId,
    pub origin: Origin,
    pub sequence: u64,
}

impl Pending {
    /// Returns the first command of each origin in each term. `proposals` has the sequence numbers in the entries after
    /// a state, and `mark` the last ones in that state. Apply skips a command after a gap, so that one is left out.
    pub(super) fn among(
        proposals: impl Iterator<Item = (LogId, Origin, Range<u64>)>,
        mark: impl Fn(Origin) -> u64,
    ) -> Vec<Pending> {
        let (mut next, mut firsts) = (BTreeMap::new(), BTreeMap::new());
        for (entry, origin, sequences) in proposals {
            let next = next.entry(origin).or_insert_with(|| mark(origin) + 1);
            if sequences.contains(next) {
                firsts.entry((entry.term, origin)).or_insert(Pending { entry, origin, sequence: *next });
                *next = sequences.end;
            }
        }
        firsts.into_values().collect()
    }

    /// Whether Raft guarantees that a leader has purged this command's entry. `samples` are from the member's log.
    ///
    /// One leader has made all entries of a term. So two logs with entries of it are equal up to the earlier entry.
    pub(super) fn is_within(&self, purged: LogId, samples: &[Sample]) -> bool {
        let is_shared =
            |id: LogId| id.term == purged.term && (self.entry.index..=purged.index).contains(&id.index);
        is_shared(self.entry) || samples.iter().any(|sample| is_shared(sample.id))
    }
}

#[cfg(test)]
mod tests {
    use zke_tree::MemberId;

    use super::*;

    fn pending(term: u64, index: u64, member: u64, sequence: u64) -> Pending {
        let origin = Origin { member: MemberId(member), incarnation: 1 };
        Pending { entry: LogId { term, index }, origin, sequence }
    }

    #[test]
    fn only_commands_that_apply_does_not_skip_are_pending() {
        // The term, the member and the sequence numbers of each entry. Each member has applied two commands.
        let log = [(1, 1, 3..5), (1, 1, 5..6), (2, 2, 4..5), (2, 1, 6..7), (2, 3, 2..3), (2, 2, 2..4)];
        let proposals = (0..).zip(log).map(|(index, (term, member, sequences))| {
            let Pending { entry, origin, .. } = pending(term, index, member, 0);
            (entry, origin, sequences)
        });
        let expected = [pending(1, 0, 1, 3), pending(2, 3, 1, 6), pending(2, 5, 2, 3)];
        assert_eq!(Pending::among(proposals, |_| 2), expected);
    }

    #[test]
    fn a_leader_has_purged_the_entries_up_to_those_of_its_last_purged_term() {
        let purged = LogId { term: 3, index: 10 };
        // The command's entry, a sample, and the result.
        let cases = [
            ((3, 10), (3, 12), true),
            ((3, 11), (3, 12), false),
            ((2, 5), (3, 6), true),
            ((2, 5), (3, 11), false),
            ((2, 5), (3, 4), false),
            ((2, 5), (2, 6), false),
            ((4, 5), (4, 6), false),
        ];
        for (entry, (term, index), expected) in cases {
            let samples = [Sample { id: LogId { term, index }, checksum: None }];
            assert_eq!(pending(entry.0, entry.1, 1, 1).is_within(purged, &samples), expected, "{entry:?}");
        }
    }
}
