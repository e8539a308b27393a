//! Tests with the rules of kstatus. Helm's `--wait`, Flux and other tools use it to judge whether an ensemble is ready,
//! in progress, or needs help.

use kube::core::Status;

use super::*;
use crate::error::Error;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    InProgress,
    Failed,
    Current,
}

/// Applies the rules of kstatus for unknown kinds, in order: the generation, the first of Reconciling and Stalled that
/// is true, and Ready. From `checkGenericProperties` and `checkReadyCondition` in pkg/kstatus/status of
/// <https://github.com/kubernetes-sigs/cli-utils>.
fn kstatus(generation: i64, status: &ZkEnsembleStatus) -> Verdict {
    if status.observed_generation.is_some_and(|observed| observed != generation) {
        return Verdict::InProgress;
    }
    for condition in status.conditions.iter().filter(|condition| condition.status == "True") {
        match condition.type_.as_str() {
            "Reconciling" => return Verdict::InProgress,
            "Stalled" => return Verdict::Failed,
            _ => {}
        }
    }
    match status.conditions.iter().find(|condition| condition.type_ == "Ready") {
        Some(ready) if ready.status != "True" => Verdict::InProgress,
        _ => Verdict::Current,
    }
}

fn answer(code: u16) -> Error {
    let status = Status::failure("no", "").with_code(code);
    Error::kubernetes("applying the StatefulSet")(kube::Error::Api(status.boxed()))
}

#[test]
fn every_state_has_the_expected_kstatus() {
    let wait = Decision::Wait;
    let all: &[u32] = &[0, 1, 2];
    let pending = || wait(Reason::PodsPending { ordinals: vec![2] });
    let update = Operation::new(OperationKind::Update, 3, zke_plan::EnsembleId(10));
    for (state, up, decision, expected) in [
        ("at rest", all, Decision::Done, Verdict::Current),
        ("after an election", all, wait(Reason::CatchingUp { ordinals: vec![0] }), Verdict::Current),
        ("a member is out", &[0, 1], pending(), Verdict::InProgress),
        ("an update begins", all, Decision::Act(Step::Begin(update)), Verdict::InProgress),
        ("no quorum", &[1], wait(Reason::NoLeader), Verdict::InProgress),
        ("the pods are late", all, wait(Reason::TemplatePending), Verdict::InProgress),
        ("members are behind", all, wait(Reason::NotInSync { ordinals: vec![2] }), Verdict::InProgress),
        ("an archive is restored", all, wait(Reason::Restoring), Verdict::InProgress),
        ("the archive is damaged", all, wait(Reason::ArchiveRefused), Verdict::Failed),
        ("volumes of others", all, wait(Reason::VolumesInTheWay { ordinals: vec![0] }), Verdict::Failed),
        ("volumes are leaving", all, wait(Reason::ClaimsBeingDeleted { ordinals: vec![2] }), Verdict::Failed),
        ("a corrupt disk", all, wait(Reason::unusable(2, zke_plan::Fault::DiskCorrupt)), Verdict::Failed),
        ("a lost disk", all, wait(Reason::unusable(2, zke_plan::Fault::DiskBlank)), Verdict::Failed),
        ("the update failed", all, wait(Reason::CanaryFailed), Verdict::Failed),
        ("paused, and it serves", all, wait(Reason::Suspended), Verdict::Current),
        ("paused, and it does not serve", &[1], wait(Reason::Suspended), Verdict::InProgress),
    ] {
        let mut ensemble = ensemble();
        ensemble.spec.suspend = decision == wait(Reason::Suspended);
        let status = next(&ensemble, &observation(up), &decision, now());
        assert_eq!(kstatus(4, &status), expected, "{state}: {:?}", conditions(&status));
        assert_eq!(status.observed_generation, Some(4), "{state}");
        let both = ["Reconciling", "Stalled"].map(|type_| condition::is_true(&status.conditions, type_));
        assert_ne!(both, [true, true], "{state}");
    }
}

#[test]
fn an_operation_is_in_progress_until_its_deadline() {
    let mut ensemble = ensemble();
    let grow = Operation::new(OperationKind::ScaleUp, 5, zke_plan::EnsembleId(10));
    ensemble.status = next(&ensemble, &observation(&[0, 1, 2]), &Decision::Act(Step::Begin(grow)), now());
    let wait = Decision::Wait(Reason::PodsPending { ordinals: vec![3, 4] });
    for (seconds, expected) in [(599, Verdict::InProgress), (601, Verdict::Failed)] {
        let later = Timestamp::from_second(now().as_second() + seconds).unwrap();
        let status = next(&ensemble, &observation(&[0, 1, 2]), &wait, later);
        assert_eq!(kstatus(4, &status), expected, "after {seconds} s: {:?}", conditions(&status));
    }
}

#[test]
fn an_ensemble_with_unreachable_members_is_in_progress() {
    let ready = "{metadata: {name: p}, status: {conditions: [{type: Ready, status: 'True'}]}}";
    let mut seen = observation(&[]);
    seen.pods = (0..3).map(|ordinal| (ordinal, crate::tests::from_yaml(ready).unwrap())).collect();
    let wait = Decision::Wait(Reason::PodsPending { ordinals: vec![0, 1, 2] });
    let status = next(&ensemble(), &seen, &wait, now());
    assert_eq!(kstatus(4, &status), Verdict::InProgress, "{:?}", conditions(&status));
}

#[test]
fn an_ensemble_suspended_before_its_bootstrap_is_failed() {
    let mut ensemble = ensemble();
    ensemble.spec.suspend = true;
    ensemble.status.conditions.clear();
    let status = next(&ensemble, &observation(&[]), &Decision::Wait(Reason::Suspended), now());
    assert_eq!(kstatus(4, &status), Verdict::Failed);
}

#[test]
fn the_kstatus_of_a_failure_depends_on_its_kind() {
    let at_rest = next(&ensemble(), &observation(&[0, 1, 2]), &Decision::Done, now());
    for (error, generation, seconds, expected) in [
        (answer(500), 4, 1, Verdict::Current),
        (answer(500), 4, 100, Verdict::InProgress),
        (answer(422), 5, 0, Verdict::Failed),
        (Error::Predecessor { object: "StatefulSet shop".to_owned() }, 5, 0, Verdict::InProgress),
    ] {
        let failure = Failure::new(None, &error, None, generation, now());
        let later = Timestamp::from_second(now().as_second() + seconds).unwrap();
        let status = with_failure(&at_rest, &failure, later);
        assert_eq!(kstatus(generation, &status), expected, "{error} after {seconds} s");
    }
}

/// A written status triggers a reconciliation. If it changed with every observation, there would never be a pause.
#[test]
fn the_same_observation_gives_the_same_status() {
    for (error, seconds) in [(answer(422), 0), (answer(500), 100), (answer(401), 100)] {
        let mut ensemble = ensemble();
        let failures = [Failure::new(None, &error, None, 4, now())];
        let mut look_again = |seconds| {
            let later = Timestamp::from_second(now().as_second() + seconds).unwrap();
            let wait = Decision::Wait(Reason::TemplatePending);
            let template = WantedTemplate::of_spec(&ensemble);
            let seen = observation(&[0, 1, 2]);
            let next =
                super::super::next(&ensemble, &seen, &template, &wait, StepOutcome::Taken, &failures, later);
            let has_relevant_change = has_relevant_change(&ensemble.status, &next);
            ensemble.status = next;
            has_relevant_change
        };
        assert!(look_again(seconds));
        assert!(!look_again(seconds + 1), "{error}: {:?}", ensemble.status.conditions);
    }
}
