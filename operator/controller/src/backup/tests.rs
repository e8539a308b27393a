//! Compares the rendered Jobs with `golden.yaml`, and tests the status that follows from Jobs and their pods.

mod buckets;
mod removal;

use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::Pod;
use serde_json::json;
use zke_api::condition;
use zke_api::{ZkEnsemble, ZkEnsembleStatus};
use zke_plan::backup::WaitReason;

use super::*;
use crate::model::ensemble::Ensemble;
use crate::model::pod_ids::PodIds;

const ENSEMBLE_ID: &str = "0000000000000000000000000000000a";

fn object() -> ZkBackup {
    crate::tests::from_yaml(
        r#"
apiVersion: zkensemble.dev/v1alpha1
kind: ZkBackup
metadata: {name: before-sale, namespace: retail, uid: 99999999-aaaa-bbbb-cccc-dddddddddddd, generation: 1, creationTimestamp: "2026-06-01T00:00:00Z"}
spec:
  ensembleRef: {name: shop}
  destination: {persistentVolumeClaim: {claimName: vault, subPath: zk/shop}}
  deadlineSeconds: 600
  deletionPolicy: Delete
"#,
    )
    .unwrap()
}

fn request() -> Request {
    Request::resolve(object())
}

fn ensemble() -> Ensemble {
    let mut object: ZkEnsemble = crate::tests::from_yaml(
        r#"
apiVersion: zkensemble.dev/v1alpha1
kind: ZkEnsemble
metadata: {name: shop, namespace: retail, uid: e, generation: 4}
spec:
  replicas: 3
  version: 9.8.7
  storage: {size: 5Gi}
  image: {pullPolicy: Always, pullSecrets: [{name: registry}]}
  scheduling:
    antiAffinity: Required
    nodeSelector: {disk: fast}
    priorityClassName: high
    tolerations: [{key: storage, operator: Exists}]
"#,
    )
    .unwrap();
    object.status =
        Some(ZkEnsembleStatus { ensemble_id: Some(ENSEMBLE_ID.to_owned()), ..ZkEnsembleStatus::default() });
    Ensemble::resolve(object)
}

/// The time this many seconds after the creation of the backup.
fn at(second: i64) -> Timestamp {
    Timestamp::from_second(request().created.as_second() + second).unwrap()
}

fn made() -> Job {
    let mut job = job::backup(&request(), &ensemble(), "shop-2", at(45));
    job.metadata.uid = Some("job-uid".to_owned());
    job
}

fn ended(type_: &str, reason: &str, message: &str) -> Job {
    let mut job = made();
    let condition = json!({"type": type_, "status": "True", "reason": reason, "message": message});
    job.status = Some(serde_json::from_value(json!({"conditions": [condition]})).unwrap());
    job
}

#[tokio::test]
async fn finished_backups_of_other_ensembles_are_not_observed() {
    let backup = |name: &str, phase: &str, id: &str| {
        let metadata = json!({"name": name, "managedFields": [{"manager": "kubectl"}]});
        json!({"metadata": metadata, "spec": request().spec, "status": {"phase": phase, "ensembleID": id}})
    };
    let Ensemble { spec, status, .. } = ensemble();
    let metadata = json!({"name": "shop", "namespace": "retail", "uid": "e"});
    let client = crate::kubernetes::fake_api::client(json!({
        "retail": {"metadata": {"name": "retail"}},
        "shop": {"metadata": metadata, "spec": spec, "status": status},
        "zkbackups": [
            backup("before-sale", "Pending", ENSEMBLE_ID),
            backup("unrelated", "Succeeded", "b"),
            backup("rival", "Running", "b"),
            backup("earlier", "Failed", ENSEMBLE_ID),
        ],
    }));
    let others = Observation::take(&client, &request()).await.unwrap().others;
    assert_eq!(others.iter().map(ResourceExt::name_any).collect::<Vec<_>>(), ["rival", "earlier"]);
    assert!(others.iter().all(|other| other.metadata.managed_fields.is_none()));
}

fn with_small_jobs() -> Ensemble {
    let mut ensemble = ensemble();
    ensemble.spec.job_resources = serde_json::from_value(json!({"cpu": "200m"})).unwrap();
    ensemble
}

#[tokio::test]
async fn a_job_whose_pod_is_refused_is_created_again_with_changed_resources() {
    let next = async |job: Job, pods: Vec<Pod>| {
        let mut request = request();
        request.status = seen(&request, Some(job.clone()), Vec::new(), 50);
        let Ensemble { spec, status, .. } = with_small_jobs();
        let metadata = json!({"name": "shop", "namespace": "retail", "uid": "e"});
        let client = crate::kubernetes::fake_api::client(json!({
            "retail": {"metadata": {"name": "retail"}},
            "shop": {"metadata": metadata, "spec": spec, "status": status},
            "before-sale-backup": job,
            "pods": {"apiVersion": "v1", "kind": "PodList", "metadata": {}, "items": pods},
            "events": [{"metadata": {}, "involvedObject": {}, "reason": "FailedCreate", "message": "limit"}],
        }));
        let observation = Observation::take(&client, &request).await.unwrap();
        let verdict = judge(&observation.attempt(&request, &[]), at(60));
        status::next(&request, &observation, &verdict, at(60))
    };
    let status = next(made(), Vec::new()).await;
    assert_eq!(status.phase, Some(BackupPhase::Pending));
    let deleted = seen(&Request { status, ..request() }, None, Vec::new(), 61);
    assert_eq!(deleted.phase, Some(BackupPhase::Pending), "the backup is not lost with this Job");

    assert_eq!(next(made(), vec![Pod::default()]).await.phase, Some(BackupPhase::Running));
    assert_eq!(next(made(), vec![pod_in_phase("Pending")]).await.phase, Some(BackupPhase::Running));
    let current = job::backup(&request(), &with_small_jobs(), "shop-2", at(45));
    assert_eq!(next(current, Vec::new()).await.phase, Some(BackupPhase::Running));
}

#[test]
fn the_removal_job_has_the_resources_of_the_backup_if_the_ensemble_is_deleted() {
    let own = job::backup(&request(), &with_small_jobs(), "shop-2", at(45));
    let done = Request { status: seen(&request(), Some(own), Vec::new(), 60), ..request() };
    let cpu = |ensemble: Option<&Ensemble>| {
        let mut removal = json!(job::removal(&done, ensemble, PodIds::OF_IMAGE, "i".to_owned(), &path()));
        removal["spec"]["template"]["spec"]["containers"][0]["resources"]["limits"]["cpu"].take()
    };
    assert_eq!(cpu(None), "200m");
    assert_eq!(cpu(Some(&ensemble())), "1");
}

#[tokio::test]
async fn an_outdated_job_is_deleted_once_and_its_backup_stays_pending() {
    let (mut object, mut job) = (object(), made());
    let (uid, now) = (object.uid().unwrap(), Timestamp::now());
    object.annotations_mut().insert(origin::UID_ANNOTATION.to_owned(), uid);
    object.metadata.creation_timestamp = Some(now.into());
    job.metadata.deletion_timestamp = Some(now.into());
    let Ensemble { spec, status, .. } = with_small_jobs();
    let metadata = json!({"name": "shop", "namespace": "retail", "uid": "e"});
    let client = crate::kubernetes::fake_api::client(json!({
        "retail": {"metadata": {"name": "retail"}},
        "shop": {"metadata": metadata, "spec": spec, "status": status},
        "before-sale-backup": job,
        "pods": {"apiVersion": "v1", "kind": "PodList", "metadata": {}, "items": []},
        "events": [{"metadata": {}, "involvedObject": {}, "reason": "FailedCreate", "message": "limit"}],
        "status": object,
    }));
    let metrics = crate::runtime::metrics::Metrics::new().unwrap();
    // Without the Lease, an attempt to delete the Job fails.
    let context = Context {
        client: client.clone(),
        watches: watches::Watches { client: client.clone(), failures: metrics.watch_failures.clone() },
        recorder: kube::runtime::events::Recorder::new(client.clone(), FIELD_MANAGER.into()),
        metrics,
        held: crate::runtime::lease::LeaseValidity::default(),
    };
    let (backups, request) = (Api::namespaced(client, "retail"), Request::resolve(object.clone()));
    let run = Run { context: &context, backups: &backups, object, request };
    assert_eq!(run.once().await.unwrap(), Action::requeue(AGAIN));

    let observation = Observation::take(&context.client, &run.request).await.unwrap();
    let verdict = judge(&observation.attempt(&run.request, &[]), now);
    let next = status::next(&run.request, &observation, &verdict, now);
    assert_eq!((next.phase, next.job), (Some(BackupPhase::Pending), None));
}

#[test]
fn a_job_has_no_sidecar_if_the_members_have_none() {
    let mut ensemble = ensemble();
    let metadata = json!({
        "labels": {"sidecar.istio.io/inject": "false", "linkerd.io/inject": "enabled"},
        "annotations": {"linkerd.io/inject": "disabled"},
    });
    ensemble.spec.pod_template = serde_json::from_value(json!({"metadata": metadata})).unwrap();
    let pod =
        json!(job::backup(&request(), &ensemble, "shop-2", at(0)))["spec"]["template"]["metadata"].take();
    assert_eq!(pod["annotations"], metadata["annotations"]);
    assert!(
        pod["labels"]["sidecar.istio.io/inject"] == "false" && pod["labels"]["linkerd.io/inject"].is_null(),
        "{pod}"
    );
}

/// A pod whose container has the state `terminated`.
fn pod(name: &str, terminated: serde_json::Value) -> Pod {
    let container = json!({
        "name": "zkd", "image": "i", "imageID": "i", "ready": false, "restartCount": 0,
        "state": {"terminated": terminated},
    });
    serde_json::from_value(json!({
        "metadata": {"name": name},
        "status": {"phase": "Failed", "containerStatuses": [container]},
    }))
    .unwrap()
}

fn report(path: &str, ensemble_id: &str) -> serde_json::Value {
    let artifact = json!({
        "path": path, "sizeBytes": 4096, "sha256": "ab".repeat(32), "formatVersion": 1, "index": 70, "term": 3,
        "zxid": "0x200000007", "ensembleID": ensemble_id, "memberID": "0000000000000003", "serverVersion": "9.8.7",
    });
    let report = json!({"result": "Succeeded", "reason": "Verified", "message": "m", "artifact": artifact});
    json!({"exitCode": 0, "reason": "Completed", "message": report.to_string()})
}

fn path() -> String {
    request().archive_path(ENSEMBLE_ID)
}

/// Returns the status after this Job and these pods were observed.
fn seen(request: &Request, job: Option<Job>, pods: Vec<Pod>, second: i64) -> ZkBackupStatus {
    let observation = Observation::of(job, pods);
    let verdict = judge(&observation.attempt(request, &[]), at(second));
    status::next(request, &observation, &verdict, at(second))
}

fn ready(status: &ZkBackupStatus) -> (&str, &str) {
    let mut conditions = status.conditions.iter();
    let ready = conditions.find(|condition| condition.type_ == condition::READY).unwrap();
    (&ready.reason, &ready.message)
}

fn holds(status: &ZkBackupStatus, type_: &str) -> bool {
    condition::is_true(&status.conditions, type_)
}

#[test]
fn a_safety_backup_ends_with_the_report_of_its_pod_before_its_job_is_complete() {
    let safety = Request { is_safety: true, ..request() };
    let phase = |pod| seen(&safety, Some(made()), vec![pod], 60).phase.unwrap();
    assert_eq!(phase(pod("p", report(&path(), ENSEMBLE_ID))), BackupPhase::Succeeded);
    assert_eq!(phase(pod("p", report(&path(), "of another ensemble"))), BackupPhase::Failed);
    assert_eq!(phase(pod("p", json!({"exitCode": 137}))), BackupPhase::Running);
}

#[test]
fn a_backup_job_uses_the_image_of_its_member_even_if_the_spec_differs() {
    let mut job = job::backup(&request(), &ensemble(), "shop-2", at(45));
    let containers = json!([{"name": "proxy"}, {"name": "zkd", "image": "r.example/zkd:1"}]);
    let member = serde_json::from_value(json!({"metadata": {}, "spec": {"containers": containers}})).unwrap();
    job::copy_image_and_placement(&mut job, &request(), &member);
    let pod = job.spec.unwrap().template.spec.unwrap();
    assert_eq!(pod.containers[0].image.as_deref(), Some("r.example/zkd:1"));
    assert_eq!(pod.node_selector, None);
}

#[test]
fn jobs_match_the_golden_file() {
    let ensemble = ensemble();
    let documents = [
        job::backup(&request(), &ensemble, "shop-2", at(45)),
        job::removal(
            &request(),
            Some(&ensemble),
            PodIds::OF_IMAGE,
            "ghcr.io/zkensemble/zkd:9.8.7".to_owned(),
            &path(),
        ),
        job::removal(&request(), None, PodIds::OF_IMAGE, "ghcr.io/zkensemble/zkd:9.8.7".to_owned(), &path()),
    ];
    let rendered = documents.map(|job| serde_saphyr::to_string(&job).unwrap()).join("---\n");
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/src/backup/golden.yaml");
    if std::env::var_os("ZKE_BLESS").is_some() {
        std::fs::write(path, &rendered).unwrap();
    }
    let golden = std::fs::read_to_string(path).unwrap();
    assert!(rendered == golden, "ZKE_BLESS=1 writes golden.yaml again; check the difference:\n{rendered}");
}

#[test]
fn backup_pods_do_not_match_the_member_selector() {
    let job = made();
    let labels = job.spec.unwrap().template.metadata.unwrap().labels.unwrap();
    let selector = ensemble().names.selector();
    assert!(!selector.iter().all(|(key, value)| labels.get(key) == Some(value)), "{labels:?}");
    assert_eq!(labels.get(zke_api::NAME_LABEL), None, "it would wake the ensemble's reconciler");
}

#[test]
fn the_longest_names_fit() {
    let mut request = request();
    request.name = "x".repeat(55);
    for name in [request.job(), request.removal_job()] {
        assert!(name.len() <= 63, "{name}");
    }
}

#[test]
fn a_backup_with_a_verified_archive_succeeds() {
    let pods = vec![pod("p", report(&path(), ENSEMBLE_ID))];
    let status = seen(&request(), Some(ended("Complete", "", "")), pods, 60);
    assert_eq!(status.phase, Some(BackupPhase::Succeeded));
    assert_eq!(status.artifact.as_ref().unwrap().zxid, "0x200000007");
    assert_eq!(status.member.as_deref(), Some("shop-2"));
    assert_eq!(status.image.as_deref(), Some("ghcr.io/zkensemble/zkd:9.8.7"));
    assert!(holds(&status, condition::READY));
    assert!(!holds(&status, condition::RECONCILING) && !holds(&status, condition::STALLED));
}

#[test]
fn the_completion_time_is_the_end_of_the_job_even_if_it_is_observed_days_later() {
    let (end, later) = (at(50).to_string(), 3 * 86_400);
    let completed = |status: serde_json::Value| {
        let job = Job { status: Some(serde_json::from_value(status).unwrap()), ..made() };
        let pods = vec![pod("p", report(&path(), ENSEMBLE_ID))];
        seen(&request(), Some(job), pods, later).completion_time.unwrap().0
    };
    let complete = json!([{"type": "Complete", "status": "True"}]);
    assert_eq!(completed(json!({"conditions": complete, "completionTime": end})), at(50));
    assert_eq!(completed(json!({"conditions": complete})), at(later));
    let failed = json!([{"type": "Failed", "status": "True", "lastTransitionTime": end}]);
    assert_eq!(completed(json!({"conditions": failed})), at(50));
}

#[test]
fn a_backup_with_a_missing_or_invalid_report_fails() {
    let other = "0000000000000000000000000000000b";
    let elsewhere = format!("{ENSEMBLE_ID}/../../etc/passwd");
    for (pods, reason) in [
        (Vec::new(), "ReportMissing"),
        (vec![pod("p", json!({"exitCode": 0, "message": "{\"result\":"}))], "ReportMissing"),
        (vec![pod("p", report(&path(), other))], "WrongEnsemble"),
        (vec![pod("p", report(&elsewhere, ENSEMBLE_ID))], "ReportUnreadable"),
    ] {
        let status = seen(&request(), Some(ended("Complete", "", "")), pods, 60);
        assert_eq!(status.phase, Some(BackupPhase::Failed));
        assert_eq!(ready(&status).0, reason);
        assert!(status.artifact.is_none());
    }
}

#[test]
fn a_failed_backup_reports_the_reason() {
    let full = r#"{"result":"Failed","reason":"NoSpace","message":"writing x.zks: no space is left"}"#;
    let evicted: Pod = serde_json::from_value(json!({
        "metadata": {"name": "p"},
        "status": {"phase": "Failed", "reason": "Evicted", "message": "The node was low on memory"},
    }))
    .unwrap();
    for (pods, reason, part) in [
        (vec![pod("p", json!({"exitCode": 1, "message": full}))], "NoSpace", "no space is left"),
        (
            vec![pod("p", json!({"exitCode": 137, "reason": "OOMKilled"}))],
            "OOMKilled",
            "exit code 137 (signal 9)",
        ),
        (
            vec![pod("p", json!({"exitCode": 1, "reason": "Error", "message": "a\npanicked\n"}))],
            "PodDied",
            "code 1: panicked",
        ),
        (vec![evicted], "Evicted", "low on memory"),
        (vec![], "BackoffLimitExceeded", "reached the limit"),
    ] {
        let job = ended("Failed", "BackoffLimitExceeded", "Job has reached the limit");
        let status = seen(&request(), Some(job), pods, 60);
        assert_eq!(status.phase, Some(BackupPhase::Failed));
        assert_eq!(ready(&status).0, reason);
        assert!(ready(&status).1.contains(part), "{}", ready(&status).1);
        assert!(holds(&status, condition::STALLED), "kstatus reads failure from it");
    }
}

#[test]
fn an_exceeded_deadline_is_reported_with_the_last_status() {
    let mut request = request();
    let pending: Pod = serde_json::from_value(json!({
        "metadata": {"name": "p"},
        "status": {"phase": "Pending", "conditions": [{
            "type": "PodScheduled", "status": "False", "reason": "Unschedulable",
            "message": "persistentvolumeclaim \"vault\" not found",
        }]},
    }))
    .unwrap();
    request.status = seen(&request, Some(made()), vec![pending], 60);
    assert_eq!(request.status.phase, Some(BackupPhase::Running));
    assert!(ready(&request.status).1.contains("\"vault\" not found"));
    // Kubernetes deletes the pod before it marks the Job as failed.
    request.status = seen(&request, Some(made()), Vec::new(), 600);
    let job = ended("Failed", "DeadlineExceeded", "Job was active longer than specified deadline");
    let status = seen(&request, Some(job), Vec::new(), 601);
    assert_eq!(ready(&status).0, "DeadlineExceeded");
    assert!(ready(&status).1.contains("not done within 600 s; last status: its pod cannot be scheduled"));
}

fn pod_in_phase(phase: &str) -> Pod {
    serde_json::from_value(json!({"metadata": {"name": "p"}, "status": {"phase": phase}})).unwrap()
}

#[test]
fn a_backup_of_a_deleted_ensemble_fails_only_if_its_pod_cannot_start() {
    let request = request();
    let reason = |phases: &[&str]| {
        let pods = phases.iter().copied().map(pod_in_phase).collect();
        let mut observation = Observation::of(Some(made()), pods);
        observation.obstacle = Some("secret not found".to_owned());
        let verdict = judge(&observation.attempt(&request, &[]), at(60));
        let status = status::next(&request, &observation, &verdict, at(60));
        ready(&status).0.to_owned()
    };
    assert_eq!(reason(&["Pending"]), "EnsembleDeleted");
    assert_eq!(reason(&["Failed", "Pending"]), "EnsembleDeleted");
    assert_eq!(reason(&["Running"]), "Running");
    assert_eq!(reason(&["Running", "Pending"]), "Running");
    assert_eq!(reason(&["Succeeded"]), "Running");
}

#[test]
fn the_status_shows_the_event_message_until_a_container_runs() {
    let request = request();
    let said = |pods| {
        let mut observation = Observation::of(Some(made()), pods);
        observation.obstacle = Some("told".to_owned());
        let status = status::next(&request, &observation, &Verdict::Running, at(60));
        ready(&status).1.to_owned()
    };
    let pod = |state: serde_json::Value| -> Pod {
        let container = json!({"name": "zkd", "image": "i", "imageID": "", "ready": false, "restartCount": 0, "state": state});
        let status = json!({"phase": "Pending", "containerStatuses": [container]});
        serde_json::from_value(json!({"metadata": {"name": "p"}, "status": status})).unwrap()
    };
    assert_eq!(said(Vec::new()), "told");
    assert_eq!(said(vec![pod(json!({"waiting": {"reason": "ContainerCreating"}}))]), "told");
    assert_eq!(said(vec![pod(json!({"running": {}}))]), "a snapshot is being taken from shop-2");
}

#[test]
fn a_suspended_job_is_reported() {
    let mut job = made();
    job.spec.as_mut().unwrap().suspend = Some(true);
    let status = seen(&request(), Some(job), Vec::new(), 60);
    assert!(ready(&status).1.contains("suspended"), "{}", ready(&status).1);
}

#[test]
fn a_failed_attempt_is_shown_while_the_next_one_runs() {
    let pods = vec![pod("p", json!({"exitCode": 137, "reason": "OOMKilled"}))];
    let status = seen(&request(), Some(made()), pods, 60);
    assert_eq!(status.phase, Some(BackupPhase::Running));
    assert!(ready(&status).1.contains("will be tried again: OOMKilled"), "{}", ready(&status).1);
}

#[test]
fn a_backup_is_lost_if_its_job_is_deleted_or_has_another_owner() {
    let mut request = request();
    request.status = seen(&request, Some(made()), Vec::new(), 60);
    let status = seen(&request, None, Vec::new(), 70);
    assert_eq!((status.phase, ready(&status).0), (Some(BackupPhase::Failed), "Lost"));

    let mut foreign = made();
    foreign.metadata.owner_references.as_mut().unwrap()[0].uid = "another".to_owned();
    let status = seen(&request, Some(foreign), Vec::new(), 70);
    assert_eq!(ready(&status).0, "Lost");
}

#[test]
fn a_backup_to_the_claim_of_a_member_fails_without_a_job() {
    let status_for = |claim: &str| {
        let mut request = request();
        request.spec.destination.persistent_volume_claim.as_mut().unwrap().claim_name = claim.to_owned();
        let mut observation = Observation::of(None, Vec::new());
        observation.ensemble = Some(ensemble());
        let verdict = judge(&observation.attempt(&request, &[]), at(1));
        status::next(&request, &observation, &verdict, at(1))
    };
    let status = status_for("data-shop-7");
    assert_eq!((status.phase, ready(&status).0), (Some(BackupPhase::Failed), "DestinationIsMemberClaim"));
    assert_eq!(status_for("data-shop-backups").phase, Some(BackupPhase::Pending));

    let mut observation = Observation::of(None, Vec::new());
    let labels = json!({"app.kubernetes.io/name": "zkd", "zkensemble.dev/name": "other"});
    observation.claim = Some(serde_json::from_value(json!({"metadata": {"labels": labels}})).unwrap());
    assert!(observation.attempt(&request(), &[]).to_member_claim);
}

#[test]
fn a_backup_avoids_a_member_that_is_short_of_space_or_failed_the_previous_backup() {
    // `earlier` are the phases of backups from shop-2, oldest first.
    let chosen = |low: &[u32], earlier: &[&str]| {
        let member = |ordinal: u32| {
            let (name, low) = (format!("shop-{ordinal}"), low.contains(&ordinal));
            json!({"name": name, "role": "Voter", "state": "InSync", "lowOnSpace": low})
        };
        let holds = |type_: &str| json!({"type": type_, "status": "True", "reason": "R", "message": "", "lastTransitionTime": at(0).to_string()});
        let members = [0, 1, 2].map(member);
        let conditions = ["Initialized", "Available"].map(holds);
        let mut ensemble = ensemble();
        ensemble.status.leader = Some("shop-0".to_owned());
        ensemble.status.members = serde_json::from_value(json!(members)).unwrap();
        ensemble.status.conditions = serde_json::from_value(json!(conditions)).unwrap();
        let mut observation = Observation::of(None, Vec::new());
        observation.ensemble = Some(ensemble);
        for (second, phase) in (0..).zip(earlier) {
            let ended = at(second).to_string();
            let status = json!({"phase": phase, "member": "shop-2", "ensembleID": ENSEMBLE_ID, "completionTime": ended});
            let mut backup = ZkBackup::new("earlier", request().spec);
            backup.status = Some(serde_json::from_value(status).unwrap());
            observation.others.push(backup);
        }
        let sources = observation.sources(&request());
        let verdict = judge(&observation.attempt(&request(), &sources), at(10));
        let Verdict::Start(pod) = verdict else { panic!("{verdict:?}") };
        pod.to_owned()
    };
    assert_eq!(chosen(&[2], &[]), "shop-1");
    assert_eq!(chosen(&[1, 2], &[]), "shop-0");
    assert_eq!(chosen(&[0, 1, 2], &[]), "shop-2");
    assert_eq!(chosen(&[], &["Succeeded", "Failed"]), "shop-1");
    assert_eq!(chosen(&[], &["Failed", "Succeeded"]), "shop-2");
}

#[test]
fn each_change_is_one_event() {
    let request = request();
    let nothing = ZkBackupStatus::default();
    let missing = seen(&request, None, Vec::new(), 1);
    assert_eq!(ready(&missing).0, WaitReason::EnsembleMissing.name());
    assert!(holds(&missing, condition::RECONCILING));
    let running = seen(&request, Some(made()), Vec::new(), 2);
    let lost = seen(&Request { status: running.clone(), ..request.clone() }, None, Vec::new(), 3);
    let reason = |before, after| status::events_for_change(before, after).map(|event| event.reason);
    assert_eq!(reason(&nothing, &missing).as_deref(), Some("EnsembleMissing"));
    assert_eq!(reason(&missing, &missing), None);
    assert_eq!(reason(&missing, &running).as_deref(), Some("Running"));
    assert_eq!(reason(&running, &lost).as_deref(), Some("Lost"));
}

#[test]
fn lost_writes_are_saved_from_the_named_member_even_without_a_majority() {
    let (mut object, mut ensemble) = (object(), ensemble());
    object.annotations_mut().insert(zke_api::LOST_WRITES_ANNOTATION.to_owned(), "shop-1".to_owned());
    let members = [("shop-1", "CatchingUp"), ("shop-2", "InSync")]
        .map(|(name, state)| json!({"name": name, "role": "Voter", "state": state}));
    ensemble.status.members = serde_json::from_value(json!(members)).unwrap();
    let request = Request::resolve(object);
    let job = job::backup(&request, &ensemble, "shop-1", at(1));
    assert!(json!(job).to_string().contains("ZKD_BACKUP_LOST_WRITES"));
    let mut observation = Observation::of(None, Vec::new());
    observation.ensemble = Some(ensemble);
    let sources = observation.sources(&request);
    assert_eq!(judge(&observation.attempt(&request, &sources), at(1)), Verdict::Start("shop-1"));
}
