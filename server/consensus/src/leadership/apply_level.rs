//! Raises the apply level when all members support a higher one.
//!
//! Each member reports the highest level that it supports in the hello of its link. The leader proposes the
//! next levels after all members, including learners, have reported them in this term. A member that is down
//! therefore delays the change, and is not excluded by it. Later, a member that does not support the level is
//! refused. If it finds the level in its log or in a snapshot, it stops before it applies the entry: see
//! [`zke_tree::expect_apply_level`].
//!
//! Under an operator, the level of an ensemble that has served is raised only on request, so that an update can be reverted
//! until then. Without an operator, a setting can hold the level.

use std::collections::BTreeMap;

use openraft::AsyncRuntime;
use openraft::async_runtime::watch::WatchReceiver;
use zke_tree::{Command, MemberId};

use super::Leadership;
use crate::options::Configured;

/// The highest level that all members support. `None` if one of them has not reported its own yet.
fn common_level(members: impl Iterator<Item = MemberId>, said: &BTreeMap<MemberId, u32>) -> Option<u32> {
    members.map(|member| said.get(&member).copied()).min().flatten()
}

impl<R: AsyncRuntime> Leadership<R> {
    /// Raises the apply level if possible. Called when a member connects to the leader of `term`, and also regularly,
    /// so a lost proposal does no harm.
    pub(super) fn raise_apply_level(&self, term: u64) {
        if !matches!(self.core.options.configured, Configured::ByOperator)
            || !self.core.replica.summary().has_served
        {
            self.raise_apply_level_to(term, self.core.options.apply_level_max.unwrap_or(u32::MAX));
        }
    }

    /// Raises the level to `highest` at most. Only one attempt runs at a time.
    pub(crate) fn raise_apply_level_to(&self, term: u64, highest: u32) {
        let current = self.core.replica.summary().apply_level;
        let highest = highest.min(self.core.options.newest_apply_level);
        if highest <= current {
            return;
        }
        let outstanding = self.core.proposals.outstanding();
        let metrics = self.core.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let members = metrics.membership_config.nodes().map(|(id, _)| MemberId(*id));
        self.in_term(term, |state| {
            if state.level_proposal.is_some_and(|sequence| outstanding.contains(&sequence)) {
                return;
            }
            let common = common_level(members, &state.apply_levels).unwrap_or(current);
            // Levels are raised one by one, because each changes what the next entry does. Other members may report any
            // number.
            let last = common.min(highest);
            for to in current + 1..=last {
                let Ok(sequence) = self.core.proposals.propose(Command::RaiseApplyLevel { to }) else {
                    return;
                };
                state.level_proposal = Some(sequence);
                if to == last {
                    tracing::info!(
                        to,
                        "turning on the features that all members support: raising the apply level"
                    );
                }
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_common_level_is_the_lowest_of_all_members() {
        let common = |levels: [(u64, u32); 3]| {
            let said = levels.map(|(id, level)| (MemberId(id), level)).into();
            common_level([1, 2, 3].into_iter().map(MemberId), &said)
        };
        assert_eq!(common([(1, 3), (2, 4), (3, 3)]), Some(3));
        assert_eq!(common([(1, 3), (2, 1), (3, 3)]), Some(1));
        assert_eq!(common([(1, 3), (2, 3), (4, 3)]), None, "a member that has not reported its level");
    }
}
