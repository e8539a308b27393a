//! Tests a new ensemble beside existing claims, and a running one whose claims are deleted.

use serde_json::json;
use zke_api::{ENSEMBLE_ID_ANNOTATION, INITIALIZED_ANNOTATION, NAME_LABEL};

use super::cluster::Cluster;
use crate::kubernetes::{FIELD_MANAGER, MANAGED_BY_LABEL};

#[tokio::test]
async fn a_new_ensemble_does_not_start_beside_its_claims_with_another_prefix() {
    let labels = json!({NAME_LABEL: "zk", MANAGED_BY_LABEL: FIELD_MANAGER});
    let marks = json!({"labels": labels, "annotations": {ENSEMBLE_ID_ANNOTATION: "0a".repeat(16)}});
    let retained =
        |cluster: &Cluster| cluster.with("persistentvolumeclaims/a-b-zk-0", json!({"metadata": marks}));
    let foreign = Cluster::new().with("persistentvolumeclaims/data-zk-0", json!({}));
    for (cluster, words) in [
        (retained(&Cluster::new()), "set storage.claimPrefix to a-b,"),
        (retained(&foreign), "set storage.claimPrefix to a-b,"),
        (foreign, "PersistentVolumeClaim data-zk-0"),
    ] {
        let refused = cluster.after(3).await;
        assert!(refused.status().to_string().contains(words), "{}", refused.status());
        assert!(!refused.store.objects.contains_key("statefulsets/zk"));
        let corrected = refused.with_spec(json!({"storage": {"claimPrefix": "a-b"}})).after(2).await;
        assert!(corrected.store.objects.contains_key("statefulsets/zk"), "{}", corrected.status());
    }
}

#[tokio::test]
async fn volumes_are_kept_if_deleted_claims_threaten_the_majority_of_an_ensemble_that_stays() {
    let deleted = json!({"metadata": {"deletionTimestamp": "2026-01-01T00:00:00Z"}});
    let claim = |ordinal: u32| format!("persistentvolumeclaims/data-zk-{ordinal}");
    let volume = |ordinal: u32| format!("persistentvolumes/volume-{ordinal}");
    let kept = |cluster: &Cluster| {
        let policy =
            |ordinal| &cluster.store.objects[&volume(ordinal)]["spec"]["persistentVolumeReclaimPolicy"];
        let retained = (0..3).filter(|ordinal| policy(*ordinal) == "Retain");
        let retained: Vec<_> = retained.map(|ordinal| format!("volume-{ordinal}")).collect();
        assert_eq!(cluster.status().get("keptVolumes").unwrap_or(&json!([])), &json!(retained));
        retained
    };
    let running = Cluster::new().after(8).await;
    let running = (0..3).fold(running, |cluster, ordinal| cluster.with(&volume(ordinal), json!({})));
    let one = running.with(&claim(0), deleted.clone());
    let two = one.with(&claim(2), deleted.clone());
    let blank = json!({"metadata": {"annotations": {INITIALIZED_ANNOTATION: null}}});
    let removed = running.with(&claim(1), deleted.clone()).with(&claim(2), deleted.clone());
    for (cluster, expected) in [
        (&one, &[][..]),
        (&two, &["volume-0", "volume-2"]),
        (&one.with(&claim(1), blank), &["volume-0"]),
        (&removed.with("statefulsets/zk", json!({"spec": {"replicas": 1}})), &[]),
        (&two.with("zkensembles/zk", deleted.clone()), &[]),
        (&two.with("namespaces/retail", deleted.clone()), &[]),
    ] {
        assert_eq!(kept(&cluster.round(&[], 0).await), expected);
    }
    let refused = two.round(&[&format!("PATCH {}", volume(0))], 403).await;
    assert_eq!(kept(&refused), ["volume-2"]);
    assert_eq!(refused.after(1).await.store.writes.iter().filter(|it| it.contains("/volume-")).count(), 1);
}
