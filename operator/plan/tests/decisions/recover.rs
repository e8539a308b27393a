//! Tests for the conditions that must hold before a recovery chooses a survivor.

use zke_plan::{
    ClaimRetention, Consent, Decision, Discard, Disk, DiskState, Log, MemberId, NodeState, Operation,
    OperationKind, PodState, Reason, Step, plan,
};

use crate::decisions::situation::{FRESH, OTHER, OURS, Situation, claim, disk, ids, member_id, operation};

/// Of five members, 0 and 1 have their data. The others came back with empty disks.
fn lost() -> Situation {
    Situation::running(5).with(|s| {
        (s.observed.leader, s.observed.consent) = (None, Some(Consent { survivor: None }));
        s.observed.pods.values_mut().for_each(|pod| pod.state = PodState::Running);
        s.observed.disks.extend((2..5).map(|ordinal| {
            (ordinal, Disk { member_id: MemberId(ordinal.into()), ..disk(ordinal, DiskState::Blank) })
        }));
        s.observed.logs = [(0, log(4, 950)), (1, log(5, 900))].into();
    })
}

fn log(term: u64, index: u64) -> Log {
    Log { term, index, voter_sets: vec![ids(0..5)] }
}

#[test]
fn the_newest_log_survives_unless_a_person_names_another() {
    let begin = |ordinal| {
        Step::Begin(Operation {
            seed: Some(member_id(ordinal)),
            abandoned: Some(OURS),
            ..Operation::new(OperationKind::Recover, 5, FRESH)
        })
    };
    let named = |survivor| lost().with(|s| s.observed.consent = Some(Consent { survivor }));
    named(None).acts(begin(1));
    named(Some(0)).acts(begin(0));
    named(Some(2)).waits(Reason::NoSurvivor);
    lost().with(|s| s.observed.consent = None).waits(Reason::DisksLost { ordinals: vec![2, 3, 4] });
}

#[test]
fn a_silent_member_is_fenced_only_after_it_is_declared_lost_and_keeps_its_volume() {
    let silent = |node| {
        lost().with(|s| {
            s.desired.when_scaled = ClaimRetention::Delete;
            s.observed.disks.remove(&2);
            s.observed.nodes.insert(2, node);
        })
    };
    silent(NodeState::NotReady).waits(Reason::MembersNotFenced { ordinals: vec![2] });
    let (claim_uid, pod_uid) = ("uid-2".to_owned(), Some("zk-new-2".to_owned()));
    silent(NodeState::Gone).acts(Step::Discard(Discard {
        ordinal: 2,
        claim_uid,
        volume: ClaimRetention::Retain,
        pod_uid,
        force: true,
    }));
}

#[test]
fn a_recovery_waits_for_a_silent_member_with_a_foreign_claim() {
    let silent = lost().with(|s| {
        s.observed.disks.remove(&2);
        s.observed.claims.remove(&2);
        s.observed.foreign_claims.insert(2);
    });
    silent.waits(Reason::MembersNotFenced { ordinals: vec![2] });
}

#[test]
fn a_recovery_starts_a_pod_for_each_voter_in_the_logs() {
    let alone = Situation::running(1).with(|s| {
        (s.observed.leader, s.observed.consent) = (None, Some(Consent { survivor: None }));
        s.observed.pods.values_mut().for_each(|pod| pod.state = PodState::Running);
        s.observed.logs = [(0, log(5, 900))].into();
        s.operation = Some(operation(OperationKind::Adopt, 1));
    });
    alone.acts(Step::SetReplicas { from: Some(1), to: 5 });
}

#[test]
fn a_majority_with_its_data_is_not_recovered() {
    let intact = lost().with(|s| {
        s.observed.disks.insert(2, disk(2, DiskState::Member));
        s.observed.logs.insert(2, log(5, 1));
    });
    intact.waits(Reason::MajorityIntact);
}

#[test]
fn a_disk_of_the_old_ensemble_that_returns_sets_its_data_aside() {
    let returned = Situation::running(3).with(|s| {
        s.observed.former_ids.insert(OTHER);
        s.observed.disks.insert(3, Disk { ensemble_id: Some(OTHER), ..disk(3, DiskState::Member) });
    });
    returned.acts(Step::SetAside { ordinal: 3, member_id: member_id(3) });
}

#[test]
fn a_majority_of_the_old_ensemble_that_returns_is_reported_and_keeps_its_data() {
    let returned = |ordinals: std::ops::Range<u32>, state| {
        Situation::running(5).with(|s| {
            s.observed.former_ids.insert(OTHER);
            for ordinal in ordinals {
                s.observed.disks.insert(ordinal, Disk { ensemble_id: Some(OTHER), ..disk(ordinal, state) });
                s.observed.logs.insert(ordinal, log(5, 900));
            }
        })
    };
    let reports = |s: Situation, members: &str| match plan(&s.observed, &s.desired, s.operation.as_ref()) {
        Decision::Wait(reason) if reason.name() == "IdentityConflict" && reason.needs_help() => {
            assert!(reason.to_string().contains(members), "{reason}");
        }
        other => panic!("{other:?}"),
    };
    reports(returned(2..5, DiskState::Member), "members 2, 3, 4 ");
    reports(returned(2..5, DiskState::Member).with(|s| s.observed.leader = None), "members 2, 3, 4 ");
    // These disks cannot elect a leader.
    returned(3..5, DiskState::Member).acts(Step::SetAside { ordinal: 3, member_id: member_id(3) });
    returned(2..5, DiskState::Retired).acts(Step::SetAside { ordinal: 2, member_id: member_id(2) });

    let recovering = |ordinals| {
        returned(ordinals, DiskState::Member).with(|s| {
            s.observed.leader = None;
            s.observed.disks.retain(|_, disk| disk.ensemble_id == Some(OTHER));
            let (seed, abandoned) = (Some(member_id(0)), Some(OTHER));
            s.operation = Some(Operation { seed, abandoned, ..operation(OperationKind::Recover, 5) });
        })
    };
    recovering(0..2).acts(Step::Recover { ordinal: 0, member_id: member_id(0), ensemble_id: OURS });
    // The message must not advise deleting the claim of the survivor.
    reports(recovering(0..3), "members 1, 2 ");
}

#[test]
fn a_recovery_waits_for_a_member_whose_log_is_unknown() {
    lost().with(|s| drop(s.observed.logs.remove(&1))).waits(Reason::PodsPending { ordinals: vec![1] });
}

#[test]
fn no_second_survivor_is_chosen_without_consent() {
    let begun = Operation {
        seed: Some(member_id(4)),
        abandoned: Some(OURS),
        ..Operation::new(OperationKind::Recover, 5, OTHER)
    };
    let failed = lost().with(|s| {
        (s.operation, s.observed.ensemble_id, s.observed.consent) = (Some(begun), Some(OTHER), None);
        s.observed.former_ids.insert(OURS);
    });
    failed.waits(Reason::NoSurvivor);
}

#[test]
fn a_claim_that_scaling_has_left_counts_only_if_it_may_belong_to_a_voter() {
    let kept = || lost().with(|s| s.observed.claims.extend([(5, claim(5, Some(OURS), true))]));
    let begin = Step::Begin(Operation {
        seed: Some(member_id(1)),
        abandoned: Some(OURS),
        ..Operation::new(OperationKind::Recover, 5, FRESH)
    });
    kept().acts(begin.clone());
    kept().with(|s| s.observed.stateful_set = Some(6)).acts(begin);
    let start = Step::SetReplicas { from: Some(5), to: 6 };
    kept().with(|s| s.operation = Some(operation(OperationKind::ScaleDown, 3))).acts(start.clone());
    kept().with(|s| s.observed.replicas = Some(3)).acts(start);
}

#[test]
fn a_member_with_a_conflicting_history_is_no_part_of_a_majority() {
    let three = lost().with(|s| {
        s.observed.disks.insert(2, disk(2, DiskState::Member));
        s.observed.logs.insert(2, log(3, 990));
    });
    three.waits(Reason::MajorityIntact);
    three.with(|s| s.observed.claims.entry(2).or_default().history_conflict = true).acts(Step::Begin(
        Operation {
            seed: Some(member_id(1)),
            abandoned: Some(OURS),
            ..Operation::new(OperationKind::Recover, 5, FRESH)
        },
    ));
}

#[test]
fn a_member_with_a_conflicting_history_survives_only_if_it_is_named_or_the_last_one() {
    let begin = |ordinal| {
        Step::Begin(Operation {
            seed: Some(member_id(ordinal)),
            abandoned: Some(OURS),
            ..Operation::new(OperationKind::Recover, 5, FRESH)
        })
    };
    let isolated = || lost().with(|s| s.observed.claims.entry(1).or_default().history_conflict = true);
    isolated().acts(begin(0));
    isolated().with(|s| s.observed.consent = Some(Consent { survivor: Some(1) })).acts(begin(1));
    isolated().with(|s| s.observed.disks.extend([(0, disk(0, DiskState::Blank))])).acts(begin(1));
}

#[test]
fn the_voters_in_a_conflicting_log_do_not_hide_an_intact_majority() {
    lost()
        .with(|s| {
            s.observed.disks.insert(2, disk(2, DiskState::Member));
            s.observed.claims.entry(2).or_default().history_conflict = true;
            s.observed.logs.values_mut().for_each(|log| log.voter_sets = vec![ids(0..3)]);
            s.observed.logs.insert(2, log(9, 990));
        })
        .waits(Reason::MajorityIntact);
}

#[test]
fn a_restored_copy_is_part_of_a_majority_only_while_all_voters_answer() {
    let restored = || {
        Situation::running(3).with(|s| {
            s.observed.leader = None;
            s.observed.pods.values_mut().for_each(|pod| pod.state = PodState::Running);
            let log = |index| Log { term: 4, index, voter_sets: vec![ids(0..3)] };
            s.observed.logs = [(0, log(100)), (1, log(900)), (2, log(950))].into();
            s.observed.claims.entry(0).or_default().restored_copy = true;
        })
    };
    let consent = |s: &mut Situation| s.observed.consent = Some(Consent { survivor: None });
    restored().waits(Reason::NoLeader);
    restored().with(consent).waits(Reason::MajorityIntact);

    let incomplete = || {
        restored().with(|s| {
            s.observed.disks.remove(&2);
            s.observed.logs.remove(&2);
        })
    };
    let reason = Reason::VolumesRestored { ordinals: vec![0] };
    assert!(reason.to_string().contains("ZkRecovery"));
    incomplete().waits(reason);
    incomplete().with(consent).waits(Reason::MembersNotFenced { ordinals: vec![2] });
    incomplete().with(consent).with(|s| drop(s.observed.claims.remove(&2))).acts(Step::Begin(Operation {
        seed: Some(member_id(1)),
        abandoned: Some(OURS),
        ..Operation::new(OperationKind::Recover, 3, FRESH)
    }));
}
