//! Tests the conditions Ready and Verified.

use kube::runtime::{reflector, watcher};
use serde_json::Value;

use super::*;

const JOB: &str = "zkbs-verify-u";

/// Returns the objects of a namespace with a schedule and its successful backup.
pub(super) fn cluster() -> Value {
    let schedule = settled("");
    let mut backups = json!(succeeded(&schedule, &past_slots(1)));
    backups[0]["status"]["artifact"] = json!({
        "path": "a/b.zks", "sizeBytes": 1, "sha256": "ab", "formatVersion": 1, "index": 1, "term": 1,
        "zxid": "0x1", "ensembleID": "a", "memberID": "1", "serverVersion": "1.0.0",
    });
    let spec = json!({"replicas": 1, "storage": {"size": "1Gi"}, "resources": {"limits": {"memory": "3Gi"}}});
    let shop = json!({"metadata": {"name": "shop", "namespace": "retail"}, "spec": spec});
    json!({
        "retail": {"metadata": {}}, "shop": shop, "zkensembles": [shop], "vault": {}, "zkbackups": backups,
        "nightly": schedule, "status": schedule, "jobs": {}, "pods": {"metadata": {}, "items": []},
    })
}

/// Reconciles the schedule, and applies the writes. Returns the status and the reason of a condition.
async fn reconcile(cluster: &mut Value, type_: &str) -> String {
    let (client, writes) = fake_api::recording_client(cluster.clone());
    Schedules::default().reconcile(&fake_context(client).await, &settled("")).await.unwrap();
    for (method, body) in writes.lock().unwrap().drain(..) {
        match method.as_str() {
            "PUT" => cluster["nightly"] = body,
            "POST" if body["kind"] == "Job" => cluster[JOB] = body,
            "DELETE" => cluster[JOB] = Value::Null,
            _ => {}
        }
    }
    let status: ZkBackupScheduleStatus =
        serde_json::from_value(cluster["nightly"]["status"].clone()).unwrap();
    let found = status.conditions.iter().find(|known| known.type_ == type_);
    found.map(|known| format!("{} {}", known.status, known.reason)).unwrap_or_default()
}

#[tokio::test]
async fn a_schedule_is_not_ready_while_its_ensemble_or_destination_is_missing() {
    let mut cluster = cluster();
    let mut failed = cluster["zkbackups"].clone();
    let why =
        json!({"type": "Ready", "reason": "BucketNotFound", "lastTransitionTime": "2026-01-01T00:00:00Z"});
    failed[0]["status"] = json!({"phase": "Failed", "conditions": [why]});
    for (name, broken, reason) in [
        ("zkensembles", json!([]), "EnsembleMissing"),
        ("vault", Value::Null, "ClaimMissing"),
        ("zkbackups", failed, "BucketNotFound"),
    ] {
        let good = std::mem::replace(&mut cluster[name], broken);
        assert_eq!(reconcile(&mut cluster, "Ready").await, format!("False {reason}"));
        cluster[name] = good;
        assert_eq!(reconcile(&mut cluster, "Ready").await, "True Scheduled");
    }
}

#[tokio::test]
async fn the_newest_backup_is_verified_once_in_each_interval() {
    let loaded = json!({"result": "Succeeded", "loaded": {"nodes": 7, "seconds": 2.5}});
    for (end, report, expected, (metric, value)) in [
        ("Complete", loaded, "True Verified", ("verify_seconds", 3)),
        ("Complete", json!({"result": "Succeeded"}), "False ImageTooOld", ("verified", 0)),
        ("Failed", json!({"result": "Failed", "reason": "Corrupt"}), "False Corrupt", ("verified", 0)),
    ] {
        let mut cluster = cluster();
        cluster["nightly"]["spec"]["verify"] = json!({"interval": "2h"});
        assert_eq!(reconcile(&mut cluster, "Verified").await, "Unknown NotVerifiedYet");
        let container = &cluster[JOB]["spec"]["template"]["spec"]["containers"][0];
        assert_eq!(container["command"][2], "/backup/zk/a/b.zks");
        assert_eq!(container["env"][1], json!({"name": "ZKD_VERIFY_LOAD", "value": "true"}));
        assert_eq!(container["resources"]["limits"]["memory"], "3Gi");

        cluster[JOB]["status"] = json!({"conditions": [{"type": end, "status": "True"}]});
        let ended = json!({"name": "zkd", "state": {"terminated": {"message": report.to_string()}}});
        cluster["pods"]["items"] = json!([{"status": {"containerStatuses": [ended]}}]);
        for has_job in [true, false, false] {
            assert_eq!(reconcile(&mut cluster, "Verified").await, expected);
            assert_eq!(cluster[JOB].is_object(), has_job);
        }
        let ((store, mut writer), metrics) =
            (reflector::store(), crate::runtime::metrics::Metrics::new().unwrap());
        let _registered = metrics.watch(GAUGES, vec![store]).unwrap();
        writer.apply_watcher_event(&watcher::Event::Apply(
            serde_json::from_value(cluster["nightly"].clone()).unwrap(),
        ));
        let line =
            format!(r#"backup_{metric}{{ensemble="shop",namespace="retail",schedule="nightly"}} {value}"#);
        assert!(metrics.render().unwrap().contains(&line), "{line}");

        let earlier = Timestamp::now() - SignedDuration::from_hours(3);
        cluster["nightly"]["status"]["lastVerification"]["completionTime"] = json!(earlier.to_string());
        assert_eq!(reconcile(&mut cluster, "Verified").await, expected);
        assert!(cluster[JOB].is_object());
        cluster["nightly"]["spec"]["verify"] = Value::Null;
        assert_eq!(reconcile(&mut cluster, "Verified").await, "");
        assert!(cluster[JOB].is_null());
    }
}
