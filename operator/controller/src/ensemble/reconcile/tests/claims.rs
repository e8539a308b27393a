//! Tests a new ensemble beside existing claims.

use serde_json::json;
use zke_api::{ENSEMBLE_ID_ANNOTATION, NAME_LABEL};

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
