//! Tests the refusal of members that are too old, and the full stop that leads to the present version.

use serde_json::{Value, json};
use zke_api::version::OLDEST;

use super::cluster::Cluster;

const VERSION: &str = env!("CARGO_PKG_VERSION");
const SET: &str = "statefulsets/zk";

/// Returns a running ensemble whose objects and members have version 0.5.0.
async fn old(spec: Value) -> Cluster {
    let mut cluster = Cluster::new().with_spec(spec).with_spec(json!({"version": OLDEST})).after(8).await;
    for object in cluster.store.objects.values_mut() {
        *object = serde_json::from_str(&object.to_string().replace(OLDEST, "0.5.0")).unwrap();
    }
    Cluster { change: |answer| answer.version = "0.5.0".to_owned(), ..cluster }
}

fn refusal(cluster: &Cluster) -> Option<&str> {
    let mut conditions = cluster.status()["conditions"].as_array().unwrap().iter();
    conditions.find(|known| known["type"] == "Stalled" && known["reason"] == "VersionTooOld")?["message"]
        .as_str()
}

/// Returns the objects that decide what a member runs.
fn members(cluster: &Cluster) -> Vec<(&String, &Value)> {
    let kinds = ["statefulsets/", "pods/", "controllerrevisions/", "configmaps/", "persistentvolumeclaims/"];
    cluster.store.objects.iter().filter(|(key, _)| kinds.iter().any(|kind| key.starts_with(kind))).collect()
}

/// Hibernates the ensemble, and lets its pods end.
async fn hibernated(cluster: &Cluster) -> Cluster {
    let mut ending = cluster.with_spec(json!({"hibernate": true})).after(2).await;
    assert_eq!(ending.store.objects[SET]["spec"]["replicas"], 0, "{}", ending.status());
    ending.store.objects.retain(|key, _| !key.starts_with("pods/"));
    let asleep = ending.after(2).await;
    assert_eq!(asleep.status()["phase"], "Hibernated");
    Cluster { change: |answer| answer.version = VERSION.to_owned(), ..asleep }
}

#[tokio::test]
async fn old_members_are_left_as_they_are_whatever_the_spec_asks() {
    let old = old(json!({})).await;
    let raised = old.with_spec(json!({"version": VERSION, "replicas": 5}));
    let silent = Cluster { members: 0, ..raised.clone() };
    for cluster in [old.clone(), raised, silent] {
        let refused = cluster.after(3).await;
        let message = refusal(&refused).unwrap_or_else(|| panic!("{}", refused.status()));
        for words in ["zkd 0.5.0", &format!("install the operator {OLDEST}"), "spec.hibernate"] {
            assert!(message.contains(words), "{message}");
        }
        assert_eq!(members(&refused), members(&old));
        for field in ["templates", "targetVersion", "operation"] {
            assert_eq!(refused.status()[field], old.status()[field], "{field}");
        }
    }
}

#[tokio::test]
async fn certificates_and_backups_of_old_members_continue() {
    let old = old(json!({"tls": {"client": {"mode": "Required"}}})).await;
    let repaired = old.drifted().after(1).await;
    for write in ["zkensembles/zk", "secrets/zk-peer-tls", "secrets/zk-backup-tls", "secrets/zk-access"] {
        assert!(
            repaired.store.writes.iter().any(|done| done.ends_with(write)),
            "{:?}",
            repaired.store.writes
        );
    }
    let spec = json!({"ensembleRef": {"name": "zk"}, "destination": {"persistentVolumeClaim": {"claimName": "vault"}}});
    let metadata = json!({"creationTimestamp": jiff::Timestamp::now().to_string()});
    let mut asked = repaired.with("zkbackups/last", json!({"metadata": metadata, "spec": spec}));
    for _ in 0..4 {
        asked = asked.round_of_backup("zkbackups/last").await;
    }
    let job = asked.store.objects.iter().find(|(key, _)| key.starts_with("jobs/last"));
    assert!(job.unwrap().1.to_string().contains("/zkd:0.5.0"));
}

#[tokio::test]
async fn a_full_stop_leads_to_the_present_version_and_never_back() {
    let destination = json!({"persistentVolumeClaim": {"claimName": "vault"}});
    let policy = json!({"snapshotBefore": "VersionChange", "snapshotDestination": destination});
    let old = old(json!({"updatePolicy": policy})).await.with("persistentvolumeclaims/vault", json!({}));
    let refused = old.with_spec(json!({"version": VERSION})).after(3).await;
    assert!(refusal(&refused).is_some(), "{}", refused.status());

    // `snapshotBefore` keeps the old version until the user removes it.
    let held = hibernated(&refused).await.with_spec(json!({"hibernate": false})).after(3).await;
    assert!(refusal(&held).is_some_and(|message| message.contains("snapshotBefore")), "{}", held.status());
    assert!(!held.store.objects.keys().any(|key| key.starts_with("pods/") || key.starts_with("zkbackups/")));

    let unprotected = json!({"updatePolicy": {"snapshotBefore": null}});
    let asleep = hibernated(&old.with_spec(unprotected.clone())).await;
    let (raised, wake) = (asleep.with_spec(json!({"version": VERSION})), json!({"hibernate": false}));
    for cluster in
        [held.with_spec(unprotected), raised.after(2).await.with_spec(wake.clone()), raised.with_spec(wake)]
    {
        let waking = cluster.after(1).await;
        let operation = &waking.status()["operation"];
        assert_eq!([&operation["type"], &operation["goodRevision"]], [&json!("Wake"), &Value::Null]);
        let awake = waking.after(6).await;
        assert_eq!([&awake.status()["phase"], &awake.status()["settledVersion"]], ["Running", VERSION]);
        assert_eq!(awake.status()["ensembleID"], old.status()["ensembleID"]);
        let image = &awake.store.objects["pods/zk-0"]["spec"]["containers"][0]["image"];
        assert_eq!(*image, format!("ghcr.io/zkensemble/zkd:{VERSION}"));
    }
}

#[tokio::test]
async fn an_old_version_in_the_spec_reaches_no_pod_and_can_be_corrected() {
    let (asked, running) = (json!({"version": "0.5.0"}), Cluster::new().after(8).await);
    for cluster in [Cluster::new(), running.clone()] {
        let refused = cluster.with_spec(asked.clone()).after(3).await;
        assert!(refusal(&refused).is_some(), "{}", refused.status());
        assert_eq!(refused.store.objects.get(SET), cluster.store.objects.get(SET));
        assert_eq!(refused.with_spec(json!({"version": null})).after(8).await.status()["phase"], "Running");
    }
}

#[tokio::test]
async fn with_a_tag_only_the_members_show_the_version() {
    let tagged =
        Cluster::new().with_spec(json!({"version": "0.3.0", "image": {"tag": "0.1.7"}})).after(8).await;
    assert_eq!(tagged.status()["phase"], "Running");
    assert_eq!(refusal(&Cluster { members: 0, ..tagged.clone() }.after(2).await), None);
    let old = Cluster { change: |answer| answer.version = "0.5.0".to_owned(), ..tagged };
    assert!(refusal(&old.after(1).await).is_some());
}
