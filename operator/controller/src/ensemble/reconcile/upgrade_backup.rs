//! `updatePolicy.snapshotBefore`: keeps the version of the pods until a backup has succeeded.
//!
//! The rest of the round sees a spec with the present image. So repairs continue, and a pod that is created in the
//! meantime has the old version. The backup has no owner, and no retention deletes it.

use std::iter;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::{Pod, PodTemplateSpec};
use kube::api::ListParams;
use kube::core::DeserializeGuard;
use kube::{Api, Client, ResourceExt};
use zke_api::{
    BackupPhase, Destination, NAME_LABEL, PolicyType, SnapshotBefore, ZkBackup, ZkBackupSchedule,
    ZkBackupSpec, condition, version,
};
use zke_plan::OperationKind;

use crate::ensemble::plan::template::{Revisions, restarted_at};
use crate::error::Error;
use crate::job::{destination, objects};
use crate::kubernetes::apply::post_params;
use crate::kubernetes::pages;
use crate::model::ensemble::Ensemble;
use crate::model::metadata::inherit_untracked;
use crate::model::{image, too_old, update_policy};
use crate::text::digest;

/// The length of an outage after which a new version counts as a repair. Elections and restarts are shorter.
const OUTAGE_MIN: SignedDuration = SignedDuration::from_mins(2);

/// Resets the version of `ensemble` while its upgrade must wait. Returns the reason for the status.
pub async fn hold(client: &Client, ensemble: &mut Ensemble, now: Timestamp) -> Result<Option<Error>, Error> {
    if ensemble.spec.update_policy.snapshot_before != Some(SnapshotBefore::VersionChange)
        || !ensemble.is_initialized()
    {
        return Ok(None);
    }
    let revisions = Revisions::list(client, ensemble, None).await?;
    let in_use = ensemble.status.templates.iter().filter_map(|template| revisions.kept(&template.revision));
    let in_use: Vec<_> = in_use.map(|template| template.pods).collect();
    let Some(present) = before_upgrade(ensemble, &in_use) else { return Ok(None) };
    let is_asked = ensemble.restarted_at.is_some() && ensemble.restarted_at != present.restarted_at;
    // The plan reports a version that is too old, which no backup would help.
    let is_paused =
        ensemble.spec.suspend || ensemble.spec.hibernate || too_old::find(&present, iter::empty()).is_some();
    let reason = if is_paused || ensemble.status.restoring.is_some() {
        None
    } else if is_down(client, ensemble, now).await? {
        return Ok(None);
    } else if let Some(hold) = update_policy::hold(&ensemble.spec.update_policy, now).filter(|_| !is_asked) {
        let pending = zke_plan::Reason::UpdatePending(hold);
        Some(Error::UpgradeWaits(format!(
            "the operator makes this backup when the members may restart; {pending}"
        )))
    } else {
        let Err(reason) = back_up(client, ensemble).await else { return Ok(None) };
        Some(match reason {
            Error::Kubernetes { .. } => Error::UpgradeWaits(reason.chain()),
            reason => reason,
        })
    };
    *ensemble = present;
    Ok(reason)
}

/// Returns the ensemble with its present image, if the spec begins an upgrade. A revert is none, and neither is the
/// correction of a running upgrade. `in_use` are the templates of the status, the latched one first.
fn before_upgrade(ensemble: &Ensemble, in_use: &[PodTemplateSpec]) -> Option<Ensemble> {
    let image_of = |pods: &PodTemplateSpec| objects::server(pods.spec.as_ref()?)?.image.clone();
    let (status, latched) = (&ensemble.status, in_use.first()?);
    let mut present = ensemble.clone();
    present.version = status.target_version.clone()?;
    if let Some(tag) =
        image::adopt(&mut present.spec.image, &image_of(latched)?).filter(|tag| *tag != present.version)
    {
        present.spec.image.tag = Some(tag.to_owned());
    }
    // Other changes may need the new version, and would restart each healthy member twice.
    present.restarted_at = restarted_at(latched);
    present.spec.update_policy.type_ = PolicyType::Manual;

    let is_changed = present.version != ensemble.version
        || present.spec.image.digest != ensemble.spec.image.digest
        || present.spec.image.tag != ensemble.spec.image.tag;
    let is_revert = version::numbers(&ensemble.version) < version::numbers(&present.version)
        || in_use.iter().any(|pods| image_of(pods) == Some(ensemble.image()));
    let is_running = status.operation.as_ref().is_some_and(|it| it.type_ == OperationKind::Update.name())
        && in_use.iter().any(|pods| image_of(pods) != image_of(latched));
    (is_changed && !is_revert && !is_running).then_some(present)
}

/// Whether the ensemble has had pods, but has not served, for [`OUTAGE_MIN`].
async fn is_down(client: &Client, ensemble: &Ensemble, now: Timestamp) -> Result<bool, Error> {
    let is_old = |time: Timestamp| now.duration_since(time) >= OUTAGE_MIN;
    let available = ensemble.status.conditions.iter().find(|known| known.type_ == condition::AVAILABLE);
    if !available.is_some_and(|known| known.status == "False" && is_old(known.last_transition_time.0)) {
        return Ok(false);
    }
    let pods: Api<Pod> = Api::namespaced(client.clone(), &ensemble.names.namespace);
    let members = ListParams::default().labels(&format!("{NAME_LABEL}={}", ensemble.names.name));
    let old =
        pages::list(&pods, &members, |pod| pod.creation_timestamp().is_some_and(|time| is_old(time.0))).await;
    Ok(!old.map_err(Error::kubernetes("listing the pods"))?.is_empty())
}

/// Creates the backup for the present spec, and fails until it has succeeded.
async fn back_up(client: &Client, ensemble: &Ensemble) -> Result<(), Error> {
    let (names, destination) = (&ensemble.names, destination_of(client, ensemble).await?);
    let id = digest(&(&ensemble.uid, &ensemble.status.ensemble_id, ensemble.generation, &destination));
    let name = format!("{}-upgrade-{}", names.name, &id[..6]);
    let backups: Api<ZkBackup> = Api::namespaced(client.clone(), &names.namespace);
    let Some(backup) = backups.get_opt(&name).await.map_err(Error::kubernetes("reading a ZkBackup"))? else {
        if let Some(missing) = destination::missing(client, &names.namespace, &destination).await? {
            return Err(Error::UpgradeHeld(missing.message));
        }
        let mut backup = ZkBackup::new(&name, ZkBackupSpec::new(&names.name, destination));
        backup.metadata = inherit_untracked(ensemble, backup.metadata);
        backups.create(&post_params(), &backup).await.map_err(Error::kubernetes("creating a ZkBackup"))?;
        return Err(Error::UpgradeWaits(format!("zkb/{name}")));
    };
    let status = backup.status.unwrap_or_default();
    let ready = status.conditions.iter().find(|known| known.type_ == condition::READY);
    let state = ready.map(|ready| format!(": {}: {}", ready.reason, ready.message)).unwrap_or_default();
    match status.phase {
        Some(BackupPhase::Succeeded) => Ok(()),
        Some(BackupPhase::Failed) => {
            Err(Error::UpgradeHeld(format!("delete zkb/{name} to try again. It has failed{state}")))
        }
        _ => Err(Error::UpgradeWaits(format!("zkb/{name}{state}"))),
    }
}

/// Returns the destination of the policy, or else of the first schedule by name. Suspended schedules come last.
async fn destination_of(client: &Client, ensemble: &Ensemble) -> Result<Destination, Error> {
    if let Some(destination) = &ensemble.spec.update_policy.snapshot_destination {
        return Ok(destination.clone());
    }
    let schedules: Api<DeserializeGuard<ZkBackupSchedule>> =
        Api::namespaced(client.clone(), &ensemble.names.namespace);
    let own = pages::list(&schedules, &ListParams::default(), |schedule| {
        schedule.0.as_ref().is_ok_and(|schedule| schedule.spec.ensemble_ref.name == ensemble.names.name)
    })
    .await
    .map_err(Error::kubernetes("listing the schedules"))?;
    let first = own.into_iter().filter_map(|it| it.0.ok()).min_by_key(|it| (it.spec.suspend, it.name_any()));
    first.map(|schedule| schedule.spec.template.destination).ok_or_else(|| {
        Error::UpgradeHeld(
            "the backup has no destination, so set spec.updatePolicy.snapshotDestination, or create a \
             ZkBackupSchedule"
                .to_owned(),
        )
    })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::kubernetes::fake_api;
    use crate::pod::Template;

    /// Returns an ensemble that runs 1.1.0, and whose spec has `version`.
    fn ensemble(version: &str) -> Ensemble {
        let holds =
            |type_| json!({"type": type_, "status": "True", "lastTransitionTime": "1970-01-01T00:00:00Z"});
        let object = json!({
            "metadata": {"name": "shop", "namespace": "retail", "uid": "u"},
            "spec": {"replicas": 3, "version": version, "storage": {"size": "1Gi"}, "updatePolicy": {"snapshotBefore": "VersionChange"}},
            "status": {
                "targetVersion": "1.1.0",
                "templates": [{"revision": "latched", "specDigest": ""}],
                "conditions": [holds("Available"), holds("Initialized")],
            },
        });
        Ensemble::resolve(serde_json::from_value(object).unwrap())
    }

    /// Returns the version for the pods with the reason, and the ZkBackup that was created.
    async fn round(mut asked: Ensemble, more: Value) -> (String, Option<Value>) {
        let template = Template::render(&ensemble("1.1.0"));
        let revision =
            json!({"metadata": asked.metadata("latched".to_owned()), "revision": 1, "data": template});
        let spec = json!({"ensembleRef": {"name": "shop"}, "destination": {"persistentVolumeClaim": {"claimName": "vault"}}});
        let mut answers = json!({
            "controllerrevisions": {"metadata": {}, "items": [revision]},
            "configmaps": {"metadata": {}, "items": []},
            "zkbackupschedules": [{"metadata": {}, "spec": {"ensembleRef": {"name": "shop"}, "schedule": "@daily", "template": spec}}],
            "zkbackups": {"metadata": {}, "spec": spec},
            "vault": {"metadata": {}},
        });
        answers.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        let (client, writes) = fake_api::recording_client(answers);
        let reason = hold(&client, &mut asked, Timestamp::from_second(600).unwrap()).await.unwrap();
        assert!(reason.is_none() || Template::render(&asked) == template, "a held upgrade changes no pod");
        let created = writes.lock().unwrap().pop().map(|(_, backup)| backup);
        (format!("{} {}", asked.version, reason.map_or("-", |reason| reason.reason())), created)
    }

    #[tokio::test]
    async fn the_pods_keep_their_version_until_the_backup_has_succeeded() {
        let (state, backup) = round(ensemble("1.10.0"), json!({})).await;
        assert_eq!(state, "1.1.0 WaitingForUpgradeBackup");
        let mut backup = backup.unwrap();
        let name = backup["metadata"]["name"].as_str().unwrap().to_owned();
        for (phase, expected) in
            [("Running", state.as_str()), ("Failed", "1.1.0 UpgradeBackupFailed"), ("Succeeded", "1.10.0 -")]
        {
            backup["status"] = json!({"phase": phase});
            assert_eq!(round(ensemble("1.10.0"), json!({&name: backup})).await, (expected.to_owned(), None));
        }
        let (mut asked, no_schedule) = (ensemble("1.10.0"), json!({"zkbackupschedules": []}));
        assert_eq!(round(asked.clone(), no_schedule.clone()).await.0, "1.1.0 UpgradeBackupFailed");
        asked.spec.update_policy.snapshot_destination =
            serde_json::from_value(backup["spec"]["destination"].take()).unwrap();
        assert!(round(asked, no_schedule).await.1.is_some());
    }

    #[tokio::test]
    async fn the_backup_for_another_digest_is_made_when_the_members_may_restart() {
        let mut asked = ensemble("1.1.0");
        asked.spec.image.digest = Some("sha256:ab".to_owned());
        asked.spec.update_policy.type_ = PolicyType::Manual;
        assert_eq!(round(asked.clone(), json!({})).await, ("1.1.0 WaitingForUpgradeBackup".to_owned(), None));
        asked.restarted_at = Some("now".to_owned());
        assert!(round(asked, json!({})).await.1.is_some());
    }

    #[tokio::test]
    async fn a_revert_and_the_repair_of_an_outage_need_no_backup() {
        assert_eq!(round(ensemble("1.0.0"), json!({})).await, ("1.0.0 -".to_owned(), None));
        let mut down = ensemble("1.2.0");
        down.status.conditions[0].status = "False".to_owned();
        for (minute, expected) in [(0, "1.2.0 -"), (9, "1.1.0 WaitingForUpgradeBackup")] {
            let pod = json!({"metadata": {"creationTimestamp": format!("1970-01-01T00:0{minute}:00Z")}});
            assert_eq!(round(down.clone(), json!({"pods": [pod]})).await.0, expected);
        }
    }
}
