//! Tests the survey of the destination, and the backup after a restore.

use serde_json::Value;

use super::*;

const JOB: &str = "zkbs-list-u";

fn ago(minutes: i64) -> String {
    format!("{:.0}", Timestamp::now() - SignedDuration::from_mins(minutes))
}

/// Returns a namespace whose ensemble serves, and has one backup from an hour ago. No slot is due.
fn cluster() -> Value {
    let mut cluster = health::cluster();
    cluster["nightly"]["spec"]["schedule"] =
        json!(format!("0 0 1 {} *", if ago(0)[5..7] < *"07" { 10 } else { 4 }));
    cluster["nightly"]["status"]["settledTime"] = json!(ago(60));
    let mut backup = cluster["zkbackups"][0].take();
    backup["metadata"]["uid"] = json!("12345678-9abc");
    (backup["status"]["ensembleID"], backup["status"]["startTime"]) = (json!("a"), json!(ago(60)));
    // This answers both a list and a creation.
    cluster["zkbackups"] = json!({"metadata": {}, "spec": backup["spec"], "items": [backup]});
    let holds = ["Available", "Initialized"]
        .map(|type_| json!({"type": type_, "status": "True", "lastTransitionTime": ago(0)}));
    cluster["shop"]["status"] = json!({"ensembleID": "a", "conditions": holds, "origin": {"source": "Empty", "message": "", "time": ago(90)}});
    cluster
}

/// Reconciles the schedule, and applies the writes. Returns the names of the Jobs and backups that it has created.
async fn reconcile(cluster: &mut Value) -> String {
    cluster["zkensembles"] = json!([cluster["shop"]]);
    let (client, writes) = fake_api::recording_client(cluster.clone());
    Schedules::default().reconcile(&fake_context(client).await, &settled("")).await.unwrap();
    let mut created = String::new();
    for (method, mut body) in writes.lock().unwrap().drain(..).filter(|(_, body)| body["kind"] != "Event") {
        match method.as_str() {
            "PUT" => cluster["nightly"] = body,
            "DELETE" => cluster[JOB] = Value::Null,
            "POST" => {
                let name = body["metadata"]["name"].as_str().unwrap().to_owned();
                body["metadata"]["creationTimestamp"] = json!(ago(0));
                created += &name;
                cluster[name] = body;
            }
            _ => {}
        }
    }
    created
}

fn said(cluster: &Value, type_: &str) -> String {
    let mut conditions = cluster["nightly"]["status"]["conditions"].as_array().unwrap().iter();
    conditions.find(|known| known["type"] == type_).map(Value::to_string).unwrap_or_default()
}

fn end_job(cluster: &mut Value, report: Value) {
    let ended = json!({"name": "zkd", "state": {"terminated": {"message": report.to_string()}}});
    cluster["pods"]["items"] = json!([{"status": {"containerStatuses": [ended]}}]);
}

#[tokio::test]
async fn backups_of_an_earlier_ensemble_are_reported_before_the_first_verification() {
    for (source, warns) in [("Empty", true), ("Backup", false), ("Volumes", false)] {
        let mut cluster = cluster();
        cluster["shop"]["status"]["origin"]["source"] = json!(source);
        cluster["nightly"]["spec"]["verify"] = json!({});
        assert_eq!([reconcile(&mut cluster).await, reconcile(&mut cluster).await], [JOB, ""]);
        let command = cluster[JOB]["spec"]["template"]["spec"]["containers"][0]["command"].to_string();
        assert!(
            ["--of=retail/shop", "--began-ms=", "--managed=12345678\""].iter().all(|it| command.contains(it)),
            "{command}"
        );

        let found = json!({"unmanaged": 2, "earlier": 1, "newestEarlier": "e/old.zks"});
        end_job(&mut cluster, json!({"result": "Succeeded", "survey": found}));
        for created in ["zkbs-verify-u", "", ""] {
            assert_eq!(reconcile(&mut cluster).await, created);
            assert!(said(&cluster, "UnmanagedBackups").contains("has 2 backups"));
            assert_eq!(said(&cluster, "StartedEmpty").contains("pvc://vault/zk/e/old.zks"), warns);
        }

        // The last listing is older than the last backup.
        cluster["nightly"]["status"]["destination"]["time"] = json!(ago(70));
        assert_eq!(reconcile(&mut cluster).await, JOB);
        end_job(&mut cluster, json!({"result": "Succeeded", "survey": {}}));
        reconcile(&mut cluster).await;
        assert_eq!(said(&cluster, "UnmanagedBackups") + &said(&cluster, "StartedEmpty"), "");
    }
}

#[tokio::test]
async fn a_destination_that_cannot_be_listed_is_unknown_and_is_not_tried_again_at_once() {
    let mut cluster = cluster();
    reconcile(&mut cluster).await;
    end_job(&mut cluster, json!({"result": "Failed", "reason": "AccessDenied"}));
    for _ in 0..3 {
        assert_eq!(reconcile(&mut cluster).await, "");
    }
    let said = said(&cluster, "UnmanagedBackups");
    assert!(said.contains("AccessDenied") && said.contains("Unknown"), "{said}");
}

#[tokio::test]
async fn a_backup_follows_each_restore_and_recovery() {
    let backs_up = async |mut cluster: Value| reconcile(&mut cluster).await.contains("nightly-");
    let with = |field: &str, value: Value| {
        let mut cluster = cluster();
        (cluster["shop"]["status"][field], cluster["shop"]["status"]["ensembleID"]) = (value, json!("b"));
        cluster
    };
    let subtree = |result: Value| {
        let (mut cluster, ready) = (cluster(), json!({"type": "Ready", "lastTransitionTime": ago(30)}));
        let status = json!({"phase": "Succeeded", "subtree": result, "conditions": [ready]});
        cluster["zkrestores"] =
            json!([{"metadata": {}, "spec": {"ensembleRef": {"name": "shop"}}, "status": status}]);
        cluster
    };
    let records = json!([{
        "name": "r", "uid": "r", "token": "t", "time": ago(30), "previousEnsembleID": "a", "ensembleID": "b",
        "survivor": "shop-0", "lostEntries": 0, "log": {"term": 1, "index": 1, "zxid": "0x1"},
    }]);
    assert!(!backs_up(with("origin", json!({"source": "Empty", "message": "", "time": ago(30)}))).await);
    assert!(!backs_up(subtree(json!({"created": 1, "dryRun": true}))).await);
    for mut cluster in [
        with("restores", records.clone()),
        with("recoveries", records),
        with("origin", json!({"source": "Backup", "message": "", "time": ago(30)})),
        subtree(json!({"created": 1})),
    ] {
        assert!(backs_up(cluster.clone()).await, "{}", cluster["shop"]);
        for (field, value) in
            [("/nightly/spec/suspend", json!(true)), ("/shop/status/conditions/0/status", json!("False"))]
        {
            let mut stopped = cluster.clone();
            *stopped.pointer_mut(field).unwrap() = value;
            assert!(!backs_up(stopped).await, "{field}");
        }
        for (phase, minutes, again) in [("Succeeded", 20, false), ("Failed", 5, false), ("Failed", 20, true)]
        {
            let status = json!({"phase": phase, "startTime": ago(minutes), "ensembleID": cluster["shop"]["status"]["ensembleID"]});
            let backup = &mut cluster["zkbackups"]["items"][0];
            (backup["status"], backup["metadata"]["creationTimestamp"]) = (status, json!(ago(minutes)));
            assert_eq!(backs_up(cluster.clone()).await, again, "{phase} {minutes}");
        }
    }
}
