//! Derives the newest moment that a rebuild would bring back. Pure.
//!
//! The survey of a schedule makes the decisions of a real rebuild, and tries its key. Its result holds only for the Secrets that
//! it has used. Later reports of the archiver extend it, and later failures of the store or of a verification overrule it.

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::ResourceExt;
use zke_api::condition::{FAILING, LOG_ARCHIVED, READY, VERIFIED};
use zke_api::{
    Destination, RebuildFinding, RecoveryPoint, RecoverySource, RecoveryState, ZkBackup, ZkBackupSchedule,
    ZkBackupScheduleStatus, ZkEnsembleStatus,
};
use zke_report::Reason;

use crate::ensemble::observe::Observation;
use crate::ensemble::observe::rebuild::Rebuild;
use crate::job::destination::Keys;
use crate::model::ensemble::Ensemble;
use crate::model::rebuild::{self, LOG_PAUSES, NO_BACKUP};
use crate::model::zxid::read_zxid;
use crate::text::shortened;

/// The shortest time between two writes of a point that has only advanced.
const WRITE_INTERVAL: SignedDuration = SignedDuration::from_mins(1);
/// The time after which an archiver that has not reported counts as a failure.
const ARCHIVER_START_MAX: SignedDuration = SignedDuration::from_mins(2);
/// Maximum number of warnings: all those of two schedules.
const WARNINGS_MAX: usize = 8;

enum Answer {
    Known(Time, RecoverySource, String),
    Failing(String, String),
    Unknown(&'static str, String),
}

struct Question<'a> {
    ensemble: &'a Ensemble,
    observation: &'a Observation,
    rebuild: &'a Rebuild,
    destination: &'a Destination,
    keys: &'a Keys,
}

/// Returns `None` if the ensemble has no backups.
pub(super) fn next(
    ensemble: &Ensemble,
    observation: &Observation,
    rebuild: &Rebuild,
    now: Timestamp,
) -> Option<RecoveryPoint> {
    let answer = match rebuild.source.as_ref()? {
        _ if !follows_backups(ensemble) => Answer::Unknown(
            "FixedSource",
            "spec.bootstrap.restore names one backup, one moment or another ensemble. If you created this \
             ensemble again, it would start with that data, and not with its own latest backup"
                .to_owned(),
        ),
        (_, Err(missing)) => Answer::Failing(missing.reason.clone(), missing.message.clone()),
        (destination, Ok(keys)) => Question { ensemble, observation, rebuild, destination, keys }.answer(),
    };
    let (state, time, source, reason, message) = match answer {
        Answer::Known(time, source, place) => {
            let reason = end_of_archive(ensemble, rebuild, source).map(str::to_owned);
            let by_hand = if ensemble.latest().is_some() { "" } else { ", with a manual restore" };
            (RecoveryState::Known, Some(time), Some(source), reason, place + by_hand)
        }
        Answer::Failing(reason, message) => (RecoveryState::Failing, None, None, Some(reason), message),
        Answer::Unknown(reason, message) => {
            (RecoveryState::Unknown, None, None, Some(reason.to_owned()), message)
        }
    };
    let warnings =
        rebuild.schedules.iter().flat_map(|schedule| failures(schedule, now)).take(WARNINGS_MAX).collect();
    Some(RecoveryPoint { state, time, source, reason, message, warnings, observed_time: Time(now) })
}

/// Whether `next` must be written now. Each write causes another reconciliation.
pub(super) fn is_due(known: Option<&RecoveryPoint>, next: Option<&RecoveryPoint>) -> bool {
    let Some((known, next)) = known.zip(next) else { return known.is_some() != next.is_some() };
    let kind =
        |point: &RecoveryPoint| (point.state, point.source, point.reason.clone(), point.warnings.len());
    let has_changed = *known != RecoveryPoint { observed_time: known.observed_time.clone(), ..next.clone() };
    // The point must not claim more than is true until the next write.
    kind(known) != kind(next)
        || next.time < known.time
        || has_changed && next.observed_time.0.duration_since(known.observed_time.0).abs() >= WRITE_INTERVAL
}

/// Returns the time until the progress of the archiver may be written.
pub fn next_write(status: &ZkEnsembleStatus, now: Timestamp) -> Option<Duration> {
    let point = status.recovery_point.as_ref().filter(|point| point.source == Some(RecoverySource::Log))?;
    (point.observed_time.0 + WRITE_INTERVAL).duration_since(now).try_into().ok()
}

/// Whether a rebuild would use the newest backups of this ensemble.
fn follows_backups(ensemble: &Ensemble) -> bool {
    let (namespace, name) = (&ensemble.names.namespace, &ensemble.names.name);
    match ensemble.latest() {
        Some(latest) => {
            latest.backed_up(namespace, name) == format!("{namespace}/{name}")
                && ensemble.until().is_none_or(|until| until == "latest")
        }
        None => ensemble.spec.bootstrap.as_ref().is_none_or(|bootstrap| bootstrap.restore.is_none()),
    }
}

impl Question<'_> {
    /// The schedules that use the destination with the same credentials.
    fn observers(&self) -> impl Iterator<Item = &ZkBackupSchedule> {
        let schedules = self.rebuild.schedules.iter();
        schedules.filter(|it| rebuild::is_same_access(&it.spec.template.destination, self.destination))
    }

    fn answer(&self) -> Answer {
        let schedule = self.observers().min_by_key(|it| it.spec.log.is_none());
        let of_backup = || self.of_backup(self.rebuild.last_backup.as_ref()?);
        let place = self.destination.address();
        let Some(schedule) = schedule else {
            let message = format!(
                "no ZkBackupSchedule uses {place} with the same credentials, so the operator does not check \
                 which backups are there"
            );
            return of_backup().unwrap_or(Answer::Unknown("NotObserved", message));
        };
        match self.of_schedule(schedule) {
            unknown @ Answer::Unknown(..) if schedule.spec.log.is_none() => of_backup().unwrap_or(unknown),
            answer => answer,
        }
    }

    /// A backup was read back with the Secrets of its time.
    fn of_backup(&self, backup: &ZkBackup) -> Option<Answer> {
        let (started, archive) = (backup.status.as_ref()?.start_time.clone()?, backup.archive()?);
        let is_same = rebuild::is_same_access(&archive.destination, self.destination)
            && archive.destination.encryption == self.destination.encryption
            && self.keys.changed.as_ref().is_none_or(|changed| *changed <= started);
        is_same.then(|| {
            Answer::Known(started, RecoverySource::Backup, format!("the backup {}", archive.address()))
        })
    }

    fn of_schedule(&self, schedule: &ZkBackupSchedule) -> Answer {
        let (name, place) = (schedule.name_any(), self.destination.address());
        let unchecked = |what| {
            Answer::Unknown(
                "NotCheckedYet",
                format!("ZkBackupSchedule {name} has not yet listed {place} {what}"),
            )
        };
        let revision = rebuild::revision(self.destination, &self.keys.revision);
        let check = schedule.status.as_ref().and_then(|status| {
            let survey = status.destination.as_ref()?;
            Some((status, &survey.time, survey.rebuild.as_ref().filter(|check| check.revision == revision)?))
        });
        let Some((status, listed, check)) = check else { return unchecked("with the present Secrets") };
        let replays =
            self.ensemble.until().is_some() || schedule.spec.log.is_some() && !self.ensemble.skips_log();
        if let Some((reason, message)) = self.later_failure(status, listed, replays) {
            return Answer::Failing(reason.to_string(), message);
        }
        let finding = if replays { &check.log } else { &check.backup };
        let chain = status.log.as_ref().and_then(|log| log.chain.as_ref()).filter(|_| replays);
        if chain.is_some_and(|chain| finding.chain.as_ref() != Some(&chain.id) && chain.since > *listed) {
            return unchecked(
                "since the archived log began a new chain (a new series of files, which needs its own \
                 backup)",
            );
        }
        let Some(time) = finding.time.clone() else { return of_failure(finding) };
        let Some(id) = &finding.chain else {
            return Answer::Known(
                time,
                RecoverySource::Backup,
                format!("the backup {place}/{}", finding.message),
            );
        };
        if !schedule.spec.suspend && hibernation(self.ensemble).is_some_and(|since| listed < since) {
            return unchecked(
                "since the hibernation began: keep the volumes, which may have the only copy of the last \
                 writes",
            );
        }
        let recorded = chain.filter(|chain| chain.id == *id).map(|chain| chain.until.clone());
        let reports = self.observation.answers.values().filter_map(|answer| answer.log_archive.as_ref());
        let reported = reports
            .filter(|report| report.chain == *id)
            .filter_map(|report| Timestamp::from_second(report.complete_ms / 1_000).ok());
        let time = reported.map(Time).chain(recorded).fold(time, Time::max);
        Answer::Known(time, RecoverySource::Log, format!("the archived log at {place}"))
    }

    /// Returns a failure that a rebuild would meet too, and that the listing cannot show.
    fn later_failure(
        &self,
        status: &ZkBackupScheduleStatus,
        listed: &Time,
        replays: bool,
    ) -> Option<(Reason, String)> {
        use Reason::*;
        let failed = |conditions: &[Condition], type_| {
            let known = find(conditions, type_, "False")?;
            Some((Reason::parse(&known.reason), shortened(&known.message)))
        };
        // A replay stores its result, so it also needs the right to write.
        let is_of_store = |(reason, _): &(Reason, String)| {
            matches!(reason, StoreUnreachable | BucketNotFound) || replays && *reason == AccessDenied
        };
        let backups = self.observation.backups.iter().flatten();
        let here =
            backups.filter(|backup| rebuild::is_same_access(&backup.spec.destination, self.destination));
        let ended = here
            .filter_map(|backup| backup.status.as_ref())
            .filter(|it| it.completion_time.as_ref() > Some(listed));
        let of_backup =
            ended.max_by_key(|it| it.completion_time.clone()).and_then(|it| failed(&it.conditions, READY));
        let is_archiving = find(&status.conditions, LOG_ARCHIVED, "True").is_some();
        // The latest backup can be that of another schedule with the same destination.
        let statuses = self.observers().filter_map(|schedule| schedule.status.as_ref());
        let newest = statuses.max_by_key(|it| it.last_successful_time.clone()).unwrap_or(status);
        let verified = newest.last_verification.as_ref().map(|last| &last.backup);
        let damage = failed(&newest.conditions, VERIFIED).filter(|(reason, _)| {
            verified == newest.last_successful_backup.as_ref()
                && (matches!(reason, Corrupt | ChecksumMismatch | MemoryTooSmall)
                    || replays && *reason == DigestMismatch)
        });
        failed(&status.conditions, LOG_ARCHIVED)
            .filter(is_of_store)
            .or(of_backup.filter(is_of_store).filter(|_| !is_archiving))
            .or(damage)
    }
}

/// A failure of the Job itself, such as a refused pod, says nothing about the destination.
fn of_failure(RebuildFinding { reason, message, .. }: &RebuildFinding) -> Answer {
    let name = reason.clone().unwrap_or_default();
    match Reason::parse(&name) {
        Reason::Unknown | Reason::ImageTooOld | Reason::OOMKilled if name != NO_BACKUP => {
            Answer::Unknown("CheckFailed", format!("cannot check the destination: {message}"))
        }
        Reason::WrongKey => Answer::Failing(
            name,
            "no key in the age Secret decrypts the latest backup or its archived log. Add the key that was \
             used for them to key.txt in the Secret, or make a backup with the present key"
                .to_owned(),
        ),
        _ => Answer::Failing(name, message.clone()),
    }
}

/// Returns the time at which the present hibernation began.
fn hibernation(ensemble: &Ensemble) -> Option<&Time> {
    let operation = ensemble.status.operation.as_ref()?;
    ensemble.is_in(zke_plan::OperationKind::Hibernate).then_some(&operation.started_at)
}

/// Says whether the listing after a hibernation has found the last write that the operator has seen.
fn end_of_archive(ensemble: &Ensemble, rebuild: &Rebuild, source: RecoverySource) -> Option<&'static str> {
    let zxid = |text: &Option<String>| read_zxid(text.as_deref()?);
    let since = hibernation(ensemble)?;
    let status = rebuild.schedules.iter().find(|it| it.spec.log.is_some())?.status.as_ref()?;
    let survey = status.destination.as_ref().filter(|survey| survey.time >= *since)?;
    if zxid(&survey.rebuild.as_ref()?.log.zxid)? < zxid(&ensemble.status.last_zxid)? {
        return Some(RecoveryPoint::INCOMPLETE);
    }
    (source == RecoverySource::Log).then_some(RecoveryPoint::COMPLETE)
}

fn failures(schedule: &ZkBackupSchedule, now: Timestamp) -> Vec<String> {
    let conditions = schedule.status.as_ref().map_or(&[][..], |status| &status.conditions);
    let silent = find(conditions, LOG_ARCHIVED, "Unknown")
        .filter(|it| it.last_transition_time.0 < now - ARCHIVER_START_MAX);
    let archive = find(conditions, LOG_ARCHIVED, "False").filter(|it| !LOG_PAUSES.contains(&&*it.reason));
    let all = [
        (find(conditions, READY, "False"), "is not ready"),
        (find(conditions, FAILING, "True"), "has a failed backup"),
        (find(conditions, VERIFIED, "False"), "cannot verify its backup"),
        (archive.or(silent), "does not archive the log"),
    ];
    let describe = |(known, what): (Option<&Condition>, &str)| {
        known.map(|it| {
            format!(
                "ZkBackupSchedule {} {what}: {}: {}",
                schedule.name_any(),
                it.reason,
                shortened(&it.message)
            )
        })
    };
    all.into_iter().filter_map(describe).collect()
}

fn find<'a>(conditions: &'a [Condition], type_: &str, status: &str) -> Option<&'a Condition> {
    conditions.iter().find(|known| known.type_ == type_ && known.status == status)
}
