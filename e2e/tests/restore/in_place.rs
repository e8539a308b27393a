//! Restores in place from a claim. Clients see the old tree or the restored one, and nothing else.

use std::collections::BTreeSet;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use rustix::process::{Signal, kill_process};
use serde_json::{Value, json};
use zke_e2e::backups::{claim, on_claim, why};
use zke_e2e::cgroup::processes;
use zke_e2e::document::run_section;
use zke_e2e::ensemble::{Ensemble, READY_LIMIT, uids};
use zke_e2e::rules::{Rules, SMALL_MIB};
use zke_e2e::scenario::{Scenario, python_pod_spec};
use zke_kit::wait::wait_for;

use crate::restore::reader::Reader;
use crate::restore::{backup, ensemble_id, expect, object, restore, text, zke};

const YESTERDAY: &str = "orders,zookeeper";
const TODAY: &str = "today,zookeeper";

/// Creates an ensemble with the tree `TODAY`, whose backup `yesterday` has the tree `YESTERDAY`.
fn after_the_accident(scenario: &Scenario, replicas: u32) -> Result<(Ensemble<'_>, Reader)> {
    claim(scenario, "backups", "300Mi")?;
    let ensemble = Ensemble::create(scenario, "zk", replicas)?;
    zke(scenario, "create /orders paid")?;
    expect(scenario, &backup("yesterday", &on("backups")), "Succeeded")?;
    zke(scenario, "rm /orders")?;
    zke(scenario, "create /today new")?;
    let mut reader = Reader::start(scenario, &ensemble)?;
    reader.sees_next(TODAY)?;
    Ok((ensemble, reader))
}

fn rules(members: u32) -> Rules {
    Rules::for_ensembles(&[members])
}

fn on(claim: &str) -> Value {
    json!({"persistentVolumeClaim": {"claimName": claim}})
}

fn from(backup: &str) -> Value {
    json!({"backupRef": {"name": backup}})
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn every_command_of_the_restore_pages_works() -> Result<()> {
    let scenario = Scenario::under("restore-pages", rules(1))?;
    Ensemble::create(&scenario, "quickstart", 1)?;
    run_section(&scenario, "docs/tasks/back-up.md", "## Make a backup")?;
    run_section(&scenario, "docs/tasks/restore.md", "## Restore in place")?;
    run_section(&scenario, "docs/tasks/restore.md", "## Restore one subtree")
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn a_restore_runs_once_and_its_safety_backup_has_every_acknowledged_write() -> Result<()> {
    let scenario = Scenario::under("in-place", rules(3))?;
    let (ensemble, mut reader) = after_the_accident(&scenario, 3)?;
    let pods = uids(&ensemble.pods()?);
    let mut writer = ensemble.start_fast_writer("/today")?;
    writer.wait_for_writes(80)?;
    let first = restore(&scenario, "first", from("yesterday"))?;
    let status = expect(&scenario, &first, "Succeeded")?;
    println!("clients waited {} s", reader.sees_next(YESTERDAY)?);
    let journal = writer.wait_until_expired()?;

    scenario.run("delete zkr first")?;
    expect(&scenario, &first, "Succeeded")?;
    ensure!(ensemble_id(&scenario)? == status["ensembleID"], "the same manifest was restored twice");

    let epoch = |name: &str| -> Result<u64> {
        zke(&scenario, &format!("create /orders/{name} x"))?;
        let status = expect(&scenario, &backup(name, &on("backups")), "Succeeded")?;
        Ok(u64::from_str_radix(text(&status["artifact"]["zxid"]).trim_start_matches("0x"), 16)? >> 32)
    };
    let before = epoch("before")?;
    expect(&scenario, &restore(&scenario, "second", from("yesterday"))?, "Succeeded")?;
    reader.sees_next(YESTERDAY)?;
    ensure!(epoch("after")? > before, "the second restore of one backup has no higher zxid");

    expect(&scenario, &restore(&scenario, "undo", from(text(&status["safetyBackup"])))?, "Succeeded")?;
    reader.sees_next(TODAY)?;
    println!("{}", ensemble.verify("/today", &journal)?);
    ensemble.wait_until_ready()?;
    ensure!(uids(&ensemble.pods()?) == pods, "a pod was replaced");
    Ok(())
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn clients_are_served_while_the_pod_of_the_safety_backup_is_150_seconds_late() -> Result<()> {
    const LATE: Duration = Duration::from_secs(150);
    let scenario = Scenario::under("late-safety", rules(1))?;
    let (ensemble, mut reader) = after_the_accident(&scenario, 1)?;
    scenario.apply(&object("ZkRestore", "late", from("yesterday")))?;
    wait_for("the check of the archive", READY_LIMIT, || {
        let state = why(&scenario.get("zkrestores/late")?, "Ready");
        ensure!(state.starts_with("ConsentMissing"), "{state}");
        Ok(Some(()))
    })?;

    // The quota has room for one Job. A pod that is never scheduled takes it, as soon as the check no longer counts.
    let mut spec = python_pod_spec(&[]);
    spec["schedulingGates"] = json!([{"name": "zkensemble.dev/never"}]);
    spec["containers"][0]["resources"] = json!({"limits": {"memory": format!("{SMALL_MIB}Mi")}});
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "in-the-way"}, "spec": spec});
    wait_for("room for a pod", READY_LIMIT, || scenario.apply(&pod).map(Some))?;

    let mut writer = ensemble.start_writer("/today")?;
    let confirmed = restore(&scenario, "late", from("yesterday"))?;
    scenario.apply(&confirmed)?;
    let is_waiting = || {
        let state = why(&ensemble.object()?, "Ready");
        ensure!(state.starts_with("SafetyBackupStarting"), "{state}");
        Ok(Some(()))
    };
    wait_for("the safety backup", READY_LIMIT, is_waiting)?;
    let begun = Instant::now();
    while begun.elapsed() < LATE {
        sleep(Duration::from_secs(2));
        writer.wait_for_writes(1)?;
    }
    wait_for("a restore that still waits", READY_LIMIT, is_waiting)?;

    scenario.run("delete pod in-the-way")?;
    let status = expect(&scenario, &confirmed, "Succeeded")?;
    let waited_s = reader.sees_next(YESTERDAY)?;
    ensure!(waited_s < LATE.as_secs_f64(), "clients waited {waited_s} s");
    let journal = writer.wait_until_expired()?;
    expect(&scenario, &restore(&scenario, "undo", from(text(&status["safetyBackup"])))?, "Succeeded")?;
    reader.sees_next(TODAY)?;
    ensemble.verify("/today", &journal).map(drop)
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn a_damaged_archive_or_a_failed_safety_backup_keeps_the_tree_and_its_sessions() -> Result<()> {
    let scenario = Scenario::under("refused-restore", rules(1))?;
    let (ensemble, mut reader) = after_the_accident(&scenario, 1)?;
    let cut = "import glob; open('/backup/cut.zks', 'wb').write(open(glob.glob('/backup/*/*.zks')[0], 'rb').read()[:-20])";
    on_claim(&scenario, "damage", "backups", cut)?;
    let mut damaged = on("backups");
    damaged["persistentVolumeClaim"]["path"] = json!("cut.zks");
    damaged["safetyBackup"] = json!({"destination": on("backups")});
    expect(&scenario, &restore(&scenario, "damaged", damaged)?, "Corrupt")?;

    // A file cannot be the folder of the safety backup.
    let mut unsafe_ = from("yesterday");
    unsafe_["safetyBackup"] = json!({"destination": on("backups")});
    unsafe_["safetyBackup"]["destination"]["persistentVolumeClaim"]["subPath"] = json!("cut.zks");
    expect(&scenario, &restore(&scenario, "unsafe", unsafe_)?, "SafetyBackupFailed")?;
    ensemble.wait_until_ready()?;
    zke(&scenario, "create /later x")?;
    reader.sees_next(&format!("later,{TODAY}"))?;

    // No ZkBackup tells the operator how much memory the tree of a file needs.
    let mut waived = on("backups");
    waived["persistentVolumeClaim"]["path"] =
        scenario.get("zkbackups/yesterday")?["status"]["artifact"]["path"].take();
    waived["skipSafetyBackup"] = json!(true);
    let status = expect(&scenario, &restore(&scenario, "waived", waived)?, "Succeeded")?;
    ensure!(status["safetyBackup"].is_null(), "{status:#}");
    reader.sees_next(YESTERDAY).map(drop)
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn a_restored_ensemble_is_adopted_beside_the_claims_of_removed_members() -> Result<()> {
    let scenario = Scenario::under("restore-adopt", rules(3))?;
    let (ensemble, _reader) = after_the_accident(&scenario, 3)?;
    ensemble.scale(1)?;
    ensemble.wait_until_ready()?;
    for name in ["first", "second"] {
        expect(&scenario, &restore(&scenario, name, from("yesterday"))?, "Succeeded")?;
    }
    scenario.run("delete zke zk --cascade=foreground")?;
    let ensemble = Ensemble::create(&scenario, "zk", 3)?;
    Reader::start(&scenario, &ensemble)?.sees_next(YESTERDAY).map(drop)
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn without_a_majority_the_user_must_accept_the_loss() -> Result<()> {
    let scenario = Scenario::under("restore-minority", rules(3))?;
    let (ensemble, mut reader) = after_the_accident(&scenario, 3)?;
    scenario.run("delete pvc/data-zk-0 pvc/data-zk-2 pod/zk-0 pod/zk-2 --wait=false")?;
    ensemble.wait_for_reason("Stalled", "DisksLost")?;
    let mut manifest = restore(&scenario, "lost", from("yesterday"))?;
    scenario.apply(&manifest)?;
    scenario.run(r#"wait zkr/lost --timeout=2m --for=jsonpath={.status.conditions[?(@.type=="Ready")].reason}=ConsentMissing"#)?;
    manifest["spec"]["acceptDataLoss"] = json!(true);
    expect(&scenario, &manifest, "Succeeded")?;
    reader.sees_next(YESTERDAY)?;
    ensemble.wait_until_ready()
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn a_restore_goes_forward_if_the_operator_is_killed_at_each_step() -> Result<()> {
    let scenario = Scenario::under("killed-restore", rules(3))?;
    let (ensemble, mut reader) = after_the_accident(&scenario, 3)?;
    scenario.apply(&restore(&scenario, "killed", from("yesterday"))?)?;
    let (mut steps, mut progressed) = (BTreeSet::new(), Instant::now());
    loop {
        let status = ensemble.object()?["status"].take();
        let operation = &status["operation"];
        let step = format!("{} {}", text(&operation["type"]), text(&operation["step"]));
        if (operation.is_object() || !steps.is_empty()) && steps.insert(step.clone()) {
            kill_the_operator(&scenario)?;
            println!("killed at: {step}");
            progressed = Instant::now();
            match text(&operation["type"]) {
                "Restore" => drop(scenario.run("delete zkr killed --ignore-not-found --wait=false")?),
                "" => break,
                _ => {}
            }
        }
        ensure!(progressed.elapsed() < READY_LIMIT, "the restore makes no progress: {status:#}");
        // A step can take only a few calls to the API server.
        sleep(Duration::from_millis(10));
    }
    ensure!(steps.contains("Restore SetAside") && steps.contains("Restore Restore"), "{steps:?}");
    reader.sees_next(YESTERDAY)?;
    ensemble.wait_until_ready()
}

fn kill_the_operator(scenario: &Scenario) -> Result<()> {
    for operator in processes("zke-operator")? {
        // The process of an earlier pod may end at the same time.
        let _ = kill_process(operator, Signal::KILL);
    }
    // A new pod starts sooner than a container that has crashed several times.
    let pods = "--namespace zke-system pod --selector=app.kubernetes.io/name=zke-operator";
    scenario.kubectl.run(&format!("delete {pods} --grace-period=0 --force")).map(drop)
}
