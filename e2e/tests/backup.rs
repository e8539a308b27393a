//! Tests backups: made under load and on a schedule, restored into other ensembles, and refused if
//! they were changed.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use zke_e2e::backups::{claim, ended, on_claim, why};
use zke_e2e::ensemble::{Ensemble, READY_LIMIT, manifest};
use zke_e2e::kubectl::condition;
use zke_e2e::rules::Rules;
use zke_e2e::scenario::Scenario;
use zke_kit::process::Running;
use zke_kit::wait::wait_for;

const CLAIM: &str = "zk-backups";

/// Starts a client with an ephemeral node.
fn hold_ephemeral_node(scenario: &Scenario, ensemble: &Ensemble<'_>) -> Result<Running> {
    let log = scenario.file("alive.log");
    // The line of an earlier run would end the wait, and the node would appear in the middle of the judged history.
    std::fs::write(&log, "")?;
    let script = scenario.script("alive.py").arg(ensemble.service_address()?).arg("/alive");
    let client = Running(script.spawn(&log)?);
    wait_for("an ephemeral node", READY_LIMIT, || {
        Ok(std::fs::read_to_string(&log)?.contains("holding").then_some(()))
    })?;
    Ok(client)
}

fn backup(scenario: &Scenario, name: &str, claim: &str) -> Result<()> {
    let backup = json!({
        "apiVersion": "zkensemble.dev/v1alpha1", "kind": "ZkBackup", "metadata": {"name": name},
        "spec": {
            "ensembleRef": {"name": "zk"},
            "destination": {"persistentVolumeClaim": {"claimName": claim, "subPath": "nightly"}},
            "deadlineSeconds": 180,
        },
    });
    scenario.apply(&backup).map(drop)
}

fn restoring(name: &str, replicas: u32, restore: &Value) -> Value {
    let mut ensemble = manifest(name, replicas);
    ensemble["spec"]["bootstrap"] = json!({"restore": restore});
    ensemble
}

/// Checks that the ensemble reports why a restore was refused, and that nothing was started.
fn refused(scenario: &Scenario, name: &str, restore: &Value, expected: &str) -> Result<()> {
    scenario.apply(&restoring(name, 3, restore))?;
    let (reason, message) = Ensemble::existing(scenario, name).wait_for_condition("Stalled")?;
    println!("{name}: {reason}: {message}");
    ensure!(reason == "ArchiveRefused" && message.contains(expected), "{reason}: {message}");
    let started = scenario.json(&format!("get statefulsets,pvc --selector=zkensemble.dev/name={name}"))?;
    ensure!(started["items"].as_array().is_some_and(Vec::is_empty), "{started:#}");
    scenario.run(&format!("delete zke {name}")).map(drop)
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn a_backup_under_load_is_the_tree_at_its_zxid_and_restores_it() -> Result<()> {
    let rules = Rules::for_ensembles(&[3, 3, 1]);
    let scenario = Scenario::under("backup", rules)?;
    claim(&scenario, CLAIM, "1Gi")?;
    let ensemble = Ensemble::create(&scenario, "zk", 3)?;
    let identity = ensemble.object()?["status"]["ensembleID"].clone();
    let _client = hold_ephemeral_node(&scenario, &ensemble)?;
    let mut writer = ensemble.start_fast_writer("/load")?;
    writer.wait_for_writes(80)?;
    backup(&scenario, "first", CLAIM)?;
    let first = ended(&scenario, "zkbackups/first")?;
    ensure!(first["status"]["phase"] == "Succeeded", "{}", why(&first, "Ready"));
    writer.wait_for_writes(80)?;
    writer.finish()?;
    println!("{}", scenario.run("get zkb")?.trim());
    let artifact = first["status"]["artifact"].clone();
    let text = |key: &str| artifact[key].as_str().unwrap_or_default().to_owned();
    ensure!(artifact["ensembleID"] == identity, "{artifact:#}");

    let writer = ensemble.start_writer("/during-restore")?;
    scenario.apply(&restoring("copy", 3, &json!({"backupRef": {"name": "first"}})))?;
    let copy = Ensemble::existing(&scenario, "copy");
    copy.wait_until_ready()?;
    ensure!(copy.object()?["status"]["ensembleID"] != identity, "the copy took the ensemble's id");
    let compared = scenario
        .script("same_at.py")
        .arg(ensemble.service_address()?)
        .arg(copy.service_address()?)
        .args(["/load", &text("zxid")])
        .output()?;
    println!("{}", compared.trim());
    writer.finish()?;

    // The restore source cannot be changed any more, but it can be removed from the spec.
    let other = scenario.apply(&restoring("copy", 3, &json!({"backupRef": {"name": "second"}})));
    let said = format!("{:#}", other.expect_err("another source must be refused"));
    ensure!(said.contains("the ensemble has begun"), "{said}");

    // The operator marks a claim without annotations, such as a replacement, with the same restore source.
    scenario.run("annotate pvc data-copy-2 zkensemble.dev/restored-from- zkensemble.dev/initialized-")?;
    scenario
        .run("wait pvc/data-copy-2 --timeout=3m --for=jsonpath={.metadata.annotations.zkensemble\\.dev/restored-from}")?;

    // With existing claims, a restore continues only if that restore created them. A wrong name can be corrected.
    scenario.run("delete zke copy")?;
    scenario.apply(&restoring("copy", 3, &json!({"backupRef": {"name": "second"}})))?;
    let (reason, message) = copy.wait_for_condition("Stalled")?;
    println!("copy: {reason}: {message}");
    ensure!(reason == "VolumesInTheWay", "{reason}: {message}");
    scenario.apply(&restoring("copy", 3, &json!({"backupRef": {"name": "first"}})))?;
    copy.wait_until_ready()?;

    let path = format!("nightly/{}", text("path"));
    let damage = format!(
        "p = '/backup/{path}'; d = bytearray(open(p, 'rb').read()); d[len(d) // 2] ^= 1
open(p + '.flipped', 'wb').write(d); open(p + '.cut', 'wb').write(open(p, 'rb').read()[:-20]); print('done')"
    );
    on_claim(&scenario, "damage", CLAIM, &damage)?;
    let on_file = |suffix: &str| json!({"persistentVolumeClaim": {"claimName": CLAIM, "path": format!("{path}{suffix}")}});
    refused(&scenario, "flipped", &on_file(".flipped"), "Corrupt")?;
    refused(&scenario, "cut", &on_file(".cut"), "Corrupt")?;
    refused(&scenario, "absent", &on_file(".absent"), "NotFound")?;
    let mut other_sum = on_file("");
    other_sum["persistentVolumeClaim"]["sha256"] = json!("0".repeat(64));
    refused(&scenario, "other-sum", &other_sum, "ChecksumMismatch")?;
    // The original ensemble is not affected.
    ensure!(condition(&ensemble.object()?, "Ready") == Some("True"));
    Ok(())
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn a_failed_backup_reports_the_reason_and_does_not_affect_the_ensemble() -> Result<()> {
    let scenario = Scenario::under("bad-backup", Rules::for_ensembles(&[1]))?;
    // Use the smallest possible volume, and fill it completely.
    claim(&scenario, "small", "300Mi")?;
    claim(&scenario, CLAIM, "300Mi")?;
    let ensemble = Ensemble::create(&scenario, "zk", 1)?;
    let mut writer = ensemble.start_writer("/load")?;
    writer.wait_for_writes(80)?;
    let fill = "
size = 1 << 20
with open('/backup/fill', 'wb', buffering=0) as file:
    while size:
        try:
            file.write(bytes(size))
        except OSError:
            size //= 2
print('full')";
    on_claim(&scenario, "fill", "small", fill)?;
    backup(&scenario, "full", "small")?;
    let full = ended(&scenario, "zkbackups/full")?;
    println!("full: {}", why(&full, "Ready"));
    ensure!(full["status"]["phase"] == "Failed" && why(&full, "Ready").starts_with("NoSpace"), "{full:#}");

    backup(&scenario, "killed", CLAIM)?;
    wait_for("the backup's Job", READY_LIMIT, || {
        scenario.run("delete job killed-backup --cascade=foreground --wait=false").map(Some)
    })?;
    let killed = ended(&scenario, "zkbackups/killed")?;
    println!("killed: {}", why(&killed, "Ready"));
    ensure!(killed["status"]["phase"] == "Failed" && why(&killed, "Ready").starts_with("Lost"), "{killed:#}");

    let object = ensemble.object()?;
    ensure!(condition(&object, "Ready") == Some("True"), "{:#}", object["status"]);
    writer.wait_for_writes(10)?;
    writer.finish().map(drop)
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn a_schedule_makes_backups_and_keeps_the_last_two() -> Result<()> {
    let scenario = Scenario::under("schedule", Rules::for_ensembles(&[1]))?;
    claim(&scenario, CLAIM, "300Mi")?;
    let ensemble = Ensemble::create(&scenario, "zk", 1)?;
    let mut writer = ensemble.start_writer("/load")?;
    writer.wait_for_writes(40)?;
    ensemble.patch(&json!({"spec": {"inheritedMetadata": {"labels": {"team": "orders"}}}}))?;
    scenario.apply(&json!({
        "apiVersion": "zkensemble.dev/v1alpha1", "kind": "ZkBackupSchedule",
        "metadata": {"name": "minutely"},
        "spec": {
            "ensembleRef": {"name": "zk"}, "schedule": "* * * * *", "timeZone": "Europe/Berlin", "immediate": true,
            "retention": {"keepLast": 2, "whenDeleted": "Delete"},
            "template": {"destination": {"persistentVolumeClaim": {"claimName": CLAIM}}},
        },
    }))?;
    let mut seen = std::collections::BTreeSet::new();
    wait_for("four successes by the clock", Duration::from_secs(300), || {
        for backup in scenario.get("zkbackups")?["items"].as_array().into_iter().flatten() {
            let phase = backup["status"]["phase"].as_str().unwrap_or_default();
            ensure!(phase != "Failed", "{}", why(backup, "Ready"));
            if phase == "Succeeded" {
                let text = |key: &str| backup["metadata"][key].as_str().map(str::to_owned);
                // Sort by creation time.
                seen.insert(text("creationTimestamp").zip(text("name")).context("no name")?);
            }
        }
        // Expect one immediate backup and three scheduled ones.
        Ok((seen.len() >= 4).then_some(()))
    })?;
    ensemble.patch(&json!({"spec": {"inheritedMetadata": {"labels": {"added": "later"}}}}))?;
    scenario.run("patch zkbs minutely --type=merge --patch {\"spec\":{\"suspend\":true}}")?;
    let kept = wait_for("the retention", READY_LIMIT, || {
        let backups = scenario.get("zkbackups")?["items"].as_array().cloned().unwrap_or_default();
        let names: Vec<_> =
            backups.iter().filter_map(|b| b["metadata"]["name"].as_str()).map(str::to_owned).collect();
        let over = backups.iter().all(|backup| backup["status"]["phase"] == "Succeeded");
        Ok((names.len() == 2 && over).then_some(names))
    })?;
    println!("{}", scenario.run("get zkbs,zkb")?.trim());
    let oldest: Vec<_> = seen.iter().take(2).map(|(_, name)| name.clone()).collect();
    ensure!(!kept.iter().any(|name| oldest.contains(name)), "{kept:?} of {seen:?}");
    wait_for("both labels on the schedule's ConfigMap", READY_LIMIT, || {
        let labelled = scenario.run("get configmaps --selector=team=orders,added=later --output=name")?;
        Ok(labelled.contains("zke-when-deleted-").then_some(()))
    })?;
    // A lower limit deletes nothing yet: both backups are counted below.
    let lower = json!({"spec": {"retention": {"keepLast": 1}}});
    scenario.run(&format!("patch zkbs minutely --type=merge --patch={lower}"))?;
    scenario.run("wait zkbs/minutely --for=condition=DeletionPending")?;
    let retain = json!({"spec": {"retention": {"whenDeleted": "Retain"}}});
    scenario.run(&format!("patch zkbs minutely --type=merge --patch={retain}"))?;
    scenario.run("delete zkbs minutely --cascade=foreground")?;
    let files = on_claim(
        &scenario,
        "files",
        CLAIM,
        "import glob; print(len(glob.glob('/backup/**/*.zks', recursive=True)))",
    )?;
    ensure!(files.trim() == "2", "{files} files are left of two backups");
    let left = scenario.get("zkbackups")?["items"].as_array().map_or(0, Vec::len);
    ensure!(left == 2, "{left} backups outlive their schedule");
    writer.finish().map(drop)
}
