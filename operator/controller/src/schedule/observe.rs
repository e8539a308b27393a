//! Observes a schedule: its backups, and those that an ensemble is to be restored from. All are read from the API
//! server, not from a cache.

use std::collections::BTreeSet;

use kube::api::{ApiResource, DynamicObject, ListParams};
use kube::core::DeserializeGuard;
use kube::{Api, Client, ResourceExt};
use serde::Deserialize as _;
use zke_api::safety::Archive;
use zke_api::{
    ARTIFACT_FINALIZER, BackupPhase, Destination, ExtraMetadata, SCHEDULE_LABEL, ZkBackup, ZkBackupSchedule,
    ZkEnsemble, ZkEnsembleStatus, condition,
};
use zke_plan::removal::REMOVAL_LIMIT_S;
use zke_plan::retention::{Outcome, ScheduledBackup};
use zke_plan::schedule::slot_of;
use zke_report::Reason;

use crate::error::Error;
use crate::job::outcome::{JobFailure, job_failure};
use crate::job::{destination, restores};
use crate::kubernetes::{finalizers, pages};
use crate::model::rebuild;
use crate::schedule::log;
use crate::schedule::ownership::{follows_template, is_linked, is_own};

/// The result of the observation.
#[derive(Default)]
pub struct Observation {
    /// The backups that this schedule (by uid) has created, except those that are being deleted.
    pub backups: Vec<ZkBackup>,
    /// Other backups with the schedule's label or owner reference, such as copies and those that are being deleted. The
    /// retention rules ignore them, but `whenDeleted: Delete` and `Retain` in the template apply to them.
    pub others: Vec<ZkBackup>,
    /// Names of backups that an ensemble refers to, or that a restore needs.
    pub referenced: BTreeSet<String>,
    /// The ensemble hibernates, so it cannot be backed up.
    pub hibernates: bool,
    /// The missing object without which no backup can succeed.
    pub missing: Option<JobFailure>,
    /// The metadata that new backups inherit from the ensemble.
    pub inherited: ExtraMetadata,
    /// The status of the ensemble. It is empty if that is missing or cannot be read.
    pub ensemble: ZkEnsembleStatus,
    /// The time at which a ZkRestore last changed a subtree of the ensemble.
    pub subtree_restored: Option<jiff::Timestamp>,
    /// The destination as a rebuild would use it, with its [`rebuild::revision`]. `None` if a Secret is missing.
    pub rebuild: Option<(Destination, String)>,
    /// The archiver. The reconciler sets this after its step.
    pub log: log::State,
}

impl Observation {
    pub async fn take(client: &Client, schedule: &ZkBackupSchedule) -> Result<Self, Error> {
        let namespace = schedule.namespace().unwrap_or_default();
        let backups: Api<DeserializeGuard<ZkBackup>> = Api::namespaced(client.clone(), &namespace);
        let ours = ListParams::default().labels(&format!("{SCHEDULE_LABEL}={}", schedule.name_any()));
        let listed =
            pages::list(&backups, &ours, |_| true).await.map_err(Error::kubernetes("listing the backups"))?;
        let readable = listed.into_iter().filter_map(|backup| backup.0.ok());
        let (backups, others) = split(readable, schedule);

        // The objects are read without their schema: an ensemble that cannot be fully parsed must still protect its
        // backup.
        let resource = ApiResource::erase::<ZkEnsemble>(&());
        let ensembles: Api<DynamicObject> = Api::namespaced_with(client.clone(), &namespace, &resource);
        let is_scheduled = |ensemble: &DynamicObject| ensemble.name_any() == schedule.spec.ensemble_ref.name;
        let is_needed = |ensemble: &DynamicObject| {
            is_scheduled(ensemble)
                || !ensemble.data["spec"]["bootstrap"]["restore"].is_null()
                || !restored_from(&ensemble.data).is_empty()
        };
        let ensembles = pages::list(&ensembles, &ListParams::default(), is_needed)
            .await
            .map_err(Error::kubernetes("listing the ensembles"))?;
        let referenced = ensembles.iter().flat_map(|ensemble| restored_from(&ensemble.data));
        let own = ensembles.iter().find(|ensemble| is_scheduled(ensemble));
        let spec = own.map(|it| &it.data["spec"]);
        let ensemble =
            own.and_then(|it| ZkEnsembleStatus::deserialize(&it.data["status"]).ok()).unwrap_or_default();
        let hibernates = spec.is_some_and(|spec| spec["hibernate"] == true);
        let inherited = spec.map(ExtraMetadata::inherited_from).unwrap_or_default().untracked();
        let restores = restores::list(client, &namespace, |it| {
            restores::is_unfinished(it) || subtree_change(it).is_some()
        })
        .await?;
        let of_ensemble =
            |it: &&DynamicObject| it.data["spec"]["ensembleRef"]["name"] == schedule.spec.ensemble_ref.name;
        let subtree_restored = restores.iter().filter(of_ensemble).filter_map(subtree_change).max();
        let unfinished = restores.iter().filter(|restore| restores::is_unfinished(restore));
        let mut referenced: BTreeSet<_> = referenced.map(str::to_owned).collect();
        referenced.extend(needed(&backups, unfinished, |archive, it| archive.is_needed_by_restore(it)));
        referenced
            .extend(needed(&backups, ensembles.iter(), |archive, it| archive.is_needed_by_ensemble(it)));
        let missing = if spec.is_some() {
            destination::missing(client, &namespace, &schedule.spec.template.destination).await?
        } else {
            Some(job_failure(
                "EnsembleMissing",
                format!("there is no ZkEnsemble {}", schedule.spec.ensemble_ref.name),
            ))
        };
        let own = &schedule.spec.template.destination;
        let named = spec.and_then(|spec| {
            Destination::deserialize(&spec["bootstrap"]["restore"]["latest"]["destination"]).ok()
        });
        let tried = named.filter(|named| rebuild::is_same_access(named, own)).unwrap_or_else(|| own.clone());
        let keys = destination::keys_revision(client, &namespace, &tried).await?.ok();
        Ok(Self {
            rebuild: keys.map(|keys| (tried.clone(), rebuild::revision(&tried, &keys))),
            backups,
            others,
            referenced,
            hibernates,
            missing,
            inherited,
            ensemble,
            subtree_restored,
            log: log::State::Unwanted,
        })
    }

    /// Returns the failure of the last backup, if it did not find the bucket of the template. Only Jobs reach buckets.
    pub fn missing_bucket(&self, schedule: &ZkBackupSchedule) -> Option<JobFailure> {
        let (backup, _) = self.newest_ended().filter(|(backup, _)| follows_template(backup, schedule))?;
        let failure = backup
            .status
            .as_ref()?
            .conditions
            .iter()
            .find(|known| Reason::parse(&known.reason) == Reason::BucketNotFound)?;
        let message = format!("{}: {}. The next backup checks it again", backup.name_any(), failure.message);
        Some(JobFailure::of(Reason::BucketNotFound, message))
    }

    /// Returns the backup of the newest slot, if it has not ended. A slot starts only after the previous backup has
    /// ended, so an unfinished backup of an earlier slot was created by a user.
    pub fn active(&self) -> Option<&ZkBackup> {
        let newest = self.backups.iter().max_by_key(|backup| slot_of(&backup.name_any()));
        newest.filter(|backup| outcome(backup) == Outcome::Unfinished)
    }

    /// Returns the `expired` backups that may be deleted now. The archives of a place are removed one at a time, because
    /// each needs a pod, and many pods could use up the quota of the members.
    pub fn removable(&self, expired: &[String], now: jiff::Timestamp) -> Vec<&ZkBackup> {
        let place = |backup: &ZkBackup| backup.spec.destination.to_string();
        let mut busy: BTreeSet<_> = self.removing(now).map(place).collect();
        let expired: BTreeSet<_> = expired.iter().collect();
        let expired = self.backups.iter().filter(|backup| expired.contains(&backup.name_any()));
        expired.filter(|backup| !needs_pod(backup) || busy.insert(place(backup))).collect()
    }

    /// Returns the backups whose archives are being removed. A removal does not count while it waits for a restore, or
    /// after its time limit.
    pub fn removing(&self, now: jiff::Timestamp) -> impl Iterator<Item = &ZkBackup> {
        self.others.iter().filter(|backup| needs_pod(backup)).filter(move |backup| {
            let (since, status) = (backup.metadata.deletion_timestamp.as_ref(), backup.status.as_ref());
            since.is_some_and(|since| now.duration_since(since.0).as_secs() <= REMOVAL_LIMIT_S)
                && !status.is_some_and(|status| condition::is_true(&status.conditions, condition::IN_USE))
        })
    }

    /// Returns the newest backup that has ended, and its result.
    pub fn newest_ended(&self) -> Option<(&ZkBackup, Outcome)> {
        self.ended().max_by_key(|(at, _, _)| *at).map(|(_, backup, outcome)| (backup, outcome))
    }

    pub fn newest_success(&self) -> Option<&ZkBackup> {
        let good = self.ended().filter(|(_, _, outcome)| matches!(outcome, Outcome::Succeeded { .. }));
        good.max_by_key(|(at, _, _)| *at).map(|(_, backup, _)| backup)
    }

    fn ended(&self) -> impl Iterator<Item = (jiff::Timestamp, &ZkBackup, Outcome)> {
        self.backups.iter().filter_map(|backup| match outcome(backup) {
            Outcome::Unfinished => None,
            ended @ (Outcome::Succeeded { at } | Outcome::Failed { at }) => {
                Some((retention_time(backup, at), backup, ended))
            }
        })
    }

    /// Returns an observation with only the successful own backups that `selects` accepts.
    pub fn successes(&self, selects: impl Fn(&ZkBackup) -> bool) -> Self {
        let good = self.backups.iter().filter(|backup| matches!(outcome(backup), Outcome::Succeeded { .. }));
        let backups = good.filter(|backup| selects(backup)).cloned().collect();
        Self { backups, referenced: self.referenced.clone(), ..Self::default() }
    }

    /// Returns the input for the retention rules, for the backups that `selects` accepts.
    pub fn kept(&self, selects: impl Fn(&ZkBackup) -> bool) -> Vec<ScheduledBackup> {
        let kept = |backup: &ZkBackup| ScheduledBackup {
            name: backup.name_any(),
            outcome: match outcome(backup) {
                Outcome::Unfinished => Outcome::Unfinished,
                Outcome::Succeeded { at } => Outcome::Succeeded { at: retention_time(backup, at) },
                Outcome::Failed { at } => Outcome::Failed { at: retention_time(backup, at) },
            },
            ensemble_id: backup.status.as_ref().and_then(|status| status.ensemble_id.clone()),
            referenced: self.referenced.contains(&backup.name_any()),
        };
        self.backups.iter().filter(|backup| selects(backup)).map(kept).collect()
    }
}

/// Returns [`Observation::backups`] and [`Observation::others`].
pub fn split(
    listed: impl Iterator<Item = ZkBackup>,
    schedule: &ZkBackupSchedule,
) -> (Vec<ZkBackup>, Vec<ZkBackup>) {
    listed
        .filter(|backup| is_linked(backup, schedule))
        .partition(|backup| is_own(backup, schedule) && backup.metadata.deletion_timestamp.is_none())
}

/// Returns the time from which the age of a backup counts. It is never after its slot, so that a backup that a user
/// creates for an old slot does not replace newer ones.
fn retention_time(backup: &ZkBackup, ended: jiff::Timestamp) -> jiff::Timestamp {
    slot_of(&backup.name_any()).map_or(ended, |slot| slot.min(ended))
}

fn needs_pod(backup: &ZkBackup) -> bool {
    finalizers::has(backup, ARTIFACT_FINALIZER)
}

fn outcome(backup: &ZkBackup) -> Outcome {
    let Some(status) = &backup.status else { return Outcome::Unfinished };
    let at = status.completion_time.as_ref().or(backup.metadata.creation_timestamp.as_ref());
    let at = at.map_or(jiff::Timestamp::UNIX_EPOCH, |time| time.0);
    match status.phase {
        Some(BackupPhase::Succeeded) => Outcome::Succeeded { at },
        Some(BackupPhase::Failed) => Outcome::Failed { at },
        Some(BackupPhase::Pending | BackupPhase::Running) | None => Outcome::Unfinished,
    }
}

/// Returns the end of a ZkRestore that has changed a subtree.
fn subtree_change(restore: &DynamicObject) -> Option<jiff::Timestamp> {
    let status = zke_api::ZkRestoreStatus::deserialize(&restore.data["status"]).ok()?;
    status.subtree.filter(|it| !it.dry_run && !it.already_done && (it.created, it.overwritten) != (0, 0))?;
    Some(status.conditions.iter().find(|known| known.type_ == condition::READY)?.last_transition_time.0)
}

/// Returns the names of the backups that one of these objects needs.
fn needed<'a>(
    backups: &[ZkBackup],
    objects: impl Iterator<Item = &'a DynamicObject>,
    needs: fn(&Archive<'_>, &serde_json::Value) -> bool,
) -> Vec<String> {
    let objects: Vec<_> = objects.map(|object| serde_json::json!(object)).collect();
    let is_needed = |backup: &&ZkBackup| {
        let address = backup.archive().map_or_else(|| backup.spec.destination.address(), |it| it.address());
        let archive = Archive { address: &address, backups: &[&backup.name_any()] };
        objects.iter().any(|object| needs(&archive, object))
    };
    backups.iter().filter(is_needed).map(ResourceExt::name_any).collect()
}

fn restored_from(ensemble: &serde_json::Value) -> Vec<&str> {
    let paths = ["/spec/bootstrap/restore/backupRef/name", "/status/restoring/source/backup"];
    paths.into_iter().filter_map(|path| ensemble.pointer(path)?.as_str()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_backup_reference_is_read_from_the_restore_spec() {
        let data =
            serde_json::json!({"spec": {"bootstrap": {"restore": {"backupRef": {"name": "last-good"}}}}});
        assert_eq!(restored_from(&data), ["last-good"]);
        let in_place = serde_json::json!({"status": {"restoring": {"source": {"backup": "yesterday"}}}});
        assert_eq!(restored_from(&in_place), ["yesterday"]);
        assert_eq!(restored_from(&serde_json::json!({"spec": {"replicas": 3}})), [""; 0]);
    }
}
