//! Tests the writes of the finalizer while it removes an archive.

use axum::http::Method;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::Value;

use super::*;
use crate::runtime::fake_context;

/// Returns a backup of this ensemble that has succeeded and is being deleted.
fn deleted(ensemble: &Ensemble) -> ZkBackup {
    let own = Job {
        status: ended("Complete", "", "").status,
        ..job::backup(&request(), ensemble, "shop-2", at(45))
    };
    let status = seen(&request(), Some(own), vec![pod("p", report(&path(), ENSEMBLE_ID))], 60);
    let mut backup = ZkBackup { status: Some(status), ..object() };
    backup.metadata.finalizers = Some(vec![zke_api::ARTIFACT_FINALIZER.to_owned()]);
    backup.metadata.deletion_timestamp = Some(Time(Timestamp::now()));
    backup
}

/// Returns the only write of one step, if there is one. `more` are further objects of the API server.
async fn step(
    backup: &ZkBackup,
    ensemble: Option<&Ensemble>,
    more: &[(&str, Value)],
) -> Option<(Method, Value)> {
    let metadata = json!({"name": "shop", "namespace": "retail", "uid": "e"});
    let shop = ensemble.map(|it| json!({"metadata": metadata, "spec": it.spec, "status": it.status}));
    let mut answers = json!({
        "retail": {"metadata": {"name": "retail"}},
        "vault": {"metadata": {"name": "vault"}},
        "shop": shop,
        "zkensembles": [],
        "pods": {"apiVersion": "v1", "kind": "PodList", "metadata": {}, "items": []},
        "events": [],
        "jobs": made(),
        "status": backup,
    });
    for (name, object) in more {
        answers[*name] = object.clone();
    }
    let (client, writes) = crate::kubernetes::fake_api::recording_client(answers);
    let (backups, context) = (Api::namespaced(client.clone(), "retail"), fake_context(client).await);
    let (object, request) = (backup.clone(), Request::resolve(backup.clone()));
    let _ =
        finalizer::finalize(&Run { context: &context, backups: &backups, object, request }).await.unwrap();
    let mut writes = writes.lock().unwrap();
    assert!(writes.len() <= 1, "{writes:?}");
    writes.pop()
}

async fn created_job(backup: &ZkBackup, ensemble: Option<&Ensemble>) -> Value {
    let (method, job) = step(backup, ensemble, &[]).await.unwrap();
    assert_eq!(method, Method::POST);
    job
}

/// Returns the events of a Job whose pod is refused.
fn refusal() -> (&'static str, Value) {
    let event = json!({"metadata": {}, "involvedObject": {}, "reason": "FailedCreate", "message": "quota"});
    ("events", json!([event]))
}

#[tokio::test]
async fn the_job_of_a_backup_is_not_deleted_again_while_its_pod_stops() {
    let (backup, name) = (deleted(&ensemble()), request().job());
    let next = async |job: Job| {
        step(&backup, Some(&ensemble()), &[(name.as_str(), json!(job))]).await.map(|(method, _)| method)
    };
    assert_eq!(next(made()).await, Some(Method::DELETE));
    let mut stopping = made();
    stopping.metadata.deletion_timestamp = Some(Time(at(60)));
    assert_eq!(next(stopping).await, None);
}

#[tokio::test]
async fn a_removal_has_the_ids_of_the_backup_and_does_not_change_the_group_of_the_claim() {
    let with_ids = |user: i64, group: i64| {
        let mut ensemble = ensemble();
        let ids = json!({"runAsUser": user, "fsGroup": group});
        ensemble.spec.pod_template =
            serde_json::from_value(json!({"spec": {"securityContext": ids}})).unwrap();
        ensemble
    };
    let ids = async |backup: &ZkBackup, ensemble: Option<&Ensemble>| {
        let job = created_job(backup, ensemble).await;
        let context = &job["spec"]["template"]["spec"]["securityContext"];
        assert!(context["fsGroup"].is_null(), "{context}");
        json!([context["runAsUser"], context["supplementalGroups"]])
    };
    let mut backup = deleted(&with_ids(1000, 2000));
    assert_eq!(ids(&backup, None).await, json!([1000, [2000, 10_001]]));
    assert_eq!(ids(&backup, Some(&with_ids(3000, 4000))).await, json!([1000, [2000, 4000]]));

    // The status of an earlier build has no ids.
    let ZkBackupStatus { phase, artifact, .. } = backup.status.take().unwrap();
    backup.status = Some(ZkBackupStatus { phase, artifact, ..ZkBackupStatus::default() });
    assert_eq!(ids(&backup, None).await, json!([10_001, [10_001]]));
    assert_eq!(ids(&backup, Some(&with_ids(3000, 4000))).await, json!([3000, [4000]]));
}

#[tokio::test]
async fn a_removal_job_is_replaced_after_its_resources_or_nodes_have_changed() {
    let (backup, name) = (deleted(&ensemble()), request().removal_job());
    let next = async |earlier: Ensemble| {
        let objects = [(name.as_str(), created_job(&backup, Some(&earlier)).await), refusal()];
        let (_, written) = step(&backup, Some(&earlier), &objects).await.expect("the status is written");
        let blocked: ZkBackup = serde_json::from_value(written).unwrap();
        step(&blocked, Some(&ensemble()), &objects).await.map(|(method, _)| method)
    };
    assert_eq!(next(ensemble()).await, None);
    assert_eq!(next(with_small_jobs()).await, Some(Method::DELETE));
    let mut elsewhere = ensemble();
    elsewhere.spec.scheduling = serde_json::from_value(json!({"nodeSelector": {"disk": "fats"}})).unwrap();
    assert_eq!(next(elsewhere).await, Some(Method::DELETE));
}

#[tokio::test]
async fn a_removal_job_that_is_not_blocked_is_kept_when_its_ensemble_is_deleted() {
    let (backup, name) = (deleted(&ensemble()), request().removal_job());
    let job = created_job(&backup, Some(&ensemble())).await;
    assert_eq!(step(&backup, None, &[(name.as_str(), job)]).await, None);
}

#[tokio::test]
async fn the_status_shows_why_the_pod_of_a_removal_is_refused() {
    let (backup, name) = (deleted(&ensemble()), request().removal_job());
    let objects = [(name.as_str(), created_job(&backup, None).await), refusal()];
    let (_, written) = step(&backup, None, &objects).await.expect("the status is written");
    assert!(written["status"].to_string().contains("the API server refuses its pod: quota"), "{written}");

    let blocked: ZkBackup = serde_json::from_value(written).unwrap();
    assert_eq!(step(&blocked, None, &objects).await, None);
    let (_, written) = step(&blocked, None, &objects[..1]).await.expect("the cause is removed");
    assert_eq!(written["status"], json!(backup.status));
}

#[test]
fn the_finalizer_and_the_status_follow_a_changed_deletion_policy() {
    let pods = vec![pod("p", report(&path(), ENSEMBLE_ID))];
    let done = seen(&request(), Some(ended("Complete", "", "")), pods, 60);
    let mut backup = ZkBackup { status: Some(done.clone()), ..object() };
    assert_eq!(finalizer::changed_policy(&backup), None, "a user has removed the finalizer");
    backup.metadata.generation = Some(2);
    assert_eq!(finalizer::changed_policy(&backup), Some(DeletionPolicy::Delete));
    backup.metadata.finalizers = Some(vec![zke_api::ARTIFACT_FINALIZER.to_owned()]);
    assert_eq!(finalizer::changed_policy(&backup), None);
    backup.spec.deletion_policy = DeletionPolicy::Retain;
    assert_eq!(finalizer::changed_policy(&backup), Some(DeletionPolicy::Retain));

    let next = status::of_ended(&Request::resolve(backup));
    assert_eq!((next.observed_generation, next.conditions[0].observed_generation), (Some(2), Some(2)));
    assert!(status::events_for_change(&done, &next).is_none());
}

#[test]
fn a_backup_that_is_created_from_an_export_does_not_run_and_names_the_original_file() {
    assert!(origin::correction(&object()).is_some(), "the uid is recorded before the start");
    let pods = vec![pod("p", report(&path(), ENSEMBLE_ID))];
    let done = seen(&request(), Some(ended("Complete", "", "")), pods, 60);
    let mut backup = ZkBackup { status: Some(done), ..object() };
    let patch = origin::correction(&backup).unwrap();
    backup.metadata.annotations = serde_json::from_value(patch["metadata"]["annotations"].clone()).unwrap();
    assert!(origin::correction(&backup).is_none() && origin::original(&backup).is_none());

    assert_eq!(finalizer::archive(&Request::resolve(backup.clone()), None), Some(path()));
    backup.metadata.uid = Some("another".to_owned());
    assert_eq!(finalizer::archive(&Request::resolve(backup.clone()), None), None, "a copy with a status");
    let archive = backup.archive().unwrap();
    backup.status = None;
    assert_eq!(origin::correction(&backup), None);
    let status = seen(&Request::resolve(backup.clone()), None, Vec::new(), 1);
    let (reason, message) = ready(&status);
    assert_eq!((status.phase, reason), (Some(BackupPhase::Failed), "Copied"));
    assert!(message.contains(&format!("zk/shop/{} on claim vault", path())), "{message}");
    assert_eq!(status.ensemble_id, None, "the finalizer must find no archive to delete");

    backup.status = Some(status);
    let by_name: zke_api::Restore =
        serde_json::from_value(json!({"backupRef": {"name": "before-sale"}})).unwrap();
    assert_eq!(by_name.resolve(Some(&backup)), Ok(archive));
    backup.annotations_mut().remove(zke_api::copy::DETAILS_ANNOTATION);
    assert_eq!(by_name.resolve(Some(&backup)).unwrap().path, path(), "an export of 0.2.0");
    for path in ["../a.zks", "a/$(AWS_SECRET_ACCESS_KEY)"] {
        backup.annotations_mut().insert(zke_api::copy::ARCHIVE_ANNOTATION.to_owned(), path.to_owned());
        assert!(by_name.resolve(Some(&backup)).is_err(), "{path}");
    }
}

#[test]
fn the_deletion_of_a_backup_waits_only_for_an_unfinished_restore_from_it() {
    let pods = vec![pod("p", report(&path(), ENSEMBLE_ID))];
    let mut done = request();
    done.status = seen(&done, Some(ended("Complete", "", "")), pods, 60);
    let restored = |restore: &Value, type_: &str, reason: &str, generation: i64| {
        let known =
            json!({"type": type_, "status": "True", "reason": reason, "observedGeneration": generation});
        let object = json!({
            "apiVersion": "zkensemble.dev/v1alpha1", "kind": "ZkEnsemble",
            "metadata": {"name": "new", "generation": 2},
            "spec": {"bootstrap": {"restore": restore}},
            "status": {"conditions": [known]},
        });
        serde_json::from_value::<kube::api::DynamicObject>(object).unwrap()
    };
    let by_name = |name: &str| json!({"backupRef": {"name": name}});
    let file = format!("zk/shop/{}", path());
    let by_file = |claim: &str| json!({"persistentVolumeClaim": {"claimName": claim, "path": file}});
    let own = by_name("before-sale");
    assert_eq!(
        zke_api::safety::START_FAILURES,
        [zke_plan::Reason::ArchiveRefused.name(), zke_plan::Reason::RestoreFailed.name()]
    );
    for (ensemble, expected) in [
        (restored(&own, "Reconciling", "Bootstrapping", 2), true),
        (restored(&by_file("vault"), "Reconciling", "Bootstrapping", 2), true),
        (restored(&by_name("other"), "Reconciling", "Bootstrapping", 2), false),
        (restored(&by_file("other"), "Reconciling", "Bootstrapping", 2), false),
        (restored(&own, "Initialized", "Serving", 1), false),
        (restored(&own, "Stalled", "RestoreFailed", 2), false),
        (restored(&own, "Stalled", "ArchiveRefused", 2), false),
        (restored(&own, "Stalled", "ArchiveRefused", 1), true),
        (restored(&own, "Stalled", "VolumesInTheWay", 2), true),
    ] {
        assert_eq!(in_use::needs_archive(&ensemble, &done), expected, "{}", ensemble.data);
    }
    let mut ensemble = restored(&own, "Reconciling", "Bootstrapping", 2);
    assert!(!in_use::needs_archive(&ensemble, &request()), "an unfinished backup is never restored");
    ensemble.metadata.deletion_timestamp = object().metadata.creation_timestamp;
    assert!(!in_use::needs_archive(&ensemble, &done));

    assert_eq!(status::of_deleted(&done, None, None, at(70)), done.status);
    let waiting =
        Request { status: status::of_deleted(&done, Some("ZkEnsemble new"), None, at(70)), ..done.clone() };
    let note = status::events_for_change(&done.status, &waiting.status).unwrap().note.unwrap();
    assert!(note.contains("ZkEnsemble new"), "{note}");
    assert_eq!(status::of_deleted(&waiting, Some("ZkEnsemble new"), None, at(80)), waiting.status);
    let released = status::of_deleted(&waiting, None, None, at(9_000));
    assert_eq!(status::in_use_changed(&released).map(|time| time.0), Some(at(9_000)));
}

#[tokio::test]
async fn a_removal_uses_the_image_of_the_leader_after_a_move_to_another_registry() {
    let mut ensemble = ensemble();
    ensemble.status.leader = Some("shop-0".to_owned());
    let leader =
        json!({"metadata": {}, "spec": {"containers": [{"name": "zkd", "image": "new.example/zkd"}]}});
    let (_, job) =
        step(&deleted(&ensemble), Some(&ensemble), &[("pods", json!({"metadata": {}, "items": [leader]}))])
            .await
            .unwrap();
    assert_eq!(job["spec"]["template"]["spec"]["containers"][0]["image"], "new.example/zkd");
}
