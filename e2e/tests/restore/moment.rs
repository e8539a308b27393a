//! The archive of the log, and the three kinds of restore to a moment.

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use zke_e2e::backups::why;
use zke_e2e::document::{read, run, typed};
use zke_e2e::ensemble::{Ensemble, READY_LIMIT, manifest};
use zke_e2e::network::HOST;
use zke_e2e::rules::Rules;
use zke_e2e::scenario::Scenario;
use zke_kit::document::section;
use zke_kit::stores::{SECRET_KEY, Store};
use zke_kit::wait::wait_for;

use crate::restore::buckets::{destination, encryption, follow, install_age};
use crate::restore::{ensemble_id, expect, object, restore, text, zke};

pub const ARCHIVER_MIB: u32 = 128;
/// The zxid of the first deletion in the page's example.
const EXAMPLE_ZXID: &str = "0x10000000b";

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn the_history_shows_who_deleted_a_subtree_and_one_command_puts_it_back() -> Result<()> {
    let scenario = Scenario::under("who-deleted", Rules::default().room_for(1, ARCHIVER_MIB))?;
    install_age()?;
    let (store, folder) = (Store::s3_on(HOST)?, tempfile::tempdir()?);
    let follow = |text: &str| follow(&scenario, &store, folder.path(), text);
    run(&scenario, "docs/tasks/tls.md")?;
    follow(&read(&scenario, "docs/tasks/buckets.md")?)?;

    let page = read(&scenario, "docs/tasks/restore.md")?;
    let heading = "## Restore to a moment: point-in-time recovery (PITR)";
    let part = section(&page, heading).context("find the section")?;
    let (accident, repair) = part.split_once("### Put it back").context("the page has no repair")?;
    let (accident, search) = accident.split_once("When the archiver has").context("the page has no pause")?;
    follow(accident)?;
    archived(&scenario, "nightly")?;
    follow(&search.replace("--since 1h", "--since 1h | tee history"))?;
    let history = std::fs::read_to_string(folder.path().join("history"))?;
    let deletion =
        history.lines().find(|line| line.contains("delete")).context("the history has no deletion")?;
    ensure!(deletion.contains("admin") && deletion.contains("/shop/orders/1"), "{deletion}");
    let zxid = deletion
        .split_whitespace()
        .find(|word| word.starts_with("0x"))
        .context("the deletion has no zxid")?;
    zke(&scenario, "--zk-user app create /later kept")?;
    follow(&repair.replace(EXAMPLE_ZXID, zxid))?;
    ensure!(zke(&scenario, "--zk-user app get /shop/orders/1")?.trim() == "paid");
    ensure!(zke(&scenario, "--zk-user app get /later")?.trim() == "kept");
    Ok(())
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn an_ensemble_goes_back_to_a_time_and_is_rebuilt_with_its_last_writes() -> Result<()> {
    let scenario = Scenario::under("any-moment", Rules::for_ensembles(&[1]).room_for(1, ARCHIVER_MIB))?;
    let store = Store::s3_on(HOST)?;
    let mut bucket = destination(&scenario, &store, "keys", SECRET_KEY)?;
    bucket["encryption"] = encryption(&scenario, "key")?;
    let mut ensemble = manifest("zk", 1);
    ensemble["spec"]["bootstrap"] =
        json!({"restore": {"latest": {"destination": bucket, "ifNone": "StartEmpty"}, "until": "latest"}});
    Ensemble::of_manifest(&scenario, &ensemble)?;
    let spec = json!({"schedule": "0 0 29 2 *", "log": {}, "template": {"destination": bucket}});
    scenario.apply(&object("ZkBackupSchedule", "rare", spec))?;
    period(&scenario)?;

    zke(&scenario, "create /day monday")?;
    let monday = typed(&scenario, "TZ=EST5 date +%FT%T.%N%:z")?;
    zke(&scenario, "set /day tuesday")?;
    // The archiver stores what it has read, and the next one continues its chain.
    scenario.run("delete pod --selector=zkensemble.dev/log-archiver")?;
    let early = restore(&scenario, "early", json!({"until": "2020-01-01T00:00:00Z"}))?;
    let refusal = expect(&scenario, &early, "NotCovered")?["conditions"].to_string();
    ensure!(refusal.contains(text(&ensemble_id(&scenario)?)), "no period is named: {refusal}");
    expect(&scenario, &restore(&scenario, "monday", json!({"until": monday.trim()}))?, "Succeeded")?;
    ensure!(zke(&scenario, "get /day")?.trim() == "monday");

    period(&scenario)?;
    zke(&scenario, "set /day wednesday")?;
    let log = archived(&scenario, "rare")?;
    ensure!(log["lastGap"].is_null() && log["periods"].as_array().map(Vec::len) == Some(2), "{log:#}");
    scenario.run(r#"patch zkbs/rare --type=merge --patch={"spec":{"verify":{}}}"#)?;
    scenario.run("wait zkbs/rare --for=condition=Verified --timeout=3m")?;
    let verified = why(&scenario.get("zkbackupschedules/rare")?, "Verified");
    ensure!(verified.contains("the log was replayed"), "{verified}");

    scenario.run("delete zkbs/rare zke/zk pvc/data-zk-0 --cascade=foreground")?;
    println!("{}", Ensemble::of_manifest(&scenario, &ensemble)?.object()?["status"]["origin"]);
    ensure!(zke(&scenario, "get /day")?.trim() == "wednesday");
    ensure!(scenario.run("get deployments --output=name")?.is_empty(), "the archiver outlives its schedule");
    Ok(())
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn the_chain_survives_a_new_ca_and_hibernation_and_expires_with_its_backups() -> Result<()> {
    let scenario = Scenario::under("lasting-log", Rules::for_ensembles(&[1]).room_for(1, ARCHIVER_MIB))?;
    let store = Store::s3_on(HOST)?;
    let mut bucket = destination(&scenario, &store, "keys", SECRET_KEY)?;
    bucket["encryption"] = encryption(&scenario, "key")?;
    let ensemble = Ensemble::create(&scenario, "zk", 1)?;
    ensemble.patch(&json!({"spec": {"jobResources": {"memory": "64Mi"}}}))?;
    let spec = json!({"schedule": "0 0 29 2 *", "log": {}, "retention": {"keepLast": 1}, "template": {"destination": bucket}});
    scenario.apply(&object("ZkBackupSchedule", "rare", spec))?;
    period(&scenario)?;
    let log = || Ok::<_, anyhow::Error>(scenario.get("zkbackupschedules/rare")?["status"]["log"].take());
    let (first, chunk) = (log()?, store.s3_keys()?.into_iter().find(|key| key.ends_with(".zkl.age")));

    for (hibernate, state) in [(true, "delete"), (false, "create")] {
        ensemble.patch(&json!({"spec": {"hibernate": hibernate}}))?;
        scenario.run(&format!("wait deployment/rare-log-archiver --for={state} --timeout=3m"))?;
    }
    ensemble.wait_until_ready()?;
    let phase = |status: &Value| status["tls"]["internal"]["phase"].clone();
    let settled = phase(&ensemble.object()?["status"]);
    scenario.run("annotate zke/zk zkensemble.dev/caRotatedAt=now")?;
    ensemble.wait_for_status("the begin of the rotation", |status| phase(status) != settled)?;
    ensemble.wait_for_status("the end of the rotation", |status| phase(status) == settled)?;
    // The archiver needs its new certificate only for a new connection.
    scenario.run("delete pod zk-0")?;
    wait_for("the restarted member", READY_LIMIT, || zke(&scenario, "ls /").map(Some))?;

    // This tree does not fit the first Job of the replay.
    let fill = "import sys, kazoo.client\nzk = kazoo.client.KazooClient(sys.argv[1]); zk.start(60)\n\
                for n in range(80): zk.create(f'/n{n}', bytes([n + 1]) * 10**6)";
    scenario.python_pod("fill", &["-c", fill, &ensemble.service_address()?], None)?;
    let until = typed(&scenario, "date --utc +%FT%T.%NZ")?;
    zke(&scenario, "rm /n79")?;
    let manifest = restore(&scenario, "grown", json!({"path": "/n79", "until": until.trim()}))?;
    ensure!(expect(&scenario, &manifest, "Succeeded")?["subtree"]["created"] == 1);

    // The backup after this restore replaces the first one.
    wait_for("a period that begins later", READY_LIMIT, || {
        Ok((text(&log()?["periods"][0]["from"]) > text(&first["periods"][0]["from"])).then_some(()))
    })?;
    ensure!(log()?["chain"]["id"] == first["chain"]["id"], "{first:#} became {:#}", log()?);
    ensure!(!store.s3_keys()?.contains(&chunk.context("no chunk was stored")?), "the first chunk is kept");
    Ok(())
}

/// Waits until the status of the schedule has a period of the present ensemble id.
fn period(scenario: &Scenario) -> Result<()> {
    let id = ensemble_id(scenario)?;
    wait_for("a period that can be restored", READY_LIMIT, || {
        let status = scenario.get("zkbackupschedules/rare")?["status"].take();
        let mut periods = status["log"]["periods"].as_array().into_iter().flatten();
        ensure!(periods.any(|period: &Value| period["ensembleID"] == id), "{status:#}");
        Ok(Some(()))
    })
}

/// Waits until all writes so far are archived, and returns `status.log` of the schedule.
pub fn archived(scenario: &Scenario, schedule: &str) -> Result<Value> {
    let written = typed(scenario, "date --utc +%FT%TZ")?;
    wait_for("the last write in the archive", READY_LIMIT, || {
        let log = scenario.get(&format!("zkbackupschedules/{schedule}"))?["status"]["log"].take();
        Ok((text(&log["chain"]["until"]) > written.trim()).then_some(log))
    })
}
