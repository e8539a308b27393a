//! The Jobs that check and seal the claims of the chart.

use std::collections::BTreeMap;

use zke_plan::ClaimJob;

use crate::simulation::chart::members::Members;
use crate::simulation::random::Random;

/// The ticks after which a majority no longer waits for a Job.
const LATE_AFTER: u64 = 2;
/// The ticks after which a result is discarded, if it must be repeated.
const RETRY_AFTER: u64 = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Task {
    /// A check while the chart's StatefulSet exists.
    CheckBeside,
    CheckAlone,
    Seal,
}

/// The name of a Job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Name {
    pub task: Task,
    pub set_uid: u64,
    pub ordinal: u32,
}

#[derive(Debug, Default)]
pub struct Jobs {
    /// The progress, and the tick at which the Job was created or has ended.
    all: BTreeMap<Name, (ClaimJob, u64)>,
    /// The pods of deleted Jobs that may still seal these claims.
    orphans: Vec<u32>,
    /// See [`Mutant::ChecksIgnoreConflicts`](crate::simulation::mutant::Mutant::ChecksIgnoreConflicts).
    pub ignores_conflicts: bool,
}

impl Jobs {
    pub fn create(&mut self, name: Name, now: u64) {
        self.all.entry(name).or_insert((ClaimJob::Pending { is_late: false, has_problem: false }, now));
    }

    pub fn delete(&mut self, is_chosen: impl Fn(&Name) -> bool) {
        for (name, (progress, _)) in self.all.extract_if(.., |name, _| is_chosen(name)) {
            let may_seal = name.task == Task::Seal && matches!(progress, ClaimJob::Pending { .. });
            self.orphans.extend(may_seal.then_some(name.ordinal));
        }
    }

    pub fn run(&mut self, members: &mut Members, random: &mut Random, faults: bool, now: u64) {
        for ordinal in self.orphans.extract_if(.., |_| !faults || random.one_in(4)) {
            let claim = members.claims.get_mut(&ordinal).filter(|claim| !claim.runs && !claim.is_away);
            claim.into_iter().for_each(|claim| claim.is_sealed = true);
        }
        for (name, (progress, since)) in &mut self.all {
            let ClaimJob::Pending { is_late, .. } = progress else { continue };
            *is_late = now >= *since + LATE_AFTER;
            let log = members.log(name.ordinal);
            let claim = members.claims.get_mut(&name.ordinal).filter(|claim| !claim.is_away);
            let Some(claim) = claim.filter(|_| !faults || random.one_in(2)) else { continue };
            *since = now;
            let reports_conflict = claim.is_isolated && name.task != Task::Seal && !self.ignores_conflicts;
            *progress = if reports_conflict || claim.runs && name.task != Task::CheckBeside {
                ClaimJob::Failed { is_fatal: true }
            } else if claim.is_damaged && !claim.runs && name.task != Task::Seal
                || faults && random.one_in(if name.task == Task::CheckBeside { 30 } else { 6 })
            {
                ClaimJob::Failed { is_fatal: false }
            } else {
                claim.is_sealed |= name.task == Task::Seal;
                ClaimJob::Passed(log)
            };
        }
    }

    pub fn progress(&self, name: &Name) -> ClaimJob {
        self.all.get(name).map_or(ClaimJob::Absent, |(progress, _)| progress.clone())
    }

    /// Returns the Jobs that count as absent: checks that are no longer `wanted`, and old failures. `repeats` adds
    /// old results from running members.
    pub fn outdated(&self, wanted: &[Name], repeats: bool, now: u64) -> Vec<Name> {
        let outdated = self.all.iter().filter(|(name, (progress, since))| {
            let is_due = matches!(progress, ClaimJob::Failed { .. }) && now >= since + RETRY_AFTER;
            let is_stale = repeats && name.task == Task::CheckBeside && now >= since + RETRY_AFTER;
            is_due || is_stale || name.task != Task::Seal && !wanted.contains(name)
        });
        outdated.map(|(name, _)| *name).collect()
    }
}

/// Returns the position of the newest log that was read, without the need for a majority.
pub fn newest_of_any(checks: &[ClaimJob]) -> Option<usize> {
    let is_awaited =
        |it: &ClaimJob| matches!(it, ClaimJob::Absent | ClaimJob::Pending { is_late: false, .. });
    let logs = checks.iter().enumerate().filter_map(|(position, it)| Some((position, it.log()?)));
    let ours = logs.filter(|(_, it)| it.ensemble == "chart" && !checks.iter().any(is_awaited));
    ours.max_by_key(|(_, it)| (it.log.term, it.log.index)).map(|(position, _)| position)
}
