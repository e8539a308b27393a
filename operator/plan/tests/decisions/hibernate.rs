//! Tests for removing all pods while the spec asks for it, and for starting them again.

use zke_plan::{Budget, Claim, Decision, DiskState, Operation, OperationKind, Reason, Step};

use crate::decisions::situation::{
    NEW, OLD, OURS, Situation, claim, disk, member_id, operation, pod, revision,
};

fn remembered(kind: OperationKind) -> Operation {
    Operation { good: Some(revision(NEW)), ..operation(kind, 3) }
}

/// An ensemble that served with the template `NEW` and is now to hibernate.
fn tired(latched: Option<Operation>) -> Situation {
    Situation::running(3).with(|s| (s.desired.hibernate, s.operation) = (true, latched))
}

fn asleep() -> Situation {
    tired(Some(remembered(OperationKind::Hibernate))).with(|s| {
        s.observed.stateful_set = Some(0);
        s.observed.pods.clear();
        s.observed.disks.clear();
        s.observed.leader = None;
    })
}

#[test]
fn the_working_template_is_recorded_before_the_pods_are_deleted() {
    tired(None).acts(Step::Begin(remembered(OperationKind::Hibernate)));
    let latched = || Some(remembered(OperationKind::Hibernate));
    tired(latched()).acts(Step::SetReplicas { from: Some(3), to: 0 });
    tired(latched()).with(|s| s.observed.stateful_set = Some(0)).waits(Reason::PodsEnding);
    asleep().acts(Step::SetBudget { min_available: None });
    asleep().with(|s| s.observed.budget = Budget::default()).waits(Reason::Hibernated);
}

/// One member had the new template when hibernation was requested.
#[test]
fn a_template_that_most_members_do_not_have_yet_is_not_the_good_one() {
    let update = Operation { good: Some(revision(OLD)), ..operation(OperationKind::Update, 3) };
    let good = Operation { good: Some(revision(OLD)), ..operation(OperationKind::Hibernate, 3) };
    tired(Some(update))
        .with(|s| s.observed.pods.extend((0..2).map(|ordinal| (ordinal, pod(ordinal, OLD)))))
        .acts(Step::Begin(good));
    // The ensemble wakes with an untested template, and hibernation is requested again.
    let wakes = Operation { good: Some(revision(OLD)), ..operation(OperationKind::Wake, 3) };
    let good = Operation { kind: OperationKind::Hibernate, ..wakes.clone() };
    tired(Some(wakes)).with(|s| s.observed.leader = None).acts(Step::Begin(good));
}

#[test]
fn pods_stay_while_a_volume_would_be_deleted_with_them() {
    tired(None)
        .with(|s| s.observed.claims.get_mut(&1).expect("a claim").leaving = true)
        .waits(Reason::ClaimsBeingDeleted { ordinals: vec![1] });
    // A claim left over from an earlier scaling. A user's pod may still read it.
    let left_over = Claim { leaving: true, ..claim(3, Some(OURS), true) };
    tired(Some(remembered(OperationKind::Hibernate)))
        .with(|s| drop(s.observed.claims.insert(3, left_over)))
        .acts(Step::SetReplicas { from: Some(3), to: 0 });
}

#[test]
fn hibernation_postpones_the_bootstrap_of_a_new_ensemble() {
    Situation::new(3).with(|s| s.desired.hibernate = true).waits(Reason::Hibernated);
    let bootstrap = || Situation::bootstrapping(Some(member_id(0)));
    bootstrap().with(|s| s.desired.hibernate = true).acts(Step::SetReplicas { from: Some(3), to: 0 });
    bootstrap()
        .with(|s| (s.observed.stateful_set, s.observed.disks) = (Some(0), [].into()))
        .acts(Step::SetReplicas { from: Some(0), to: 3 });
}

#[test]
fn all_members_start_together_and_the_number_of_members_changes_after_that() {
    let woken = |kind| {
        asleep().with(|s| {
            (s.desired.hibernate, s.desired.replicas) = (false, 1);
            s.operation = Some(remembered(kind));
        })
    };
    woken(OperationKind::Hibernate).acts(Step::Begin(remembered(OperationKind::Wake)));
    woken(OperationKind::Wake).acts(Step::SetReplicas { from: Some(0), to: 3 });
    let up = |s: &mut Situation| {
        let running = Situation::running(3).observed;
        (s.observed.stateful_set, s.observed.leader) = (Some(3), running.leader);
        (s.observed.pods, s.observed.disks) = (running.pods, running.disks);
    };
    woken(OperationKind::Wake).with(up).acts(Step::Finish { replicas: 3, config_index: 40 });
}

/// The spec changed while there were no pods, so all members got a template that does not work.
#[test]
fn the_remembered_template_is_restored_if_no_member_wakes() {
    let bad = |s: &mut Situation| {
        s.desired.hibernate = false;
        s.operation = Some(Operation { good: Some(revision(OLD)), ..operation(OperationKind::Wake, 3) });
        s.observed.stateful_set = Some(3);
        s.observed.pods = (0..3).map(|ordinal| (ordinal, pod(ordinal, NEW))).collect();
        s.observed.pods.values_mut().for_each(|pod| pod.state = zke_plan::PodState::Down);
        s.observed.late = (0..3).collect();
    };
    asleep().with(bad).acts(Step::PutBack { failed: revision(NEW), good: revision(OLD) });
    // The members answer, but cannot reach each other with their new DNS policy or labels.
    let apart = || {
        asleep().with(bad).with(|s| {
            s.observed.disks = (0..3).map(|ordinal| (ordinal, disk(ordinal, DiskState::Member))).collect();
        })
    };
    apart().acts(Step::PutBack { failed: revision(NEW), good: revision(OLD) });
    let keeps_template = |s: Situation| {
        let decision = zke_plan::plan(&s.observed, &s.desired, s.operation.as_ref());
        assert!(!matches!(decision, Decision::Act(Step::PutBack { .. })), "{decision:?}");
    };
    // These members were elected with this template before.
    let update = Operation { good: Some(revision(OLD)), ..operation(OperationKind::Update, 3) };
    keeps_template(apart().with(|s| s.operation = Some(update)));
    // The lost disks explain why there is no leader.
    let blank = [1, 2].map(|ordinal| (ordinal, disk(ordinal, DiskState::Blank)));
    keeps_template(apart().with(|s| s.observed.disks.extend(blank)));
}

/// The members elect a leader, but no pod becomes ready with the new template used at wake-up.
#[test]
fn the_remembered_template_stays_latched_until_a_pod_was_ready_with_another_one() {
    let woken = |state, late: &[u32]| {
        Situation::running(3).with(|s| {
            s.operation = Some(Operation { good: Some(revision(OLD)), ..operation(OperationKind::Wake, 3) });
            s.observed.pods.values_mut().for_each(|pod| pod.state = state);
            s.observed.late = late.iter().copied().collect();
        })
    };
    woken(zke_plan::PodState::Running, &[]).waits(Reason::PodsPending { ordinals: vec![0, 1, 2] });
    woken(zke_plan::PodState::Running, &[0, 1, 2])
        .acts(Step::PutBack { failed: revision(NEW), good: revision(OLD) });
    woken(zke_plan::PodState::Settled, &[]).acts(Step::Finish { replicas: 3, config_index: 40 });
}

#[test]
fn a_huge_stateful_set_is_scaled_back_and_its_size_is_not_latched() {
    let Situation { mut observed, mut desired, .. } = Situation::running(3);
    observed.stateful_set = Some(5_000_000);
    let scale_back = Step::SetReplicas { from: Some(5_000_000), to: 3 };
    assert_eq!(zke_plan::plan(&observed, &desired, None), Decision::Act(scale_back));
    desired.hibernate = true;
    let decision = zke_plan::plan(&observed, &desired, None);
    assert!(matches!(&decision, Decision::Act(Step::Begin(begun)) if begun.replicas == 32), "{decision:?}");
}

#[test]
fn an_ensemble_that_is_too_old_can_only_hibernate() {
    let old = |situation: Situation| situation.with(|s| s.observed.too_old = Some("0.5.0".to_owned()));
    for situation in [Situation::new(3), Situation::growing(), asleep().with(|s| s.desired.hibernate = false)]
    {
        old(situation).waits(Reason::VersionTooOld { version: "0.5.0".to_owned() });
    }
    old(tired(Some(remembered(OperationKind::Hibernate)))).acts(Step::SetReplicas { from: Some(3), to: 0 });
}
