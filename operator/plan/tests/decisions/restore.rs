//! Tests for a new ensemble that begins with the data of an archive, and for a restore in place.

use zke_plan::{DiskState, JobState, Member, Operation, OperationKind, Pod, PodState, Reason, Step};

use crate::decisions::situation::{FRESH, OLD, OURS, Situation, ids, in_sync, member_id, operation, pod};

fn restoring(change: impl FnOnce(&mut Situation)) -> Situation {
    Situation::bootstrapping(Some(member_id(0))).with(|s| {
        s.desired.restore = true;
        s.observed.archive_check = JobState::Succeeded;
        change(s);
    })
}

#[test]
fn the_archive_is_read_before_the_first_pod() {
    let begun = |check| {
        Situation::new(3).with(|s| {
            s.desired.restore = true;
            s.observed.ensemble_id = Some(OURS);
            s.observed.archive_check = check;
            s.operation = Some(operation(OperationKind::Bootstrap, 3));
        })
    };
    begun(JobState::Absent).acts(Step::CheckArchive);
    begun(JobState::Running).waits(Reason::ArchivePending);
    begun(JobState::Failed).waits(Reason::ArchiveRefused);
    begun(JobState::Succeeded).acts(Step::SetReplicas { from: None, to: 3 });
}

#[test]
fn blank_disks_wait_for_the_search_for_their_own_backups() {
    let searched = |state| {
        restoring(|s| {
            (s.desired.restore, s.observed.own_backups) = (false, Some(state));
            s.operation = Some(operation(OperationKind::Bootstrap, 3));
        })
    };
    searched(JobState::Absent).acts(Step::CheckArchive);
    searched(JobState::Running).waits(Reason::SearchingBackups);
    searched(JobState::Failed).waits(Reason::EmptyStartRefused);
}

#[test]
fn the_first_voter_is_restored_instead_of_bootstrapped() {
    let restore = Step::Restore { ordinal: 0, member_id: member_id(0), ensemble_id: OURS };
    restoring(|_| {}).acts(restore);
    for job in [JobState::Running, JobState::Succeeded] {
        restoring(|s| s.observed.restore = job).waits(Reason::Restoring);
    }
    restoring(|s| s.observed.restore = JobState::Failed).waits(Reason::RestoreFailed);
}

#[test]
fn a_failed_restore_does_not_block_a_corrected_pod_template() {
    let corrected = |job| {
        restoring(|s| {
            s.observed.restore = job;
            s.observed.pods = [(0, Pod { state: PodState::Running, ..pod(0, OLD) })].into();
        })
    };
    corrected(JobState::Running).waits(Reason::Restoring);
    // The pod of the Job has the spec from the time of its creation. The next Job is created with the next pod of the
    // member.
    for idle in [JobState::Waiting, JobState::Failed] {
        corrected(idle).acts(Step::RenewPod { ordinal: 0, uid: format!("{OLD}-0") });
    }
}

#[test]
fn data_that_may_have_changed_is_read_again_before_it_is_restored() {
    restoring(|s| s.observed.archive_check = JobState::Absent).acts(Step::CheckArchive);
    restoring(|s| s.observed.archive_check = JobState::Running).waits(Reason::ArchivePending);
    // The next restore Job must not use the outdated results.
    for job in [JobState::Waiting, JobState::Running, JobState::Failed] {
        restoring(|s| s.observed.restore = job)
            .with(|s| s.observed.archive_check = JobState::Absent)
            .acts(Step::CheckArchive);
    }
    let pod_is_down = restoring(|s| {
        s.observed.archive_check = JobState::Absent;
        s.observed.disks.remove(&2);
    });
    pod_is_down.acts(Step::CheckArchive);
}

#[test]
fn clients_are_accepted_only_if_the_imported_data_is_still_the_newest() {
    let imported = |check| {
        Situation::running(3).with(|s| {
            s.desired.restore = true;
            s.observed.initialized = false;
            (s.observed.archive_check, s.observed.import_unconfirmed) = (check, true);
            s.leader().serving = false;
            s.operation =
                Some(Operation { seed: Some(member_id(0)), ..operation(OperationKind::Bootstrap, 3) });
        })
    };
    imported(JobState::Absent).acts(Step::CheckArchive);
    imported(JobState::Running).waits(Reason::ArchivePending);
    for check in [JobState::Succeeded, JobState::Failed] {
        imported(check).waits(Reason::SourceChanged);
        imported(check).with(|s| s.observed.import_unconfirmed = false).acts(Step::SetServing);
        let serving = imported(check).with(|s| s.leader().serving = true);
        serving.acts(Step::Finish { replicas: 3, config_index: 40 });
    }
}

#[test]
fn the_archive_is_verified_before_the_ensemble_id_is_chosen() {
    let new = |check| {
        Situation::new(3).with(|s| {
            s.desired.restore = true;
            s.observed.archive_check = check;
        })
    };
    // The archive is checked before there is an ensemble id, because the spec can no longer change after that.
    new(JobState::Absent).acts(Step::CheckArchive);
    new(JobState::Failed).waits(Reason::ArchiveRefused);
    let begun = Operation { ensemble_id: FRESH, ..operation(OperationKind::Bootstrap, 3) };
    new(JobState::Succeeded).acts(Step::Begin(begun));
}

#[test]
fn retained_volumes_block_a_restore_unless_they_come_from_the_same_restore() {
    let kept = |restored| {
        Situation::running(3).with(|s| {
            s.desired.restore = true;
            s.observed.ensemble_id = None;
            s.observed.initialized = false;
            s.observed.replicas = None;
            s.observed.claims.get_mut(&0).expect("a claim").restored = restored;
        })
    };
    kept(false).waits(Reason::VolumesInTheWay { ordinals: vec![0, 1, 2] });
    // The manifest in Git still asks for a restore that was done long ago.
    kept(true).acts(Step::Begin(operation(OperationKind::Adopt, 3)));
}

#[test]
fn a_disk_lost_during_a_restore_restarts_the_bootstrap_with_a_new_ensemble_id() {
    let lost = restoring(|s| {
        let disk = s.observed.disks.get_mut(&0).expect("a disk");
        (disk.member_id, disk.state) = (member_id(7), DiskState::Blank);
    });
    let begun =
        Operation { abandoned: Some(OURS), ensemble_id: FRESH, ..operation(OperationKind::Bootstrap, 3) };
    lost.acts(Step::Begin(begun));
}

#[test]
fn only_while_clients_wait_a_learner_votes_as_soon_as_it_has_the_whole_log() {
    let joining = |kind, missing_entries: u64, silent| {
        Situation::running(3).with(|s| {
            s.operation = Some(operation(kind, 3));
            s.observed.budget.min_available = Some(3);
            let leader = s.leader();
            (leader.serving, leader.voter_sets) = (kind != OperationKind::Restore, vec![ids(0..2)]);
            let matched_index = leader.commit_index - missing_entries;
            leader
                .members
                .insert(member_id(2), Member { matched_index, silent, in_sync: false, ..in_sync(2) });
        })
    };
    let promotion = Step::ChangeVoters { config_index: 40, voters: ids(0..3), retire: ids([]) };
    joining(OperationKind::Restore, 0, false).acts(promotion);
    for waiting in [
        joining(OperationKind::Restore, 1, false),
        joining(OperationKind::Restore, 0, true),
        joining(OperationKind::Replace, 0, false),
    ] {
        waiting.waits(Reason::CatchingUp { ordinals: vec![2] });
    }
}
