//! The recovery point of an ensemble whose schedule archives the log.

use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};
use zke_admin::v1::StatusResponse;

use super::log::{SCHEDULE, archiving, bucket, report};
use super::{Cluster, ENSEMBLE, LONG_AGO, with_attempt};
use crate::ensemble::status::metrics::GAUGES;

fn restores(chain: Option<&str>) -> Value {
    json!({"restores": {"path": "0a/b.zks", "chain": chain, "timeMs": 5_000, "zxid": "0x1"}})
}

fn survey(backup: &Value, log: &Value) -> Value {
    let period = json!({"ensembleID": "0a", "chain": "c1", "fromMs": 1_100, "untilMs": 5_000});
    json!({"result": "Succeeded", "survey": {"periods": [period], "rebuild": {"backup": backup, "log": log}}})
}

impl Cluster {
    /// Lists the destination again, with this report.
    async fn surveyed(&self, report: &Value) -> Self {
        let listing = self.with(SCHEDULE, json!({"status": {"destination": null}})).scheduled().await;
        assert!(listing.find("jobs/zkbs-list-").1.to_string().contains("ZKD_SURVEY_REBUILD_KEY_FILE"));
        with_attempt(&listing, report).round_of_schedule(SCHEDULE).await.without("jobs/").without("pods/job")
    }

    fn restoring(&self, restore: Value) -> Self {
        self.with_spec(json!({"bootstrap": {"restore": restore}}))
    }

    /// Returns the state, the source or the reason, and the reason of the condition.
    async fn point(&self) -> String {
        let next = self.after(1).await;
        let (point, risk) = (&next.status()["recoveryPoint"], next.said(ENSEMBLE, "RebuildAtRisk"));
        let cause = if point["reason"].is_null() { &point["source"] } else { &point["reason"] };
        let risk = risk.trim_start_matches("True ").split(':').next().unwrap();
        format!("{} {cause} {risk}", point["state"]).replace('"', "")
    }
}

async fn good() -> Cluster {
    let rebuilt =
        archiving().await.restoring(json!({"latest": {"destination": bucket()}, "until": "latest"}));
    rebuilt.surveyed(&survey(&restores(None), &restores(Some("c1")))).await
}

#[tokio::test]
async fn the_point_holds_only_for_the_destination_and_the_secrets_that_were_tried() {
    let good = good().await;
    let at = |destination: Value| good.restoring(json!({"latest": {"destination": destination}}));
    let other_key = at(json!({"encryption": {"secretRef": {"name": "other"}}}))
        .with("secrets/other", json!({"data": {"key.txt": "eA=="}}));
    let wrong_key = json!({"fails": {"reason": "WrongKey", "message": "no key opens it"}});
    let problem = |answer: &mut StatusResponse| {
        let report = report(answer);
        (report.problem_reason, report.problem) = ("StoreUnreachable".to_owned(), "refused".to_owned());
    };
    let new_chain = json!({"status": {"log": {"chain": {"id": "c2", "since": "2100-01-01T00:00:00Z"}}}});
    let damaged =
        json!({"type": "Verified", "status": "False", "reason": "Corrupt", "lastTransitionTime": LONG_AGO});
    let verified = json!({"backup": good.store.objects[SCHEDULE]["status"]["lastSuccessfulBackup"], "completionTime": LONG_AGO});
    let mut second = good.store.objects[SCHEDULE].clone();
    (second["metadata"]["name"], second["spec"]["log"]) = (json!("second"), json!(null));
    second["status"] = json!({
        "conditions": [damaged], "lastVerification": {"backup": "newer", "completionTime": LONG_AGO},
        "lastSuccessfulBackup": "newer", "lastSuccessfulTime": "2100-01-01T00:00:00Z",
    });
    let failed = |reason: &str| json!({"result": "Failed", "reason": reason});
    for (cluster, expected) in [
        (good.clone(), "Known Log absent"),
        (good.with_spec(json!({"bootstrap": null})), "Known Log absent"),
        (good.restoring(json!({"until": null})), "Known Log absent"),
        (good.restoring(json!({"until": "backup"})), "Known Backup absent"),
        (good.restoring(json!({"until": "0x1"})), "Unknown FixedSource absent"),
        (good.restoring(json!({"latest": {"ensemble": {"name": "old"}}})), "Unknown FixedSource absent"),
        (at(json!({"s3": {"prefix": "old"}})), "Unknown NotObserved OtherDestination"),
        (other_key.clone(), "Unknown NotCheckedYet OtherKey"),
        (other_key.surveyed(&survey(&restores(None), &restores(Some("c1")))).await, "Known Log OtherKey"),
        (other_key.surveyed(&survey(&wrong_key, &wrong_key)).await, "Failing WrongKey RebuildWouldFail"),
        (
            good.with("secrets/key", json!({"metadata": {"resourceVersion": "new"}})),
            "Unknown NotCheckedYet absent",
        ),
        (good.without("secrets/key"), "Failing SecretMissing RebuildWouldFail"),
        (good.surveyed(&failed("AccessDenied")).await, "Failing AccessDenied RebuildWouldFail"),
        (good.surveyed(&json!({"result": "Succeeded", "survey": {}})).await, "Unknown CheckFailed absent"),
        (good.surveyed(&survey(&json!("noBackup"), &json!("noBackup"))).await, "Failing NoBackup absent"),
        (good.answering(problem).scheduled().await, "Failing StoreUnreachable RebuildWouldFail"),
        (good.with("zkbackupschedules/second", second), "Failing Corrupt RebuildWouldFail"),
        (good.with(SCHEDULE, new_chain), "Unknown NotCheckedYet absent"),
        (
            good.with(SCHEDULE, json!({"status": {"conditions": [damaged], "lastVerification": verified}})),
            "Failing Corrupt RebuildWouldFail",
        ),
    ] {
        assert_eq!(Box::pin(cluster.point()).await, expected);
    }
    let changed = good.with("secrets/key", json!({"metadata": {"resourceVersion": "new"}}));
    assert_eq!([good.scheduled().await.count("jobs/"), changed.scheduled().await.count("jobs/")], [0, 1]);
}

#[tokio::test]
async fn the_progress_of_the_archiver_is_written_once_a_minute_and_exported() {
    let written = good().await.after(3).await;
    let ago = |seconds| (Timestamp::now() - SignedDuration::from_secs(seconds)).to_string();
    for (age_s, is_written) in [(50, false), (70, true)] {
        let old = json!({"status": {"recoveryPoint": {"time": LONG_AGO, "observedTime": ago(age_s)}}});
        let next = written.with(ENSEMBLE, old).after(1).await;
        assert_eq!(next.status()["recoveryPoint"]["time"] != LONG_AGO, is_written, "{age_s}");
    }
    let gauge =
        GAUGES.iter().find(|gauge| gauge.name == "zke_operator_recovery_point_timestamp_seconds").unwrap();
    let object = serde_json::from_value(written.store.objects[ENSEMBLE].clone()).unwrap();
    let (labels, time) = (gauge.samples)(&object, Timestamp::now()).remove(0);
    assert_eq!(labels, ["zk", "Log"]);
    assert_eq!(written.status()["recoveryPoint"]["time"], Timestamp::from_second(time).unwrap().to_string());
}

#[tokio::test]
async fn an_archive_that_lacks_the_last_writes_of_a_hibernated_ensemble_is_reported() {
    let asleep =
        good().await.with_spec(json!({"hibernate": true})).after(3).await.without("pods/").after(2).await;
    let asleep = asleep
        .with(ENSEMBLE, json!({"status": {"operation": {"startedAt": LONG_AGO}}}))
        .with(SCHEDULE, json!({"status": {"destination": {"time": "2019-01-01T00:00:00Z"}}}));
    assert_eq!(asleep.point().await, "Unknown NotCheckedYet absent");
    let listing = asleep.scheduled().await;
    let listed = with_attempt(&listing, &survey(&restores(None), &restores(Some("c1"))));
    let listed = listed.with(
        listing.find("jobs/zkbs-list-").0,
        json!({"metadata": {"creationTimestamp": "2021-01-01T00:00:00Z"}}),
    );
    let listed = listed.round_of_schedule(SCHEDULE).await.without("jobs/").without("pods/");
    assert_eq!(listed.scheduled().await.count("jobs/"), 0);
    let failed = listed.with(SCHEDULE, json!({"status": {"destination": {"found": null}}}));
    assert_eq!(failed.scheduled().await.count("jobs/"), 1);
    for (zxid, expected) in
        [("0x1", "Known ArchiveComplete absent"), ("0x2", "Known ArchiveIncomplete ArchiveIncomplete")]
    {
        assert_eq!(listed.with(ENSEMBLE, json!({"status": {"lastZxid": zxid}})).point().await, expected);
    }
}

#[tokio::test]
async fn a_listing_without_a_chain_is_repeated_after_the_archiver_has_passed_its_backup() {
    let good = good().await;
    let ago = |seconds| (Timestamp::now() - SignedDuration::from_secs(seconds)).to_string();
    for (chain, backup_s, listed_s, jobs) in
        [(None, 40, 35, 1), (Some("c1"), 40, 35, 0), (None, -600, 35, 0), (None, 3_600, 35, 0)]
    {
        let listed =
            json!({"time": ago(listed_s), "rebuild": {"log": {"chain": chain, "time": ago(backup_s)}}});
        let next = good.with(SCHEDULE, json!({"status": {"destination": listed}})).scheduled().await;
        assert_eq!(next.count("jobs/"), jobs, "{chain:?} {backup_s}");
    }
}
