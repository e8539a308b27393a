//! Decides how the archive is removed when its backup is deleted.
//!
//! The archive is removed if possible; the backup is deleted in any case. If the destination is gone, the Job cannot
//! remove the file, or the removal takes too long, the file is left behind and its path is reported. The removal
//! does not start while a restore needs the file.

use jiff::Timestamp;

/// The time limit for a removal, in seconds. It includes the time until the volume is detached from another node.
pub const REMOVAL_LIMIT_S: i64 = 30 * 60;

/// The observed state of a backup that is being deleted.
#[derive(Clone, Copy, Debug)]
pub struct DeletingBackup {
    /// The start of the time limit: the deletion, or the end of the wait for a restore.
    pub since: Timestamp,
    /// Whether a restore still needs the archive.
    pub in_use: bool,
    /// Whether the policy is `Retain`. It may have changed just before the deletion, or during it.
    pub retained: bool,
    /// The Job that makes the backup still exists, and may still write.
    pub backup_job: bool,
    /// Whether an archive may exist. A backup that never started has none.
    pub archive: bool,
    pub destination: DestinationState,
    pub removal: RemovalJob,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DestinationState {
    There,
    /// The claim, the keys of the bucket or the namespace are deleted or being deleted.
    Gone,
}

/// The Job that removes the archive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RemovalJob {
    Absent,
    Active,
    Succeeded,
    Failed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Removal {
    /// Delete the backup's own Job first.
    StopBackup,
    /// Delete the Job that removes the archive, then the finalizer. That Job has no owner, so it would stay and delete
    /// the archive later.
    Cancel,
    /// Create the Job that removes the archive.
    Start,
    Wait,
    /// Remove the finalizer, so that the backup is deleted.
    Done(RemovalOutcome),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RemovalOutcome {
    NothingToRemove,
    Removed,
    LeftBehind(OrphanReason),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OrphanReason {
    DestinationGone,
    JobFailed,
    TooLong,
}

pub fn removal(deleting: &DeletingBackup, now: Timestamp) -> Removal {
    let late = now.as_second().saturating_sub(deleting.since.as_second()) > REMOVAL_LIMIT_S;
    if deleting.retained {
        return match deleting.removal {
            RemovalJob::Active => Removal::Cancel,
            RemovalJob::Succeeded => Removal::Done(RemovalOutcome::Removed),
            RemovalJob::Absent | RemovalJob::Failed => Removal::Done(RemovalOutcome::NothingToRemove),
        };
    }
    if !deleting.archive && !deleting.backup_job {
        return Removal::Done(RemovalOutcome::NothingToRemove);
    }
    match deleting.removal {
        RemovalJob::Succeeded => return Removal::Done(RemovalOutcome::Removed),
        RemovalJob::Failed => return Removal::Done(RemovalOutcome::LeftBehind(OrphanReason::JobFailed)),
        RemovalJob::Absent | RemovalJob::Active => {}
    }
    if deleting.destination == DestinationState::Gone {
        return Removal::Done(RemovalOutcome::LeftBehind(OrphanReason::DestinationGone));
    }
    match (deleting.removal, late) {
        (RemovalJob::Absent, _) if deleting.in_use => Removal::Wait,
        (_, true) => Removal::Done(RemovalOutcome::LeftBehind(OrphanReason::TooLong)),
        (RemovalJob::Active, false) => Removal::Wait,
        _ if deleting.backup_job => Removal::StopBackup,
        _ => Removal::Start,
    }
}

impl OrphanReason {
    /// Returns the cause, as the end of a sentence.
    pub const fn explain(self) -> &'static str {
        match self {
            Self::DestinationGone => "no Job can reach it",
            Self::JobFailed => "the removal Job failed",
            Self::TooLong => "the removal did not finish within 30 minutes",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    const DELETING: DeletingBackup = DeletingBackup {
        since: Timestamp::UNIX_EPOCH,
        in_use: false,
        retained: false,
        backup_job: false,
        archive: true,
        destination: DestinationState::There,
        removal: RemovalJob::Absent,
    };

    #[test]
    fn the_writer_is_stopped_before_its_archive_is_removed() {
        let running = DeletingBackup { backup_job: true, ..DELETING };
        assert_eq!(removal(&running, at(1)), Removal::StopBackup);
        assert_eq!(removal(&DELETING, at(2)), Removal::Start);
        assert_eq!(
            removal(&DeletingBackup { removal: RemovalJob::Active, ..DELETING }, at(3)),
            Removal::Wait
        );
        let removed = DeletingBackup { removal: RemovalJob::Succeeded, ..DELETING };
        assert_eq!(removal(&removed, at(4)), Removal::Done(RemovalOutcome::Removed));
    }

    #[test]
    fn a_change_to_retain_cancels_the_removal_job() {
        let step = |job| removal(&DeletingBackup { retained: true, removal: job, ..DELETING }, at(1));
        assert_eq!(step(RemovalJob::Active), Removal::Cancel);
        assert_eq!(step(RemovalJob::Absent), Removal::Done(RemovalOutcome::NothingToRemove));
        assert_eq!(step(RemovalJob::Succeeded), Removal::Done(RemovalOutcome::Removed));
    }

    #[test]
    fn an_archive_is_not_removed_while_a_restore_needs_it() {
        let in_use = DeletingBackup { in_use: true, ..DELETING };
        for second in [1, REMOVAL_LIMIT_S + 1] {
            assert_eq!(removal(&in_use, at(second)), Removal::Wait);
        }
        let namespace_deleted = DeletingBackup { destination: DestinationState::Gone, ..in_use };
        assert!(matches!(removal(&namespace_deleted, at(1)), Removal::Done(_)));
    }

    #[test]
    fn a_backup_that_never_started_has_nothing_to_remove() {
        let fresh = DeletingBackup { archive: false, destination: DestinationState::Gone, ..DELETING };
        assert_eq!(removal(&fresh, at(1)), Removal::Done(RemovalOutcome::NothingToRemove));
    }

    #[test]
    fn a_removal_finishes_after_its_time_limit_in_every_state() {
        for backup_job in [false, true] {
            for archive in [false, true] {
                for destination in [DestinationState::There, DestinationState::Gone] {
                    for job in
                        [RemovalJob::Absent, RemovalJob::Active, RemovalJob::Succeeded, RemovalJob::Failed]
                    {
                        let deleting =
                            DeletingBackup { backup_job, archive, destination, removal: job, ..DELETING };
                        let end = removal(&deleting, at(REMOVAL_LIMIT_S + 1));
                        assert!(matches!(end, Removal::Done(_)), "{deleting:?}");
                    }
                }
            }
        }
    }

    #[test]
    fn a_removal_does_not_wait_for_a_deleted_claim() {
        let gone =
            DeletingBackup { destination: DestinationState::Gone, removal: RemovalJob::Active, ..DELETING };
        assert_eq!(
            removal(&gone, at(1)),
            Removal::Done(RemovalOutcome::LeftBehind(OrphanReason::DestinationGone))
        );
    }
}
