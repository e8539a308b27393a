//! Tests what the operator tells the members, and how it protects a volume with a conflicting history.

use serde_json::json;
use zke_admin::briefing::{Briefing, FILE};
use zke_admin::v1::DiskState;
use zke_api::{FORMER_IDS_ANNOTATION, HISTORY_CONFLICT_ANNOTATION};

use super::cluster::Cluster;

const CLAIM: &str = "persistentvolumeclaims/data-zk-2";

async fn briefing(cluster: &Cluster) -> Briefing {
    let objects = cluster.after(1).await.store.objects;
    serde_json::from_str(objects["configmaps/zk-live-config"]["data"][FILE].as_str().unwrap()).unwrap()
}

#[tokio::test]
async fn members_learn_the_addresses_of_voters_and_only_ids_that_have_a_successor() {
    let new = Cluster::new().after(2).await;
    let first = briefing(&new).await;
    assert!(first.addresses.is_empty() && first.former_ids.is_empty(), "{first:?}");
    let running = new.after(6).await;
    let moved = briefing(&running.with("pods/zk-1", json!({"status": {"podIP": "127.0.0.9"}}))).await;
    assert_eq!(json!(moved.addresses)["zk-1.zk-headless.retail.svc.cluster.local:2888"], "127.0.0.9");
    let mut members = running.status()["members"].clone();
    members[2]["role"] = json!("Learner");
    let two_voters = running.with("zkensembles/zk", json!({"status": {"members": members}}));
    assert_eq!(briefing(&two_voters).await.addresses.len(), 2);

    let present = running.status()["ensembleID"].as_str().unwrap();
    let [restored, cancelled, noted] = ["0a", "0b", "0c"].map(|byte| byte.repeat(16));
    let restores = [(&restored, Some(present)), (&cancelled, None)].map(|(old, new)| {
        json!({"name": old, "uid": old, "token": old, "time": "2026-01-01T00:00:00Z", "previousEnsembleID": old, "ensembleID": new})
    });
    let mut replaced = running.with("zkensembles/zk", json!({"status": {"restores": restores}})).with(
        CLAIM,
        json!({"metadata": {"annotations": {FORMER_IDS_ANNOTATION: format!("{noted},{present}")}}}),
    );
    replaced.change = |answer| answer.ensemble_id = "0d".repeat(16);
    assert_eq!(briefing(&replaced).await.former_ids, [restored, noted].into());
}

#[tokio::test]
async fn members_learn_their_ensemble_and_the_uids_of_their_claims_without_a_new_template() {
    let running = Cluster::new().after(8).await;
    let before = briefing(&running).await;
    assert_eq!(json!(before.ensemble_id), running.status()["ensembleID"]);
    assert_eq!(json!(before.claim_uids["zk-2"]), running.store.objects[CLAIM]["metadata"]["uid"]);
    let template = |cluster: &Cluster| cluster.store.objects["statefulsets/zk"]["spec"]["template"].clone();
    for metadata in [json!({"uid": "copy"}), json!({"uid": "copy", "labels": null, "annotations": null})] {
        let restored = running.with(CLAIM, json!({"metadata": metadata}));
        assert_eq!(briefing(&restored).await.claim_uids["zk-2"], "copy", "{metadata}");
        assert_eq!(template(&restored.after(2).await), template(&running));
    }
}

#[tokio::test]
async fn a_conflict_is_remembered_on_the_claim_and_no_replacement_is_advised() {
    let is_marked = |cluster: &Cluster| {
        cluster.store.objects[CLAIM]["metadata"]["annotations"][HISTORY_CONFLICT_ANNOTATION] == "true"
    };
    let mut cluster = Cluster::new().after(8).await;
    cluster.change = |answer| answer.history_conflict = answer.member_id == 3;
    let mut cluster = cluster.after(1).await;
    cluster.change = |answer| {
        if answer.member_id == 3 {
            answer.set_disk_state(DiskState::Corrupt);
        }
    };
    for cluster in [&cluster, &cluster.after(1).await] {
        let conditions = cluster.status()["conditions"].to_string();
        assert!(is_marked(cluster) && cluster.status()["phase"] == "Stalled", "{conditions}");
        assert!(
            conditions.contains("lost-writes-of: zk-2") && !conditions.contains("replace"),
            "{conditions}"
        );
    }
    cluster.change = |_| {};
    assert!(!is_marked(&cluster.after(1).await));
}
