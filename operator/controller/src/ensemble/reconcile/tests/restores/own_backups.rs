//! The start of an ensemble that has a schedule and no `bootstrap`.

use serde_json::{Value, json};

use super::latest::{SEARCH, complete, ended, found};
use super::log::SCHEDULE;
use super::{Cluster, ENSEMBLE, FIRST_CHECK, LONG_AGO, blank, running, with_attempt};

async fn searching() -> Cluster {
    Cluster::new().with_schedule().answering(blank).after(2).await
}

fn annotated(cluster: &Cluster, annotation: &str) -> Cluster {
    let (key, value) = annotation.split_once('=').unwrap();
    cluster.with(ENSEMBLE, json!({"metadata": {"annotations": {key: value}}}))
}

async fn origin(cluster: &Cluster) -> Value {
    cluster.after(5).await.status()["origin"]["source"].clone()
}

#[tokio::test]
async fn only_a_destination_without_backups_allows_an_empty_start() {
    let (searching, none) = (searching().await, json!({"result": "Succeeded", "latest": {"found": false}}));
    assert!(searching.command(SEARCH).starts_with("zkd latest s3://b/p --ensemble retail/zk "));
    let empty = complete(&searching, SEARCH, &none);
    assert_eq!(origin(&empty).await, "Empty");

    let mut elsewhere = json!({"spec": searching.store.objects[SCHEDULE]["spec"]});
    elsewhere["spec"]["template"]["destination"]["s3"]["prefix"] = json!("other");
    let denied = json!({"result": "Failed", "reason": "AccessDenied"});
    for (cluster, expected) in [
        (complete(&searching, SEARCH, &found()), "EmptyStartRefused"),
        (with_attempt(&searching, &denied), "AccessDenied"),
        (empty.without("secrets/key"), "SecretMissing"),
        (ended(&empty, SEARCH, "Complete", LONG_AGO), "SearchingBackups"),
        (empty.with("zkbackupschedules/second", elsewhere), "s3://b/other"),
        (annotated(&Cluster::new(), "zkensemble.dev/expects-schedule=rare"), "rare, which does not exist"),
    ] {
        let waiting = cluster.after(5).await;
        let said = waiting.status()["conditions"].to_string();
        assert!(waiting.count("statefulsets/") == 0 && said.contains(expected), "{expected}: {said}");
    }
}

#[tokio::test]
async fn both_commands_of_the_refusal_lead_on() {
    let refused = complete(&searching().await, SEARCH, &found()).after(2).await;
    let mut conditions = refused.status()["conditions"].as_array().unwrap().iter();
    let said = conditions.find(|it| it["type"] == "Stalled").unwrap()["message"].as_str().unwrap();
    let commands = Vec::from_iter(said.split('`').skip(1).step_by(2));
    let patch = commands[0].split('\'').nth(1).unwrap().parse().unwrap();
    let checking = complete(&refused.with(ENSEMBLE, patch).after(2).await, SEARCH, &found()).after(1).await;
    assert_eq!(origin(&complete(&checking, FIRST_CHECK, &found())).await, "Backup");

    for (annotation, expected) in [
        (commands[1].rsplit(' ').next().unwrap(), json!("Empty")),
        ("zkensemble.dev/start-empty=always", json!("Empty")),
        ("zkensemble.dev/start-empty=uid-of-an-earlier-one", Value::Null),
    ] {
        assert_eq!(origin(&annotated(&refused, annotation)).await, expected, "{annotation}");
    }
}

#[tokio::test]
async fn volumes_with_data_need_no_search() {
    let served = running().await.with_schedule();
    let again = served.with(ENSEMBLE, json!({"status": null}));
    for cluster in [served, again] {
        let cluster = cluster.after(1).await;
        assert_eq!(cluster.count(SEARCH), 0);
        assert_eq!(cluster.after(6).await.status()["phase"], "Running");
    }
}
