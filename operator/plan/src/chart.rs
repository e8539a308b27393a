//! The move of an ensemble from the Helm chart, around an ordinary import. [`Phase`] has the order of the steps.
//!
//! The members of the chart stop only after every check has passed. From then on the move finishes, whatever the spec says.
//! Their claims are read while the operator's StatefulSet holds the name of the chart's, so no member of the chart can run
//! between the reading and the seal. Clients are accepted only after the seal. Until then the old claims are unchanged, and
//! new claims of an earlier attempt are deleted. After the first old claim is marked as moved, no other import begins.

mod jobs;

pub use self::jobs::{ChartLog, ClaimJob, NoNewest, Rigour, ahead_of_serving, missing_seal, newest_claim};
use crate::converge::mark_as_used;
use crate::{Claim, Decision, JobState, ORDINALS_MAX, Observed, Operation, OperationKind, Reason, Step};

/// The state of a move, until the ensemble has served clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Chart {
    pub members: ChartMembers,
    pub claims: ChartClaims,
    /// The spec asks only for the checks.
    pub is_check_only: bool,
    /// The status records that the operator has begun to stop the members.
    pub has_stopped: bool,
    /// A check that needs no Job has failed.
    pub has_obstacle: bool,
    /// The volumes of the new claims, and the Jobs that keep the old volumes attached to their nodes.
    pub preparation: JobState,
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
    /// Each claim was read, and none has data. A rollback creates such claims after the old ones were deleted.
    Blank,
    /// No claim is marked as moved, so the claims may have the newest data.
    Current,
    /// Some claims are marked as moved. Either the marking was interrupted, or a rollback has added a blank claim after the
    /// operator's ensemble has served clients.
    PartlyMoved,
    /// Each claim is marked as moved, so the operator's ensemble may have served clients.
    Moved,
}

/// The phases of a move, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// The members of the chart may serve. They are checked, the volumes are prepared, and then they are stopped.
    Checking,
    /// The pods of the chart end, and the new ensemble begins.
    Stopping,
    /// The old claims are read, the newest is imported, and all are sealed.
    Copying,
    /// The members of the chart may have run since the copy began. The move returns to an earlier phase.
    Outdated,
    /// Only the new claims can serve.
    Moved,
}

impl ChartClaims {
    /// Returns the state of `all` claims, of which some are `marked` as moved.
    pub fn of(all: usize, marked: usize, checks: &[ClaimJob]) -> Self {
        let is_blank = !checks.is_empty() && checks.iter().all(|check| *check == ClaimJob::Passed(None));
        match marked {
            _ if all == 0 => Self::Missing,
            0 if is_blank => Self::Blank,
            0 => Self::Current,
            _ if marked == all => Self::Moved,
            _ => Self::PartlyMoved,
        }
    }
}

impl Chart {
    /// Whether the members of the chart must be left alone.
    pub fn only_checks(&self) -> bool {
        self.is_check_only && !self.has_stopped
    }

    fn phase(&self, observed: &Observed, operation: Option<&Operation>) -> Phase {
        let is_running = matches!(self.members, ChartMembers::Running { .. });
        if observed.ensemble_id.is_none() {
            return match is_running {
                _ if self.has_left_claims(observed) => Phase::Moved,
                true => Phase::Checking,
                false => Phase::Stopping,
            };
        }
        let is_blank = operation.is_some_and(|it| it.kind == OperationKind::Bootstrap && it.seed.is_none());
        // Without a StatefulSet, the chart may have run unobserved.
        let has_lost_name = observed.stateful_set.is_none() && !is_blank;
        match self.claims {
            ChartClaims::PartlyMoved | ChartClaims::Moved | ChartClaims::Missing => Phase::Moved,
            _ if has_served(observed) => Phase::Moved,
            _ if is_running || has_lost_name => Phase::Outdated,
            _ => Phase::Copying,
        }
    }

    /// Whether the new claims are those of a finished move. Those of an abandoned one lack the chart's later writes.
    fn has_left_claims(&self, observed: &Observed) -> bool {
        match self.claims {
            ChartClaims::PartlyMoved | ChartClaims::Moved => {
                observed.claims.values().any(|claim| claim.restored || claim.initialized)
            }
            ChartClaims::Blank => has_served(observed),
            // A new StatefulSet is about to create its claims.
            ChartClaims::Missing => has_served(observed) && self.members == ChartMembers::Gone,
            ChartClaims::Current => false,
        }
    }
}

/// Whether new claims have served clients. Those of another ensemble than that of the status do not count.
fn has_served(observed: &Observed) -> bool {
    let is_ours = |claim: &Claim| observed.ensemble_id.is_none_or(|id| claim.ensemble_id == Some(id));
    observed.claims.values().any(|claim| claim.initialized && is_ours(claim))
}

/// Returns the decision that comes before the steps of the import, if there is one.
pub(crate) fn hold(observed: &Observed, chart: &Chart, operation: Option<&Operation>) -> Option<Decision> {
    match chart.phase(observed, operation) {
        Phase::Checking => {
            in_the_way(observed, chart).or_else(|| check(observed, chart)).or_else(|| stop(chart))
        }
        Phase::Stopping => in_the_way(observed, chart).or_else(|| begin(observed, chart)),
        Phase::Copying => copy(observed, chart),
        Phase::Outdated => Some(Decision::Act(Step::AbandonCopy)),
        // The members of the chart cannot start on their claims.
        Phase::Moved if matches!(chart.members, ChartMembers::Running { .. }) => stop(chart),
        Phase::Moved => None,
    }
}

/// Waits while the new claims have data that the move must not replace. The old claims are read, because they may be blank.
fn in_the_way(observed: &Observed, chart: &Chart) -> Option<Decision> {
    let is_kept = |claim: &Claim| claim.ensemble_id.is_some() && (claim.initialized || !claim.restored);
    let kept = observed.claims.iter().filter(|(_, claim)| is_kept(claim));
    let ordinals: Vec<_> = kept.map(|(ordinal, _)| *ordinal).collect();
    ordinals.first()?;
    Some(match observed.archive_check {
        _ if chart.claims == ChartClaims::Missing && has_served(observed) => {
            Decision::Wait(Reason::MoveChecking)
        }
        JobState::Absent if has_served(observed) => Decision::Act(Step::CheckArchive),
        JobState::Waiting | JobState::Running => Decision::Wait(Reason::MoveChecking),
        _ => Decision::Wait(Reason::MoveAmbiguous { ordinals }),
    })
}

/// Checks the running members, and prepares the volumes. `None` when the members may stop.
fn check(observed: &Observed, chart: &Chart) -> Option<Decision> {
    let reason = match observed.archive_check {
        // This also deletes outdated Jobs, whose pods would keep a claim from being deleted.
        JobState::Absent => return Some(Decision::Act(Step::CheckArchive)),
        _ if chart.has_obstacle || chart.claims != ChartClaims::Current => Reason::MoveRefused,
        JobState::Waiting | JobState::Running => Reason::MoveChecking,
        JobState::Failed => Reason::MoveRefused,
        JobState::Succeeded if chart.only_checks() => Reason::ReadyToMove,
        JobState::Succeeded => {
            return discard(observed).or(match chart.preparation {
                JobState::Absent => Some(Decision::Act(Step::PrepareMove)),
                JobState::Succeeded => None,
                _ => Some(Decision::Wait(Reason::MovePreparing)),
            });
        }
    };
    Some(Decision::Wait(reason))
}

fn stop(chart: &Chart) -> Option<Decision> {
    let ChartMembers::Running { uid } = &chart.members else { return None };
    Some(match chart.has_obstacle {
        true => Decision::Wait(Reason::MoveRefused),
        false => Decision::Act(Step::StopChart { uid: uid.clone() }),
    })
}

/// Waits for the end of the chart's pods. `None` when the import can begin.
fn begin(observed: &Observed, chart: &Chart) -> Option<Decision> {
    if chart.claims != ChartClaims::Current || chart.only_checks() {
        return Some(Decision::Wait(Reason::MoveRefused));
    }
    let has_copy = observed.claims.values().any(|claim| claim.ensemble_id.is_some());
    Some(match observed.archive_check {
        _ if chart.members == ChartMembers::Ending => Decision::Wait(Reason::ChartStopping),
        // A copy may be the last one, until the old claims are known to have the data.
        JobState::Absent if has_copy => Decision::Act(Step::CheckArchive),
        JobState::Waiting | JobState::Running if has_copy => Decision::Wait(Reason::MoveChecking),
        JobState::Failed if has_copy => Decision::Wait(Reason::MoveInterrupted),
        _ => discard(observed)?,
    })
}

/// Deletes the claims of an abandoned attempt, and blank ones that were prepared for another spec.
fn discard(observed: &Observed) -> Option<Decision> {
    let is_useless = |claim: &Claim| {
        claim.ensemble_id.is_some() || claim.from_template && (claim.outdated || claim.changing)
    };
    let (ordinal, claim) = observed.claims.iter().find(|(_, claim)| is_useless(claim))?;
    // A pod that has outlived its StatefulSet would keep the claim.
    Some(Decision::Act(match observed.pods.get(ordinal) {
        Some(pod) => Step::RenewPod { ordinal: *ordinal, uid: pod.uid.clone() },
        None => Step::DeleteClaim { ordinal: *ordinal, uid: claim.uid.clone() },
    }))
}

/// Reads the old claims while the new pods start.
fn copy(observed: &Observed, chart: &Chart) -> Option<Decision> {
    match chart.members {
        ChartMembers::Gone => (observed.stateful_set.is_some() && observed.archive_check == JobState::Absent)
            .then_some(Decision::Act(Step::CheckArchive)),
        _ => Some(Decision::Wait(Reason::ChartStopping)),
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
