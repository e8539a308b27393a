//! The move from the Helm chart: what the controller observes and writes, and the rules that hold at every write.
//!
//! - M1: the new ensemble serves only with every acknowledged write. After that, its data is never discarded or imported
//!   again.
//! - M2: the new ensemble serves only when the old one can never serve again.
//! - M3: old members that can still serve are stopped only after the spec has said so, with passed checks, prepared volumes
//!   and no obstacle.
//! - M4: until the first seal, a rollback restores the old ensemble.
//! - M5: the claims of an abandoned attempt are never adopted.
//! - M6: after the faults, the advice of the messages leads to a ready ensemble.
//! - M7: whatever the order of the values, the old or the new members serve the newest data again, without a person.

mod jobs;
mod members;
mod runs;
mod users;

use std::collections::BTreeMap;

use zke_plan::{
    Chart, ChartClaims, Claim, ClaimJob, EnsembleId, JobState, Observed, OperationKind, Rigour, Step,
};
use zke_plan::{ahead_of_serving, missing_seal, newest_claim};

use self::jobs::{Jobs, Name, Task};
use self::members::{Entries, Members};
use crate::simulation::api_server::Request;
use crate::simulation::mutant::Mutant;
use crate::simulation::random::Random;
use crate::simulation::world::World;

/// The most ticks by which a request is late: 30 s for the age of its observation, and 60 s for the API server's timeout.
const LATE_MAX: u64 = 6;

#[derive(Debug)]
pub struct Move {
    members: Members,
    jobs: Jobs,
    random: Random,
    is_check_only: bool,
    /// Whether this ZkEnsemble has ever stopped the members while its spec asked for that.
    was_asked: bool,
    /// The StatefulSet for whose members the volumes are prepared, and the tick at which they are ready.
    prepared: Option<(u64, u64)>,
    /// The number of ZkEnsembles that were deleted.
    attempt: u32,
    /// The last observation.
    seen: Seen,
    /// The requests to the API server that are in flight, each with the tick of its arrival.
    late: Vec<(u64, Step, Seen)>,
    /// The claim that the import Job reads.
    source: u32,
    /// The tick at which the import Job of a deleted ZkEnsemble ends.
    import_ends_at: Option<u64>,
    imports: BTreeMap<EnsembleId, Entries>,
    /// The import whose data has been served.
    served: Option<EnsembleId>,
    has_begun_to_seal: bool,
}

/// The part of an observation from which the controller builds its requests.
#[derive(Clone, Debug, Default)]
struct Seen {
    attempt: u32,
    /// The new claims, if the ZkEnsemble has no id yet.
    kept: BTreeMap<u32, Claim>,
    claims: Vec<u32>,
    checks: Vec<Name>,
    seals: Vec<Name>,
    outdated: Vec<Name>,
    newest: Option<u32>,
    ensemble: Option<String>,
    /// The spec asks for the move.
    asks: bool,
}

impl World {
    fn moving(&mut self) -> &mut Move {
        self.chart.as_mut().expect("this step needs a chart")
    }

    /// Runs the members, Jobs and users of the chart for one tick.
    pub(crate) fn run_chart(&mut self) {
        let Some(chart) = &mut self.chart else { return };
        let (faults, now) = (self.faults, self.ticks);
        chart.members.run_pods(&mut chart.random, faults);
        if chart.members.write(&mut chart.random, faults) {
            assert_eq!(chart.served, None, "M2: the chart serves after the new ensemble");
        }
        chart.jobs.ignores_conflicts = self.mutant == Some(Mutant::ChecksIgnoreConflicts);
        chart.jobs.run(&mut chart.members, &mut chart.random, faults, now);
        if chart.import_ends_at.take_if(|end| *end <= now).is_some() {
            self.restore = None;
        }
        let arrived: Vec<_> = chart.late.extract_if(.., |(arrival, ..)| *arrival <= now).collect();
        for (_, step, seen) in arrived {
            self.write_for_move(&step, &seen);
        }
        if faults {
            self.disturb_move();
        }
    }

    /// Records the data that the import Job has copied.
    pub(crate) fn note_import(&mut self, id: EnsembleId) {
        let Some(chart) = &mut self.chart else { return };
        assert_eq!(chart.served, None, "M1: a second import replaces data that was served");
        let entries = chart.members.claims.get(&chart.source).map(|claim| claim.entries.clone());
        chart.imports.insert(id, entries.unwrap_or_default());
    }

    /// Whether the controller ends each round with an error: after the move, the chart's StatefulSet is another's object.
    pub(crate) fn is_name_taken(&self) -> bool {
        self.status.initialized && self.chart.as_ref().is_some_and(|chart| chart.members.set.is_some())
    }

    pub(crate) fn observe_chart(&mut self, observed: &mut Observed) {
        let Some(chart) = &mut self.chart else { return };
        chart.seen = Seen { attempt: chart.attempt, ..Seen::default() };
        if self.status.initialized {
            return;
        }
        let (set, own) = (chart.members.set, self.stateful_set.as_ref().map(|set| set.uid));
        let claims: Vec<_> = chart.members.claims.keys().copied().collect();
        let names = |task, uid: Option<u64>| -> Vec<_> {
            claims.iter().filter_map(|it| Some(Name { task, set_uid: uid?, ordinal: *it })).collect()
        };
        let task = if set.is_some() { Task::CheckBeside } else { Task::CheckAlone };
        let kept = observed.claims.values().any(|claim| claim.ensemble_id.is_some()).then_some(0);
        let checks = names(task, set.map(|set| set.uid).or(own).or(kept));
        let seals = names(Task::Seal, own);
        let has_quorum = set.is_some() && chart.members.can_serve();
        let serves = |position: usize| has_quorum && chart.members.claims[&claims[position]].runs;
        let results = Vec::from_iter(checks.iter().map(|name| chart.jobs.progress(name)));
        let is_ahead = ahead_of_serving(&results, serves).is_some();
        let outdated = chart.jobs.outdated(&checks, is_ahead, self.ticks);
        let progress =
            |name| if outdated.contains(name) { ClaimJob::Absent } else { chart.jobs.progress(name) };
        let [of_checks, of_seals] =
            [&checks, &seals].map(|names| names.iter().map(progress).collect::<Vec<_>>());
        let recorded = self.status.stopped_chart.as_ref().and_then(Option::as_deref);
        let recorded = recorded.filter(|_| self.mutant != Some(Mutant::ForgetsTheChartsId));
        let rigour = if set.is_some() { Rigour::All } else { Rigour::Majority(recorded) };
        let newest = match newest_claim(&of_checks, rigour) {
            _ if outdated.iter().any(|name| name.task != Task::Seal) => Err(JobState::Absent),
            Err(why) if self.mutant == Some(Mutant::ChoosesWithoutMajority) && set.is_none() => {
                jobs::newest_of_any(&of_checks).ok_or(why.state(&of_checks))
            }
            Ok(_) if is_ahead => Err(JobState::Running),
            newest => newest.map(|(position, _)| position).map_err(|why| why.state(&of_checks)),
        };
        let seen_claims = chart.members.seen_claims(&of_checks);
        let is_unprepared = set.is_some_and(|set| !set.may_move) && observed.ensemble_id.is_none();
        observed.chart = Some(Chart {
            members: chart.members.seen_members(),
            claims: seen_claims,
            is_check_only: chart.is_check_only,
            has_stopped: self.status.stopped_chart.is_some(),
            has_obstacle: is_unprepared && seen_claims == ChartClaims::Current,
            preparation: chart.preparation(self.ticks),
            seal: match of_seals.as_slice() {
                [] => JobState::Absent,
                seals => missing_seal(&of_checks, seals, recorded)
                    .map_or(JobState::Succeeded, |it| seals[it].state()),
            },
        });
        (observed.archive_check, observed.import_unconfirmed) =
            (newest.err().unwrap_or(JobState::Succeeded), false);
        let ensemble = newest.ok().and_then(|position| Some(of_checks[position].log()?.ensemble.clone()));
        // A new claim inherits this mark from the others.
        for (ordinal, claim) in &mut observed.claims {
            claim.restored = claim.ensemble_id.is_some() && !self.volumes[ordinal].is_foreign;
        }
        let newest = newest.ok().map(|position| claims[position]);
        let kept = if observed.ensemble_id.is_none() { observed.claims.clone() } else { BTreeMap::new() };
        let (attempt, asks) = (chart.attempt, !chart.is_check_only);
        chart.seen = Seen { attempt, kept, claims, checks, seals, outdated, newest, ensemble, asks };
    }

    /// Checks a step against the state in which it was decided.
    pub(crate) fn assert_move_allows(&self, step: &Step) {
        let Some(chart) = &self.chart else { return };
        let is_committed = !chart.members.can_serve();
        match step {
            Step::StopChart { .. } => {
                let is_asked = !chart.is_check_only || chart.was_asked;
                assert!(is_asked || is_committed, "M3: stopped, but the spec asks only for the checks");
                let is_prepared = chart.preparation(self.ticks) == JobState::Succeeded;
                assert!(is_prepared || is_committed, "M3: stopped before the volumes are prepared");
                let may_move = chart.members.set.is_some_and(|set| set.may_move);
                assert!(may_move || is_committed, "M3: stopped despite an obstacle");
                let has_passed = chart
                    .seen
                    .checks
                    .iter()
                    .all(|name| chart.jobs.progress(name).state() == JobState::Succeeded);
                assert!(has_passed || is_committed, "M3: stopped before the checks have passed");
            }
            Step::SealChart => {
                let is_imported = self.live().is_some_and(|(id, _)| chart.has_all_writes(*id));
                assert!(is_imported, "M1: sealed, but the new ensemble lacks acknowledged writes");
            }
            Step::MarkChartClaims { .. } => {
                assert!(is_committed, "M2: marked as moved, but the chart can serve")
            }
            Step::Begin(begun) if begun.kind == OperationKind::Adopt => {
                let is_outdated = !chart.imports.is_empty() && !chart.has_all_writes(begun.ensemble_id);
                assert!(is_committed && !is_outdated, "M5: the claims of an abandoned attempt are adopted");
            }
            _ => {}
        }
    }

    /// Records a step of the move in the status.
    pub(crate) fn latch_move(&mut self, step: &Step) {
        let Some(chart) = &mut self.chart else { return };
        let status = &mut self.status;
        match step {
            Step::StopChart { .. } => status.stopped_chart = Some(chart.seen.ensemble.clone()),
            Step::AbandonCopy => {
                let mut ids = self.volumes.values().filter_map(|volume| volume.disk.ensemble_id);
                assert!(ids.all(|id| Some(id) != chart.served), "M1: a copy that has served is abandoned");
                (status.ensemble_id, status.operation) = (None, None);
                status.stopped_chart.get_or_insert_default();
            }
            Step::Finish { .. } => status.stopped_chart = None,
            _ => {}
        }
        chart.was_asked |= matches!(step, Step::StopChart { .. } | Step::Begin(_)) && chart.seen.asks;
    }

    /// Keeps a request of the move that arrives late. Returns whether it is one.
    pub(crate) fn delay_for_chart(&mut self, step: &Step) -> bool {
        let Some(chart) = self.chart.as_mut().filter(|chart| chart.is_part(step)) else { return false };
        let arrival = self.ticks + 1 + chart.random.below(LATE_MAX as usize) as u64;
        chart.late.push((arrival, step.clone(), chart.seen.clone()));
        true
    }

    /// Carries out the part of a request that concerns the move. Returns whether nothing is left to do.
    pub(crate) fn act_on_chart(&mut self, request: &Request) -> bool {
        let live = self.live().map(|(id, _)| *id);
        let Some(chart) = &mut self.chart else { return false };
        // The garbage collector deletes what is created for a deleted ZkEnsemble.
        let is_orphan = chart.seen.attempt != chart.attempt;
        match &request.step {
            step if chart.is_part(step) => {
                let seen = chart.seen.clone();
                self.write_for_move(step, &seen);
                true
            }
            // The name is taken, or the uid in the request no longer exists.
            Step::SetReplicas { from, .. } => {
                is_orphan || chart.members.set.is_some() || from.is_some() && self.stateful_set.is_none()
            }
            Step::Restore { .. } => {
                chart.source = chart.seen.newest.expect("an import needs the result of the checks");
                chart.import_ends_at = is_orphan.then_some(self.ticks + LATE_MAX);
                false
            }
            Step::SetServing => {
                live.into_iter().for_each(|id| chart.begin_to_serve(id));
                false
            }
            _ => false,
        }
    }

    /// Makes the writes of one step. The operator can crash between any two.
    fn write_for_move(&mut self, step: &Step, seen: &Seen) {
        let (faults, now) = (self.faults, self.ticks);
        let chart = self.moving();
        let crashes = faults && chart.random.one_in(3);
        let writes = if crashes { chart.random.below(seen.claims.len() + 1) } else { usize::MAX };
        let is_outdated = |name: &Name| {
            seen.outdated.contains(name) && (name.task == Task::Seal) == (*step == Step::SealChart)
        };
        match step {
            Step::StopChart { uid } => drop(chart.members.set.take_if(|set| set.uid.to_string() == *uid)),
            Step::PrepareMove
                if seen.attempt == chart.attempt && chart.preparation(now) == JobState::Absent =>
            {
                chart.prepared = chart.members.set.map(|set| (set.uid, now + chart.random.below(4) as u64));
                for ordinal in (0..self.desired.replicas).take(writes) {
                    let mut volume = self.blank_volume(ordinal);
                    volume.claim.from_template = true;
                    self.volumes.entry(ordinal).or_insert(volume);
                }
            }
            Step::PrepareMove | Step::AbandonCopy => {}
            Step::DeleteClaim { ordinal, .. } => self.delete_abandoned(*ordinal, &seen.kept[ordinal]),
            Step::MarkChartClaims { .. } => {
                for ordinal in seen.claims.iter().take(writes) {
                    chart.members.claims.entry(*ordinal).and_modify(|claim| claim.is_marked = true);
                }
            }
            Step::CheckArchive if seen.outdated.iter().any(is_outdated) => chart.jobs.delete(is_outdated),
            _ => {
                chart.has_begun_to_seal |= *step == Step::SealChart;
                let names = if *step == Step::SealChart { &seen.seals } else { &seen.checks };
                chart.jobs.delete(is_outdated);
                names.iter().take(writes).for_each(|name| chart.jobs.create(*name, now));
                if seen.attempt != chart.attempt {
                    chart.jobs.delete(|name| names.contains(name));
                }
            }
        }
    }

    /// Deletes a claim of an earlier attempt. The observed version is the precondition.
    fn delete_abandoned(&mut self, ordinal: u32, seen: &Claim) {
        let marks = |claim: &Claim| (claim.uid.clone(), claim.ensemble_id, claim.initialized);
        if self.volumes.get(&ordinal).is_some_and(|volume| marks(&volume.claim) == marks(seen)) {
            // After the loss of all volumes, a later attempt can leave blank ones.
            let has_data = self.volumes[&ordinal].disk.ensemble_id.is_some() || seen.initialized;
            let served = self.moving().served.filter(|_| has_data);
            assert_eq!(served, None, "M1: claim {ordinal} is deleted after the first client");
            self.volumes.remove(&ordinal);
            self.endings += 1;
        }
    }
}

impl Move {
    fn preparation(&self, now: u64) -> JobState {
        match self.prepared.filter(|(uid, _)| self.members.set.is_some_and(|set| set.uid == *uid)) {
            None => JobState::Absent,
            Some((_, ready_at)) if now < ready_at => JobState::Running,
            Some(_) => JobState::Succeeded,
        }
    }

    /// Whether a step of the last observation belongs to the move, and not to the import.
    fn is_part(&self, step: &Step) -> bool {
        match step {
            Step::CheckArchive | Step::PrepareMove | Step::AbandonCopy => true,
            Step::StopChart { .. } | Step::SealChart | Step::MarkChartClaims { .. } => true,
            Step::DeleteClaim { ordinal, .. } => self.seen.kept.contains_key(ordinal),
            _ => false,
        }
    }

    /// Returns the import from which an ensemble has its data. Ids grow, and a recovery continues the last import.
    fn import_of(&self, id: EnsembleId) -> Option<(&EnsembleId, &Entries)> {
        self.imports.range(..=id).next_back()
    }

    fn has_all_writes(&self, id: EnsembleId) -> bool {
        self.import_of(id).is_some_and(|(_, entries)| entries.starts_with(&self.members.acknowledged))
    }

    fn begin_to_serve(&mut self, id: EnsembleId) {
        assert!(!self.members.can_serve(), "M2: the new ensemble serves, and the chart can too");
        assert!(self.has_all_writes(id), "M1: the new ensemble lacks acknowledged writes");
        let import = self.import_of(id).map(|(import, _)| *import);
        assert_eq!(self.served.or(import), import, "M1: the data of another import was served before");
        self.served = import;
    }
}
