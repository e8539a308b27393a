//! Backups in a real S3 server, which listens on this machine's address in the cluster's network.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use zke_e2e::document::{read, run_commands, typed};
use zke_e2e::ensemble::{Ensemble, READY_LIMIT, manifest};
use zke_e2e::network::HOST;
use zke_e2e::rules::Rules;
use zke_e2e::scenario::Scenario;
use zke_kit::document::{commands, section};
use zke_kit::packages::install_programs;
use zke_kit::progress::Progress;
use zke_kit::stores::{ACCESS_KEY, BUCKET, SECRET_KEY, Store};
use zke_kit::wait::wait_for;

use crate::restore::{backup, expect, restore, text, zke};

const LOST_CLUSTER: &str = "docs/tasks/restore-new.md";

/// Creates the Secret `name` with this secret key, and returns a destination that uses it.
pub fn destination(scenario: &Scenario, store: &Store, name: &str, key: &str) -> Result<Value> {
    let keys =
        format!("--from-literal=AWS_ACCESS_KEY_ID={ACCESS_KEY} --from-literal=AWS_SECRET_ACCESS_KEY={key}");
    scenario.run(&format!("create secret generic {name} {keys}"))?;
    Ok(
        json!({"s3": {"bucket": BUCKET, "endpoint": store.endpoint(), "credentialsSecretRef": {"name": name}}}),
    )
}

/// Creates the Secret `name` with a new age key, and returns the field `encryption` for it.
pub fn encryption(scenario: &Scenario, name: &str) -> Result<Value> {
    install_age()?;
    let create = format!("kubectl --namespace {} create secret generic {name}", scenario.namespace);
    typed(scenario, &format!("age-keygen | {create} --from-file=key.txt=/dev/stdin"))?;
    Ok(json!({"secretRef": {"name": name}}))
}

pub fn install_age() -> Result<()> {
    install_programs(&[("age-keygen", "age")], &Progress::default())
}

fn export_keys() -> String {
    format!("export AWS_ACCESS_KEY_ID={ACCESS_KEY} AWS_SECRET_ACCESS_KEY={SECRET_KEY}")
}

/// The URLs of all backups in the bucket, the oldest first.
fn listed(scenario: &Scenario, store: &Store) -> Result<Vec<String>> {
    let list = format!("zke backups s3://{BUCKET} --endpoint {} --output json", store.endpoint());
    let backups: Vec<Value> = serde_json::from_str(&typed(scenario, &format!("{}; {list}", export_keys()))?)?;
    Ok(backups.iter().map(|backup| text(&backup["url"]).to_owned()).collect())
}

/// Runs the commands of a text as a reader who has this store, in the reader's own folder.
pub fn follow(scenario: &Scenario, store: &Store, folder: &Path, page: &str) -> Result<()> {
    let newest = listed(scenario, store)?.pop().unwrap_or_default();
    let shell = format!("cd '{}'; {} URL={newest}\n", folder.display(), export_keys());
    let commands = commands(&page.replace("https://s3.example.com", &store.endpoint()));
    run_commands(scenario, &commands.iter().map(|command| shell.clone() + command).collect::<Vec<_>>())
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn a_secured_ensemble_is_restored_from_the_bucket_after_its_namespace_was_deleted() -> Result<()> {
    let (lost, new) = (Scenario::open("lost-namespace")?, Scenario::open("new-namespace")?);
    install_age()?;
    let (store, folder) = (Store::s3_on(HOST)?, tempfile::tempdir()?);
    let page = read(&lost, LOST_CLUSTER)?;
    let part = |heading| section(&page, heading).with_context(|| format!("find {heading} in {LOST_CLUSTER}"));
    let credentials = |scenario: &Scenario| -> Result<Value> {
        let (app, admin) = (scenario.get("secrets/secure-app")?, scenario.get("secrets/secure-admin")?);
        Ok(json!([app["data"]["ca.crt"], app["data"]["keystore.pem"], admin["data"]["password"]]))
    };
    zke_e2e::document::run(&lost, "docs/tasks/tls.md")?;
    zke(&lost, "--zk-user app create /orders paid")?;
    follow(&lost, &store, folder.path(), &read(&lost, "docs/tasks/buckets.md")?)?;
    follow(&lost, &store, folder.path(), part("## What to keep elsewhere")?)?;
    let (old_credentials, old_spec) = (credentials(&lost)?, lost.get("zkensembles/secure")?["spec"].take());

    run_commands(&new, &["kubectl delete namespace lost-namespace --timeout=5m".to_owned()])?;
    ensure!(!listed(&new, &store)?.is_empty(), "the backup was deleted with its namespace");
    follow(&new, &store, folder.path(), part("## Restore without manifests")?)?;

    ensure!(zke(&new, "--zk-user app get /orders")?.trim() == "paid");
    ensure!(credentials(&new)? == old_credentials, "applications need new files");
    let spec = new.get("zkensembles/secure")?["spec"].take();
    ensure!(["tls", "auth", "networkPolicy"].iter().all(|key| spec[key] == old_spec[key]), "{spec:#}");

    let (url, endpoint) = (listed(&new, &store)?.remove(0), store.endpoint());
    let keys =
        format!("--endpoint {endpoint} --credentials-secret bucket-keys --encryption-secret backup-key");
    for (mistake, cause) in [
        (format!("restore {url} --in-place --yes {keys}"), "a backup of lost-namespace/secure"),
        (format!("restore s3://backups/production/ --in-place --yes {keys}"), "is not an archive"),
        (format!("backup --to s3://backups/production --timeout 5s {keys}z"), "backup-keyz"),
    ] {
        let said = zke(&new, &format!("{mistake} 2>&1 || echo refused"))?;
        ensure!(said.contains(cause) && said.contains("refused"), "{mistake}: {said}");
    }
    ensure!(new.run("get zkb,zkr --output=name")?.is_empty(), "a refused command has created an object");
    Ok(())
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn wrong_keys_and_a_missing_bucket_are_named_and_disturb_no_client() -> Result<()> {
    let rules = Rules::for_ensembles(&[1]);
    let scenario = Scenario::under("wrong-keys", rules)?;
    let store = Store::s3_on(HOST)?;
    let ensemble = Ensemble::create(&scenario, "zk", 1)?;
    let writer = ensemble.start_writer("/load")?;
    expect(&scenario, &backup("denied", &destination(&scenario, &store, "wrong", "wrong")?), "AccessDenied")?;
    let mut right = destination(&scenario, &store, "right", SECRET_KEY)?;
    let mut absent = right.clone();
    absent["s3"]["bucket"] = json!("absent");
    expect(&scenario, &backup("absent", &absent), "BucketNotFound")?;

    right["encryption"] = encryption(&scenario, "key")?;
    let mut good = backup("good", &right);
    good["spec"]["deletionPolicy"] = json!("Delete");
    zke(&scenario, "create /orders paid")?;
    expect(&scenario, &good, "Succeeded")?;
    let other_key = json!({"backupRef": {"name": "good"}, "encryption": encryption(&scenario, "other-key")?});
    expect(&scenario, &restore(&scenario, "other-key", other_key)?, "WrongKey")?;

    // The same backup is usable with its own key. A subtree is restored once, even if its object is created again.
    zke(&scenario, "rm /orders")?;
    ensure!(zke(&scenario, "get /orders --backup good")?.trim() == "paid");
    let orders = restore(&scenario, "orders", json!({"backupRef": {"name": "good"}, "path": "/orders"}))?;
    expect(&scenario, &orders, "Succeeded")?;
    zke(&scenario, "rm /orders")?;
    scenario.run("delete zkr orders")?;
    expect(&scenario, &orders, "Succeeded")?;
    ensure!(!zke(&scenario, "ls /")?.contains("orders"), "the subtree was restored twice");

    ensure!(listed(&scenario, &store)?.len() == 1, "a failed backup is listed");
    scenario.run("delete zkb good --wait=false")?;
    wait_for("an empty bucket", READY_LIMIT, || Ok(listed(&scenario, &store)?.is_empty().then_some(())))?;
    writer.finish().map(drop)
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn the_backup_before_an_upgrade_restores_the_image_and_the_user_of_the_original() -> Result<()> {
    let scenario = Scenario::under("before-upgrade", Rules::for_ensembles(&[1]))?;
    zke_e2e::backups::claim(&scenario, "backups", "300Mi")?;
    let ours = format!("ghcr.io/zkensemble/zkd:{}", env!("CARGO_PKG_VERSION"));
    for version in ["0.99.5", "0.99.6"] {
        scenario.cluster.tag(&ours, &format!("mirror.example/zkd:{version}"))?;
    }
    let mut original = manifest("zk", 1);
    let spec = &mut original["spec"];
    (spec["version"], spec["image"]) = (json!("0.99.5"), json!({"repository": "mirror.example/zkd"}));
    spec["podTemplate"] =
        json!({"spec": {"securityContext": {"runAsUser": 4711, "runAsGroup": 4711, "fsGroup": 4711}}});
    spec["updatePolicy"]["snapshotBefore"] = json!("VersionChange");
    spec["updatePolicy"]["snapshotDestination"] = json!({"persistentVolumeClaim": {"claimName": "backups"}});
    let ensemble = Ensemble::of_manifest(&scenario, &original)?;
    zke(&scenario, "create /orders paid")?;
    ensemble.patch(&json!({"spec": {"version": "0.99.6"}}))?;
    ensemble.wait_until_ready()?;
    let made = scenario.get("zkbackups")?["items"][0].take();
    ensure!(
        made["status"]["phase"] == "Succeeded" && text(&made["status"]["image"]).ends_with(":0.99.5"),
        "{made:#}"
    );

    scenario.run("delete zke zk")?;
    let mut copy = manifest("copy", 1);
    copy["spec"]["bootstrap"] = json!({"restore": {"backupRef": {"name": made["metadata"]["name"]}}});
    let images = zke_e2e::ensemble::images(&Ensemble::of_manifest(&scenario, &copy)?.pods()?);
    ensure!(images[0].starts_with("mirror.example/"), "{images:?}");
    ensure!(zke(&scenario, "get /orders")?.trim() == "paid");
    Ok(())
}
