//! The order of members by their logs. Every choice of the newest log uses it, in the operator and in `zke`.
//!
//! Terms and indexes compare only logs of one history. A member whose history conflicts with that of others can have the
//! highest term, and still lack every write that the ensemble has acknowledged since. So it ranks last.

use std::cmp::Reverse;

/// The rank of a member's log. The greater one is preferred.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogRank {
    pub history: History,
    /// The term and the index of the last entry.
    pub term: u64,
    pub index: u64,
}

/// The relation of a member's history to that of the others, as far as the member knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum History {
    /// A leader has another history, or another member has one while there is no quorum.
    Conflicting,
    Shared,
}

impl History {
    pub const fn of(has_conflict: bool) -> Self {
        if has_conflict { Self::Conflicting } else { Self::Shared }
    }
}

/// Returns the members with the newest log first. Members of equal rank keep their order.
pub fn newest_first<T>(members: impl IntoIterator<Item = T>, rank: impl Fn(&T) -> LogRank) -> Vec<T> {
    let mut members = Vec::from_iter(members);
    members.sort_by_key(|member| Reverse(rank(member)));
    members
}

#[cfg(test)]
mod tests {
    use super::History::{Conflicting, Shared};
    use super::*;

    #[test]
    fn the_history_counts_first_then_the_term_and_then_the_index() {
        let logs = [(Conflicting, 9, 90), (Shared, 2, 80), (Shared, 3, 5), (Shared, 3, 6), (Shared, 3, 5)];
        let rank = |member: &usize| {
            let (history, term, index) = logs[*member];
            LogRank { history, term, index }
        };
        assert_eq!(newest_first(0..logs.len(), rank), [3, 2, 4, 1, 0]);
    }
}
