//! When a member is replaced, and when it is not.

use std::time::Duration;

use zke_plan::{
    ClaimRetention, Discard, Fault, FaultClocks, Hold, LOST_AFTER, NodeState, OperationKind, PodState,
    Reason, ReplacePolicy, Step,
};

use crate::situation::{Situation, ids, member_id, operation};

const HALF_AN_HOUR: Duration = Duration::from_secs(1_800);

/// Five members. The nodes of some have been in this state for `age`.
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
fn a_lost_node_gets_two_minutes_and_one_that_is_away_its_policy() {
    for (node, fault, patience) in
        [(NodeState::Gone, Fault::NodeGone, LOST_AFTER), (NodeState::NotReady, Fault::NodeAway, HALF_AN_HOUR)]
    {
        away(&[1], node, patience / 2).waits(Reason::Faulty { ordinal: 1, fault, patience: Some(patience) });
        let due = away(&[1], node, patience)
            .with(|s| (s.desired.hold, s.desired.has_update_slot) = (Some(Hold::Manual), false));
        due.acts(Step::Begin(operation(OperationKind::Replace, 5)));
        due.with(|s| s.desired.replace = ReplacePolicy::Manual).waits(Reason::unusable(1, fault));
    }
}

#[test]
fn maintenance_an_outage_and_a_member_that_the_leader_hears_are_left_alone() {
    away(&[1], NodeState::Cordoned, Duration::MAX).waits(Reason::unusable(1, Fault::Maintenance));
    away(&[1, 2], NodeState::NotReady, Duration::MAX).waits(Reason::unusable(1, Fault::Outage));
    away(&[1], NodeState::NotReady, Duration::MAX)
        .with(|s| s.leader().members.values_mut().for_each(|member| member.silent = false))
        .waits(Reason::PodsPending { ordinals: vec![1] });
}

#[test]
fn the_id_leaves_before_the_claim_and_the_pod_is_deleted_by_force() {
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
fn a_healthy_member_keeps_its_vote_until_nothing_is_in_the_way() {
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
