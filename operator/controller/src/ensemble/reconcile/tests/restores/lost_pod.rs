//! The pod of a Job on a lost node.

use jiff::Timestamp;
use serde_json::json;

use super::{LONG_AGO, RESTORE, running};

#[tokio::test]
async fn only_a_pod_that_stays_terminating_is_removed_from_its_job() {
    let asked = running().await.asked("1", json!({})).await;
    let owner = json!({"apiVersion": "batch/v1", "kind": "Job", "name": "job", "uid": asked.find("jobs/back-").1["metadata"]["uid"]});
    let metadata = json!({"deletionTimestamp": LONG_AGO, "ownerReferences": [owner], "finalizers": ["batch.kubernetes.io/job-tracking", "other"]});
    let mut lost = asked.with("pods/job", json!({"metadata": metadata, "status": {"phase": "Running"}}));
    for (change, pods) in [
        (json!({}), 0),
        (json!({"metadata": {"deletionTimestamp": null}}), 1),
        (json!({"metadata": {"deletionTimestamp": Timestamp::now().to_string()}}), 1),
        (json!({"metadata": {"ownerReferences": null}}), 1),
        (json!({"status": {"phase": "Succeeded"}}), 1),
    ] {
        let next = lost.with("pods/job", change.clone()).round_of_restore(RESTORE).await;
        assert_eq!([next.count("pods/job"), next.count("jobs/back-")], [pods, 1], "{change}");
    }
    lost.store.refused.insert("DELETE pods/job".to_owned(), 403);
    let refused = lost.round_of_restore(RESTORE).await;
    assert_eq!(refused.store.objects["pods/job"]["metadata"]["finalizers"], json!(["other"]));
    assert_eq!(refused.verdict().await, "Pending CheckingArchive");
}
