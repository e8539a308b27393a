//! Tests for replacing pods after a change of the template.

use std::time::Duration;

use zke_plan::{
    Budget, Decision, Disk, DiskState, Hold, MemberId, Operation, OperationKind, PodState, Reason, Removal,
    RemovalBy, ReplacePolicy, Resize, Step, plan,
};

use crate::decisions::situation::{NEW, OLD, Situation, disk, member_id, operation, pod, revision};

/// An ensemble of `members` members, of which those in `old` still have the previous template. Member 0 leads.
fn updating(members: u32, old: impl IntoIterator<Item = u32>) -> Situation {
    Situation::running(members).with(|s| {
        s.operation = Some(begun(members));
        for ordinal in old {
            s.observed.pods.insert(ordinal, pod(ordinal, OLD));
        }
    })
}

fn begun(members: u32) -> Operation {
    Operation { good: Some(revision(OLD)), ..operation(OperationKind::Update, members) }
}

fn removal(ordinal: u32) -> Removal {
    Removal { ordinal, pod_uid: format!("{OLD}-{ordinal}"), member_id: member_id(ordinal), index: 900 }
}

fn evict(ordinal: u32) -> Step {
    Step::RemovePod { removal: removal(ordinal), by: RemovalBy::Eviction }
}

fn delete(ordinal: u32) -> Step {
    Step::RemovePod { removal: removal(ordinal), by: RemovalBy::Deletion }
}

#[test]
fn a_pod_whose_claim_is_marked_for_deletion_is_never_renewed() {
    let marked = || {
        Situation::running(3).with(|s| {
            for claim in s.observed.claims.values_mut() {
                claim.leaving = true;
            }
        })
    };
    let told = || Reason::ClaimsBeingDeleted { ordinals: vec![0, 1, 2] };
    marked().waits(told());
    marked()
        .with(|s| s.observed.pods = (0..3).map(|ordinal| (ordinal, pod(ordinal, OLD))).collect())
        .waits(told());
    marked().with(|s| s.desired.replicas = 1).waits(Reason::ClaimsBeingDeleted { ordinals: vec![0] });
}

#[test]
fn the_process_that_holds_the_data_of_a_lost_claim_is_not_ended() {
    let lost = |members| {
        Situation::running(members).with(|s| s.observed.claims.get_mut(&0).expect("a claim").lost = true)
    };
    let told = || Reason::unusable(0, zke_plan::Fault::ClaimLost);
    lost(1).with(|s| drop(s.observed.pods.insert(0, pod(0, OLD)))).waits(told());
    lost(3).with(|s| s.desired.replicas = 1).waits(told());

    let tired = || lost(1).with(|s| s.desired.hibernate = true);
    // One missed answer does not show that the process has ended.
    for s in [tired(), tired().with(|s| s.observed.disks.clear())] {
        let decision = plan(&s.observed, &s.desired, None);
        assert!(matches!(&decision, Decision::Wait(reason) if reason.name() == "ClaimsLost"), "{decision:?}");
    }
    let ended = tired().with(|s| {
        s.observed.disks.clear();
        s.observed.pods.get_mut(&0).expect("a pod").state = PodState::Down;
    });
    ended.acts(Step::Begin(operation(OperationKind::Hibernate, 1)));
}

#[test]
fn another_template_begins_an_update_that_remembers_the_good_one() {
    updating(3, 0..3).with(|s| s.operation = None).acts(Step::Begin(begun(3)));
    // Until the StatefulSet's controller has observed the template, it is not known which pods are outdated.
    Situation::running(3).with(|s| s.observed.update_revision = None).waits(Reason::TemplatePending);
}

#[test]
fn followers_are_updated_first_and_the_leader_last() {
    updating(3, 0..3).acts(evict(2));
    updating(3, 0..2).acts(evict(1));
    updating(3, 0..1).acts(Step::TransferLeadership { to: member_id(2), term: 5 });
    updating(3, 0..1).with(|s| s.leader().member_id = member_id(1)).acts(evict(0));
    updating(3, []).acts(Step::Finish { replicas: 3, config_index: 40 });
}

#[test]
fn the_leader_moves_on_request_only_in_its_term_and_not_during_an_update() {
    let asked = |ordinal, term| Situation::running(3).with(|s| s.desired.move_leader = Some((ordinal, term)));
    asked(1, 5).acts(Step::TransferLeadership { to: member_id(1), term: 5 });
    for (ordinal, term) in [(1, 4), (0, 5), (3, 5)] {
        asked(ordinal, term).decides(Decision::Done);
    }
    updating(3, 0..3).with(|s| s.desired.move_leader = Some((1, 5))).acts(evict(2));
}

#[test]
fn the_follower_with_the_largest_lag_is_updated_first() {
    let behind = |s: &mut Situation| {
        s.leader().members.get_mut(&member_id(1)).expect("a member").matched_index = 899;
    };
    updating(3, 0..3).with(behind).acts(evict(1));
}

#[test]
fn a_member_that_is_in_sync_but_not_ready_is_updated_first_and_does_not_become_the_leader() {
    for (slow, other) in [(1, 2), (2, 1)] {
        let unready =
            |s: &mut Situation| s.observed.pods.get_mut(&slow).expect("a pod").state = PodState::Running;
        updating(3, 0..3).with(unready).acts(evict(slow));
        updating(3, 0..1).with(unready).acts(Step::TransferLeadership { to: member_id(other), term: 5 });
    }
}

#[test]
fn the_only_member_is_evicted_so_that_a_budget_of_its_owner_protects_it() {
    updating(1, 0..1).acts(evict(0));
}

#[test]
fn two_voters_get_a_third_before_they_are_renewed() {
    let two = updating(2, 0..2).with(|s| {
        s.operation = None;
        s.desired.replicas = 3;
    });
    let begun = Operation { good: Some(revision(OLD)), ..operation(OperationKind::Replace, 3) };
    two.acts(Step::Begin(begun));
}

#[test]
fn no_member_is_evicted_while_another_is_not_in_sync() {
    let out = |s: &mut Situation| {
        s.leader().members.get_mut(&member_id(1)).expect("a member").in_sync = false;
    };
    updating(3, [0, 2]).with(out).waits(Reason::NotInSync { ordinals: vec![1] });
    // The member to be replaced need not be in sync, because it is down already.
    let unready = |s: &mut Situation| s.observed.pods.get_mut(&1).expect("a pod").state = PodState::Running;
    updating(3, [0, 1]).with(out).with(unready).acts(delete(1));
    // While its pod is ready, the member may serve clients, and only the operator cannot reach it.
    updating(3, [0, 1]).with(out).acts(evict(1));
}

#[test]
fn the_next_member_is_updated_only_after_the_previous_member_is_in_sync() {
    let removed = |change: &dyn Fn(&mut Situation)| {
        updating(3, 0..2).with(|s| {
            s.operation.as_mut().expect("begun").removal = Some(removal(2));
            change(s);
        })
    };
    removed(&|_| {}).acts(evict(1));
    let waits: [&dyn Fn(&mut Situation); 3] = [
        &|s| s.observed.pods.get_mut(&2).expect("a pod").state = PodState::Running,
        &|s| s.leader().members.get_mut(&member_id(2)).expect("a member").matched_index = 899,
        &|s| s.leader().members.get_mut(&member_id(2)).expect("a member").in_sync = false,
    ];
    for wait in waits {
        removed(wait).waits(Reason::Renewing { ordinal: 2 });
    }
    removed(&|s| {
        s.observed.pods.remove(&2);
    })
    .waits(Reason::Renewing { ordinal: 2 });
    // The pod was never removed: the API server refused it, or the operator stopped before the request.
    removed(&|s| {
        s.observed.pods.insert(2, pod(2, OLD));
    })
    .acts(evict(2));
}

/// The first member is being replaced and does not come back.
fn canary(state: PodState) -> Situation {
    updating(3, 0..2).with(|s| {
        s.operation.as_mut().expect("begun").removal = Some(removal(2));
        s.observed.pods.get_mut(&2).expect("a pod").state = state;
        s.observed.disks.remove(&2);
        s.observed.late = [2].into();
        s.leader().members.get_mut(&member_id(2)).expect("a member").in_sync = false;
    })
}

#[test]
fn the_template_is_rolled_back_if_the_first_updated_member_does_not_become_ready() {
    for state in [PodState::Down, PodState::Running] {
        canary(state).with(|s| s.observed.late.clear()).waits(Reason::Renewing { ordinal: 2 });
        canary(state).acts(Step::PutBack { failed: revision(NEW), good: revision(OLD) });
    }
    // One replaced member that works shows that the template is not the cause.
    let proven = canary(PodState::Down).with(|s| {
        s.observed.pods.insert(1, pod(1, NEW));
    });
    proven.waits(Reason::Renewing { ordinal: 2 });
}

#[test]
fn the_template_is_not_rolled_back_for_a_member_that_has_no_claim() {
    let pending = || canary(PodState::Down).with(|s| drop(s.observed.claims.remove(&2)));
    for s in [pending(), pending().with(|s| drop(s.observed.pods.remove(&2)))] {
        let decision = plan(&s.observed, &s.desired, s.operation.as_ref());
        assert!(!matches!(decision, Decision::Act(Step::PutBack { .. })), "{decision:?}");
    }
}

#[test]
fn the_template_is_rolled_back_for_a_member_that_uses_a_foreign_claim() {
    let foreign = canary(PodState::Down).with(|s| {
        s.observed.claims.remove(&2);
        s.observed.foreign_claims.insert(2);
    });
    foreign.acts(Step::PutBack { failed: revision(NEW), good: revision(OLD) });
}

#[test]
fn a_scale_down_to_one_member_waits_for_the_first_updated_member() {
    let shrinking = || canary(PodState::Down).with(|s| s.desired.replicas = 1);
    let in_time = || shrinking().with(|s| s.observed.late.clear());
    in_time().waits(Reason::Renewing { ordinal: 2 });
    shrinking().acts(Step::PutBack { failed: revision(NEW), good: revision(OLD) });

    // Fewer members may make room for a pod that finds no node.
    let scale_down = |replicas, ordinal| {
        let (good, removal) = (Some(revision(OLD)), Some(removal(ordinal)));
        Step::Begin(Operation { good, removal, ..operation(OperationKind::ScaleDown, replicas) })
    };
    in_time().with(|s| drop(s.observed.pods.insert(1, pod(1, NEW)))).acts(scale_down(1, 2));
    let five = updating(5, 0..4).with(|s| {
        s.desired.replicas = 3;
        s.operation.as_mut().expect("begun").removal = Some(removal(4));
        s.observed.pods.get_mut(&4).expect("a pod").state = PodState::Down;
        s.observed.disks.remove(&4);
    });
    five.acts(scale_down(3, 4));
}

/// A drain has given member 2 the new template, so no removal is latched.
#[test]
fn a_member_that_got_the_template_without_an_update_must_become_ready_first() {
    let drained = |replicas| {
        updating(3, 0..2).with(|s| {
            s.desired.replicas = replicas;
            s.observed.pods.get_mut(&2).expect("a pod").state = PodState::Running;
        })
    };
    drained(3).waits(Reason::Renewing { ordinal: 2 });
    drained(1).waits(Reason::Renewing { ordinal: 2 });
}

#[test]
fn a_scale_down_to_one_member_waits_for_the_first_resized_member() {
    for resize in [Resize::Pending, Resize::Applied] {
        let shrinking = updating(3, 0..3).with(|s| {
            s.desired.replicas = 1;
            s.observed.pods.values_mut().for_each(|pod| pod.resize = Resize::Possible);
            s.observed.pods.entry(2).and_modify(|pod| (pod.resize, pod.state) = (resize, PodState::Running));
        });
        shrinking.waits(Reason::Resizing { ordinal: 2 });
        let proven = shrinking.with(|s| drop(s.observed.pods.insert(1, pod(1, NEW))));
        let begun = Operation { good: Some(revision(OLD)), ..operation(OperationKind::ScaleDown, 1) };
        proven.acts(Step::Begin(begun));
    }
}

#[test]
fn after_a_rollback_the_failed_pod_is_replaced_and_the_reason_is_kept() {
    let roll_back = |state| {
        canary(state).with(|s| {
            s.observed.put_back = true;
            s.observed.update_revision = Some(revision(OLD));
        })
    };
    for state in [PodState::Down, PodState::Running] {
        let removal = Removal { pod_uid: format!("{NEW}-2"), ..removal(2) };
        roll_back(state).acts(Step::RemovePod { removal, by: RemovalBy::Deletion });
    }
    let healed = updating(3, 0..3).with(|s| {
        s.observed.put_back = true;
        s.observed.update_revision = Some(revision(OLD));
    });
    healed.acts(Step::Finish { replicas: 3, config_index: 40 });
    let rests = updating(3, 0..3).with(|s| {
        s.observed.put_back = true;
        s.observed.update_revision = Some(revision(OLD));
        s.operation = None;
    });
    rests.waits(Reason::CanaryFailed);
}

#[test]
fn a_pod_that_cannot_start_is_renewed_unless_others_run_the_same_template() {
    let stuck = |s: &mut Situation| {
        for ordinal in 0..3 {
            s.observed.pods.get_mut(&ordinal).expect("a pod").state = PodState::Down;
        }
        s.observed.disks.clear();
        s.observed.leader = None;
    };
    updating(3, 0..3).with(stuck).acts(Step::RenewPod { ordinal: 0, uid: format!("{OLD}-0") });
    // A pod that cannot start is also replaced before the ensemble has begun.
    let founding = Situation::bootstrapping(None).with(|s| {
        s.observed.pods = (0..3).map(|ordinal| (ordinal, pod(ordinal, OLD))).collect();
        stuck(s);
    });
    founding.acts(Step::RenewPod { ordinal: 0, uid: format!("{OLD}-0") });
    let one_of_many = updating(3, 0..3).with(|s| {
        s.observed.pods.get_mut(&1).expect("a pod").state = PodState::Down;
        s.observed.disks.remove(&1);
    });
    // The update replaces this member first, because the quorum does not need it.
    one_of_many.acts(delete(1));
}

#[test]
fn a_lost_disk_stops_an_update() {
    let blank = Disk { member_id: MemberId(999), ..disk(1, DiskState::Blank) };
    updating(3, 0..3)
        .with(|s| {
            s.observed.disks.insert(1, blank);
        })
        .waits(Reason::unusable(1, zke_plan::Fault::DiskBlank));
}

#[test]
fn a_rejected_template_does_not_keep_the_ensemble_from_scaling() {
    let scaling = Situation::running(3).with(|s| {
        s.observed.put_back = true;
        s.desired.replicas = 5;
    });
    scaling.decides(Decision::Act(Step::Begin(operation(OperationKind::ScaleUp, 5))));
}

/// The API server refuses the new pod (quota, LimitRange, PodSecurity, a webhook), so there is none.
#[test]
fn the_template_is_rolled_back_if_the_new_pod_is_refused() {
    let refused = canary(PodState::Down).with(|s| {
        s.observed.pods.remove(&2);
    });
    refused.acts(Step::PutBack { failed: revision(NEW), good: revision(OLD) });
}

#[test]
fn the_good_template_is_known_before_its_pods_are_settled() {
    let started = updating(3, 0..3).with(|s| {
        s.operation = None;
        s.observed.pods.values_mut().for_each(|pod| pod.state = PodState::Running);
    });
    started.acts(Step::Begin(begun(3)));
}

/// The second replaced member found no node with room, and the change was reverted.
#[test]
fn a_later_member_that_cannot_start_is_renewed_when_the_spec_is_corrected() {
    let corrected = updating(3, [0]).with(|s| {
        s.operation.as_mut().expect("begun").removal = Some(removal(1));
        s.observed.update_revision = Some(revision(OLD));
        s.observed.pods.get_mut(&1).expect("a pod").state = PodState::Down;
        s.observed.disks.remove(&1);
    });
    let removal = Removal { pod_uid: format!("{NEW}-1"), ..removal(1) };
    corrected.acts(Step::RemovePod { removal, by: RemovalBy::Deletion });
}

#[test]
fn new_members_that_cannot_start_get_the_corrected_template_while_the_ensemble_grows() {
    let corrected = Situation::growing().with(|s| {
        for ordinal in 3..5 {
            s.observed.pods.insert(ordinal, pod(ordinal, OLD));
            s.observed.pods.get_mut(&ordinal).expect("a pod").state = PodState::Down;
            s.observed.disks.remove(&ordinal);
            s.leader().members.remove(&member_id(ordinal));
        }
    });
    corrected.acts(Step::RenewPod { ordinal: 3, uid: format!("{OLD}-3") });
}

/// The pods of the present members may occupy the nodes, or the quota, that the new ones need.
#[test]
fn the_update_that_makes_room_for_new_members_begins_at_once() {
    let corrected = Situation::growing().with(|s| {
        for ordinal in 0..3 {
            s.observed.pods.insert(ordinal, pod(ordinal, OLD));
        }
        for ordinal in 3..5 {
            s.observed.pods.get_mut(&ordinal).expect("a pod").state = PodState::Down;
            s.observed.disks.remove(&ordinal);
            s.leader().members.remove(&member_id(ordinal));
        }
    });
    corrected.acts(Step::Begin(begun(3)));
}

/// An update of the single member would interrupt all clients.
#[test]
fn a_single_member_is_not_updated_while_others_are_about_to_join_it() {
    let growing = |late: &[u32]| {
        Situation::growing().with(|s| {
            (s.desired.replicas, s.operation) = (3, Some(operation(OperationKind::ScaleUp, 3)));
            (s.observed.replicas, s.observed.stateful_set) = (Some(1), Some(3));
            s.observed.budget = Budget { min_available: None, in_force: true };
            s.observed.pods.retain(|ordinal, _| *ordinal < 3);
            s.observed.disks.retain(|ordinal, _| *ordinal < 1);
            s.observed.claims.retain(|ordinal, _| *ordinal < 3);
            s.observed.pods.insert(0, pod(0, OLD));
            s.observed.late = late.iter().copied().collect();
            s.leader().members.retain(|id, _| *id == member_id(0));
            s.leader().voter_sets = vec![[member_id(0)].into()];
        })
    };
    growing(&[]).waits(Reason::PodsPending { ordinals: vec![1, 2] });
    growing(&[1, 2]).acts(Step::Begin(begun(1)));
}

#[test]
fn a_member_that_comes_back_with_an_outdated_template_is_not_waited_for() {
    let corrected = updating(3, 0..2).with(|s| {
        s.operation.as_mut().expect("begun").removal = Some(removal(2));
        s.observed.update_revision = Some(revision("zk-corrected"));
        s.observed.pods.get_mut(&2).expect("a pod").state = PodState::Running;
    });
    let removal = Removal { pod_uid: format!("{NEW}-2"), ..removal(2) };
    corrected.acts(Step::RemovePod { removal, by: RemovalBy::Eviction });
}

/// The process runs but makes no progress, for example with a limit of 0.01 CPU.
#[test]
fn a_single_member_that_was_renewed_and_hangs_gets_the_corrected_template_at_once() {
    let hangs = |s: &mut Situation| {
        s.operation.as_mut().expect("begun").removal = Some(removal(0));
        s.observed.pods.get_mut(&0).expect("a pod").state = PodState::Running;
        s.observed.disks.clear();
        s.observed.leader = None;
    };
    updating(1, []).with(hangs).waits(Reason::PodsPending { ordinals: vec![0] });
    let corrected = updating(1, []).with(hangs).with(|s| s.observed.update_revision = Some(revision(OLD)));
    corrected.acts(Step::RenewPod { ordinal: 0, uid: format!("{NEW}-0") });
}

#[test]
fn an_update_that_waits_for_a_lost_disk_does_not_block_scaling() {
    let blank = Disk { member_id: MemberId(999), ..disk(2, DiskState::Blank) };
    let lost = updating(3, 0..3).with(|s| {
        s.observed.disks.insert(2, blank);
    });
    lost.waits(Reason::unusable(2, zke_plan::Fault::DiskBlank));
    let scaled = lost.with(|s| s.desired.replicas = 1);
    let begun = Operation { good: Some(revision(OLD)), ..operation(OperationKind::ScaleDown, 1) };
    scaled.acts(Step::Begin(begun));
}

#[test]
fn a_hold_delays_neither_a_broken_pod_nor_the_return_to_the_good_template() {
    let held = || updating(3, [2]).with(|s| (s.operation, s.desired.hold) = (None, Some(Hold::Manual)));
    let silent = |state| {
        held().with(|s| {
            s.observed.disks.remove(&2);
            s.observed.pods.entry(2).and_modify(|pod| pod.state = state);
        })
    };
    let begun = operation(OperationKind::Update, 3);
    held().waits(Reason::UpdatePending(Hold::Manual));
    silent(PodState::Running).waits(Reason::PodsPending { ordinals: vec![2] });
    silent(PodState::Down).acts(Step::Begin(begun.clone()));
    held()
        .with(|s| s.observed.put_back = true)
        .acts(Step::Begin(Operation { good: Some(revision(OLD)), ..begun }));
}

#[test]
fn a_resized_member_must_stay_ready_before_the_next_one_is_resized() {
    let resized = updating(3, 0..3).with(|s| {
        s.observed.pods.values_mut().for_each(|pod| pod.resize = Resize::Possible);
        s.observed
            .pods
            .entry(0)
            .and_modify(|pod| (pod.resize, pod.state) = (Resize::Applied, PodState::Running));
    });
    resized.waits(Reason::Resizing { ordinal: 0 });
    // The new memory limit has ended the process of member 2, while restarts are held.
    let killed = |state| {
        updating(3, 0..3).with(|s| {
            s.desired.hold = Some(Hold::OutsideWindow);
            s.observed.pods.values_mut().for_each(|pod| pod.resize = Resize::Possible);
            s.observed.pods.entry(2).and_modify(|pod| (pod.resize, pod.state) = (Resize::Applied, state));
            s.observed.disks.remove(&2);
        })
    };
    killed(PodState::Running).waits(Reason::Resizing { ordinal: 2 });
    // The member gets a new pod. If that fails too, the template is rolled back as in any other update.
    killed(PodState::Down).acts(delete(2));
    killed(PodState::Running).with(|s| s.observed.late = [2].into()).acts(delete(2));
}

#[test]
fn a_stall_does_not_turn_a_resize_into_a_restart() {
    let stalled = |resize| {
        updating(3, [2]).with(|s| {
            s.observed.pods.entry(2).and_modify(|pod| (pod.resize, pod.state) = (resize, PodState::Running));
            s.observed.disks.remove(&2);
        })
    };
    stalled(Resize::Harmless).acts(Step::ResizePod { ordinal: 2, uid: format!("{OLD}-2") });
    stalled(Resize::Possible).waits(Reason::Renewing { ordinal: 2 });
    stalled(Resize::Pending).waits(Reason::Resizing { ordinal: 2 });
    stalled(Resize::Applied).waits(Reason::Resizing { ordinal: 2 });
}

#[test]
fn no_stall_restarts_or_replaces_a_member_even_if_an_update_is_held() {
    for (old, stalled) in [(0..0, 2..3), (0..0, 1..3), (0..0, 0..3), (0..3, 2..3), (0..3, 1..3), (0..3, 0..3)]
    {
        let situation = updating(3, old).with(|s| {
            s.desired.hold = Some(Hold::Manual);
            s.desired.replace = ReplacePolicy::Automatic { node_lost_after: Duration::ZERO };
            for ordinal in stalled.clone() {
                s.observed.disks.remove(&ordinal);
                s.observed.pods.entry(ordinal).and_modify(|pod| pod.state = PodState::Running);
                s.leader()
                    .members
                    .entry(member_id(ordinal))
                    .and_modify(|it| (it.in_sync, it.silent) = (false, true));
            }
            s.observed.leader.take_if(|_| stalled.len() > 1);
        });
        let decision = plan(&situation.observed, &situation.desired, None);
        assert!(matches!(decision, Decision::Wait(_)), "{stalled:?}: {decision:?}");
    }
}

/// Member 2 got a new pod after a drain, and the lower memory limit has ended its process.
#[test]
fn no_limit_is_lowered_while_a_voter_does_not_work() {
    let drained = |resize| {
        updating(3, 0..2).with(|s| {
            s.observed.pods.range_mut(..2).for_each(|(_, pod)| pod.resize = resize);
            s.observed.pods.get_mut(&2).expect("a pod").state = PodState::Down;
            s.observed.disks.remove(&2);
        })
    };
    drained(Resize::Possible).waits(Reason::Renewing { ordinal: 2 });
    // A higher limit may keep the other members running.
    drained(Resize::Harmless).acts(Step::ResizePod { ordinal: 1, uid: format!("{OLD}-1") });
}

/// Member 2 is being replaced, so the quorum needs both remaining voters.
#[test]
fn no_limit_is_lowered_while_a_member_is_being_replaced() {
    let replacing = |resize| {
        updating(2, [1]).with(|s| {
            (s.desired.replicas, s.observed.stateful_set) = (3, Some(3));
            s.observed.pods.values_mut().for_each(|pod| pod.resize = resize);
        })
    };
    let step = || Step::ResizePod { ordinal: 1, uid: format!("{OLD}-1") };
    replacing(Resize::Possible).waits(Reason::PodsPending { ordinals: vec![2] });
    replacing(Resize::Harmless).acts(step());
    // A quota may refuse the new pod until the others are resized.
    replacing(Resize::Possible).with(|s| s.observed.late = [2].into()).acts(step());
}

/// The node of member 2 has refused a memory limit below the usage. The next start of the container would apply it.
#[test]
fn no_limit_is_lowered_while_the_resize_of_another_voter_has_failed() {
    let refused = |others, hold| {
        updating(3, 0..3).with(|s| {
            s.desired.hold = hold;
            s.observed.pods.values_mut().for_each(|pod| pod.resize = others);
            s.observed.pods.get_mut(&2).expect("a pod").resize = Resize::Failed;
        })
    };
    let held = refused(Resize::Possible, Some(Hold::Manual));
    let decision = plan(&held.observed, &held.desired, None);
    let Decision::Wait(reason) = &decision else { panic!("{decision:?}") };
    assert!(reason.to_string().contains("the resize of member 2 has failed"), "{reason}");
    refused(Resize::Possible, None).acts(evict(2));
    refused(Resize::Harmless, Some(Hold::Manual))
        .acts(Step::ResizePod { ordinal: 1, uid: format!("{OLD}-1") });
}

/// The leader's server works, but a sidecar keeps its pod from becoming ready.
#[test]
fn a_leader_with_the_failed_template_is_replaced_without_becoming_ready() {
    let failed = |members| {
        updating(members, 1..members).with(|s| {
            s.operation.as_mut().expect("begun").removal = Some(removal(0));
            s.observed.pods.get_mut(&0).expect("a pod").state = PodState::Running;
            s.observed.put_back = true;
            s.observed.update_revision = Some(revision(OLD));
        })
    };
    let removal = Removal { pod_uid: format!("{NEW}-0"), ..removal(0) };
    failed(1).acts(Step::RemovePod { removal, by: RemovalBy::Eviction });
    failed(3).waits(Reason::Renewing { ordinal: 0 });
    failed(3)
        .with(|s| s.observed.late = [0].into())
        .acts(Step::TransferLeadership { to: member_id(2), term: 5 });
}

#[test]
fn a_blank_member_does_not_prove_a_template_for_the_last_running_voter() {
    let s = updating(3, [0]).with(|s| {
        (s.observed.leader, s.observed.late) = (None, [0].into());
        s.observed.pods.values_mut().for_each(|pod| pod.state = PodState::Running);
        s.observed.disks = [(0, disk(0, DiskState::Member)), (1, disk(1, DiskState::Blank))].into();
        s.observed.claims.get_mut(&1).expect("a claim").initialized = false;
    });
    let decision = plan(&s.observed, &s.desired, s.operation.as_ref());
    assert!(matches!(decision, Decision::Wait(_)), "{decision:?}");
    s.with(|s| s.observed.late = [0, 1, 2].into())
        .acts(Step::PutBack { failed: revision(NEW), good: revision(OLD) });
}

#[test]
fn an_update_stops_at_the_first_member_whose_memory_it_fills() {
    let full = |old: std::ops::Range<u32>, full: &[u32]| {
        updating(3, old).with(|s| s.observed.full_memory = full.iter().copied().collect())
    };
    let resized = |resize| {
        full(0..2, &[2]).with(|s| s.observed.pods.range_mut(..2).for_each(|(_, pod)| pod.resize = resize))
    };
    for stopped in [Resize::Impossible, Resize::Possible] {
        // The operation ends, so that it holds up no other ensemble.
        resized(stopped).acts(Step::Finish { replicas: 3, config_index: 40 });
        resized(stopped).with(|s| s.operation = None).waits(Reason::UpdateFillsMemory { ordinal: 2 });
    }
    resized(Resize::Harmless).acts(Step::ResizePod { ordinal: 1, uid: format!("{OLD}-1") });
    // Members that are full already have nothing to lose, and are the first to try a corrected spec.
    full(0..2, &[0, 1, 2]).acts(evict(1));
    full(0..3, &[1]).acts(evict(1));
}
