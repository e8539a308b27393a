//! Tests for when a member is replaced, and when it is not.

use std::time::Duration;

use zke_plan::{
    Budget, ClaimRetention, Discard, Fault, FaultClocks, Hold, LOST_AFTER, NodeState, Operation,
    OperationKind, Pod, PodState, Reason, ReplacePolicy, Resize, Step,
};

use crate::decisions::situation::{NEW, OLD, Situation, ids, member_id, operation, pod, revision};

const HALF_AN_HOUR: Duration = Duration::from_secs(1_800);

/// Five members. The nodes of those in `ordinals` have been in the state `node` for `age`.
fn away(ordinals: &[u32], node: NodeState, age: Duration) -> Situation {
    Situation::running(5).with(|s| {
        s.desired.replace = ReplacePolicy::Automatic { node_lost_after: HALF_AN_HOUR };
        for ordinal in ordinals {
            s.observed.disks.remove(ordinal);
            s.observed.nodes.insert(*ordinal, node);
            s.observed.fault_ages.insert(*ordinal, age);
            s.observed.pods.entry(*ordinal).and_modify(|pod| pod.state = PodState::Leaving);
            s.leader().members.entry(member_id(*ordinal)).and_modify(|member| member.silent = true);
        }
    })
}

fn asked(members: u32, ordinal: u32) -> Situation {
    Situation::running(members).with(|s| {
        s.observed.claims.entry(ordinal).and_modify(|claim| claim.replace_asked = true);
    })
}

#[test]
fn replacement_waits_two_minutes_for_a_lost_node_and_the_policy_time_for_an_unready_node() {
    for (node, fault, replace_after) in
        [(NodeState::Gone, Fault::NodeGone, LOST_AFTER), (NodeState::NotReady, Fault::NodeAway, HALF_AN_HOUR)]
    {
        away(&[1], node, replace_after / 2).waits(Reason::Faulty {
            ordinal: 1,
            fault,
            replace_after: Some(replace_after),
        });
        let due = away(&[1], node, replace_after)
            .with(|s| (s.desired.hold, s.desired.has_update_slot) = (Some(Hold::Manual), false));
        due.acts(Step::Begin(operation(OperationKind::Replace, 5)));
        due.with(|s| s.desired.replace = ReplacePolicy::Manual).waits(Reason::unusable(1, fault));
    }
}

#[test]
fn no_member_is_replaced_during_maintenance_or_an_outage_or_while_the_leader_reaches_it() {
    away(&[1], NodeState::Cordoned, Duration::MAX).waits(Reason::unusable(1, Fault::Maintenance));
    away(&[1, 2], NodeState::NotReady, Duration::MAX).waits(Reason::unusable(1, Fault::Outage));
    away(&[1], NodeState::NotReady, Duration::MAX)
        .with(|s| s.leader().members.values_mut().for_each(|member| member.silent = false))
        .waits(Reason::PodsPending { ordinals: vec![1] });
}

#[test]
fn the_member_is_removed_before_its_claim_is_discarded_and_its_pod_is_force_deleted() {
    let begun = away(&[4], NodeState::NotReady, HALF_AN_HOUR)
        .with(|s| s.operation = Some(operation(OperationKind::Replace, 5)));
    begun.acts(Step::SetBudget { min_available: Some(4) });
    let protected = begun.with(|s| s.observed.budget.min_available = Some(4));
    protected.acts(Step::ChangeVoters { config_index: 40, voters: ids(0..4), retire: ids([4]) });
    let left = protected.with(|s| {
        s.leader().members.remove(&member_id(4));
        s.leader().voter_sets = vec![ids(0..4)];
    });
    let (claim_uid, pod_uid) = ("uid-4".to_owned(), Some("zk-new-4".to_owned()));
    left.acts(Step::Discard(Discard {
        ordinal: 4,
        claim_uid,
        volume: ClaimRetention::Retain,
        pod_uid,
        force: true,
    }));
}

#[test]
fn a_healthy_member_keeps_its_vote_until_nothing_blocks_its_replacement() {
    asked(5, 1)
        .with(|s| s.observed.disks.retain(|ordinal, _| *ordinal != 3))
        .waits(Reason::NotInSync { ordinals: vec![3] });
    asked(3, 1).with(|s| s.observed.class_missing = true).waits(Reason::StorageClassMissing);
    asked(3, 1)
        .with(|s| s.observed.claims.values_mut().for_each(|claim| claim.volume_forbidden = true))
        .waits(Reason::VolumeNotKept { ordinal: 1 });
    asked(3, 0)
        .with(|s| s.operation = Some(operation(OperationKind::Replace, 3)))
        .acts(Step::TransferLeadership { to: member_id(2), term: 5 });
    asked(1, 0).acts(Step::Begin(operation(OperationKind::ScaleUp, 3)));
}

/// The storage class and the template have changed together. The new member 2 votes, but a sidecar does not start.
#[test]
fn a_replacement_does_not_spread_a_template_that_never_becomes_ready() {
    let replaced = |state: PodState| {
        Situation::running(3).with(|s| {
            s.operation = Some(operation(OperationKind::Replace, 3));
            s.observed.claims.range_mut(..2).for_each(|(_, claim)| claim.outdated = true);
            s.observed.pods.extend((0..2).map(|ordinal| (ordinal, pod(ordinal, OLD))));
            s.observed.pods.entry(2).and_modify(|pod| pod.state = state);
        })
    };
    replaced(PodState::Running).waits(Reason::Renewing { ordinal: 2 });
    replaced(PodState::Running)
        .with(|s| s.observed.late = [2].into())
        .acts(Step::PutBack { failed: revision(NEW), good: revision(OLD) });
    replaced(PodState::Settled).acts(Step::SetBudget { min_available: Some(3) });
}

#[test]
fn one_failed_call_does_not_restart_the_time_of_a_fault() {
    let faulty = || away(&[1], NodeState::NotReady, Duration::ZERO);
    let hidden = || faulty().with(|s| s.observed.nodes.clear());
    for (between, second, age_s) in [(hidden(), 60, 200), (hidden(), 120, 0), (Situation::running(5), 60, 0)]
    {
        let (mut clocks, mut last) = (FaultClocks::default(), faulty().observed);
        clocks.note(&mut last, Duration::ZERO);
        clocks.note(&mut between.observed.clone(), Duration::from_secs(second));
        clocks.note(&mut last, Duration::from_secs(200));
        assert_eq!(last.fault_ages[&1].as_secs(), age_s);
    }
}

#[test]
fn a_template_that_the_api_server_refuses_delays_no_replacement() {
    let refused = away(&[1], NodeState::Gone, LOST_AFTER).with(|s| s.observed.update_revision = None);
    refused.acts(Step::Begin(operation(OperationKind::Replace, 5)));
    refused
        .with(|s| s.operation = Some(operation(OperationKind::Replace, 5)))
        .acts(Step::SetBudget { min_available: Some(4) });
    // Scaling and raising the apply level wait until the template is applied.
    for (replicas, due_apply_level) in [(5, None), (3, Some(6))] {
        Situation::running(3)
            .with(|s| (s.observed.update_revision, s.observed.due_apply_level) = (None, due_apply_level))
            .with(|s| s.desired.replicas = replicas)
            .waits(Reason::TemplatePending);
    }
}

/// The plan cannot see that a step fails. It sees the same state in every round.
#[test]
fn a_step_that_always_fails_does_not_delay_the_replacement_of_a_lost_member() {
    let replace = || Step::Begin(operation(OperationKind::Replace, 5));
    let grow = |s: &mut Situation| {
        (s.desired.replicas, s.operation) = (7, Some(operation(OperationKind::ScaleUp, 7)));
    };
    let lost = || away(&[1], NodeState::Gone, LOST_AFTER);
    lost().with(grow).acts(replace());
    // The scaling does not take the latch back.
    let begun = lost().with(grow).with(|s| s.operation = Some(operation(OperationKind::Replace, 5)));
    begun.acts(Step::SetBudget { min_available: Some(4) });
    begun
        .with(|s| s.observed.budget = Budget { min_available: Some(4), in_force: false })
        .waits(Reason::BudgetPending);
    // A healthy member is replaced after the scaling.
    asked(5, 1).with(grow).acts(Step::SetReplicas { from: Some(5), to: 7 });

    lost()
        .with(|s| {
            s.operation = Some(operation(OperationKind::Update, 5));
            s.observed.pods.insert(2, Pod { resize: Resize::Possible, ..pod(2, OLD) });
        })
        .acts(Step::Begin(Operation { good: Some(revision(OLD)), ..operation(OperationKind::Replace, 5) }));
}

#[test]
fn only_repairs_continue_while_other_objects_are_refused() {
    let [replace, update] = [OperationKind::Replace, OperationKind::Update].map(|kind| operation(kind, 3));
    let handover = Step::TransferLeadership { to: member_id(1), term: 5 };
    assert!(Step::Begin(replace.clone()).is_repair(Some(&update)) && handover.is_repair(Some(&replace)));
    assert!(!Step::Begin(update.clone()).is_repair(Some(&replace)) && !handover.is_repair(Some(&update)));
    assert!(!Step::SetReplicas { from: None, to: 3 }.is_repair(Some(&replace)));
}

#[test]
fn a_template_that_is_refused_during_another_operation_delays_no_replacement() {
    for kind in [OperationKind::Update, OperationKind::ScaleUp, OperationKind::ScaleDown, OperationKind::Wake]
    {
        let latch = |kind| Operation { good: Some(revision(OLD)), ..operation(kind, 5) };
        let refuse =
            |s: &mut Situation| (s.observed.update_revision, s.operation) = (None, Some(latch(kind)));
        let lost = away(&[1], NodeState::Gone, LOST_AFTER).with(refuse);
        lost.acts(Step::Begin(latch(OperationKind::Replace)));
        // The StatefulSet would create an outdated claim.
        lost.with(|s| s.observed.outdated_set = Some("set".to_owned())).waits(Reason::TemplatePending);
        Situation::running(5).with(refuse).waits(Reason::TemplatePending);
    }
    // No pod has become ready since the ensemble woke, so the previous template may still be needed.
    away(&[1], NodeState::Gone, LOST_AFTER)
        .with(|s| {
            s.observed.update_revision = None;
            s.observed.pods.values_mut().for_each(|pod| pod.state = PodState::Running);
            s.operation = Some(Operation { good: Some(revision(OLD)), ..operation(OperationKind::Wake, 5) });
        })
        .waits(Reason::TemplatePending);
}

/// An ensemble that is scaled from five members to three while the new pod of member 1 cannot be scheduled. `voters`
/// are the remaining voters.
fn crowded(voters: &[u32]) -> Situation {
    Situation::running(5).with(|s| {
        (s.desired.replicas, s.operation) = (3, Some(operation(OperationKind::Replace, 5)));
        s.leader().members.retain(|_, member| voters.contains(&member.ordinal));
        s.leader().voter_sets = vec![ids(voters.iter().copied())];
        s.observed.disks.remove(&1);
        s.observed.pods.entry(1).and_modify(|pod| pod.state = PodState::Down);
        s.observed.late.insert(1);
        s.observed.budget.min_available = Some(3);
    })
}

#[test]
fn fewer_replicas_make_room_for_a_new_pod_that_finds_no_node() {
    let all = || crowded(&[0, 2, 3, 4]);
    all().acts(Step::ChangeVoters { config_index: 40, voters: ids([0, 2, 3]), retire: ids([4]) });
    crowded(&[0, 2, 3]).acts(Step::SetReplicas { from: Some(5), to: 4 });
    all()
        .with(|s| s.leader().member_id = member_id(4))
        .acts(Step::TransferLeadership { to: member_id(3), term: 5 });

    let pending = |ordinals: &[u32]| Reason::PodsPending { ordinals: ordinals.to_vec() };
    all().with(|s| s.observed.late.clear()).waits(pending(&[1]));
    all().with(|s| s.desired.replicas = 5).waits(pending(&[1]));
    all().with(|s| s.observed.disks.retain(|ordinal, _| *ordinal != 2)).waits(pending(&[1]));
    crowded(&[3, 4]).with(|s| s.observed.disks.retain(|ordinal, _| *ordinal > 2)).waits(pending(&[0, 1, 2]));
}

#[test]
fn only_a_request_replaces_or_deletes_a_claim_with_a_conflicting_history() {
    let conflicts = |s: &mut Situation| {
        s.desired.when_scaled = ClaimRetention::Delete;
        s.observed.claims.entry(4).or_default().history_conflict = true;
    };
    let outdated = Situation::running(5).with(|s| s.observed.claims.entry(4).or_default().outdated = true);
    for situation in [Situation::running(5), away(&[4], NodeState::Gone, Duration::MAX), outdated] {
        situation.with(conflicts).waits(Reason::unusable(4, Fault::HistoryConflict));
    }
    asked(5, 4).with(conflicts).acts(Step::Begin(operation(OperationKind::Replace, 5)));
    Situation::running(3)
        .with(|s| s.operation = Some(operation(OperationKind::ScaleDown, 3)))
        .with(conflicts)
        .acts(Step::Finish { replicas: 3, config_index: 40 });
}
