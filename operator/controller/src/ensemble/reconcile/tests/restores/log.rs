//! A schedule that archives the log.

use jiff::Timestamp;
use serde_json::{Value, json};
use zke_admin::v1::{LogArchive, StatusResponse};

use super::{Cluster, ENSEMBLE, LONG_AGO, artifact, running, with_attempt};
use crate::schedule::metrics::GAUGES;

pub const SCHEDULE: &str = "zkbackupschedules/rare";
const ARCHIVER: &str = "deployments/rare-log-archiver";
const BACKUP: &str = "zkbackups/rare-";

pub fn bucket() -> Value {
    json!({"s3": {"bucket": "b", "prefix": "p", "serviceAccountName": "cloud"}, "encryption": {"secretRef": {"name": "key"}}})
}

fn schedule() -> Value {
    let spec = json!({"ensembleRef": {"name": "zk"}, "schedule": "0 0 29 2 *", "log": {}, "template": {"destination": bucket()}});
    json!({"metadata": {"creationTimestamp": Timestamp::now().to_string()}, "spec": spec})
}

/// Adds the report of an archiver that is up to date.
pub fn report(answer: &mut StatusResponse) -> &mut LogArchive {
    let (ensemble_id, complete_ms) = (answer.ensemble_id.clone(), Timestamp::now().as_millisecond());
    let report = LogArchive {
        ensemble_id,
        chain: "c1".to_owned(),
        stored_ms: 60_900,
        destination: "s3://b/p".to_owned(),
        complete_ms,
        ..LogArchive::default()
    };
    answer.log_archive.insert(report)
}

impl Cluster {
    pub(super) fn with_schedule(&self) -> Self {
        self.with(SCHEDULE, schedule())
            .with("serviceaccounts/cloud", json!({}))
            .with("secrets/key", json!({"data": {"key.txt": "eA=="}}))
    }

    pub(super) async fn scheduled(&self) -> Self {
        self.round_of_schedule(SCHEDULE).await.round_of_schedule(SCHEDULE).await
    }

    pub(super) fn count(&self, prefix: &str) -> usize {
        self.store.objects.keys().filter(|key| key.starts_with(prefix)).count()
    }

    pub(super) fn said(&self, key: &str, type_: &str) -> String {
        let mut conditions = self.store.objects[key]["status"]["conditions"].as_array().unwrap().iter();
        let found = conditions.find(|known| known["type"] == type_);
        found.map_or("absent".to_owned(), |it| {
            format!("{} {}: {}", it["status"], it["reason"], it["message"]).replace('"', "")
        })
    }

    #[track_caller]
    fn expect_log(&self, part: &str) {
        let said = self.said(SCHEDULE, "LogArchived");
        assert!(said.contains(part), "{said} instead of {part}");
    }

    /// Returns the seconds since the time that the alert reads.
    fn lag(&self) -> Option<i64> {
        let gauge =
            GAUGES.iter().find(|gauge| gauge.name == "zke_operator_log_archived_timestamp_seconds").unwrap();
        let (schedule, now) =
            (serde_json::from_value(self.store.objects[SCHEDULE].clone()).unwrap(), Timestamp::now());
        (gauge.samples)(&schedule, now).pop().map(|(_, time)| now.as_second() - time)
    }

    /// Adds a copy of the schedule's backup, from the first day of this year.
    fn with_backup_of(&self, year: u32) -> Self {
        let (name, time) = (format!("rare-{year}0101-0000"), format!("{year}-01-01T00:00:00Z"));
        let mut backup = self.find(BACKUP).1.clone();
        backup["metadata"] = json!({"name": name, "labels": backup["metadata"]["labels"]});
        backup["status"] = json!({"phase": "Succeeded", "artifact": artifact(), "ensembleID": self.status()["ensembleID"], "startTime": time, "completionTime": time});
        self.with(&format!("zkbackups/{name}"), backup)
    }
}

/// Returns a cluster whose chain and backup have begun long ago, and whose period is listed.
pub async fn archiving() -> Cluster {
    let waiting = running()
        .await
        .with_schedule()
        .with(SCHEDULE, json!({"spec": {"immediate": true}}))
        .scheduled()
        .await;
    waiting.expect_log("Unknown WaitingForArchiver");
    assert_eq!([waiting.count(ARCHIVER), waiting.count(BACKUP)], [1, 0]);
    let begun = waiting.answering(|answer| _ = report(answer)).scheduled().await;
    begun.expect_log("False WaitingForBackup");
    let settled = (Timestamp::now() - jiff::SignedDuration::from_mins(2)).to_string();
    let earlier = json!({"status": {"settledTime": settled, "log": {"chain": {"since": LONG_AGO}}}});
    let listing =
        begun.with_backup_of(2021).without(begun.find(BACKUP).0).with(SCHEDULE, earlier).scheduled().await;
    let period = json!({"ensembleID": "0a", "chain": "c1", "fromMs": 1_100, "untilMs": 5_000});
    let listed = with_attempt(&listing, &json!({"result": "Succeeded", "survey": {"periods": [period]}}));
    listed.round_of_schedule(SCHEDULE).await.without("jobs/").without("pods/job")
}

#[tokio::test]
async fn each_chain_gets_a_backup_and_the_status_shows_periods_and_gaps() {
    let good = archiving().await.scheduled().await;
    good.expect_log("True Archiving");
    let period = &good.store.objects[SCHEDULE]["status"]["log"]["periods"][0];
    assert_eq!([&period["from"], &period["until"]], ["1970-01-01T00:00:02Z", "1970-01-01T00:01:00Z"]);
    assert!(good.count(BACKUP) == 1 && good.lag().unwrap() < 600);

    // The destination was listed before the log had reached the backup.
    let ago = |seconds| (Timestamp::now() - jiff::SignedDuration::from_secs(seconds)).to_string();
    let listed = good.with(good.find(BACKUP).0, json!({"status": {"startTime": ago(70)}}));
    let listed = listed.with(SCHEDULE, json!({"status": {"destination": {"time": ago(60)}}}));
    let unlisted = listed.with(SCHEDULE, json!({"status": {"log": {"periods": null}}}));
    assert_eq!([listed.scheduled().await.count("jobs/"), unlisted.scheduled().await.count("jobs/")], [0, 1]);

    let after_gap = |answer: &mut StatusResponse| {
        let report = report(answer);
        (report.chain, report.gap_from_ms) = ("c2".to_owned(), 60_900);
    };
    let broken = good.answering(after_gap).scheduled().await;
    broken.expect_log("False Gap: the moments from 1970-01-01T00:01:00Z");
    assert!(broken.count(BACKUP) == 2 && broken.lag().unwrap() > 600);
}

#[tokio::test]
async fn the_condition_names_what_hinders_the_archiver() {
    let good = archiving().await;
    let refused = json!({"status": {"conditions": [{"type": "ReplicaFailure", "message": "pods x is forbidden: exceeded quota"}]}});
    let last =
        json!({"terminated": {"message": json!({"result": "Failed", "reason": "WrongKey"}).to_string()}});
    let crashed = json!({
        "metadata": good.store.objects[ARCHIVER]["spec"]["template"]["metadata"],
        "status": {"containerStatuses": [{"name": "zkd", "state": {"waiting": {}}, "lastState": last}]},
    });
    let denied = |answer: &mut StatusResponse| {
        let report = report(answer);
        (report.problem_reason, report.problem) = ("AccessDenied".to_owned(), "403".to_owned());
    };
    let old = good.with(SCHEDULE, json!({"status": {"log": {"chain": {"until": LONG_AGO}}}}));
    for (cluster, expected) in [
        (good.with(ARCHIVER, refused), "refuses its pod: exceeded quota"),
        (good.with("pods/zk-archiver", crashed), "WrongKey"),
        (good.answering(denied), "False AccessDenied: 403"),
        (old.answering(|answer| report(answer).complete_ms = 1), "False Behind"),
        (old, "True Archiving"),
        (good.answering(|answer| report(answer).silent_ms = 61_000), "WaitingForArchiver"),
        (good.answering(|answer| report(answer).ensemble_id = "0b".to_owned()), "WaitingForArchiver"),
        (good.answering(|answer| report(answer).destination.push('2')), "WaitingForArchiver"),
        (good.without("secrets/key"), "False SecretMissing"),
        (good.with(ARCHIVER, json!({"metadata": {"labels": null}})), "False NameTaken"),
    ] {
        let next = cluster.scheduled().await;
        next.expect_log(expected);
        assert_eq!(next.count(ARCHIVER), 1, "{expected}");
    }
}

#[tokio::test]
async fn the_archiver_follows_the_schedule_the_ensemble_and_the_keys() {
    let good = archiving().await;
    for (key, patch, expected, is_watched) in [
        (SCHEDULE, json!({"spec": {"log": null}}), "absent", false),
        (SCHEDULE, json!({"spec": {"suspend": true, "timeZone": "Atlantis"}}), "Suspended", false),
        (
            ENSEMBLE,
            json!({"spec": {"hibernate": true}, "status": {"conditions": []}}),
            "EnsembleHibernates",
            false,
        ),
        (ENSEMBLE, json!({"metadata": {"deletionTimestamp": LONG_AGO}}), "EnsembleMissing", true),
    ] {
        let stopping = good.with(key, patch).scheduled().await;
        // Stopping members still need their archiver.
        assert_eq!(stopping.count(ARCHIVER), usize::from(expected.starts_with("Ensemble")), "{expected}");
        let stopped = stopping.without("pods/").scheduled().await;
        stopped.expect_log(expected);
        assert_eq!((stopped.count(ARCHIVER), stopped.lag().is_some()), (0, is_watched), "{expected}");
    }
    for (key, patch, expected) in [
        ("secrets/key", json!({"metadata": {"resourceVersion": "rotated"}}), "rotated"),
        ("pods/zk-0", json!({"spec": {"containers": [{"name": "zkd", "image": "newer"}]}}), "newer"),
        (ENSEMBLE, json!({"status": {"replicas": 5}}), "--address=zk-4."),
        (SCHEDULE, json!({"spec": {"template": {"destination": {"s3": {"prefix": "q"}}}}}), "s3://b/q"),
    ] {
        let template =
            good.with(key, patch).scheduled().await.store.objects[ARCHIVER]["spec"]["template"].to_string();
        assert!(template.contains(expected), "{expected}: {template}");
    }

    let other = "zkbackupschedules/older";
    let both = good.with(other, schedule()).with(other, json!({"metadata": {"creationTimestamp": LONG_AGO}}));
    let both = both.round_of_schedule(other).await.round_of_schedule(other).await.scheduled().await;
    assert!(both.said(other, "Ready").starts_with("False LogArchivedElsewhere: ZkBackupSchedule rare"));
    assert_eq!([both.count("deployments/"), both.count(ARCHIVER)], [1, 1]);
}

#[tokio::test]
async fn no_backup_expires_while_a_restore_or_a_verification_replays() {
    let keep_one = json!({"spec": {"retention": {"keepLast": 1}}, "status": {"retentionRules": null}});
    let two = archiving().await.with_backup_of(2022).with(SCHEDULE, keep_one);
    assert_eq!(two.scheduled().await.count(BACKUP), 1);
    let restoring = two.asked("1", json!({"backupRef": null, "until": "latest"})).await;
    assert_eq!(restoring.scheduled().await.count(BACKUP), 2);

    let verifying = two.with(SCHEDULE, json!({"spec": {"verify": {}}})).scheduled().await;
    let (key, job) = verifying.find("jobs/zkbs-verify-");
    assert!(verifying.count(BACKUP) == 2 && job.to_string().contains("ZKD_VERIFY_REPLAY"));
    let report =
        json!({"result": "Succeeded", "loaded": {"nodes": 1, "seconds": 1}, "replay": {"timeMs": 0}});
    let verified = super::latest::complete(&verifying, key, &report).scheduled().await;
    assert!(verified.said(SCHEDULE, "Verified").contains("the log was replayed up to 1970"));
    assert_eq!(verified.count(BACKUP), 1);
}

#[tokio::test]
async fn a_pod_whose_cloud_identity_is_denied_for_minutes_is_replaced() {
    let denied = |answer: &mut StatusResponse| {
        let report = report(answer);
        (report.problem_reason, report.problem) = ("AccessDenied".to_owned(), "403".to_owned());
    };
    let failing = archiving().await.answering(denied).scheduled().await;
    let labels = &failing.store.objects[ARCHIVER]["spec"]["template"]["metadata"]["labels"];
    let now = Timestamp::now().to_string();
    for (created, since, remaining) in [(LONG_AGO, LONG_AGO, 0), (&now, LONG_AGO, 1), (LONG_AGO, &now, 1)] {
        let known = json!({"type": "LogArchived", "status": "False", "reason": "AccessDenied", "lastTransitionTime": since});
        let pod = json!({"metadata": {"labels": labels, "creationTimestamp": created}});
        let next =
            failing.with("pods/zk-archiver", pod).with(SCHEDULE, json!({"status": {"conditions": [known]}}));
        let next = next.round_of_schedule(SCHEDULE).await;
        next.expect_log("False AccessDenied");
        assert_eq!(next.count("pods/zk-archiver"), remaining, "{created} {since}");
    }
}
