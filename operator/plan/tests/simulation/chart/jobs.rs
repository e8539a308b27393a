//! The Jobs that check and seal the claims of the chart. Their results are combined as in the controller's
//! `initial_data/chart/results.rs`.

use std::collections::BTreeMap;

use zke_plan::{ChartLog, JobState, newest_log, newest_log_so_far};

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

/// The state of one Job. `Fatal` is a failure that no majority may ignore: the claim is in use, or its member is isolated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Progress {
    Absent,
    Fatal,
    Pending { is_late: bool },
    Failed,
    Passed(Option<ChartLog>),
}

#[derive(Debug, Default)]
pub struct Jobs {
    /// The progress, and the tick at which the Job was created or has ended.
    all: BTreeMap<Name, (Progress, u64)>,
    /// The pods of deleted Jobs that may still seal these claims.
    orphans: Vec<u32>,
    /// See [`Mutant::ChecksIgnoreConflicts`](crate::simulation::mutant::Mutant::ChecksIgnoreConflicts).
    pub ignores_conflicts: bool,
}

impl Jobs {
    pub fn create(&mut self, name: Name, now: u64) {
        self.all.entry(name).or_insert((Progress::Pending { is_late: false }, now));
    }

    pub fn delete(&mut self, is_chosen: impl Fn(&Name) -> bool) {
        for (name, (progress, _)) in self.all.extract_if(.., |name, _| is_chosen(name)) {
            let may_seal = name.task == Task::Seal && matches!(progress, Progress::Pending { .. });
            self.orphans.extend(may_seal.then_some(name.ordinal));
        }
    }

    pub fn run(&mut self, members: &mut Members, random: &mut Random, faults: bool, now: u64) {
        for ordinal in self.orphans.extract_if(.., |_| !faults || random.one_in(4)) {
            let claim = members.claims.get_mut(&ordinal).filter(|claim| !claim.runs && !claim.is_away);
            claim.into_iter().for_each(|claim| claim.is_sealed = true);
        }
        for (name, (progress, since)) in &mut self.all {
            let Progress::Pending { is_late } = progress else { continue };
            *is_late = now >= *since + LATE_AFTER;
            let log = members.log(name.ordinal);
            let claim = members.claims.get_mut(&name.ordinal).filter(|claim| !claim.is_away);
            let Some(claim) = claim.filter(|_| !faults || random.one_in(2)) else { continue };
            *since = now;
            let reports_conflict = claim.is_isolated && name.task != Task::Seal && !self.ignores_conflicts;
            *progress = if reports_conflict || claim.runs && name.task != Task::CheckBeside {
                Progress::Fatal
            } else if faults && random.one_in(if name.task == Task::CheckBeside { 30 } else { 6 }) {
                Progress::Failed
            } else {
                claim.is_sealed |= name.task == Task::Seal;
                Progress::Passed(log)
            };
        }
    }

    pub fn progress(&self, name: &Name) -> Progress {
        self.all.get(name).map_or(Progress::Absent, |(progress, _)| progress.clone())
    }

    /// Returns the Jobs that count as absent: checks that are no longer `wanted`, and old failures.
    pub fn outdated(&self, wanted: &[Name], now: u64) -> Vec<Name> {
        let outdated = self.all.iter().filter(|(name, (progress, since))| {
            let is_due = matches!(progress, Progress::Failed | Progress::Fatal) && now >= since + RETRY_AFTER;
            is_due || name.task != Task::Seal && !wanted.contains(name)
        });
        outdated.map(|(name, _)| *name).collect()
    }
}

impl Progress {
    pub fn has_passed(&self) -> bool {
        matches!(self, Self::Passed(_))
    }

    fn is_dispensable(&self) -> bool {
        matches!(self, Self::Pending { is_late: true } | Self::Failed | Self::Passed(_))
    }
}

/// Returns the position of the claim to import, or the state of the checks.
pub fn newest(checks: &[Progress], task: Task) -> Result<usize, JobState> {
    let logs = logs(checks, |_| true);
    let is_enough = task == Task::CheckAlone
        && newest_log_so_far(&logs).is_some()
        && checks.iter().all(Progress::is_dispensable);
    match combined(checks) {
        state if state != JobState::Succeeded && !is_enough => Err(state),
        _ => newest_log(&logs).map(|(position, _)| position).map_err(|_| JobState::Failed),
    }
}

/// Returns the position of the newest log that was read, without the need for a majority.
pub fn newest_of_any(checks: &[Progress]) -> Option<usize> {
    let logs = logs(checks, |_| checks.iter().all(Progress::is_dispensable));
    let ours = logs.iter().filter(|(_, it)| it.ensemble == "chart");
    ours.max_by_key(|(_, it)| (it.log.term, it.log.index)).map(|(position, _)| *position)
}

/// Returns the state of the seals, which are in the order of the checks.
pub fn sealed(checks: &[Progress], seals: &[Progress]) -> JobState {
    if seals.is_empty() {
        return JobState::Absent;
    }
    let (all, sealed) = (logs(checks, |_| true), logs(checks, |position| seals[position].has_passed()));
    let is_enough = newest_log_so_far(&all)
        .is_some_and(|(_, newest)| newest.is_majority(sealed.iter().map(|it| &it.1)))
        && checks.iter().zip(seals).all(|(check, seal)| {
            seal.is_dispensable() || !check.has_passed() && matches!(seal, Progress::Pending { .. })
        });
    if is_enough { JobState::Succeeded } else { combined(seals) }
}

fn logs(checks: &[Progress], is_wanted: impl Fn(usize) -> bool) -> Vec<(usize, ChartLog)> {
    let log = |(position, check): (usize, &Progress)| match check {
        Progress::Passed(Some(log)) if is_wanted(position) => Some((position, log.clone())),
        _ => None,
    };
    checks.iter().enumerate().filter_map(log).collect()
}

fn combined(jobs: &[Progress]) -> JobState {
    let ranked = jobs.iter().map(|progress| match progress {
        Progress::Absent => (0, JobState::Absent),
        Progress::Fatal => (1, JobState::Failed),
        Progress::Pending { .. } => (2, JobState::Running),
        Progress::Failed => (3, JobState::Failed),
        Progress::Passed(_) => (4, JobState::Succeeded),
    });
    ranked.min_by_key(|(rank, _)| *rank).map_or(JobState::Succeeded, |(_, state)| state)
}
