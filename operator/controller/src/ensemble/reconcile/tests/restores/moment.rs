//! Restores with `until`.

use jiff::Timestamp;
use serde_json::{Value, json};

use super::latest::{SEARCH, complete, ended, found};
use super::log::{SCHEDULE, bucket};
use super::{Cluster, ENSEMBLE, FIRST_CHECK, RESTORE, artifact, blank, running, with_attempt};

const REPLAY: &str = "jobs/back-replay-";
const FIRST_REPLAY: &str = "jobs/zk-replay-";
const RESULT: &str = "s3://b/p/0a/then.zks.age";

fn replayed() -> Value {
    json!({"result": "Succeeded", "artifact": artifact(), "volumeBytesMin": 1, "replay": {"url": RESULT, "timeMs": 7_000}})
}

fn uncovered() -> Value {
    json!({"result": "Failed", "reason": "NotCovered", "message": "only Monday can be restored"})
}

fn out_of_memory() -> Value {
    json!({"result": "Failed", "reason": "MemoryTooSmall"})
}

fn memory(cluster: &Cluster, job: &str) -> Value {
    cluster.find(job).1["spec"]["template"]["spec"]["containers"][0]["resources"]["limits"]["memory"].clone()
}

/// Ends the replay, deletes what could resolve the moment again, and takes the next step.
async fn after_replay(cluster: &Cluster) -> Cluster {
    let recorded = cluster.reported(replayed()).await;
    recorded.without(REPLAY).without("pods/job").without(SCHEDULE).round_of_restore(RESTORE).await
}

#[tokio::test]
async fn a_moment_is_replayed_once_and_checked_before_anything_stops() {
    let asked =
        running().await.with_schedule().asked("1", json!({"backupRef": null, "until": "latest"})).await;
    let command = asked.command(REPLAY);
    assert!(
        command.starts_with("zkd replay s3://b/p --of=retail/zk --until latest")
            && command.contains("--reuse")
    );
    assert_eq!(asked.verdict().await, "Pending Replaying");
    let lost = complete(&asked, REPLAY, &Value::Null).round_of_restore(RESTORE).await;
    assert_eq!((lost.count(REPLAY), lost.round_of_restore(RESTORE).await.command(REPLAY)), (0, command));

    let checking = after_replay(&asked).await.after(1).await;
    assert_eq!((checking.count(REPLAY), &checking.status()["operation"]), (0, &Value::Null));
    assert!(checking.command("jobs/back-check-").contains(&format!("{RESULT} --sha256 abab")));
    let waiting = checking.reported(replayed()).await.backing_up().await;
    assert_eq!(waiting.find("zkbackups/back-safety-").1["spec"]["destination"], bucket());
    let filling = waiting.with_safety_backup("Succeeded").after(1).await.answering(blank).after(3).await;
    assert!(filling.command("jobs/zk-fill-").contains(RESULT));
}

#[tokio::test]
async fn a_replay_grows_to_the_memory_of_a_member_and_its_failure_stops_nothing() {
    let running = running().await.with_spec(json!({"resources": {"limits": {"memory": "600Mi"}}}));
    let alone = json!({"backupRef": null, "until": "0x5"});
    let mut asked = running.with_schedule().asked("1", alone.clone()).await;
    for expected in ["480Mi", "600Mi"] {
        asked = asked.reported(out_of_memory()).await;
        assert_eq!(memory(&asked, REPLAY), expected);
    }
    for (failed, expected) in [
        (asked.reported(out_of_memory()).await, "MemoryTooSmall"),
        (with_attempt(&asked, &uncovered()).round_of_restore(RESTORE).await, "only Monday"),
        (running.asked("1", alone).await, "no ZkBackupSchedule of zk has spec.log"),
        (running.asked("1", json!({"until": "0x5"})).await, "needs an encrypted backup in a bucket"),
    ] {
        let status = &failed.store.objects[RESTORE]["status"];
        assert!(status["phase"] == "Failed" && status.to_string().contains(expected), "{status}");
        assert_eq!(failed.after(1).await.status()["restores"], Value::Null);
    }
}

#[tokio::test]
async fn each_moment_of_a_subtree_is_restored_once_also_after_it_has_expired() {
    let running = running().await.with_schedule();
    let asked =
        async |uid, until| running.asked(uid, json!({"backupRef": null, "path": "/a", "until": until})).await;
    let command =
        async |uid, until| after_replay(&asked(uid, until).await).await.command("jobs/back-subtree-");
    let first = command("1", "0x5").await;
    assert!(
        first.contains(RESULT) && first == command("2", "0x5").await && first != command("2", "0x6").await
    );

    let expired = asked("3", "0x5").await.reported(uncovered()).await;
    assert_eq!(expired.verdict().await, "Failed NotCovered");
    let known = expired.with(RESTORE, json!({"status": null}));
    let known = known.reported(json!({"result": "Succeeded", "subtree": {"alreadyDone": true}})).await;
    assert_eq!(known.verdict().await, "Succeeded Restored");
}

#[tokio::test]
async fn a_new_ensemble_records_its_moment_and_never_falls_back_to_the_backup() {
    let new = async |restore| {
        Cluster::new()
            .with_schedule()
            .with_spec(json!({"bootstrap": {"restore": restore}}))
            .answering(blank)
            .after(2)
            .await
    };
    let searching =
        new(json!({"latest": {"destination": bucket(), "ifNone": "StartEmpty"}, "until": "latest"})).await;
    let none = complete(&searching, SEARCH, &json!({"result": "Succeeded", "latest": {"found": false}}));
    assert_eq!(none.after(4).await.status()["origin"]["source"], "Empty");

    let latest = complete(&searching, SEARCH, &found()).after(1).await;
    let file = json!({"bucket": "b", "path": "p/0a/b.zks.age", "serviceAccountName": "cloud"});
    let named = new(json!({"s3": file, "encryption": bucket()["encryption"], "until": "latest"})).await;
    assert_eq!(memory(&with_attempt(&named, &out_of_memory()).after(1).await, FIRST_REPLAY), "480Mi");
    let refused = with_attempt(&named, &uncovered()).after(3).await;
    assert!(refused.status()["conditions"].to_string().contains("ArchiveRefused"));
    assert!(
        refused.status()["conditions"].to_string().contains("only Monday")
            && refused.count("statefulsets/") == 0
    );

    for (replaying, source) in [(latest, "s3://b/p --of=retail/zk"), (named, "s3://b/p/0a/b.zks.age")] {
        assert!(replaying.command(FIRST_REPLAY).contains(&format!("{source} --until latest")));
        assert_eq!(replaying.after(2).await.count(FIRST_CHECK), 0);
        // The store gives the same pods to all Jobs.
        let mut report = replayed();
        report["latest"] = found()["latest"].take();
        let checking = complete(&replaying, FIRST_REPLAY, &report).after(1).await;
        let filling = complete(&checking, FIRST_CHECK, &report).after(8).await;
        assert!(
            filling.status()["origin"]["message"].to_string().contains("the tree of 1970-01-01T00:00:07Z")
        );
        let again = filling.without(FIRST_REPLAY).without("jobs/zk-fill-").without("pods/job").after(2).await;
        assert!(again.command("jobs/zk-fill-").contains(RESULT) && again.count(FIRST_REPLAY) == 0);
    }
}

#[tokio::test]
async fn the_latest_backup_includes_the_log_after_it() {
    let restore = |restore: Value| json!({"bootstrap": {"restore": restore}});
    let new = Cluster::new().with_schedule().with_spec(restore(json!({"latest": {"destination": bucket()}})));
    let searching = new.answering(blank).after(2).await;
    let mut continued = found();
    continued["latest"]["logUntilMs"] = json!(7_000);
    let replaying = complete(&searching, SEARCH, &continued).after(1).await;
    assert!(replaying.command(FIRST_REPLAY).contains("--of=retail/zk --until latest"));

    let refused = ended(&replaying, FIRST_REPLAY, "Failed", &Timestamp::now().to_string()).after(2).await;
    let said = refused.said(ENSEMBLE, "Stalled");
    assert!(said.contains("until to backup") && refused.count(FIRST_CHECK) == 0, "{said}");

    let alone = replaying.with_spec(restore(json!({"until": "backup"})));
    for cluster in [alone, complete(&searching, SEARCH, &found())] {
        assert!(cluster.after(2).await.command(FIRST_CHECK).contains("s3://b/p/0a/b.zks --sha256"));
    }
}
