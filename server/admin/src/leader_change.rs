//! The changes of the leader, as the members have seen them. Each member keeps its own list in memory.

use std::cmp::Reverse;
use std::fmt;

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct LeaderChange {
    /// When the member first saw the new leader, since the Unix epoch.
    pub time_ms: u64,
    pub term: u64,
    pub leader: String,
    /// `None` if the member had no leader before.
    pub previous: Option<String>,
    /// Why the previous leadership has ended, as text for people.
    pub reason: String,
    /// How well the member knows the reason. The number only ranks the reports about one term.
    pub certainty: u8,
}

impl LeaderChange {
    /// Combines the lists of several members: the best report about each term, the newest first.
    pub fn merge(reports: impl IntoIterator<Item = Self>) -> Vec<Self> {
        let mut changes = Vec::from_iter(reports);
        changes.sort_by_key(|change| (Reverse((change.term, change.certainty)), change.time_ms));
        changes.dedup_by_key(|change| change.term);
        changes
    }
}

impl fmt::Display for LeaderChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} became the leader: {}", self.leader, self.reason)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_certain_report_about_each_term_is_kept() {
        let report =
            |(term, certainty, time_ms)| LeaderChange { term, certainty, time_ms, ..LeaderChange::default() };
        let merged = LeaderChange::merge([(2, 0, 9), (2, 0, 1), (3, 1, 5), (3, 2, 6)].map(report));
        assert_eq!(merged, [(3, 2, 6), (2, 0, 1)].map(report));
    }
}
