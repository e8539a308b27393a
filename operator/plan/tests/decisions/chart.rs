//! The move from the Helm chart: the choice of the claim, and the order of the steps.

use zke_plan::{
    Chart, ChartClaims, ChartLog, ChartMembers, ClaimJob, ClaimMark, DiskState, JobState, Log, NoNewest,
    Operation, OperationKind, Reason, Rigour, Step, newest_claim,
};

use crate::decisions::situation::{FRESH, OURS, Situation, claim, disk, ids, member_id, operation};

fn log(ordinal: u32, (term, index): (u64, u64), voter_sets: &[&[u32]]) -> (u32, ChartLog) {
    let voter_sets = voter_sets.iter().map(|set| ids(set.iter().copied())).collect();
    let log = Log { term, index, voter_sets };
    (ordinal, ChartLog { ensemble: "chart".to_owned(), member: member_id(ordinal), log })
}

#[test]
fn the_newest_log_needs_a_majority_of_its_own_voters() {
    let of_three = |ordinal, end| log(ordinal, end, &[&[0, 1, 2]]);
    let joint = |ordinal, end| log(ordinal, end, &[&[0, 1, 2], &[0]]);
    let other = |(ordinal, log)| (ordinal, ChartLog { ensemble: "other".to_owned(), ..log });
    let no_majority = Err(NoNewest::NoMajority);
    for (case, logs, expected) in [
        ("no claim", vec![], no_majority),
        ("no voters", vec![log(0, (1, 5), &[])], no_majority),
        ("a minority", vec![of_three(0, (1, 5))], no_majority),
        ("half", vec![log(0, (1, 5), &[&[0, 1]])], no_majority),
        ("a copy of one disk", vec![of_three(0, (1, 5)), (1, of_three(0, (1, 5)).1)], no_majority),
        ("a lagging member", vec![of_three(1, (1, 9)), of_three(2, (1, 5))], Ok(1)),
        ("a longer tail of an older term", vec![of_three(0, (2, 6)), of_three(1, (1, 9))], Ok(0)),
        ("a removed member", vec![of_three(0, (2, 6)), log(3, (1, 2), &[&[0, 1, 2, 3, 4]])], no_majority),
        ("the end of a shrink", vec![log(0, (1, 9), &[&[0]]), joint(1, (1, 5))], Ok(0)),
        ("only the old voters of a shrink", vec![joint(1, (1, 5)), of_three(2, (1, 4))], no_majority),
        ("a voter of another ensemble", vec![of_three(0, (1, 5)), other(of_three(1, (1, 4)))], no_majority),
        ("a minority of another ensemble", vec![log(0, (1, 5), &[&[0]]), other(of_three(1, (7, 9)))], Ok(0)),
        (
            "two ensembles",
            vec![log(0, (1, 5), &[&[0]]), other(log(1, (7, 9), &[&[1]]))],
            Err(NoNewest::SeveralEnsembles),
        ),
    ] {
        let checks = Vec::from_iter(logs.iter().map(|(_, log)| ClaimJob::Passed(Some(log.clone()))));
        assert_eq!(
            newest_claim(&checks, Rigour::All).map(|(position, _)| logs[position].0),
            expected,
            "{case}"
        );
    }
}

#[test]
fn unread_claims_are_skipped_only_if_the_record_or_the_first_claim_confirms_the_ensemble() {
    let check = |(ordinal, ensemble): (u32, &str)| match ensemble {
        "damaged" => ClaimJob::Failed { is_fatal: false },
        _ => {
            let (_, log) = log(ordinal, (1, ordinal.into()), &[&[0, 1, 2]]);
            ClaimJob::Passed(Some(ChartLog { ensemble: ensemble.to_owned(), ..log }))
        }
    };
    for (claims, recorded, expected) in [
        ("chart damaged chart", None, Some(2)),
        ("chart damaged damaged", Some("chart"), None),
        ("damaged chart chart", None, None),
        ("damaged chart chart", Some("chart"), Some(2)),
        ("damaged other other", Some("chart"), None),
        ("chart other other damaged", None, None),
    ] {
        let checks = Vec::from_iter((0..).zip(claims.split(' ')).map(check));
        let newest = newest_claim(&checks, Rigour::Majority(recorded));
        assert_eq!(newest.ok().map(|(position, _)| position), expected, "{claims}, {recorded:?}");
    }
}

impl Situation {
    /// Makes this a move whose checks have passed.
    fn moving(mut self, members: ChartMembers, claims: ChartClaims) -> Self {
        let (preparation, seal) = (JobState::Succeeded, JobState::Absent);
        self.observed.chart = Some(Chart {
            members,
            claims,
            is_check_only: false,
            has_stopped: false,
            has_obstacle: false,
            preparation,
            seal,
        });
        (self.desired.restore, self.observed.archive_check) = (true, JobState::Succeeded);
        self.observed.claims.values_mut().for_each(|claim| claim.restored = true);
        self
    }

    fn chart(&mut self) -> &mut Chart {
        self.observed.chart.as_mut().expect("every move has one")
    }
}

fn running() -> ChartMembers {
    ChartMembers::Running { uid: "chart".to_owned() }
}

fn stop() -> Step {
    Step::StopChart { uid: "chart".to_owned() }
}

/// A new ZkEnsemble beside the claim of an earlier one.
fn second_attempt(has_served: bool) -> Situation {
    Situation::new(3).with(|it| it.observed.claims = [(0, claim(0, Some(OURS), has_served))].into())
}

/// All members have the imported data, and no client is accepted yet.
fn imported(claims: ChartClaims) -> Situation {
    let mut situation = Situation::running(3).moving(ChartMembers::Gone, claims);
    (situation.observed.initialized, situation.observed.replicas) = (false, None);
    situation.observed.claims.values_mut().for_each(|claim| claim.initialized = false);
    situation.leader().serving = false;
    situation.operation = Situation::bootstrapping(Some(member_id(0))).operation;
    situation
}

#[test]
fn the_members_stop_only_after_the_checks_and_before_the_import() {
    let checked = || Situation::new(3).moving(running(), ChartClaims::Current);
    checked().with(|it| it.observed.archive_check = JobState::Absent).acts(Step::CheckArchive);
    checked().with(|it| it.observed.archive_check = JobState::Running).waits(Reason::MoveChecking);
    checked().with(|it| it.observed.archive_check = JobState::Failed).waits(Reason::MoveRefused);
    checked().with(|it| it.chart().has_obstacle = true).waits(Reason::MoveRefused);
    checked().with(|it| it.chart().is_check_only = true).waits(Reason::ReadyToMove);
    checked().with(|it| it.chart().preparation = JobState::Absent).acts(Step::PrepareMove);
    checked().with(|it| it.chart().preparation = JobState::Running).waits(Reason::MovePreparing);
    checked().acts(stop());
    checked().with(|it| (it.chart().is_check_only, it.chart().has_stopped) = (true, true)).acts(stop());
    checked().with(|it| it.chart().members = ChartMembers::Ending).waits(Reason::ChartStopping);
    let begin = Step::Begin(Operation::new(OperationKind::Bootstrap, 3, FRESH));
    checked().with(|it| it.chart().members = ChartMembers::Gone).acts(begin);
}

#[test]
fn clients_are_accepted_after_the_seal_and_both_kinds_of_marks() {
    let sealing = |seal| imported(ChartClaims::Current).with(|it| it.chart().seal = seal);
    sealing(JobState::Absent).acts(Step::SealChart);
    sealing(JobState::Running).waits(Reason::Sealing);
    sealing(JobState::Failed).waits(Reason::SealFailed);
    sealing(JobState::Succeeded).acts(Step::MarkChartClaims { ensemble_id: OURS });
    imported(ChartClaims::PartlyMoved).acts(Step::MarkChartClaims { ensemble_id: OURS });
    let claims = (0..3).map(|ordinal| ClaimMark { ordinal, uid: format!("uid-{ordinal}") }).collect();
    imported(ChartClaims::Moved).acts(Step::MarkClaims { claims, ensemble_id: OURS, initialized: true });
    imported(ChartClaims::Moved)
        .with(|it| it.observed.claims.values_mut().for_each(|claim| claim.initialized = true))
        .acts(Step::SetServing);
}

#[test]
fn a_lost_stateful_set_discards_the_copy_until_the_old_claims_are_marked() {
    let lost = |claims| imported(claims).with(|it| it.observed.stateful_set = None);
    lost(ChartClaims::Current).acts(Step::AbandonCopy);
    lost(ChartClaims::Moved).acts(Step::SetReplicas { from: None, to: 3 });
}

#[test]
fn a_second_attempt_deletes_abandoned_claims_and_adopts_those_of_a_finished_move() {
    let delete = Step::DeleteClaim { ordinal: 0, uid: "uid-0".to_owned() };
    second_attempt(false).moving(running(), ChartClaims::Current).acts(delete);
    let in_the_way = Reason::MoveAmbiguous { ordinals: vec![0] };
    second_attempt(true).moving(running(), ChartClaims::Current).waits(in_the_way);
    for claims in [ChartClaims::Blank, ChartClaims::PartlyMoved, ChartClaims::Moved] {
        let moved = |members| second_attempt(true).moving(members, claims);
        moved(running()).with(|it| it.chart().is_check_only = true).acts(stop());
        moved(ChartMembers::Gone).acts(Step::Begin(operation(OperationKind::Adopt, 1)));
    }
}

#[test]
fn moved_claims_are_not_imported_again_when_the_new_volumes_are_lost() {
    let lost = |claims| {
        let situation = Situation::bootstrapping(Some(member_id(0))).moving(ChartMembers::Gone, claims);
        situation.with(|it| it.observed.disks.extend([(0, disk(9, DiskState::Blank))]))
    };
    let again = Operation { abandoned: Some(OURS), ..Operation::new(OperationKind::Bootstrap, 3, FRESH) };
    lost(ChartClaims::Current).acts(Step::Begin(again));
    lost(ChartClaims::PartlyMoved).waits(Reason::MoveRefused);
    lost(ChartClaims::Moved).waits(Reason::MoveRefused);
}
