//! The move of an ensemble from the Helm chart, around an ordinary import.
//!
//! The members of the chart stop only after every check has passed. Their claims are read while the operator's
//! StatefulSet holds the name of the chart's, so no member of the chart can run between the reading and the seal. Clients
//! are accepted only after the seal. Until then the old claims are unchanged, and new claims of an earlier attempt are
//! deleted. After the first old claim is marked as moved, no other import begins.

use std::collections::{BTreeMap, BTreeSet};

use crate::converge::mark_as_used;
use crate::{
    Claim, Decision, History, JobState, MemberId, ORDINALS_MAX, Observed, Operation, OperationKind, Reason,
    Step, newest_first,
};

/// The state of a move, until the ensemble has served clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Chart {
    pub members: ChartMembers,
    pub claims: ChartClaims,
    /// The spec asks only for the checks, and no seal has begun.
    pub is_check_only: bool,
    /// A check that needs no Job has failed.
    pub has_obstacle: bool,
    /// The Jobs that seal the claims.
    pub seal: JobState,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ChartMembers {
    /// A StatefulSet that is not the operator's has the name of the ensemble.
    Running {
        uid: String,
    },
    /// A pod may still write to a claim.
    Ending,
    Gone,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChartClaims {
    Missing,
    /// No claim is marked as moved, so the claims may have the newest data.
    Current,
    /// Some claims are marked as moved. Either the marking was interrupted, or a rollback has added a blank claim after the
    /// operator's ensemble has served clients.
    PartlyMoved,
    /// Each claim is marked as moved, so the operator's ensemble may have served clients.
    Moved,
}

/// The end of the log on one claim of the chart. A claim with a conflicting history has none, because its check fails.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChartLog {
    pub ensemble: String,
    pub member: MemberId,
    pub log: crate::Log,
}

/// Why no claim is known to have all acknowledged writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoNewest {
    NoMajority,
    SeveralEnsembles,
}

/// Returns the claim that could win an election among these: its log is the newest, and they are a majority of its voters.
/// It has every acknowledged write.
pub fn newest_log<K: Copy>(logs: &[(K, ChartLog)]) -> Result<(K, &ChartLog), NoNewest> {
    let mut ensembles: BTreeMap<&str, Vec<&(K, ChartLog)>> = BTreeMap::new();
    logs.iter().for_each(|found| ensembles.entry(&found.1.ensemble).or_default().push(found));
    let mut winners = ensembles.into_values().filter_map(|claims| {
        let claims = newest_first(claims, |(_, it)| it.log.rank(History::Shared));
        let (claim, newest) = *claims.first()?;
        newest.is_majority(claims.iter().map(|(_, it)| it)).then_some((*claim, newest))
    });
    match (winners.next(), winners.next()) {
        (Some(newest), None) => Ok(newest),
        (None, _) => Err(NoNewest::NoMajority),
        (Some(_), Some(_)) => Err(NoNewest::SeveralEnsembles),
    }
}

/// Returns the newest log although some claims are unread. `logs` has the position of each claim, in the order of ordinals.
///
/// Only the first claim is known to belong to a member. Without it, the claims that an earlier and larger ensemble has left
/// look like a majority.
pub fn newest_log_so_far(logs: &[(usize, ChartLog)]) -> Option<(usize, &ChartLog)> {
    let (_, first) = logs.iter().find(|(position, _)| *position == 0)?;
    newest_log(logs).ok().filter(|(_, newest)| newest.ensemble == first.ensemble)
}

impl ChartLog {
    /// Whether `others` include a majority of each set of this log's voters.
    pub fn is_majority<'a>(&self, others: impl Iterator<Item = &'a ChartLog>) -> bool {
        let present: BTreeSet<_> =
            others.filter(|it| it.ensemble == self.ensemble).map(|it| it.member).collect();
        let sets = &self.log.voter_sets;
        !sets.is_empty() && sets.iter().all(|voters| 2 * voters.intersection(&present).count() > voters.len())
    }
}

/// Returns the decision that comes before the steps of the import, if there is one.
pub(crate) fn hold(observed: &Observed, chart: &Chart, operation: Option<&Operation>) -> Option<Decision> {
    let is_committed = chart.claims != ChartClaims::Current;
    match observed.ensemble_id {
        None if !has_moved(observed, chart) => prepare(observed, chart),
        Some(_) if !is_committed => continue_import(observed, chart, operation),
        // The members of the chart cannot start on their sealed claims.
        _ => stop(chart),
    }
}

/// Whether the new claims are those of a finished move. Those of an abandoned one lack the chart's later writes.
fn has_moved(observed: &Observed, chart: &Chart) -> bool {
    observed.claims.values().filter(|claim| claim.restored).any(|claim| match chart.claims {
        ChartClaims::PartlyMoved | ChartClaims::Moved => true,
        ChartClaims::Missing => claim.initialized && chart.members == ChartMembers::Gone,
        ChartClaims::Current => false,
    })
}

/// Checks, and stops the members of the chart. `None` when the import can begin.
fn prepare(observed: &Observed, chart: &Chart) -> Option<Decision> {
    let marked = || observed.claims.iter().filter(|(_, claim)| claim.ensemble_id.is_some());
    let is_abandoned = |claim: &Claim| claim.restored && !claim.initialized;
    let ordinals: Vec<_> =
        marked().filter(|(_, claim)| !is_abandoned(claim)).map(|(ordinal, _)| *ordinal).collect();
    if !ordinals.is_empty() {
        return Some(Decision::Wait(Reason::VolumesInTheWay { ordinals }));
    }
    let is_running = matches!(chart.members, ChartMembers::Running { .. });
    let is_refused = chart.has_obstacle || chart.claims != ChartClaims::Current;
    match observed.archive_check {
        // This also deletes outdated Jobs, whose pods would keep a claim from being deleted.
        JobState::Absent if is_running => return Some(Decision::Act(Step::CheckArchive)),
        _ if is_refused || chart.is_check_only && !is_running => {
            return Some(Decision::Wait(Reason::MoveRefused));
        }
        _ if !is_running => {}
        JobState::Absent | JobState::Waiting | JobState::Running => {
            return Some(Decision::Wait(Reason::MoveChecking));
        }
        JobState::Failed => return Some(Decision::Wait(Reason::MoveRefused)),
        JobState::Succeeded if chart.is_check_only => return Some(Decision::Wait(Reason::ReadyToMove)),
        JobState::Succeeded => {}
    }
    let discard = marked()
        .next()
        .map(|(ordinal, claim)| Step::DeleteClaim { ordinal: *ordinal, uid: claim.uid.clone() });
    discard.map(Decision::Act).or_else(|| stop(chart))
}

fn stop(chart: &Chart) -> Option<Decision> {
    let may_stop = !chart.is_check_only && !chart.has_obstacle && chart.claims != ChartClaims::Missing;
    Some(match &chart.members {
        ChartMembers::Running { .. } if !may_stop => Decision::Wait(Reason::MoveRefused),
        ChartMembers::Running { uid } => Decision::Act(Step::StopChart { uid: uid.clone() }),
        ChartMembers::Ending if chart.claims == ChartClaims::Current => Decision::Wait(Reason::ChartStopping),
        ChartMembers::Ending | ChartMembers::Gone => return None,
    })
}

/// Stops an import whose data may be outdated, and reads the old claims while the new pods start.
fn continue_import(observed: &Observed, chart: &Chart, operation: Option<&Operation>) -> Option<Decision> {
    let is_blank = operation.is_some_and(|it| it.kind == OperationKind::Bootstrap && it.seed.is_none());
    // Without a StatefulSet, the chart may have run unobserved. So none is created again for imported data.
    let has_lost_name = observed.stateful_set.is_none() && !is_blank;
    match chart.members {
        _ if has_lost_name || chart.is_check_only => Some(Decision::Wait(Reason::MoveInterrupted)),
        ChartMembers::Running { .. } => Some(Decision::Wait(Reason::MoveInterrupted)),
        ChartMembers::Ending => Some(Decision::Wait(Reason::ChartStopping)),
        ChartMembers::Gone => (observed.stateful_set.is_some() && observed.archive_check == JobState::Absent)
            .then_some(Decision::Act(Step::CheckArchive)),
    }
}

/// Completes a decision of the import. Before the first client, the old claims are sealed and marked, and then the new
/// ones are marked as used.
pub(crate) fn complete(observed: &Observed, chart: &Chart, decision: Decision) -> Decision {
    match (decision, observed.ensemble_id) {
        (Decision::Wait(Reason::ArchivePending), _) => Decision::Wait(Reason::MoveChecking),
        (Decision::Wait(Reason::ArchiveRefused), _) => Decision::Wait(Reason::MoveInterrupted),
        // The new volumes were lost, and may have had writes that the old claims lack.
        (Decision::Act(Step::Begin(begun)), id)
            if begun.kind == OperationKind::Bootstrap
                && Some(begun.ensemble_id) != id
                && chart.claims != ChartClaims::Current =>
        {
            Decision::Wait(Reason::MoveRefused)
        }
        (serve @ Decision::Act(Step::SetServing), Some(ensemble_id)) => match (chart.claims, chart.seal) {
            (ChartClaims::Moved | ChartClaims::Missing, _) => {
                mark_as_used(observed, ORDINALS_MAX, ensemble_id).unwrap_or(serve)
            }
            // The first mark proves the seal.
            (ChartClaims::PartlyMoved, _) | (_, JobState::Succeeded) => {
                Decision::Act(Step::MarkChartClaims { ensemble_id })
            }
            (_, JobState::Absent) => Decision::Act(Step::SealChart),
            (_, JobState::Waiting | JobState::Running) => Decision::Wait(Reason::Sealing),
            (_, JobState::Failed) => Decision::Wait(Reason::SealFailed),
        },
        (decision, _) => decision,
    }
}
