//! Follows the procedures of docs/tasks/chart-operations.md, and the move with a backup.

use std::fs;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use zke_e2e::document;
use zke_e2e::ensemble::{Ensemble, READY_LIMIT};
use zke_e2e::scenario::Scenario;
use zke_kit::document::{blocks, section};
use zke_kit::wait::wait_for;

use super::tenant::{IMAGE, NAME, Tenant};
use super::{expect_refusal, run_application};

const MOVE: (&str, &str) = ("docs/reference/move-to-operator.md", "## Move with a backup");
const RECOVERY: (&str, &str) = ("docs/tasks/chart-operations.md", "## Recover a lost majority");
const OWN_VALUES: &str = "--set zookeeper.dataLogDir=/log,zookeeper.persistence.dataLogDir.size=1Gi,global.imageRegistry=registry.example.com";

/// Returns the blocks of a language in a section of a page.
pub(super) fn section_blocks<const COUNT: usize>(
    tenant: &Tenant<'_>,
    (page, heading): (&str, &str),
    language: &str,
) -> Result<[String; COUNT]> {
    let page = document::read(tenant.scenario, page)?;
    let text = section(&page, heading).with_context(|| format!("no section {heading}"))?;
    let found = blocks(text, language).try_into().ok();
    found.with_context(|| format!("expected {COUNT} blocks of {language} in {heading}"))
}

fn create_claim(scenario: &Scenario, name: &str) -> Result<String> {
    scenario.apply(&json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}},
    }))
}

/// Returns the path of the archive that the output of a backup names.
fn archive_path(said: &str) -> Result<&str> {
    let rest = said.split_once("pvc://vault/").with_context(|| format!("no address in {said}"))?.1;
    Ok(rest.split_whitespace().next().unwrap_or_default().trim_end_matches([':', ',']))
}

pub(super) fn expect_data(tenant: &Tenant<'_>, data: &str) -> Result<()> {
    let found = tenant.run("zke get /kept")?;
    ensure!(found.trim() == data, "{found}");
    Ok(())
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn a_backup_is_restored_and_the_data_moves_to_the_operator() -> Result<()> {
    let scenario = Scenario::open("subchart-move")?;
    let tenant = Tenant::of(&scenario)?;
    create_claim(&scenario, "vault")?;
    scenario.cluster.tag(IMAGE, &IMAGE.replace("ghcr.io", "registry.example.com"))?;
    tenant.install(OWN_VALUES)?;
    let said = tenant.run("zke create /kept saved; zke backup --to pvc://vault; zke rm /kept")?;
    let path = archive_path(&said)?;
    tenant.run(&format!("zke restore pvc://vault/{path} --path /kept"))?;
    expect_data(&tenant, "saved")?;
    let ended = tenant.run(
        "zke create --ephemeral /held >/dev/null 2>&1 &
        until zke get /held; do kill -0 $!; sleep 0.2; done
        zke end-session --yes $(zke stat /held | grep ephemeralOwner | grep -o '0x[0-9a-f]*')",
    )?;
    ensure!(ended.contains("ended session"), "{ended}");
    expect_refusal(tenant.run("zke get /held"), "NoNode")?;
    expect_refusal(
        tenant.run("zke restore pvc://vault/missing.zks --in-place --yes"),
        "nothing was changed",
    )?;

    let restore = "zke restore pvc://vault --latest --in-place --yes";
    // A file cannot be the folder of the safety backup.
    expect_refusal(
        tenant.run(&format!("{restore} --safety-backup-to pvc://vault/{path}/below")),
        "the safety backup has failed",
    )?;
    wait_for("the end of the pause", READY_LIMIT, || tenant.run("zke set /kept 0").map(Some))?;
    let said = tenant.run(&format!(
        "(n=1; while timeout 10 zke set /kept $n >/dev/null 2>&1; do echo $n >acknowledged; n=$((n+1)); done) &
        {restore} -o json 2>/dev/null; kill $! 2>/dev/null || true"
    ))?;
    let result: Value = serde_json::from_str(&said)?;
    let safety = result["safetyBackup"].as_str().context("no safety backup")?;
    tenant.run(&format!(
        "zke restore {safety} --path /kept --overwrite; test $(zke get /kept) -ge $(cat acknowledged)"
    ))?;

    tenant.run(&format!(
        "zke set /kept spoiled; {restore} &
        until kubectl get pods --output=jsonpath={{..containers}} | grep -q 'empty.*registry.example.com'; do kill -0 $!; sleep 0.2; done; kill -9 $!"
    ))?;
    expect_refusal(tenant.run("zke status"), "run it again")?;
    expect_refusal(tenant.helm(OWN_VALUES), "run it again")?;
    tenant.run(restore)?;
    expect_data(&tenant, "saved")?;
    expect_refusal(tenant.helm(&format!("{OWN_VALUES},zookeeper.persistence.size=2Gi")), "--cascade=orphan")?;
    tenant.helm(&format!("{OWN_VALUES},zookeeper.persistence.size=1024Mi,zookeeper.replicaCount=0"))?;
    tenant.wait_for_members(0)?;
    expect_refusal(tenant.run("zke status"), "is stopped")?;
    tenant.install(OWN_VALUES)?;

    tenant.run("zke set /kept moved")?;
    let ([commands], [values]) =
        (section_blocks(&tenant, MOVE, "sh")?, section_blocks(&tenant, MOVE, "yaml")?);
    let said = tenant.run(&commands)?;
    expect_refusal(
        tenant.helm("--set zookeeper.ensemble.dropIn=false"),
        "has its data without the operator",
    )?;
    fs::write(tenant.folder.join("operator.yaml"), values.replace("PATH", archive_path(&said)?))?;
    tenant.helm("--values operator.yaml")?;
    Ensemble::existing(&scenario, NAME).wait_until_ready()?;
    expect_data(&tenant, "moved")?;
    ensure!(tenant.run("helm rollback shop").is_err(), "the old data is served again");
    run_application(&scenario)?;
    tenant.helm("--values operator.yaml").map(drop)
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn a_foreign_claim_needs_drop_in_and_one_volume_is_enough_to_recover() -> Result<()> {
    let scenario = Scenario::open("subchart-recover")?;
    let (tenant, first) = (Tenant::of(&scenario)?, format!("data-{NAME}-0"));
    create_claim(&scenario, &first)?;
    expect_refusal(
        tenant.helm(
            "--dry-run=server --set zookeeper.ensemble.dropIn=false,zookeeper.ensemble.useOperator=false",
        ),
        &format!("{first} contains data"),
    )?;
    tenant.install("")?;

    tenant.run(&format!(
        "zke create /kept newer; kubectl delete pvc data-{NAME}-0 data-{NAME}-2 --wait=false; kubectl delete pod --all"
    ))?;
    tenant.wait_for_log(0, "zke recover")?;
    let [commands] = section_blocks(&tenant, RECOVERY, "sh")?;
    let said = tenant.run(&commands)?;
    ensure!(said.contains(&format!("serves the data of {NAME}-1")), "{said}");
    expect_data(&tenant, "newer")
}
