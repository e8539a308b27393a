//! The connection between a backup and the schedule that created it: a label with the schedule's uid. The schedule is
//! an owner only while it is being deleted: see [`crate::model::when_deleted`]. Pure.
//!
//! Everybody who creates a ZkBackup can write its labels and owners, and a copy of a manifest has them too. So the name
//! must also fit the schedule's status, which only the operator writes. Only `whenDeleted: Delete` ignores the name.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::ResourceExt;
use serde_json::json;
use zke_api::{DeletionPolicy, SCHEDULE_LABEL, SCHEDULE_UID_LABEL, ZkBackup, ZkBackupSchedule};
use zke_plan::schedule::{backup_name, slot_of};

/// Whether the backup belongs to this schedule: it is linked to the schedule, and its name contains a scheduled time
/// that is not after the last one started.
pub fn is_own(backup: &ZkBackup, schedule: &ZkBackupSchedule) -> bool {
    let name = backup.name_any();
    let last = schedule.status.as_ref().and_then(|status| status.last_schedule_time.as_ref());
    let (Some(slot), Some(last)) = (slot_of(&name), last) else { return false };
    slot <= last.0 && name == backup_name(&schedule.name_any(), slot) && is_linked(backup, schedule)
}

/// Whether the backup is of the schedule's ensemble, and has the destination that the template has now.
pub fn follows_template(backup: &ZkBackup, schedule: &ZkBackupSchedule) -> bool {
    backup.spec.ensemble_ref == schedule.spec.ensemble_ref
        && backup.spec.destination == schedule.spec.template.destination
}

/// Whether the label or an owner of the backup has the uid of this schedule. Release 0.1 only set the owner.
pub fn is_linked(backup: &ZkBackup, schedule: &ZkBackupSchedule) -> bool {
    let uid = schedule.metadata.uid.as_ref();
    uid.is_some() && (backup.labels().get(SCHEDULE_UID_LABEL) == uid || owned_by(backup, schedule))
}

pub fn labels(schedule: &ZkBackupSchedule) -> BTreeMap<String, String> {
    let uid = schedule.uid().unwrap_or_default();
    [(SCHEDULE_LABEL, schedule.name_any()), (SCHEDULE_UID_LABEL, uid)]
        .map(|(key, value)| (key.to_owned(), value))
        .into()
}

/// Returns the merge patch that sets the labels, and applies `Retain` in the template. `None` if nothing changes.
/// `Delete` is never copied to an existing backup, because a user may have chosen to keep its file. An existing
/// reference to the schedule, which earlier releases set at creation, is removed if `owner` is `None`.
pub fn correction(
    backup: &ZkBackup,
    schedule: &ZkBackupSchedule,
    owner: Option<&OwnerReference>,
) -> Option<serde_json::Value> {
    let labels = labels(schedule);
    let labelled = labels.iter().all(|(key, value)| backup.labels().get(key) == Some(value));
    let must_retain = schedule.spec.template.deletion_policy == DeletionPolicy::Retain
        && backup.spec.deletion_policy == DeletionPolicy::Delete;
    if labelled && owned_by(backup, schedule) == owner.is_some() && !must_retain {
        return None;
    }
    let others = backup.owner_references().iter().filter(|known| Some(&known.uid) != schedule.uid().as_ref());
    let owners: Vec<_> = others.chain(owner).collect();
    let mut patch = json!({"metadata": {
        "uid": backup.uid(),
        "resourceVersion": backup.resource_version(),
        "labels": labels,
        "ownerReferences": owners,
    }});
    if must_retain {
        patch["spec"] = json!({"deletionPolicy": DeletionPolicy::Retain});
    }
    Some(patch)
}

fn owned_by(backup: &ZkBackup, schedule: &ZkBackupSchedule) -> bool {
    backup.owner_references().iter().any(|owner| Some(&owner.uid) == schedule.metadata.uid.as_ref())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn schedule(uid: &str, when_deleted: &str) -> ZkBackupSchedule {
        crate::tests::from_yaml(&format!(
            r#"
apiVersion: zkensemble.dev/v1alpha1
kind: ZkBackupSchedule
metadata: {{name: nightly, namespace: retail, uid: {uid}}}
spec:
  ensembleRef: {{name: shop}}
  schedule: "0 3 * * *"
  retention: {when_deleted}
  template: {{destination: {{persistentVolumeClaim: {{claimName: vault}}}}}}
status: {{lastScheduleTime: "2026-06-01T03:00:20Z"}}
"#
        ))
        .unwrap()
    }

    /// A backup that release 0.1 created: only its owner connects it to the schedule.
    fn owned(uid: &str) -> ZkBackup {
        crate::tests::from_yaml(&format!(
            r#"
apiVersion: zkensemble.dev/v1alpha1
kind: ZkBackup
metadata:
  name: nightly-20260601-0300
  labels: {{zkensemble.dev/schedule: nightly, team: orders}}
  ownerReferences:
  - {{apiVersion: v1, kind: ConfigMap, name: other, uid: other}}
  - {{apiVersion: zkensemble.dev/v1alpha1, kind: ZkBackupSchedule, name: nightly, uid: {uid}, controller: true}}
spec:
  ensembleRef: {{name: shop}}
  destination: {{persistentVolumeClaim: {{claimName: vault}}}}
"#
        ))
        .unwrap()
    }

    fn corrected(backup: &ZkBackup, schedule: &ZkBackupSchedule) -> ZkBackup {
        let patch = correction(backup, schedule, None).expect("something to correct");
        let mut next = backup.clone();
        next.metadata.owner_references =
            serde_json::from_value(patch["metadata"]["ownerReferences"].clone()).unwrap();
        let labels: BTreeMap<String, String> =
            serde_json::from_value(patch["metadata"]["labels"].clone()).unwrap();
        next.metadata.labels.get_or_insert_default().extend(labels);
        next
    }

    #[test]
    fn the_schedule_owns_no_backup_even_with_retention_policy_delete() {
        let (keeps, deletes) = (schedule("s", "{}"), schedule("s", "{whenDeleted: Delete}"));
        let made_before = owned("s");
        assert!(is_own(&made_before, &keeps));
        let freed = corrected(&made_before, &keeps);
        let owners: Vec<_> = freed.owner_references().iter().map(|owner| owner.name.as_str()).collect();
        assert_eq!(owners, ["other"]);
        assert_eq!(correction(&freed, &keeps, None), None);
        assert_eq!(correction(&freed, &deletes, None), None);
        assert!(!owned_by(&corrected(&made_before, &deletes), &deletes));
    }

    #[test]
    fn a_deleted_schedule_becomes_an_owner_and_stays_one_when_the_finalizer_runs_again() {
        let (schedule, tied) = (schedule("s", "{whenDeleted: Delete}"), owned("s"));
        let owner = tied.owner_references().last();
        let mut backup = corrected(&tied, &schedule);
        let patch = correction(&backup, &schedule, owner).unwrap();
        assert_eq!(patch["metadata"]["ownerReferences"], json!(tied.owner_references()));
        backup.metadata.owner_references.clone_from(&tied.metadata.owner_references);
        assert_eq!(correction(&backup, &schedule, owner), None);
    }

    #[test]
    fn retain_in_the_template_applies_to_existing_backups_but_delete_does_not() {
        let mut schedule = schedule("s", "{}");
        let mut backup = corrected(&owned("s"), &schedule);
        backup.spec.deletion_policy = DeletionPolicy::Retain;
        schedule.spec.template.deletion_policy = DeletionPolicy::Delete;
        assert_eq!(correction(&backup, &schedule, None), None);
        schedule.spec.template.deletion_policy = DeletionPolicy::Retain;
        assert_eq!(correction(&backup, &schedule, None), None);
        backup.spec.deletion_policy = DeletionPolicy::Delete;
        assert_eq!(
            correction(&backup, &schedule, None).unwrap()["spec"],
            json!({"deletionPolicy": "Retain"})
        );
    }

    #[test]
    fn a_copy_under_another_name_is_not_a_backup_of_the_schedule() {
        let counts = |name: &str| {
            let mut copy = owned("s");
            copy.metadata.name = Some(name.to_owned());
            is_own(&copy, &schedule("s", "{}"))
        };
        assert!(counts("nightly-20260601-0300") && counts("nightly-20260531-0300"));
        for name in ["copy", "nightly-20260601-0300-2", "other-20260601-0300", "nightly-20260602-0300"] {
            assert!(!counts(name), "{name}");
        }
    }

    #[test]
    fn a_new_schedule_with_the_same_name_does_not_adopt_old_backups() {
        let freed = corrected(&owned("s"), &schedule("s", "{}"));
        assert!(is_own(&freed, &schedule("s", "{}")));
        assert!(!is_own(&freed, &schedule("later", "{}")));
    }
}
