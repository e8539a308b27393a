//! Raises the apply level when all members support a higher one.
//!
//! Each member reports the highest level that it supports in the hello of its link. The leader proposes the
//! next levels after all members, including learners, have reported them in this term. A member that is down
//! therefore delays the change, and is not excluded by it. Later, a member that does not support the level is
//! refused. If it finds the level in its log or in a snapshot, it stops before it applies the entry: see
//! [`zke_tree::expect_apply_level`].
//!
//! An ensemble that has served keeps its level for some time, so that an update can be reverted: under an operator until a
//! request, and otherwise until all members have supported the next level for a delay. A setting can hold the level.

use std::collections::BTreeMap;

use openraft::AsyncRuntime;
use openraft::async_runtime::watch::WatchReceiver;
use zke_tree::{Command, MemberId, OLDEST_APPLY_LEVEL};

use super::Leadership;
use crate::options::Configured;

/// The highest level that each member supports, and since when it has reported that level, in milliseconds.
#[derive(Default)]
pub(super) struct Reports(BTreeMap<MemberId, (u32, u64)>);

impl Reports {
    pub fn report(&mut self, member: MemberId, level: u32, now_ms: u64) {
        if self.0.get(&member).is_none_or(|(before, _)| *before != level) {
            self.0.insert(member, (level, now_ms));
        }
    }

    /// The highest level that all members support. `None` if one of them has reported its own for less than `delay_ms`.
    fn common(&self, members: impl Iterator<Item = MemberId>, delay_ms: u64, now_ms: u64) -> Option<u32> {
        let settled = |member| self.0.get(&member).filter(|(_, since_ms)| now_ms >= since_ms + delay_ms);
        members.map(|member| settled(member).map(|(level, _)| *level)).min().flatten()
    }
}

impl<R: AsyncRuntime> Leadership<R> {
    /// Raises the apply level if possible. Called when a member connects to the leader of `term`, and also regularly,
    /// so a lost proposal does no harm.
    pub(super) fn raise_apply_level(&self, term: u64) {
        let options = &self.core.options;
        let (has_served, level) = {
            let known = self.core.replica.summary();
            (known.has_served, known.apply_level)
        };
        if !matches!(options.configured, Configured::ByOperator) || !has_served {
            // A new ensemble can serve before all members have reported their levels.
            let delay_ms =
                if has_served && level > OLDEST_APPLY_LEVEL { options.apply_level_delay_ms } else { 0 };
            self.raise_apply_level_to(term, options.apply_level_max.unwrap_or(u32::MAX), delay_ms);
        }
    }

    /// Raises the level to `highest` at most. Only one attempt runs at a time.
    pub(crate) fn raise_apply_level_to(&self, term: u64, highest: u32, delay_ms: u64) {
        let current = self.core.replica.summary().apply_level;
        let highest = highest.min(self.core.options.newest_apply_level);
        if highest <= current {
            return;
        }
        let outstanding = self.core.proposals.outstanding();
        let metrics = self.core.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let members = || metrics.membership_config.nodes().map(|(id, _)| MemberId(*id));
        self.in_term(term, |state| {
            if state.level_proposal.is_some_and(|sequence| outstanding.contains(&sequence)) {
                return;
            }
            // A member that has stopped since its report may be returning to the previous version.
            let is_linked = |member: &MemberId| state.links.keys().any(|origin| origin.member == *member);
            if delay_ms > 0 && !members().all(|member| is_linked(&member)) {
                return;
            }
            let common =
                state.apply_levels.common(members(), delay_ms, self.core.clock.boot_ms()).unwrap_or(current);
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
            let said = Reports(levels.map(|(id, level)| (MemberId(id), (level, 0))).into());
            said.common([1, 2, 3].into_iter().map(MemberId), 0, 0)
        };
        assert_eq!(common([(1, 3), (2, 4), (3, 3)]), Some(3));
        assert_eq!(common([(1, 3), (2, 1), (3, 3)]), Some(1));
        assert_eq!(common([(1, 3), (2, 3), (4, 3)]), None, "a member that has not reported its level");
    }
}
