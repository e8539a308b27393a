//! Combines the results of the Jobs that read and seal the claims of the chart, one Job for each claim.
//!
//! Before the stop, every claim must pass. After it, clients are waiting, so a majority of the voters is enough as soon as
//! the other Jobs have failed or are late. A *position* is the place of a claim in the order of the ordinals.

use std::collections::{BTreeMap, BTreeSet};

use crate::{History, JobState, MemberId, newest_first};

/// The end of the log on one claim of the chart. A claim with a conflicting history has none, because its check fails.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChartLog {
    pub ensemble: String,
    pub member: MemberId,
    pub log: crate::Log,
}

/// The state of the Job for one claim.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClaimJob {
    Absent,
    Pending {
        is_late: bool,
        has_problem: bool,
    },
    /// `None` for a claim without the data of a member, and for a seal.
    Passed(Option<ChartLog>),
    /// No majority may ignore a fatal failure: the claim is in use, or may have the only copy of acknowledged writes.
    Failed {
        is_fatal: bool,
    },
}

/// The claims that must be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rigour<'a> {
    All,
    /// A majority of the ensemble whose id was recorded before the stop, if one was.
    Majority(Option<&'a str>),
}

/// Why no claim is known to have all acknowledged writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoNewest {
    /// The Job at this position has not passed.
    Unread(usize),
    NoMajority,
    SeveralEnsembles,
}

impl ClaimJob {
    pub fn state(&self) -> JobState {
        match self {
            Self::Absent => JobState::Absent,
            Self::Pending { .. } => JobState::Running,
            Self::Passed(_) => JobState::Succeeded,
            Self::Failed { .. } => JobState::Failed,
        }
    }

    pub fn log(&self) -> Option<&ChartLog> {
        if let Self::Passed(log) = self { log.as_ref() } else { None }
    }

    fn has_passed(&self) -> bool {
        matches!(self, Self::Passed(_))
    }

    /// Whether a majority may continue without this Job.
    fn is_dispensable(&self) -> bool {
        matches!(
            self,
            Self::Pending { is_late: true, .. } | Self::Failed { is_fatal: false } | Self::Passed(_)
        )
    }
}

impl NoNewest {
    /// Returns the state of all `checks` together.
    pub fn state(self, checks: &[ClaimJob]) -> JobState {
        if let Self::Unread(position) = self { checks[position].state() } else { JobState::Failed }
    }
}

impl ChartLog {
    /// Whether `others` include a majority of each set of this log's voters.
    fn is_majority<'a>(&self, others: impl Iterator<Item = &'a ChartLog>) -> bool {
        let present: BTreeSet<_> =
            others.filter(|it| it.ensemble == self.ensemble).map(|it| it.member).collect();
        let sets = &self.log.voter_sets;
        !sets.is_empty() && sets.iter().all(|voters| 2 * voters.intersection(&present).count() > voters.len())
    }
}

/// Returns the position and the log of the claim that has every acknowledged write.
pub fn newest_claim<'a>(
    checks: &'a [ClaimJob],
    rigour: Rigour<'_>,
) -> Result<(usize, &'a ChartLog), NoNewest> {
    let is_enough = matches!(rigour, Rigour::Majority(recorded) if newest_so_far(checks, recorded).is_some())
        && checks.iter().all(ClaimJob::is_dispensable);
    match first_unfinished(checks) {
        Some(position) if !is_enough => Err(NoNewest::Unread(position)),
        _ => newest_log(logs(checks)),
    }
}

/// Returns the position of a claim whose member does not serve, and has a newer log than all that do. Its history may be
/// another one, which it notices only when it meets their leader.
pub fn ahead_of_serving(checks: &[ClaimJob], serves: impl Fn(usize) -> bool) -> Option<usize> {
    let (serving, others): (Vec<_>, Vec<_>) = logs(checks).partition(|(position, _)| serves(*position));
    serving.first()?;
    // Of equal logs, the first one is chosen.
    let (newest, _) = newest_log(serving.into_iter().chain(others)).ok()?;
    (!serves(newest)).then_some(newest)
}

/// Returns the position of a seal to wait for. `None` once no quorum of the chart can start. A claim whose check has not
/// passed is not waited for again.
pub fn missing_seal(checks: &[ClaimJob], seals: &[ClaimJob], recorded: Option<&str>) -> Option<usize> {
    let sealed = logs(checks).filter(|(position, _)| seals[*position].has_passed()).map(|(_, log)| log);
    let is_enough = newest_so_far(checks, recorded).is_some_and(|newest| newest.is_majority(sealed))
        && checks.iter().zip(seals).all(|(check, seal)| {
            seal.is_dispensable() || !check.has_passed() && matches!(seal, ClaimJob::Pending { .. })
        });
    first_unfinished(seals).filter(|_| !is_enough)
}

/// Returns the claim that could win an election among these: its log is the newest, and they are a majority of its voters.
fn newest_log<'a>(
    logs: impl Iterator<Item = (usize, &'a ChartLog)>,
) -> Result<(usize, &'a ChartLog), NoNewest> {
    let mut ensembles: BTreeMap<&str, Vec<_>> = BTreeMap::new();
    logs.for_each(|found| ensembles.entry(&found.1.ensemble).or_default().push(found));
    let mut winners = ensembles.into_values().filter_map(|claims| {
        let claims = newest_first(claims, |(_, it)| it.log.rank(History::Shared));
        let newest = *claims.first()?;
        newest.1.is_majority(claims.iter().map(|(_, it)| *it)).then_some(newest)
    });
    match (winners.next(), winners.next()) {
        (Some(newest), None) => Ok(newest),
        (None, _) => Err(NoNewest::NoMajority),
        (Some(_), Some(_)) => Err(NoNewest::SeveralEnsembles),
    }
}

/// Returns the newest log although some claims are unread.
///
/// The claims that an earlier and larger ensemble has left can look like a majority, so the id must be known. If the members
/// have stopped without a check, only the first claim is known to belong to a member.
fn newest_so_far<'a>(checks: &'a [ClaimJob], recorded: Option<&str>) -> Option<&'a ChartLog> {
    let ensemble = recorded.or_else(|| Some(&checks.first()?.log()?.ensemble))?;
    let (_, newest) = newest_log(logs(checks)).ok()?;
    (newest.ensemble == ensemble).then_some(newest)
}

fn logs(checks: &[ClaimJob]) -> impl Iterator<Item = (usize, &ChartLog)> {
    checks.iter().enumerate().filter_map(|(position, check)| Some((position, check.log()?)))
}

/// Returns the Job that says most about all. A failure that is not fatal counts only after the others have ended.
fn first_unfinished(jobs: &[ClaimJob]) -> Option<usize> {
    let rank = |job: &ClaimJob| match job {
        ClaimJob::Absent => Some(0),
        ClaimJob::Failed { is_fatal: true } => Some(1),
        ClaimJob::Pending { has_problem: true, .. } => Some(2),
        ClaimJob::Pending { .. } => Some(3),
        ClaimJob::Failed { .. } => Some(4),
        ClaimJob::Passed(_) => None,
    };
    let ranked = jobs.iter().enumerate().filter_map(|(position, job)| Some((rank(job)?, position)));
    ranked.min().map(|(_, position)| position)
}
