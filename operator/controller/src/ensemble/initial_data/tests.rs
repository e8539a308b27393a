//! Tests of the Jobs that check and restore an archive.

use super::*;
use crate::kubernetes::fake_api;

pub(super) fn on_claim(claim: &str, path: &str, sha256: Option<String>) -> Files {
    let restore = json!({"persistentVolumeClaim": {"claimName": claim, "path": path, "sha256": sha256}});
    Files::Archive(Box::new(serde_json::from_value::<Restore>(restore).unwrap().named_file().unwrap()))
}

#[test]
fn a_restore_that_failed_or_never_began_is_tried_again_with_the_next_pod() {
    let target_of = |uid: &str, size: &str| {
        let pod: Pod = serde_json::from_value(json!({"metadata": {"uid": uid}})).unwrap();
        let claim = json!({"status": {"capacity": {"storage": size}}});
        target(&pod, Some(&serde_json::from_value(claim).unwrap()))
    };
    let (before, next) = (target_of("before", "1Gi"), target_of("next", "1Gi"));
    let job = |status: serde_json::Value| -> Job {
        let metadata = serde_json::json!({"annotations": {TARGET_ANNOTATION: before}});
        serde_json::from_value(serde_json::json!({"metadata": metadata, "status": status})).unwrap()
    };
    let ended =
        |how: &str| job(serde_json::json!({"conditions": [{"type": how, "status": "True"}], "ready": 0}));
    let active = |ready: u32| job(serde_json::json!({"active": 1, "ready": ready}));
    for idle in [ended("Failed"), active(0)] {
        assert!(is_outdated(&idle, Some(&next)));
        assert!(is_outdated(&idle, Some(&target_of("before", "2Gi"))), "the volume has grown");
        assert!(!is_outdated(&idle, Some(&before)));
        assert!(!is_outdated(&idle, None), "there is no pod to restore to");
    }
    for other in [ended("Complete"), active(1)] {
        assert!(!is_outdated(&other, Some(&next)));
    }
}

#[test]
fn an_import_is_confirmed_only_by_checks_with_the_same_position() {
    let job = json!({"metadata": {"name": "shop-fill", "annotations": {POSITION_ANNOTATION: "before"}}});
    let job: Job = serde_json::from_value(job).unwrap();
    let at = |position: Option<&str>| Restoration {
        position: position.map(str::to_owned),
        ..Restoration::default()
    };
    assert_eq!(at(Some("before")).doubt_about(&job), None);
    for other in [Some("after"), None] {
        assert!(at(other).doubt_about(&job).unwrap().contains("delete Job shop-fill"), "{other:?}");
    }
    assert_eq!(at(None).doubt_about(&Job::default()), None, "an archive does not change");
}

#[test]
fn the_archive_is_checked_again_after_the_user_of_the_pods_is_corrected() {
    let name = |replicas: u32, user: u32| {
        let pods = json!({"spec": {"securityContext": {"runAsUser": user}}});
        let object = json!({
            "apiVersion": "zkensemble.dev/v1alpha1", "kind": "ZkEnsemble",
            "metadata": {"name": "shop", "namespace": "retail", "uid": "u"},
            "spec": {"replicas": replicas, "storage": {"size": "5Gi"}, "podTemplate": pods},
        });
        let ensemble = Ensemble::resolve(serde_json::from_value(object).unwrap());
        let bootstrap = json!({"restore": {"backupRef": {"name": "first"}}});
        let source = Source::of(&serde_json::from_value(bootstrap).unwrap(), None);
        let files = on_claim("vault", "b.zks", None);
        check_job(&ensemble, &source, &files, &ensemble.image(), "")
    };
    assert_ne!(name(3, 1000), name(3, 4711));
    assert_eq!(name(3, 4711), name(5, 4711));
}

#[test]
fn the_check_jobs_of_an_earlier_spec_are_outdated() {
    let job = |name: &str, deleted: Option<&str>| -> (String, Job) {
        let job = json!({"metadata": {"name": name, "deletionTimestamp": deleted}});
        (name.to_owned(), serde_json::from_value(job).unwrap())
    };
    let jobs = BTreeMap::from([
        job("shop-check-archive-earlier", None),
        job("shop-check-archive-deleted", Some("2026-01-01T00:00:00Z")),
        job("shop-check-archive-current", None),
        job("shop-restore", None),
    ]);
    let files = on_claim("vault", "b.zks", None);
    let checks = BTreeMap::from([("shop-check-archive-current".to_owned(), Data { files, epoch_above: 0 })]);
    let outdated = earlier_checks(&jobs, "shop-check-archive-", &checks);
    assert_eq!(outdated, [jobs["shop-check-archive-earlier"].clone()]);
}

/// Returns an ensemble with this `spec.bootstrap`, and the Job that checks its archive `b.zks`.
fn with_check_job(bootstrap: &serde_json::Value) -> (Ensemble, Job) {
    let object = json!({
        "apiVersion": "zkensemble.dev/v1alpha1", "kind": "ZkEnsemble",
        "metadata": {"name": "shop", "namespace": "retail", "uid": "u"},
        "spec": {"replicas": 3, "storage": {"size": "5Gi"}, "bootstrap": bootstrap},
    });
    let ensemble = Ensemble::resolve(serde_json::from_value(object).unwrap());
    let source = Source::of(&serde_json::from_value(from_archive()).unwrap(), None);
    let files = on_claim("vault", "b.zks", None);
    let job = jobs::check(
        &ensemble,
        check_job(&ensemble, &source, &files, &ensemble.image(), ""),
        &files,
        &ensemble.image(),
    );
    (ensemble, job)
}

fn from_archive() -> serde_json::Value {
    json!({"restore": {"persistentVolumeClaim": {"claimName": "vault", "path": "b.zks"}}})
}

#[tokio::test]
async fn the_check_job_is_deleted_after_the_bootstrap_was_removed_from_the_spec() {
    let (ensemble, job) = with_check_job(&json!(null));
    let mut answers = json!({"jobs": {"metadata": {}, "items": [job]}});
    answers[job.name_any()] = json!(job);
    let (client, writes) = fake_api::recording_client(answers);
    clean_up(&client, &ensemble).await.unwrap();
    let methods: Vec<_> = writes.lock().unwrap().iter().map(|(method, _)| method.to_string()).collect();
    assert_eq!(methods, ["DELETE"]);
}

#[tokio::test]
async fn a_check_whose_pods_were_all_deleted_runs_again() {
    let kept = json!({"metadata": {"name": "a"}});
    let leaving = json!({"metadata": {"name": "b", "deletionTimestamp": "2026-01-01T00:00:00Z"}});
    for (reason, pods, expected) in [
        ("BackoffLimitExceeded", json!([]), JobState::Absent),
        ("BackoffLimitExceeded", json!([leaving]), JobState::Absent),
        ("BackoffLimitExceeded", json!([kept, leaving]), JobState::Failed),
        ("DeadlineExceeded", json!([]), JobState::Failed),
    ] {
        let (ensemble, mut job) = with_check_job(&from_archive());
        let status = json!({"conditions": [{"type": "Failed", "status": "True", "reason": reason}]});
        job.status = Some(serde_json::from_value(status).unwrap());
        let client = fake_api::client(json!({
            "jobs": {"metadata": {}, "items": [job]},
            "pods": {"metadata": {}, "items": pods},
            "zkbackups": [],
        }));
        let seen = Restoration::read(
            &client,
            &ensemble,
            None,
            None,
            Sets { of_chart: None, own_uid: None, own_claims: &BTreeMap::new() },
        )
        .await
        .unwrap();
        assert_eq!(seen.check, expected, "{reason}: {pods}");
        assert_eq!(seen.outdated.len(), usize::from(expected == JobState::Absent));
    }
}

#[test]
fn all_check_jobs_must_succeed_and_one_failure_is_reported_immediately() {
    use JobState::{Absent, Failed, Running, Succeeded};
    for (states, expected) in [
        ([Succeeded, Succeeded, Succeeded], Succeeded),
        ([Succeeded, Running, Succeeded], Running),
        ([Succeeded, Running, Absent], Absent),
        ([Running, Absent, Failed], Failed),
    ] {
        assert_eq!(combined_state(states.into_iter()), expected, "{states:?}");
    }
}

#[test]
fn the_epoch_is_read_even_from_an_ensemble_with_an_unreadable_spec() {
    let ensemble = serde_json::json!({
        "spec": {"replicas": "as many as a later version likes"},
        "status": {"ensembleID": "0a", "lastZxid": "0x300000007"},
    });
    assert_eq!(epoch_of(&ensemble, "0a"), Some(3));
    assert_eq!(epoch_of(&ensemble, "0b"), None);
}
