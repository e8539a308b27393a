//! The safety backup whose pod starts while clients are served.

use jiff::Timestamp;
use serde_json::json;

use super::{Cluster, ENSEMBLE, LONG_AGO, RESTORE, running, stopped};

const BACKUP: &str = "zkbackups/back-safety-";
const JOB: &str = "jobs/back-safety-";

impl Cluster {
    /// Reconciles the safety backup.
    pub(super) async fn backup_reconciled(&self) -> Self {
        let key = self.find(BACKUP).0;
        let created = json!({"metadata": {"creationTimestamp": Timestamp::now().to_string()}});
        let led = self.with(ENSEMBLE, json!({"status": {"leader": "zk-0"}}));
        let mut next = led.without("pods/job").with(key, created);
        for _ in 0..4 {
            next = next.round_of_backup(key).await;
        }
        next
    }

    pub(super) async fn with_pod(&self, phase: &str) -> Self {
        self.with("pods/job", json!({"status": {"phase": phase}})).after(1).await
    }
}

async fn waiting() -> Cluster {
    let created = running().await.checked("1", json!({})).await.after(2).await;
    created.backup_reconciled().await.with_pod("Pending").await
}

#[tokio::test]
async fn clients_are_served_until_the_pod_runs_and_the_pod_waits_for_the_stop() {
    let waiting = Box::pin(waiting()).await;
    assert!(waiting.command(JOB).ends_with("--after-stop"));
    for phase in ["Pending", "Failed"] {
        let late = waiting.with_pod(phase).await;
        assert_eq!(late.status()["operation"]["step"], "CreateSafetyBackup");
        assert!(late.said(ENSEMBLE, "Ready").contains("SafetyBackupStarting"), "{}", late.status());
        assert!(late.said(ENSEMBLE, "Available").starts_with("True"));
        assert_eq!(late.verdict().await, "Running BackingUp");
    }
    let stopping = waiting.with_pod("Running").await;
    assert_eq!(stopping.status()["operation"]["step"], "StopServing");
    let paused = stopping.answering(stopped).after(1).await.backup_reconciled().await;
    assert_eq!(paused.find(BACKUP).1["status"]["phase"], "Running");
    assert_eq!(paused.with_safety_backup("Succeeded").after(1).await.verdict().await, "Running Restoring");
}

#[tokio::test]
async fn the_job_ends_with_its_restore() {
    let waiting = Box::pin(waiting()).await;
    assert_eq!(waiting.count(JOB), 1);
    let overdue = waiting.with(ENSEMBLE, json!({"status": {"operation": {"deadline": LONG_AGO}}}));
    for ending in [waiting.without(RESTORE), overdue] {
        let ended = ending.after(1).await.backup_reconciled().await;
        assert!(ended.said(ended.find(BACKUP).0, "Ready").starts_with("False Abandoned"));
        assert_eq!(ended.count(JOB), 0);
    }
}
