//! Backups whose Kubernetes objects were deleted, copied or renamed.

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use zke_e2e::backups::{claim, why};
use zke_e2e::ensemble::{Ensemble, READY_LIMIT};
use zke_e2e::network::HOST;
use zke_e2e::rules::Rules;
use zke_e2e::scenario::Scenario;
use zke_kit::stores::{BUCKET, DOMAIN, SECRET_KEY, Store};
use zke_kit::wait::wait_for;

use crate::restore::buckets::{destination, encryption};
use crate::restore::{backup, ensemble_id, expect, object, text, zke};

/// Checks that `zke` succeeds, and prints all these parts.
fn says(scenario: &Scenario, arguments: &str, parts: &[&str]) -> Result<()> {
    let said = zke(scenario, &format!("{arguments} 2>&1"))?;
    println!("$ zke {arguments}\n{said}");
    ensure!(parts.iter().all(|part| said.contains(part)), "expected {parts:?}");
    Ok(())
}

fn schedule(scenario: &Scenario, destination: &Value) -> Result<Value> {
    let spec = json!({"schedule": "0 0 29 2 *", "template": {"destination": destination}});
    scenario.apply(&object("ZkBackupSchedule", "rare", spec))?;
    scenario.run("wait zkbs/rare --for=condition=UnmanagedBackups --timeout=3m")?;
    scenario.get("zkbackupschedules/rare")
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn archives_on_a_claim_are_listed_reported_restored_and_pruned_without_their_objects() -> Result<()> {
    let scenario = Scenario::under("only-a-claim", Rules::for_ensembles(&[1]))?;
    claim(&scenario, "vault", "300Mi")?;
    let folder = json!({"persistentVolumeClaim": {"claimName": "vault", "subPath": "zk"}, "encryption": encryption(&scenario, "key")?});
    Ensemble::create(&scenario, "zk", 1)?;
    expect(&scenario, &backup("older", &folder), "Succeeded")?;
    zke(&scenario, "create /orders paid")?;
    expect(&scenario, &backup("newer", &folder), "Succeeded")?;
    scenario.run("delete zkb/older zkb/newer zke/zk pvc/data-zk-0")?;
    says(&scenario, "backups pvc://vault", &["ZNODES", "only-a-claim/zk", "/older-", "/newer-"])?;
    says(
        &scenario,
        "restore pvc://vault/zk --latest --to copy --encryption-secret key --dry-run",
        &["/newer-", "replicas: 1"],
    )?;

    Ensemble::create(&scenario, "zk", 1)?;
    let warning = why(&schedule(&scenario, &folder)?, "StartedEmpty");
    ensure!(warning.contains("2 backups of an earlier ensemble") && warning.contains("/newer-"), "{warning}");
    says(
        &scenario,
        "restore --latest --in-place --yes --skip-safety-backup",
        &["/newer-", "No safety backup"],
    )?;
    says(&scenario, "get /orders", &["paid"])?;
    wait_for("a backup of the restored data", READY_LIMIT, || {
        let made = &scenario.get("zkbackups")?["items"][0]["status"]["artifact"];
        Ok((made["ensembleID"] == ensemble_id(&scenario)?).then_some(()))
    })?;
    ensure!(why(&scenario.get("zkbackupschedules/rare")?, "StartedEmpty") == ": ");

    says(&scenario, "backup --to pvc://vault/zk", &["encrypting with the Secret key"])?;
    says(
        &scenario,
        "prune --schedule rare --keep-last 1",
        &["1 backup deleted, 3 kept", "schedule rare manages it"],
    )?;
    ensure!(!zke(&scenario, "backups --schedule rare")?.contains("/older-"));

    zke(&scenario, "backup --to pvc://vault/elsewhere --name newest")?;
    scenario.run("wait zke/zk --for=jsonpath={.status.backup.lastBackup}=newest")?;
    let restore = |source: &str| format!("restore {source} --to copy --dry-run");
    says(&scenario, &format!("{} 2>&1 || true", restore("--latest")), &["Write newest instead of --latest"])?;
    says(&scenario, &restore("newest"), &["name: newest"])?;
    ensure!(!scenario.run("get pods --output=name")?.contains("zke-reader"), "a pod is left");
    Ok(())
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn a_copied_zkbackup_is_restored_by_its_name_also_after_its_secret_was_renamed() -> Result<()> {
    let scenario = Scenario::under("copied-backup", Rules::for_ensembles(&[1]))?;
    let store = Store::s3_on(HOST)?;
    let mut bucket = destination(&scenario, &store, "keys", SECRET_KEY)?;
    // SeaweedFS also answers the requests for a proxy.
    let s3 = &mut bucket["s3"];
    (s3["proxy"], s3["endpoint"], s3["virtualHosted"]) =
        (json!(store.endpoint()), json!(format!("http://{DOMAIN}")), json!(true));
    Ensemble::create(&scenario, "zk", 1)?;
    zke(&scenario, "create /orders paid")?;
    let path = expect(&scenario, &backup("first", &bucket), "Succeeded")?["artifact"]["path"].take();
    ensure!(store.s3_keys()?.iter().any(|key| key == text(&path)));
    scenario.run("wait zkb/first --for=jsonpath={.metadata.annotations.zkensemble\\.dev/archive}")?;
    let mut copy = backup("first", &bucket);
    copy["metadata"]["annotations"] = scenario.get("zkbackups/first")?["metadata"]["annotations"].take();
    scenario.run("delete zkb first")?;
    expect(&scenario, &copy, "Copied")?;
    zke(&scenario, "set /orders open")?;
    says(&scenario, "restore first --path /orders", &["differ from the backup:\n  /orders"])?;

    scenario.run("delete secret keys")?;
    let renamed = destination(&scenario, &store, "renamed", SECRET_KEY)?;
    says(
        &scenario,
        "restore first --path /orders --overwrite --credentials-secret renamed",
        &["1 overwritten"],
    )?;
    let status = schedule(&scenario, &renamed)?["status"].take();
    ensure!(status["destination"]["found"]["newestUnmanaged"] == json!([path]), "{status:#}");

    // The schedule has backed up the restored subtree.
    let prune = format!(
        "prune s3://{BUCKET} --endpoint {} --credentials-secret renamed --keep-last 1",
        store.endpoint()
    );
    says(&scenario, &prune, &["0 backups deleted", "ZkBackup first exists"])?;
    says(&scenario, &format!("{prune} --include-zkbackups"), &["1 backup deleted, 1 kept"])?;
    scenario.run("wait zkb/first --for=delete").map(drop)
}
