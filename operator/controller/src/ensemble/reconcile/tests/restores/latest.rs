//! The start from the latest backup.

use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};

use super::{Cluster, ENSEMBLE, FIRST_CHECK, LONG_AGO, artifact, blank, running, with_attempt};

pub const SEARCH: &str = "jobs/zk-find-latest-";

fn spec(mut latest: Value) -> Value {
    latest["destination"] = json!({"s3": {"bucket": "b", "prefix": "p", "serviceAccountName": "reader"}});
    json!({"bootstrap": {"restore": {"latest": latest}}})
}

async fn searching() -> Cluster {
    let new = Cluster::new().with_spec(spec(json!({"ifNone": "StartEmpty"})));
    new.with("serviceaccounts/reader", json!({})).answering(blank).after(2).await
}

pub fn found() -> Value {
    let created_ms = (Timestamp::now() - SignedDuration::from_hours(5)).as_millisecond();
    json!({"result": "Succeeded", "artifact": artifact(), "latest": {"found": true, "createdMs": created_ms}})
}

pub fn ended(cluster: &Cluster, job: &str, type_: &str, time: &str) -> Cluster {
    let status = json!({"completionTime": time, "conditions": [{"type": type_, "status": "True"}]});
    cluster.with(cluster.find(job).0, json!({"status": status}))
}

pub fn complete(cluster: &Cluster, job: &str, report: &Value) -> Cluster {
    ended(&with_attempt(cluster, report), job, "Complete", &Timestamp::now().to_string())
}

#[tokio::test]
async fn the_choice_is_recorded_once_with_its_age() {
    let searching = searching().await;
    assert!(searching.command(SEARCH).starts_with("zkd latest s3://b/p --ensemble retail/zk "));
    let checking = complete(&searching, SEARCH, &found()).after(1).await;
    let filling = complete(&checking, FIRST_CHECK, &found()).after(8).await;
    let origin = &filling.status()["origin"];
    let message = origin["message"].as_str().unwrap();
    assert!(message.contains("s3://b/p/0a/b.zks") && message.ends_with("5 hours old"), "{message}");

    let again = ended(&filling.without(SEARCH).without("pods/job"), "jobs/zk-fill-", "Failed", LONG_AGO)
        .after(3)
        .await;
    assert!(again.command("jobs/zk-fill-").contains("s3://b/p/0a/b.zks --sha256 abab"));
    assert_eq!(again.find("jobs/zk-fill-").1["status"], Value::Null);
    let serving = again.answering(|_| {}).after(6).await;
    assert_eq!(&serving.status()["origin"], origin);
    assert!(serving.status()["conditions"].to_string().contains(message));
}

#[tokio::test]
async fn a_new_ensemble_waits_for_the_recorded_protection_or_for_consent() {
    let mut report = found();
    report["protection"] = json!({"logins": true, "acls": true});
    let checking = complete(&searching().await, SEARCH, &report).after(1).await;
    let refused = complete(&checking, FIRST_CHECK, &report).after(4).await;
    let said = refused.said(ENSEMBLE, "Stalled");
    assert!(
        said.contains("Add auth.requireAuthentication: true to") && said.contains("acceptInsecure"),
        "{said}"
    );
    assert_eq!(refused.count("statefulsets/"), 0);
    for way_on in [
        json!({"auth": {"requireAuthentication": true}}),
        json!({"bootstrap": {"restore": {"acceptInsecure": true}}}),
    ] {
        assert_eq!(refused.with_spec(way_on).after(8).await.count("jobs/zk-fill-"), 1);
    }
}

#[tokio::test]
async fn only_a_recent_and_explicit_none_starts_an_empty_ensemble() {
    let (searching, none) = (searching().await, json!({"result": "Succeeded", "latest": {"found": false}}));
    let empty = complete(&searching, SEARCH, &none);
    assert_eq!(empty.after(4).await.status()["origin"]["source"], "Empty");

    let strict = searching.with_spec(spec(json!({"ifNone": null}))).after(2).await;
    let denied = with_attempt(&searching, &json!({"result": "Failed", "reason": "AccessDenied"}));
    let checking = complete(&searching, SEARCH, &found()).after(1).await;
    for (cluster, expected) in [
        (complete(&strict, SEARCH, &none), "NoBackup: s3://b/p has no backup of retail/zk"),
        (denied, "AccessDenied"),
        (empty.without("serviceaccounts/reader"), "there is no ServiceAccount reader"),
        (empty.without("pods/job"), "searches"),
        (complete(&searching, SEARCH, &json!({"result": "Succeeded"})), "searches"),
        (ended(&empty, SEARCH, "Complete", LONG_AGO), "searches"),
        (ended(&searching, SEARCH, "Failed", LONG_AGO), "searches"),
        (ended(&checking, FIRST_CHECK, "Failed", LONG_AGO), "searches"),
    ] {
        let status = cluster.after(4).await.status().clone();
        assert!(
            status["ensembleID"].is_null() && status["conditions"].to_string().contains(expected),
            "{expected}: {status}"
        );
    }
}

#[tokio::test]
async fn another_ensemble_can_be_named() {
    let other = searching().await.with_spec(spec(json!({"ensemble": {"namespace": "lost"}}))).after(2).await;
    assert!(other.command(SEARCH).contains("--ensemble lost/zk "));
}

#[tokio::test]
async fn a_running_ensemble_is_not_touched() {
    let changed = running().await.with_spec(spec(json!({}))).after(1).await;
    assert!(
        changed.store.writes.iter().all(|write| write.ends_with("zk/status")),
        "{:?}",
        changed.store.writes
    );
    assert_eq!(changed.status()["phase"], "Running");
}
