//! Breaks the backups of an ensemble, and compares its recovery point with a real rebuild in another namespace.

use std::collections::BTreeSet;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use zke_e2e::backups::why;
use zke_e2e::document::typed;
use zke_e2e::ensemble::{Ensemble, READY_LIMIT, manifest};
use zke_e2e::network::HOST;
use zke_e2e::rules::Rules;
use zke_e2e::scenario::Scenario;
use zke_kit::program::Program;
use zke_kit::stores::{SECRET_KEY, Store};
use zke_kit::wait::wait_for;

use crate::restore::buckets::{destination, encryption};
use crate::restore::moment::{ARCHIVER_MIB, archived};
use crate::restore::{object, text, zke};

/// An ensemble that archives its log, and whose manifest restores it.
struct Scene {
    original: Scenario,
    copy: Scenario,
    store: Option<Store>,
}

impl Scene {
    fn new(name: &str) -> Result<Self> {
        let original = Scenario::under(name, Rules::for_ensembles(&[1]).room_for(1, ARCHIVER_MIB))?;
        let copy = Scenario::under(&format!("{name}-copy"), Rules::for_ensembles(&[1]))?;
        let store = Store::s3_on(HOST)?;
        let mut bucket = destination(&original, &store, "keys", SECRET_KEY)?;
        bucket["encryption"] = encryption(&original, "key")?;
        let mut ensemble = manifest("zk", 1);
        ensemble["spec"]["bootstrap"] =
            json!({"restore": {"latest": {"destination": bucket, "ifNone": "StartEmpty"}}});
        Ensemble::of_manifest(&original, &ensemble)?;
        let spec = json!({"schedule": "0 0 29 2 *", "log": {}, "template": {"destination": bucket}});
        original.apply(&object("ZkBackupSchedule", "rare", spec))?;
        let scene = Self { original, copy, store: Some(store) };
        scene.expect("Known", "Log")?;
        Ok(scene)
    }

    fn patch(&self, object: &str, patch: &Value) -> Result<()> {
        self.original.run(&format!("patch {object} --type=merge --patch={patch}")).map(drop)
    }

    fn set_timetable(&self, timetable: &str) -> Result<()> {
        // The command line is split at spaces.
        let patch = json!({"spec": {"schedule": timetable}}).to_string().replace(' ', r"\u0020");
        self.original.run(&format!("patch zkbs/rare --type=merge --patch={patch}")).map(drop)
    }

    fn successful_backups(&self) -> Result<BTreeSet<String>> {
        let list = self.original.get("zkbackups")?;
        let all = list["items"].as_array().into_iter().flatten();
        let successful = all.filter(|backup| backup["status"]["phase"] == "Succeeded");
        Ok(successful.map(|backup| text(&backup["metadata"]["name"]).to_owned()).collect())
    }

    /// Waits for a state with this source or reason, and returns the ZkEnsemble.
    fn expect(&self, state: &str, cause: &str) -> Result<Value> {
        wait_for(&format!("the recovery point {state} {cause}"), READY_LIMIT, || {
            let ensemble = self.original.get("zkensembles/zk")?;
            let point = &ensemble["status"]["recoveryPoint"];
            ensure!(
                point["state"] == state && (point["source"] == cause || point["reason"] == cause),
                "{point:#}"
            );
            Ok(Some(ensemble))
        })
    }

    /// Applies the present manifest and Secrets in the other namespace. Returns the copy when it is Ready, or has this reason.
    fn rebuild(&self, outcome: &str) -> Result<Value> {
        self.copy.run("delete zke,pvc,jobs --all --cascade=foreground")?;
        for name in ["keys", "key"] {
            let data = self.original.get(&format!("secrets/{name}"))?["data"].take();
            self.copy.apply(
                &json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "data": data}),
            )?;
        }
        let mut ensemble = manifest("zk", 1);
        ensemble["spec"]["bootstrap"] = self.original.get("zkensembles/zk")?["spec"]["bootstrap"].take();
        ensemble["spec"]["bootstrap"]["restore"]["latest"]["ensemble"] =
            json!({"namespace": self.original.namespace});
        self.copy.apply(&ensemble)?;
        wait_for(&format!("a rebuild with {outcome}"), READY_LIMIT, || {
            let copy = self.copy.get("zkensembles/zk")?;
            ensure!(why(&copy, "Ready").contains(outcome), "{}", why(&copy, "Ready"));
            Ok(Some(copy))
        })
    }

    fn rebuilt_day(&self) -> Result<(String, Value)> {
        let copy = self.rebuild("AsSpecified")?;
        Ok((zke(&self.copy, "get /day")?.trim().to_owned(), copy))
    }

    /// Checks that the status and a real rebuild fail for the same reason.
    fn expect_failure(&self, reason: &str) -> Result<()> {
        let ensemble = self.expect("Failing", reason)?;
        ensure!(why(&ensemble, "RebuildAtRisk").starts_with("RebuildWouldFail"), "{ensemble:#}");
        let shown = zke(&self.original, "status")?;
        ensure!(shown.contains("a rebuild would fail") && !shown.contains("nothing to do"), "{shown}");
        self.rebuild(reason).map(drop)
    }
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn a_rebuild_fails_when_the_status_says_so() -> Result<()> {
    let mut scene = Scene::new("failing-rebuild")?;
    // Without a backup for the new key, no archive can be opened.
    scene.patch("zkbs/rare", &json!({"spec": {"log": null}}))?;
    scene.original.run("wait deployment/rare-log-archiver --for=delete --timeout=3m")?;
    let key = scene.original.get("secrets/key")?["data"].take();
    encryption(&scene.original, "new")?;
    scene.patch("secret/key", &json!({"data": scene.original.get("secrets/new")?["data"]}))?;
    scene.patch("zkbs/rare", &json!({"spec": {"retention": {"failedHistoryLimit": 5}}}))?;
    scene.expect_failure("WrongKey")?;
    scene.patch("secret/key", &json!({"data": key}))?;

    scene.patch("secret/keys", &json!({"stringData": {"AWS_SECRET_ACCESS_KEY": "mistyped"}}))?;
    scene.patch("zkbs/rare", &json!({"spec": {"retention": {"failedHistoryLimit": 4}}}))?;
    scene.expect_failure("AccessDenied")?;
    scene.patch("secret/keys", &json!({"stringData": {"AWS_SECRET_ACCESS_KEY": SECRET_KEY}}))?;

    scene.patch("zkbs/rare", &json!({"spec": {"log": {}}}))?;
    scene.expect("Known", "Log")?;
    scene.store = None;
    scene.expect_failure("StoreUnreachable")
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn a_rebuild_gets_old_data_only_after_a_warning() -> Result<()> {
    let scene = Scene::new("stale-rebuild")?;
    zke(&scene.original, "create /day monday")?;
    archived(&scene.original, "rare")?;

    scene.patch("zke/zk", &json!({"spec": {"bootstrap": {"restore": {"until": "backup"}}}}))?;
    let original = scene.expect("Known", "Backup")?;
    let origin = scene.rebuild("AsSpecified")?["status"]["origin"].take();
    ensure!(origin["backup"]["time"] == original["status"]["recoveryPoint"]["time"], "{origin:#}");
    ensure!(zke(&scene.copy, "get /day").is_err(), "the backup has a later write");
    scene.patch("zke/zk", &json!({"spec": {"bootstrap": {"restore": {"until": null}}}}))?;

    scene.patch(
        "zkbs/rare",
        &json!({"spec": {"template": {"destination": {"s3": {"prefix": "elsewhere"}}}}}),
    )?;
    let original = scene.expect("Unknown", "NotObserved")?;
    ensure!(why(&original, "RebuildAtRisk").starts_with("OtherDestination"), "{original:#}");
    zke(&scene.original, "set /day tuesday")?;
    ensure!(scene.rebuilt_day()?.0 == "monday");
    Ok(())
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn a_rebuild_after_a_hibernation_under_load_has_every_acknowledged_write() -> Result<()> {
    let scene = Scene::new("hibernated-rebuild")?;
    zke(&scene.original, "create /day 0")?;
    let address = scene.original.get("services/zk-client")?["spec"]["clusterIP"].take();
    let hibernate = format!(
        r#"kubectl --namespace {} patch zke/zk --type=merge --patch='{{"spec":{{"hibernate":true}}}}' >/dev/null"#,
        scene.original.namespace
    );
    let write = format!("timeout 10 zke --hosts {}:2181 set /day $((n + 1)) >/dev/null 2>&1", text(&address));
    let acknowledged = typed(
        &scene.original,
        &format!("n=0; while {write}; do n=$((n + 1)); [ $n != 5 ] || {hibernate}; done; echo $n"),
    )?;
    let acknowledged: u32 = acknowledged.trim().parse()?;
    ensure!(acknowledged >= 5, "only {acknowledged} writes were acknowledged");

    scene.expect("Known", "ArchiveComplete")?;
    scene.original.run("wait deployment/rare-log-archiver --for=delete --timeout=3m")?;
    let (day, copy) = scene.rebuilt_day()?;
    ensure!(day.parse::<u32>()? >= acknowledged, "the copy has {day} of {acknowledged} writes");
    wait_for("the last moment as the recovery point", READY_LIMIT, || {
        let point = scene.original.get("zkensembles/zk")?["status"]["recoveryPoint"].take();
        ensure!(point["time"] == copy["status"]["origin"]["backup"]["time"], "{point:#}");
        Ok(Some(()))
    })
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn the_recovery_point_follows_steady_writes_through_two_scheduled_backups() -> Result<()> {
    const AGE_MAX: Duration = Duration::from_secs(180);
    let scene = Scene::new("steady-point")?;
    let ensemble = Ensemble::existing(&scene.original, "zk");
    let mut writer = ensemble.start_writer("/steady")?;
    let mut expect_recent_point = || {
        sleep(Duration::from_secs(3));
        writer.wait_for_writes(1)?;
        let ago = format!("--date={} seconds ago", AGE_MAX.as_secs());
        let oldest = Program::new("date").args(["--utc", &ago, "+%FT%TZ"]).output()?;
        let point = ensemble.object()?["status"]["recoveryPoint"].take();
        ensure!(text(&point["time"]) >= oldest.trim(), "the recovery point is before {oldest}: {point:#}");
        Ok(())
    };

    let (earlier, begun) = (scene.successful_backups()?, Instant::now());
    scene.set_timetable("* * * * *")?;
    while scene.successful_backups()?.difference(&earlier).count() < 2 {
        ensure!(begun.elapsed() < 2 * READY_LIMIT, "the schedule has not made two backups");
        expect_recent_point()?;
    }
    // Further backups would hide a point that stays at the last one.
    scene.set_timetable("0 0 29 2 *")?;
    let end = Instant::now() + AGE_MAX + Duration::from_secs(10);
    while Instant::now() < end {
        expect_recent_point()?;
    }
    scene.expect("Known", "Log").map(drop)
}
