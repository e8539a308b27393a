//! Runs the reconcilers of ZkRestores and ZkEnsembles together. Each round is that of a new operator.

mod chart;
mod latest;
mod log;
mod lost_pod;
mod moment;
mod own_backups;
mod recovery_point;
mod safety_backup;

use jiff::Timestamp;
use serde_json::{Value, json};
use zke_admin::v1::{DiskState, StatusResponse};

use super::cluster::Cluster;

const RESTORE: &str = "zkrestores/back";
const ENSEMBLE: &str = "zkensembles/zk";
const LONG_AGO: &str = "2020-01-01T00:00:00Z";

fn artifact() -> Value {
    json!({
        "path": "0a/b.zks", "sizeBytes": 300 << 20, "sha256": "ab".repeat(32), "formatVersion": 1, "index": 1, "term": 1,
        "zxid": "0x1", "ensembleID": "0a", "memberID": "01", "serverVersion": "0.2.0", "memoryBytes": 400 << 20,
    })
}

fn on_claim(name: &str) -> Value {
    json!({"persistentVolumeClaim": {"claimName": name}})
}

fn stopped(answer: &mut StatusResponse) {
    (answer.serving, answer.ready, answer.last_zxid) = (false, false, 70_000 << 32);
}

fn blank(answer: &mut StatusResponse) {
    *answer = StatusResponse {
        disk_state: DiskState::Blank.into(),
        member_id: answer.member_id,
        ..StatusResponse::default()
    };
}

/// Returns a running ensemble with the backup `first`.
async fn running() -> Cluster {
    let spec = json!({"ensembleRef": {"name": "zk"}, "destination": on_claim("vault")});
    let backup = json!({"spec": spec, "status": {"phase": "Succeeded", "artifact": artifact()}});
    Cluster::new()
        .after(8)
        .await
        .with("zkbackups/first", backup)
        .with("persistentvolumeclaims/vault", json!({}))
}

impl Cluster {
    /// Creates the ZkRestore with this uid, in place of an earlier one.
    async fn asked(&self, uid: &str, patch: Value) -> Self {
        let spec = json!({"ensembleRef": {"name": "zk"}, "confirmEnsembleID": self.status()["ensembleID"], "backupRef": {"name": "first"}});
        let new = self.without(RESTORE).without("jobs/back-").without("pods/job");
        new.with(RESTORE, json!({"metadata": {"uid": uid}, "spec": spec})).edited(patch).await
    }

    async fn edited(&self, spec: Value) -> Self {
        self.with(RESTORE, json!({"spec": spec})).round_of_restore(RESTORE).await
    }

    /// Ends the Job of the ZkRestore with this report.
    async fn reported(&self, report: Value) -> Self {
        let (type_, now) =
            (if report["result"] == "Failed" { "Failed" } else { "Complete" }, Timestamp::now().to_string());
        let job =
            json!({"status": {"completionTime": now, "conditions": [{"type": type_, "status": "True"}]}});
        let container = json!({"name": "zkd", "state": {"terminated": {"message": report.to_string()}}});
        let ended = self
            .with(self.find("jobs/back-").0, job)
            .with("pods/job", json!({"status": {"containerStatuses": [container]}}));
        ended.round_of_restore(RESTORE).await
    }

    async fn checked(&self, uid: &str, patch: Value) -> Self {
        let report = json!({"result": "Succeeded", "artifact": artifact(), "volumeBytesMin": 900 << 20, "memoryBytes": 800 << 20});
        // A file is measured first.
        self.asked(uid, patch).await.reported(report.clone()).await.reported(report).await
    }

    /// Continues a checked restore until its safety backup runs, and the members have stopped serving.
    async fn backing_up(&self) -> Self {
        let created = self.after(2).await.backup_reconciled().await;
        let stopping = created.with_pod("Running").await;
        assert_eq!(stopping.status()["operation"]["step"], "StopServing");
        stopping.answering(stopped).after(1).await
    }

    fn with_safety_backup(&self, phase: &str) -> Self {
        self.with(self.find("zkbackups/back-safety-").0, json!({"status": {"phase": phase}}))
    }

    fn answering(&self, change: fn(&mut StatusResponse)) -> Self {
        Self { change, ..self.clone() }
    }

    fn without(&self, prefix: &str) -> Self {
        let mut next = self.clone();
        next.store.objects.retain(|key, _| !key.starts_with(prefix));
        next
    }

    fn find(&self, prefix: &str) -> (&String, &Value) {
        self.store.objects.iter().find(|(key, _)| key.starts_with(prefix)).expect(prefix)
    }

    fn command(&self, job: &str) -> String {
        let words = &self.find(job).1["spec"]["template"]["spec"]["containers"][0]["command"];
        serde_json::from_value::<Vec<String>>(words.clone()).unwrap().join(" ")
    }

    /// Returns the phase and the reason of the ZkRestore after its next round.
    async fn verdict(&self) -> String {
        let next = self.round_of_restore(RESTORE).await;
        let status = &next.store.objects[RESTORE]["status"];
        format!("{} {}", status["phase"], status["conditions"][0]["reason"]).replace('"', "")
    }
}

#[tokio::test]
async fn a_restore_goes_forward_without_its_object_and_runs_once() {
    let running = running().await;
    let again = json!({"confirmEnsembleID": running.status()["ensembleID"]});
    let waiting = running.checked("1", json!({})).await.backing_up().await;
    assert_eq!(waiting.verdict().await, "Running BackingUp");
    let (_, safety) = waiting.find("zkbackups/back-safety-");
    assert_eq!(
        [&safety["spec"]["destination"], &safety["spec"]["deletionPolicy"]],
        [&on_claim("vault"), &json!("Retain")]
    );
    assert_eq!(safety["metadata"]["ownerReferences"], Value::Null);

    let committed = waiting.with_safety_backup("Succeeded").after(1).await;
    let id = committed.status()["ensembleID"].as_str().unwrap();
    assert_ne!(running.status()["ensembleID"], id);
    assert_eq!(committed.verdict().await, "Running Restoring");
    let filling = committed.without(RESTORE).without("zkbackups/first").answering(blank).after(3).await;
    let command = filling.command("jobs/zk-fill-");
    for part in ["restore /backup/0a/b.zks --sha256 abab", "--epoch-above 70000", id] {
        assert!(command.contains(part), "{command}");
    }
    let marks = &filling.find("persistentvolumeclaims/data-zk-2").1["metadata"]["annotations"];
    assert_eq!(
        [&marks[zke_api::ENSEMBLE_ID_ANNOTATION], &marks[zke_api::INITIALIZED_ANNOTATION]],
        [id, "true"]
    );

    let done = filling.answering(|_| {}).after(1).await.asked("2", again.clone()).await.after(1).await;
    assert_eq!(done.verdict().await, "Succeeded Restored");
    assert!(done.round_of_restore(RESTORE).await.said(RESTORE, "Ready").contains("Restart all applications"));
    assert_eq!(done.store.objects[RESTORE]["status"]["safetyBackup"], safety["metadata"]["name"]);
    assert_eq!([&done.status()["operation"], &done.status()["restoring"]], [&Value::Null; 2]);
    let other = json!({"confirmEnsembleID": again["confirmEnsembleID"], "backupRef": {"name": "second"}});
    assert_eq!(done.asked("3", other).await.verdict().await, "Rejected WrongEnsemble");
}

#[tokio::test]
async fn without_a_safety_backup_serving_resumes_and_does_not_stop_again() {
    let running = running().await;
    let waiting = running.checked("1", json!({})).await.backing_up().await;
    let late = waiting.with(ENSEMBLE, json!({"status": {"operation": {"deadline": LONG_AGO}}}));
    let deleted = waiting.with_safety_backup("Succeeded").without(RESTORE);
    for failed in [waiting.with_safety_backup("Failed"), late, deleted] {
        let resumed = failed.after(2).await;
        assert!(resumed.store.writes.contains(&"event SetServing".to_owned()), "{:?}", resumed.store.writes);
        let serving = resumed.answering(|_| {}).after(1).await;
        assert_eq!(serving.status()["operation"], Value::Null);
        assert_eq!(serving.status()["ensembleID"], running.status()["ensembleID"]);
        if serving.store.objects.contains_key(RESTORE) {
            assert_eq!(serving.verdict().await, "Failed SafetyBackupFailed");
        }
    }
}

#[tokio::test]
async fn nothing_stops_before_all_checks_have_passed() {
    let running = running().await;
    let (asked, checked) = (running.asked("1", json!({})).await, running.checked("1", json!({})).await);
    let file = json!({"backupRef": null, "persistentVolumeClaim": {"claimName": "vault", "path": "b.zks"}, "acceptDataLoss": true});
    let large = json!({"result": "Succeeded", "artifact": artifact(), "volumeBytesMin": 1000 << 20});
    let stale = checked.with(checked.find("jobs/back-").0, json!({"status": {"completionTime": LONG_AGO}}));
    let failed = json!({"type": "Failed", "status": "True", "reason": "BackoffLimitExceeded"});
    let without_pods =
        asked.with(asked.find("jobs/back-").0, json!({"status": {"conditions": [failed]}})).without("pods/");
    for (cluster, expected) in [
        (asked.clone(), "Pending CheckingArchive"),
        (without_pods, "Pending CheckingArchive"),
        (stale, "Pending CheckingArchive"),
        (asked.reported(json!({"result": "Failed", "reason": "WrongKey"})).await, "Failed WrongKey"),
        (asked.reported(large).await, "Failed VolumeTooSmall"),
        (
            asked.reported(json!({"result": "Succeeded", "artifact": artifact()})).await,
            "Failed VolumeTooSmall",
        ),
        (checked.without("zkbackups/first"), "Pending BackupPending"),
        (checked.edited(json!({"confirmEnsembleID": null})).await, "Pending ConsentMissing"),
        (
            checked.edited(json!({"safetyBackup": {"destination": on_claim("typo")}})).await,
            "Pending ClaimMissing",
        ),
        (running.checked("1", file).await, "Pending SafetyBackupMissing"),
        (checked.with_spec(json!({"suspend": true})), "Pending EnsembleSuspended"),
        (checked.with_spec(json!({"hibernate": true})), "Rejected EnsembleNotRunning"),
    ] {
        assert_eq!(cluster.verdict().await, expected);
        assert_eq!(
            cluster.round_of_restore(RESTORE).await.after(1).await.status()["restores"],
            Value::Null,
            "{expected}"
        );
    }
}

#[tokio::test]
async fn without_a_majority_a_restore_needs_consent_and_another_one_can_take_over() {
    let mut lost =
        running().await.answering(blank).with(ENSEMBLE, json!({"status": {"lastZxid": "0x900000001"}}));
    for pod in ["pods/zk-0", "pods/zk-1", "pods/zk-2"] {
        lost = lost.with(pod, json!({"status": {"conditions": []}}));
    }
    let since = (Timestamp::now() - jiff::SignedDuration::from_mins(1)).to_string();
    let condition = |type_, status| json!({"type": type_, "status": status, "lastTransitionTime": since});
    let conditions = [condition("Initialized", "True"), condition("Available", "False")];
    let lost = lost.with(ENSEMBLE, json!({"status": {"conditions": conditions}}));
    let asked = lost.after(1).await.checked("1", json!({})).await;
    assert_eq!(asked.verdict().await, "Pending ConsentMissing");
    assert_eq!(
        asked.edited(json!({"skipSafetyBackup": true})).await.verdict().await,
        "Pending ConsentMissing"
    );
    let one_is_silent = Cluster { members: 2, ..asked.clone() }.after(1).await;
    let early = one_is_silent.edited(json!({"acceptDataLoss": true})).await;
    assert_eq!(early.verdict().await, "Pending TooEarly");
    assert_eq!(early.edited(json!({"minWait": "0s"})).await.verdict().await, "Running Starting");
    let filling = asked.edited(json!({"acceptDataLoss": true})).await.after(4).await;
    let failure = json!({"status": {"conditions": [{"type": "Failed", "status": "True"}]}});
    let failed = filling.with(filling.find("jobs/zk-fill-").0, failure).after(1).await;
    assert_eq!(failed.verdict().await, "Running RestoreFailed");

    let file =
        json!({"backupRef": null, "persistentVolumeClaim": {"claimName": "vault", "path": "other.zks"}});
    let second = failed.checked("2", file).await.after(4).await;
    let command = second.command("jobs/zk-fill-");
    assert!(command.contains("other.zks --sha256 abab") && command.contains("--epoch-above 9 "), "{command}");
    let first = second.without(RESTORE).with(RESTORE, failed.store.objects[RESTORE].clone());
    assert_eq!(first.verdict().await, "Failed Superseded");
}

#[tokio::test]
async fn a_subtree_is_restored_by_a_job_whose_token_outlives_the_object() {
    let running = running().await;
    let spec = json!({"path": "/a$(B)", "overwrite": true, "dryRun": true});
    let asked = running.asked("1", spec.clone()).await.after(1).await;
    assert_eq!(asked.status()["operation"], Value::Null);
    let command = asked.command("jobs/back-subtree-");
    assert!(
        command.contains("--path /a$$(B) --token back/") && command.contains("--overwrite --dry-run"),
        "{command}"
    );
    assert_eq!(running.asked("2", spec).await.command("jobs/back-subtree-"), command);
    let done =
        asked.reported(json!({"result": "Succeeded", "subtree": {"created": 2, "dryRun": true}})).await;
    assert_eq!(done.verdict().await, "Succeeded DryRun");
    assert_eq!(done.store.objects[RESTORE]["status"]["subtree"]["created"], 2);
    let refused = json!({"result": "Failed", "reason": "NotFound"});
    assert_eq!(asked.reported(refused.clone()).await.verdict().await, "Failed NotFound");

    let expired = running.without("zkbackups/first").asked("3", json!({"path": "/a"})).await;
    assert_eq!(expired.reported(refused).await.verdict().await, "Pending BackupPending");
    let known = expired.reported(json!({"result": "Succeeded", "subtree": {"alreadyDone": true}})).await;
    assert_eq!(known.verdict().await, "Succeeded Restored");
}

#[tokio::test]
async fn the_check_reads_a_bucket_with_the_image_that_the_members_run() {
    let keys = json!({"data": {"key.txt": "eA==", "ca.crt": "eA=="}});
    let running = running().await.with("serviceaccounts/reader", json!({})).with("secrets/keys", keys);
    let running =
        running.with("pods/zk-1", json!({"spec": {"containers": [{"name": "zkd", "image": "older"}]}}));
    let file = json!({"bucket": "b", "account": "a", "container": "b", "path": "x.zks", "serviceAccountName": "reader"});
    for (store, url) in [("s3", "s3://b/x.zks"), ("azure", "az://b/x.zks")] {
        let spec = json!({"backupRef": null, store: file, "encryption": {"secretRef": {"name": "keys"}}});
        let asked = running.checked("1", spec).await;
        let command = asked.command("jobs/back-check-");
        assert!(command.contains(url) && command.contains("--backup-key-file"), "{command}");
        assert_eq!(
            asked.find("jobs/back-check-").1["spec"]["template"]["spec"]["containers"][0]["image"],
            "older"
        );
    }
}

#[tokio::test]
async fn one_member_that_is_too_old_prevents_a_restore() {
    let mut running = running().await;
    for (version, spec, expected) in [
        ("0.5.0", json!({}), "Rejected VersionTooOld"),
        ("0.5.0", json!({"path": "/a"}), "Rejected VersionTooOld"),
        (zke_api::version::OLDEST, json!({}), "Pending CheckingArchive"),
    ] {
        running.store.objects.get_mut(ENSEMBLE).unwrap()["status"]["members"][1]["version"] = json!(version);
        assert_eq!(running.asked("1", spec).await.verdict().await, expected, "{version}");
    }
}

#[tokio::test]
async fn a_waived_safety_backup_is_neither_made_nor_named() {
    let spec = json!({"backupRef": null, "persistentVolumeClaim": {"claimName": "vault", "path": "b.zks"}, "skipSafetyBackup": true});
    let stopping = running().await.checked("1", spec).await.after(2).await;
    let still_ready = stopping.answering(|answer| answer.serving = false).after(1).await;
    assert_eq!(still_ready.status()["operation"]["step"], "StopServing");
    let committed = still_ready.answering(stopped).after(1).await;
    assert_eq!(committed.verdict().await, "Running Restoring");
    assert_eq!(committed.status()["restores"][0]["safetyBackup"], Value::Null);
    assert!(!committed.store.objects.keys().any(|key| key.contains("-safety-")));
}

#[tokio::test]
async fn jobs_get_the_recorded_or_the_measured_memory_of_the_tree() {
    let running = running().await.with_spec(json!({"resources": {"limits": {"memory": "3Gi"}}}));
    let file = json!({"backupRef": null, "persistentVolumeClaim": {"claimName": "vault", "path": "b.zks"}});
    for (spec, job, expected) in [
        (json!({}), "jobs/back-check-", "498Mi"),
        (json!({"path": "/a"}), "jobs/back-subtree-", "498Mi"),
        (file.clone(), "jobs/back-measure-", "256Mi"),
        (file, "jobs/back-check-", "948Mi"),
    ] {
        let mut asked = running.asked("1", spec).await;
        if expected == "948Mi" {
            asked = asked.reported(json!({"result": "Succeeded", "memoryBytes": 800 << 20})).await;
        }
        let container = &asked.find(job).1["spec"]["template"]["spec"]["containers"][0];
        assert_eq!(container["resources"]["limits"]["memory"], expected, "{job}");
        assert_eq!(container["env"].to_string().contains("3221225472"), job.contains("check"), "{container}");
    }
}

#[tokio::test]
async fn a_tree_of_the_same_ensemble_fits_whatever_its_claims_say() {
    let running = running().await;
    let mut own = json!({"result": "Succeeded", "artifact": artifact(), "volumeBytesMin": 2000 << 20});
    own["artifact"]["ensembleID"] = running.status()["ensembleID"].clone();
    assert_eq!(running.asked("1", json!({})).await.reported(own).await.verdict().await, "Running Starting");
}

const FIRST_CHECK: &str = "jobs/zk-check-archive-";

/// Returns a new ensemble whose archive is being checked.
async fn checking() -> Cluster {
    let file = json!({"persistentVolumeClaim": {"claimName": "vault", "path": "b.zks"}});
    let spec = json!({"bootstrap": {"restore": file}, "resources": {"limits": {"memory": "3Gi"}}});
    Cluster::new().with_spec(spec).answering(blank).after(2).await
}

/// Completes the check of a new ensemble, with the report of 0.1, which loads no tree.
fn passed(cluster: &Cluster) -> Cluster {
    let complete = json!({"status": {"conditions": [{"type": "Complete", "status": "True"}]}});
    with_attempt(cluster, &json!({"result": "Succeeded", "artifact": artifact()}))
        .with(cluster.find(FIRST_CHECK).0, complete)
}

fn with_attempt(cluster: &Cluster, report: &Value) -> Cluster {
    let container = json!({"name": "zkd", "state": {"terminated": {"message": report.to_string()}}});
    cluster.with("pods/job", json!({"status": {"containerStatuses": [container]}}))
}

#[tokio::test]
async fn a_new_ensemble_starts_only_after_a_check_with_the_memory_of_a_member() {
    let checking = checking().await;
    let container = &checking.find(FIRST_CHECK).1["spec"]["template"]["spec"]["containers"][0];
    assert_eq!(container["env"][1], json!({"name": "ZKD_VERIFY_LOAD", "value": "true"}));
    assert_eq!(container["resources"]["limits"]["memory"], "3Gi");

    let refused = with_attempt(&checking, &json!({"result": "Failed", "reason": "WrongKey"})).after(3).await;
    let conditions = refused.status()["conditions"].to_string();
    assert!(conditions.contains("ArchiveRefused") && conditions.contains("WrongKey"), "{conditions}");
    assert!(!refused.store.objects.contains_key("statefulsets/zk"));

    let corrected = passed(&checking).after(3).await.with_spec(json!({"version": "9.8.7"})).after(3).await;
    let container = &corrected.find(FIRST_CHECK).1["spec"]["template"]["spec"]["containers"][0];
    assert_eq!(container["image"], "ghcr.io/zkensemble/zkd:9.8.7");
}

#[tokio::test]
async fn the_check_of_an_earlier_operator_is_repeated_while_its_restore_continues() {
    let filling = passed(&checking().await).after(8).await;
    let (key, check) = filling.find(FIRST_CHECK);
    let earlier = format!("{FIRST_CHECK}00000000");
    let renamed = json!({"metadata": {"name": earlier.strip_prefix("jobs/")}});
    let mut cluster = filling.without(key).with(&earlier, check.clone()).with(&earlier, renamed);
    let mut writes = Vec::new();
    for _ in 0..4 {
        cluster = cluster.after(1).await;
        writes.append(&mut cluster.store.writes);
    }
    writes.retain(|write| write.contains("jobs/") || write.contains("pods/"));
    assert_eq!(writes, ["DELETE jobs/zk-check-archive", "POST jobs/zk-check-archive"]);
    assert_eq!(cluster.find("jobs/zk-fill-"), filling.find("jobs/zk-fill-"));
}
