//! Tests for creating, adopting and scaling an ensemble.

use std::collections::BTreeSet;

use zke_plan::*;

use crate::decisions::situation::*;

#[test]
fn a_running_ensemble_is_left_alone() {
    for members in [1, 3, 5, 7] {
        Situation::running(members).decides(Decision::Done);
    }
}

#[test]
fn a_suspended_ensemble_is_never_changed() {
    Situation::new(3).with(|s| s.desired.suspend = true).waits(Reason::Suspended);
    Situation::growing().with(|s| s.desired.suspend = true).waits(Reason::Suspended);
}

#[test]
fn new_volumes_are_bootstrapped_and_retained_volumes_are_adopted() {
    Situation::new(3)
        .acts(Step::Begin(Operation { ensemble_id: FRESH, ..operation(OperationKind::Bootstrap, 3) }));
    // The highest kept volume determines the number of members, regardless of the spec and of missing lower ordinals.
    Situation::new(3)
        .with(|s| s.observed.claims = [(4, claim(4, Some(OURS), true))].into())
        .acts(Step::Begin(operation(OperationKind::Adopt, 5)));
    Situation::new(3)
        .with(|s| {
            s.observed.claims = [(0, claim(0, Some(OURS), true)), (1, claim(1, Some(OTHER), true))].into();
        })
        .waits(Reason::IdentityConflict { ordinal: 1, found: OTHER, expected: None });
}

#[test]
fn volumes_without_marks_are_identified_by_their_disks() {
    // Three volumes were restored from snapshots, and the first pod is up.
    let restored = || {
        Situation::new(3).with(|s| {
            s.observed.ensemble_id = Some(FRESH);
            s.observed.stateful_set = Some(3);
            s.observed.claims = (0..3).map(|ordinal| (ordinal, claim(ordinal, None, false))).collect();
            s.observed.disks = [(1, disk(1, DiskState::Member))].into();
            s.operation = Some(Operation { ensemble_id: FRESH, ..operation(OperationKind::Bootstrap, 3) });
        })
    };
    let adopt = Operation { abandoned: Some(FRESH), ..operation(OperationKind::Adopt, 3) };
    restored().acts(Step::Begin(adopt));
    let conflict = Reason::IdentityConflict { ordinal: 1, found: OURS, expected: Some(FRESH) };
    restored().with(|s| s.desired.restore = true).waits(conflict.clone());
    // Another volume is already marked with the id of the new ensemble.
    restored().with(|s| drop(s.observed.claims.insert(0, claim(0, Some(FRESH), false)))).waits(conflict);
}

/// Claims 1 and 2 were restored from snapshots. They may be a majority of an ensemble.
#[test]
fn claims_without_marks_get_pods_unless_they_were_created_empty() {
    let restored = |created_empty| {
        Situation::new(1).with(|s| {
            let unmarked = |ordinal| Claim { created_empty, ..claim(ordinal, None, false) };
            s.observed.claims = [(1, unmarked(1)), (2, unmarked(2))].into();
        })
    };
    let kept = |s: &mut Situation| s.observed.claims.extend([(0, claim(0, Some(OURS), true))]);
    restored(false).with(kept).acts(Step::Begin(operation(OperationKind::Adopt, 3)));
    restored(true).with(kept).acts(Step::Begin(operation(OperationKind::Adopt, 1)));
    // No claim has a mark, so a new ensemble has begun.
    let begun = restored(false).with(|s| {
        (s.observed.ensemble_id, s.operation) = (Some(OURS), Some(operation(OperationKind::Bootstrap, 1)));
    });
    begun.acts(Step::SetReplicas { from: None, to: 3 });
}

/// An earlier ensemble of five members never began, because only three pods found a node.
#[test]
fn unused_claims_of_an_earlier_stateful_set_do_not_block_the_bootstrap() {
    let seed = member_id(0);
    let reinstalled = |chosen, initialized| {
        Situation::bootstrapping(chosen).with(|s| {
            let left =
                |ordinal| (ordinal, Claim { from_template: true, ..claim(ordinal, None, initialized) });
            s.observed.claims.extend([3, 4].map(left));
        })
    };
    let latched = Operation { seed: Some(seed), ..operation(OperationKind::Bootstrap, 3) };
    reinstalled(None, false).acts(Step::Begin(latched));
    reinstalled(Some(seed), false).acts(Step::Bootstrap { ordinal: 0, member_id: seed, ensemble_id: OURS });
    // Only one of the marks was lost.
    reinstalled(None, true).acts(Step::SetReplicas { from: Some(3), to: 5 });
}

#[test]
fn a_disk_of_another_ensemble_stops_everything() {
    let foreign = Disk { ensemble_id: Some(OTHER), ..disk(2, DiskState::Member) };
    Situation::growing()
        .with(|s| {
            s.observed.disks.insert(2, foreign);
        })
        .waits(Reason::IdentityConflict { ordinal: 2, found: OTHER, expected: Some(OURS) });
}

#[test]
fn the_first_voter_is_latched_before_it_is_made() {
    let seed = member_id(0);
    let latched = Operation { seed: Some(seed), ..operation(OperationKind::Bootstrap, 3) };
    Situation::bootstrapping(None).acts(Step::Begin(latched));
    Situation::bootstrapping(Some(seed)).acts(Step::Bootstrap {
        ordinal: 0,
        member_id: seed,
        ensemble_id: OURS,
    });
}

#[test]
fn an_ensemble_id_is_never_reused_to_bootstrap_another_disk() {
    let anew =
        Operation { ensemble_id: FRESH, abandoned: Some(OURS), ..operation(OperationKind::Bootstrap, 3) };
    Situation::bootstrapping(Some(MemberId(7))).acts(Step::Begin(anew));
    // Another disk has already joined the lost member.
    Situation::bootstrapping(Some(MemberId(7)))
        .with(|s| {
            s.observed.disks.insert(1, disk(1, DiskState::Joining));
        })
        .waits(Reason::SeedLost);
}

#[test]
fn nothing_is_founded_while_a_disk_is_silent() {
    Situation::bootstrapping(Some(member_id(0)))
        .with(|s| {
            s.observed.disks.remove(&2);
        })
        .waits(Reason::PodsPending { ordinals: vec![2] });
}

/// A quota or the nodes only have room for one pod, and the spec was corrected.
#[test]
fn pods_removed_from_the_spec_do_not_block_the_bootstrap() {
    let corrected = |created_empty| {
        Situation::bootstrapping(None).with(|s| {
            (s.desired.replicas, s.operation) = (1, Some(operation(OperationKind::Bootstrap, 1)));
            s.observed.disks.retain(|ordinal, _| *ordinal == 0);
            s.observed.claims.values_mut().for_each(|claim| claim.created_empty = created_empty);
        })
    };
    corrected(true).acts(Step::SetReplicas { from: Some(3), to: 1 });
    // Each of these volumes may hold the data of an ensemble.
    corrected(false).waits(Reason::PodsPending { ordinals: vec![1, 2] });
}

#[test]
fn a_claim_whose_ensemble_id_was_removed_is_marked_again() {
    let adopted = Situation::running(3).with(|s| drop(s.observed.claims.insert(1, claim(1, None, true))));
    adopted.acts(Step::MarkClaims {
        claims: vec![ClaimMark { ordinal: 1, uid: "uid-1".to_owned() }],
        ensemble_id: OURS,
        initialized: true,
    });
}

#[test]
fn a_claim_that_was_created_again_for_a_kept_volume_gets_its_marks() {
    let recreated = Situation::running(3).with(|s| drop(s.observed.claims.insert(1, claim(1, None, false))));
    recreated.acts(Step::MarkClaims {
        claims: vec![ClaimMark { ordinal: 1, uid: "uid-1".to_owned() }],
        ensemble_id: OURS,
        initialized: true,
    });
}

#[test]
fn empty_disks_of_an_ensemble_that_has_served_are_not_a_new_ensemble() {
    Situation::bootstrapping(None)
        .with(|s| {
            s.operation = Some(operation(OperationKind::Adopt, 3));
            s.observed.claims.insert(0, claim(0, Some(OURS), true));
        })
        .waits(Reason::DataLost);
}

#[test]
fn a_newcomer_is_marked_joined_and_added_in_this_order() {
    let newcomer = |state, mark| {
        Situation::growing().with(|s| {
            s.leader().members.remove(&member_id(3));
            s.observed.disks.insert(3, disk(3, state));
            s.observed.claims.insert(3, claim(3, mark, false));
        })
    };
    newcomer(DiskState::Blank, None).acts(Step::MarkClaims {
        claims: vec![ClaimMark { ordinal: 3, uid: "uid-3".to_owned() }],
        ensemble_id: OURS,
        initialized: false,
    });
    let member_id = member_id(3);
    newcomer(DiskState::Blank, Some(OURS)).acts(Step::Join { ordinal: 3, member_id, ensemble_id: OURS });
    newcomer(DiskState::Joining, Some(OURS)).acts(Step::AddLearner {
        ordinal: 3,
        member_id,
        config_index: 40,
    });
    newcomer(DiskState::Member, Some(OURS)).waits(Reason::MembershipUnclear { ordinal: 3 });
    newcomer(DiskState::Corrupt, Some(OURS)).waits(Reason::unusable(3, Fault::DiskCorrupt));
    // A disk that was retired earlier: joining makes it blank, under another id, and then it is added like a new one.
    newcomer(DiskState::Retired, Some(OURS)).acts(Step::Join { ordinal: 3, member_id, ensemble_id: OURS });
}

#[test]
fn a_retired_disk_is_reused_only_after_the_leader_confirms_that_it_is_not_a_member() {
    let retired = disk(3, DiskState::Retired);
    // Learner 3 was retired, and the leader stopped before removing it.
    let half_gone = Situation::growing().with(|s| {
        s.observed.disks.insert(3, retired);
    });
    half_gone.acts(Step::ChangeVoters { config_index: 40, voters: ids(0..3), retire: ids([3]) });
    // The leader never reached it, so only the leader has a record of the retirement.
    Situation::growing()
        .with(|s| {
            s.observed.disks.insert(3, disk(3, DiskState::Joining));
            s.leader().retired = ids([3]);
        })
        .acts(Step::ChangeVoters { config_index: 40, voters: ids(0..3), retire: ids([3]) });
    // The volume is now used by another pod.
    half_gone
        .with(|s| {
            s.leader().members.insert(member_id(3), in_sync(4));
        })
        .waits(Reason::MembershipUnclear { ordinal: 3 });
    // The last member is lost, and this may be the best copy.
    Situation::bootstrapping(None)
        .with(|s| {
            s.operation = Some(operation(OperationKind::Adopt, 3));
            s.observed.disks.insert(1, disk(1, DiskState::Retired));
        })
        .waits(Reason::DiskRetired { ordinal: 1 });
}

#[test]
fn voters_change_when_all_are_in_sync_and_the_budget_is_in_force() {
    let change = Step::ChangeVoters { config_index: 40, voters: ids(0..5), retire: BTreeSet::new() };
    Situation::growing().acts(change);
    Situation::growing()
        .with(|s| {
            s.leader()
                .members
                .insert(member_id(4), Member { matched_index: 1, in_sync: false, ..in_sync(4) });
        })
        .waits(Reason::CatchingUp { ordinals: vec![4] });
    Situation::growing()
        .with(|s| s.observed.budget.min_available = Some(2))
        .acts(Step::SetBudget { min_available: Some(4) });
    Situation::growing().with(|s| s.observed.budget.in_force = false).waits(Reason::BudgetPending);
}

#[test]
fn a_dead_follower_of_an_idle_ensemble_is_not_in_sync() {
    // While nothing is written, the leader still reports the member as in sync. But the member does not answer.
    Situation::running(3)
        .with(|s| {
            s.observed.disks.remove(&2);
            s.desired.replicas = 5;
        })
        .waits(Reason::NotInSync { ordinals: vec![2] });
}

#[test]
fn a_leader_with_an_outdated_membership_is_followed_only_after_a_user_has_accepted_it() {
    let restored = Situation::running(3).with(|s| s.observed.config_index = 41);
    restored.waits(Reason::MembershipOutdated);
    assert!(Reason::MembershipOutdated.needs_help());
    restored.with(|s| s.observed.config_index = 0).decides(Decision::Done);
    // Member 0 has its volume from the time when it was alone. Only the other claims hold the later writes.
    Situation::running(3)
        .with(|s| {
            s.observed.config_index = 41;
            (s.desired.replicas, s.desired.when_scaled) = (1, ClaimRetention::Delete);
            s.operation = Some(operation(OperationKind::ScaleDown, 1));
            s.leader().members.retain(|_, member| member.ordinal == 0);
            s.leader().voter_sets = vec![ids([0])];
        })
        .waits(Reason::MembershipOutdated);
}

/// A leader that was restored from a snapshot never learns of the members that were added after the snapshot.
#[test]
fn an_unclear_membership_names_the_way_out_and_its_risk() {
    let message = Reason::MembershipUnclear { ordinal: 3 }.to_string();
    assert!(message.contains("zkensemble.dev/replace=true") && message.contains("newer writes"), "{message}");
}

#[test]
fn scaling_down_transfers_leadership_first_and_deletes_pods_last() {
    let shrinking = || {
        Situation::running(5).with(|s| {
            s.operation = Some(operation(OperationKind::ScaleDown, 3));
            s.desired.replicas = 3;
            s.observed.budget.min_available = Some(4);
        })
    };
    shrinking()
        .with(|s| s.leader().member_id = member_id(4))
        .acts(Step::TransferLeadership { to: member_id(0), term: 5 });
    shrinking().acts(Step::ChangeVoters { config_index: 40, voters: ids(0..3), retire: ids(3..5) });
    let retired = || {
        shrinking().with(|s| {
            s.observed.leader = Situation::running(3).observed.leader;
            s.observed.budget.min_available = Some(2);
        })
    };
    retired().acts(Step::SetReplicas { from: Some(5), to: 3 });
    let gone = |when_scaled| {
        retired().with(|s| {
            s.observed.stateful_set = Some(3);
            s.desired.when_scaled = when_scaled;
        })
    };
    gone(ClaimRetention::Delete).acts(Step::DeleteClaim { ordinal: 3, uid: "uid-3".to_owned() });
    gone(ClaimRetention::Retain).acts(Step::Finish { replicas: 3, config_index: 40 });
    // A pod on a lost node blocks the deletion of its claim indefinitely.
    let kept_by_pods = |claims: std::ops::Range<u32>| {
        gone(ClaimRetention::Delete)
            .with(|s| s.observed.claims.range_mut(claims).for_each(|(_, claim)| claim.leaving = true))
    };
    kept_by_pods(3..4).acts(Step::DeleteClaim { ordinal: 4, uid: "uid-4".to_owned() });
    kept_by_pods(3..5).acts(Step::Finish { replicas: 3, config_index: 40 });
    // A claim that is left over holds no data of a member, so no manual action is needed if the ensemble grows again.
    let grows_again = kept_by_pods(3..5).with(|s| {
        (s.desired.replicas, s.observed.stateful_set) = (5, Some(5));
        s.operation = Some(operation(OperationKind::ScaleUp, 5));
        s.observed.disks.retain(|ordinal, _| *ordinal < 3);
        s.observed.pods.retain(|ordinal, _| *ordinal < 3);
    });
    grows_again.waits(Reason::PodsPending { ordinals: vec![3, 4] });
}

/// A hibernation has deleted the budget, and the new pods find no node.
#[test]
fn a_scaling_that_waits_creates_a_missing_budget_and_keeps_an_existing_one() {
    let waiting = |min_available| {
        Situation::running(3).with(|s| {
            (s.desired.replicas, s.observed.stateful_set) = (5, Some(5));
            s.operation = Some(operation(OperationKind::ScaleUp, 5));
            s.observed.budget.min_available = min_available;
        })
    };
    let pending = || Reason::PodsPending { ordinals: vec![3, 4] };
    waiting(None).acts(Step::SetBudget { min_available: Some(2) });
    waiting(None).with(|s| s.desired.budget = false).waits(pending());
    waiting(Some(4)).waits(pending());
}

#[test]
fn a_scale_up_that_is_reverted_halfway_becomes_a_scale_down() {
    Situation::growing()
        .with(|s| s.desired.replicas = 3)
        .acts(Step::Begin(operation(OperationKind::ScaleDown, 3)));
}

/// The pod of a learner has taken the node that another pod needs.
#[test]
fn fewer_replicas_remove_learners_while_another_pod_finds_no_node() {
    let no_node = |s: &mut Situation, ordinal: u32| {
        s.observed.disks.remove(&ordinal);
        s.observed.pods.get_mut(&ordinal).expect("a pod").state = PodState::Down;
    };
    let reverted = |latched: Operation| {
        Situation::growing().with(|s| {
            (s.desired.replicas, s.operation) = (3, Some(latched));
            no_node(s, 1);
        })
    };
    let scale_down = || operation(OperationKind::ScaleDown, 3);
    reverted(scale_down()).acts(Step::ChangeVoters {
        config_index: 40,
        voters: ids(0..3),
        retire: ids(3..5),
    });

    // An update has freed the node. It continues only after its member is back.
    let removal =
        Some(Removal { ordinal: 1, pod_uid: "old".to_owned(), member_id: member_id(1), index: 900 });
    let begun = Operation { removal: removal.clone(), ..scale_down() };
    reverted(Operation { removal, ..operation(OperationKind::Update, 3) }).acts(Step::Begin(begun.clone()));
    Situation::running(3)
        .with(|s| {
            s.operation = Some(begun);
            s.observed.pods.get_mut(&1).expect("a pod").state = PodState::Running;
        })
        .waits(Reason::Renewing { ordinal: 1 });

    // Seven members were corrected to five. Member 3 stays a learner.
    let corrected = Situation::growing().with(|s| {
        s.observed.stateful_set = Some(7);
        s.leader().members.remove(&member_id(4));
        s.leader().members.insert(member_id(5), in_sync(5));
        no_node(s, 4);
    });
    corrected.acts(Step::ChangeVoters { config_index: 40, voters: ids(0..3), retire: ids([5]) });
    corrected
        .with(|s| s.leader().members.retain(|_, member| member.ordinal < 5))
        .acts(Step::SetReplicas { from: Some(7), to: 5 });
}

#[test]
fn a_pod_of_a_cancelled_scale_up_is_deleted_while_another_pod_is_missing() {
    // Seven members were corrected to five. Pod 6 uses the quota that pod 4 needs.
    let corrected = |state| {
        Situation::growing().with(|s| {
            s.leader().members.remove(&member_id(4));
            s.observed.disks.remove(&4);
            s.observed.pods.remove(&4);
            s.observed.pods.insert(6, Pod { state, ..pod(6, NEW) });
        })
    };
    corrected(PodState::Running).acts(Step::RenewPod { ordinal: 6, uid: format!("{NEW}-6") });
    corrected(PodState::Leaving).waits(Reason::PodsPending { ordinals: vec![4] });
}

#[test]
fn a_latched_scaling_does_not_shrink_the_ensemble_to_a_claim_that_is_being_deleted() {
    for latched in [operation(OperationKind::ScaleUp, 5), operation(OperationKind::ScaleDown, 1)] {
        Situation::growing()
            .with(|s| {
                (s.desired.replicas, s.operation) = (1, Some(latched));
                s.observed.claims.get_mut(&0).expect("a claim").leaving = true;
            })
            .waits(Reason::ClaimsBeingDeleted { ordinals: vec![0] });
    }
}

#[test]
fn kept_volumes_start_with_all_members_instead_of_shrinking_to_a_claim_that_is_being_deleted() {
    for latched in [3, 1] {
        let marked = || {
            Situation::running(3).with(|s| {
                s.desired.replicas = 1;
                s.observed.claims.get_mut(&0).expect("a claim").leaving = true;
            })
        };
        let adopted = marked().with(|s| {
            (s.observed.initialized, s.observed.replicas) = (false, None);
            s.operation = Some(operation(OperationKind::Adopt, latched));
            s.leader().serving = false;
        });
        adopted.acts(Step::SetServing);
        adopted.with(|s| s.leader().serving = true).acts(Step::Finish { replicas: 3, config_index: 40 });
        marked().waits(Reason::ClaimsBeingDeleted { ordinals: vec![0] });
        marked()
            .with(|s| s.observed.claims.get_mut(&0).expect("a claim").replace_asked = true)
            .acts(Step::Begin(operation(OperationKind::Replace, 3)));
    }
}

#[test]
fn a_manually_scaled_stateful_set_is_corrected_without_removing_members() {
    Situation::running(3)
        .with(|s| s.observed.stateful_set = Some(1))
        .acts(Step::SetReplicas { from: Some(1), to: 3 });
    Situation::running(3)
        .with(|s| s.observed.stateful_set = Some(4))
        .acts(Step::SetReplicas { from: Some(4), to: 3 });
    // Without a leader it is not known whether the fourth pod is a member.
    Situation::running(3)
        .with(|s| {
            s.observed.stateful_set = Some(4);
            s.observed.leader = None;
        })
        .waits(Reason::NoLeader);
}

#[test]
fn a_lost_disk_is_reported_and_changes_nothing() {
    let replacement = Disk { member_id: MemberId(999), ..disk(1, DiskState::Blank) };
    Situation::running(3)
        .with(|s| {
            s.observed.disks.insert(1, replacement);
        })
        .waits(Reason::unusable(1, Fault::DiskBlank));
}

#[test]
fn a_corrected_cluster_domain_updates_the_addresses_of_unreachable_members() {
    let moved = |ordinal, serving| {
        Situation::growing().with(|s| {
            s.leader().serving = serving;
            s.leader().members.get_mut(&member_id(ordinal)).expect("a member").moved = true;
        })
    };
    let corrected = |ordinal| Step::AddLearner { ordinal, member_id: member_id(ordinal), config_index: 40 };
    moved(4, true).acts(corrected(4));
    moved(0, false).with(|s| s.operation = Some(operation(OperationKind::Bootstrap, 5))).acts(corrected(0));
    // The address of a single member that serves is corrected by the update that replaces its pod.
    let single = || {
        Situation::running(1)
            .with(|s| s.leader().members.get_mut(&member_id(0)).expect("a member").moved = true)
    };
    single().acts(Step::Begin(operation(OperationKind::Update, 1)));
    single().with(|s| s.operation = Some(operation(OperationKind::Update, 1))).acts(corrected(0));
    // This member can be reached at its present address.
    let change = Step::ChangeVoters { config_index: 40, voters: ids(0..5), retire: BTreeSet::new() };
    moved(0, true).acts(change);
}

#[test]
fn a_cluster_domain_that_differs_from_that_of_serving_voters_is_reported() {
    let changed = Situation::running(3)
        .with(|s| s.leader().members.values_mut().for_each(|member| member.moved = true));
    let decision = plan(&changed.observed, &changed.desired, None);
    let Decision::Wait(reason) = &decision else { panic!("{decision:?}") };
    assert_eq!((reason.name(), reason.needs_help()), ("ClusterDomainDiffers", true));
}

#[test]
fn claims_of_a_misspelt_storage_class_are_replaced_when_it_is_corrected() {
    let corrected = |pods| {
        Situation::bootstrapping(None).with(|s| {
            s.observed.stateful_set = Some(pods);
            s.observed.outdated_set = Some("set".to_owned());
            s.observed.claims.values_mut().for_each(|claim| claim.created_empty = true);
            s.observed.disks.clear();
        })
    };
    corrected(3).acts(Step::SetReplicas { from: Some(3), to: 0 });
    corrected(0).acts(Step::DeleteClaim { ordinal: 0, uid: "uid-0".to_owned() });
    let deleted =
        corrected(0).with(|s| s.observed.claims.values_mut().for_each(|claim| claim.leaving = true));
    deleted.acts(Step::DeleteStatefulSet { uid: "set".to_owned() });
    // A volume that a user chose may hold data, and so does one that clients have written to.
    let silent = || Reason::PodsPending { ordinals: vec![0, 1, 2] };
    let with_data: [&dyn Fn(&mut Claim); 2] =
        [&|claim| claim.created_empty = false, &|claim| claim.initialized = true];
    for change in with_data {
        corrected(3).with(|s| change(s.observed.claims.get_mut(&1).expect("a claim"))).waits(silent());
    }
    // The ensemble has begun.
    corrected(3).with(|s| s.operation.as_mut().expect("begun").seed = Some(member_id(0))).waits(silent());
}

/// The ensemble was being scaled to five members. There was no room, so it hibernated, and woke with three.
#[test]
fn a_scaling_up_that_was_cancelled_during_a_hibernation_leaves_no_claims() {
    let left = |s: &mut Situation| {
        s.observed.stateful_set = Some(5);
        s.observed.claims.extend((3..5).map(|ordinal| (ordinal, claim(ordinal, Some(OURS), false))));
        s.operation = Some(operation(OperationKind::Wake, 5));
    };
    Situation::running(3).with(left).acts(Step::Begin(operation(OperationKind::ScaleDown, 3)));
    // Volumes of earlier members hold data. Nobody has asked for their deletion.
    Situation::running(3)
        .with(left)
        .with(|s| s.observed.claims.get_mut(&4).expect("a claim").initialized = true)
        .acts(Step::Finish { replicas: 3, config_index: 40 });
}
