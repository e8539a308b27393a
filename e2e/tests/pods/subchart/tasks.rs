//! Follows the procedures of docs/tasks/subchart.md.

use std::fs;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use zke_e2e::document;
use zke_e2e::ensemble::Ensemble;
use zke_e2e::scenario::Scenario;
use zke_kit::document::{blocks, section};

use super::tenant::{NAME, Tenant};
use super::{expect_refusal, run_application};

const TASKS: &str = "Import, restore or recover";

/// Returns the first block of a language in a section of the page.
fn block(tenant: &Tenant<'_>, heading: &str, language: &str) -> Result<String> {
    let page = document::read(tenant.scenario, "docs/tasks/subchart.md")?;
    let text = section(&page, &format!("## {heading}")).with_context(|| format!("no section {heading}"))?;
    blocks(text, language).into_iter().next().context("no such block")
}

/// Runs the pod of the page, with another command if one is given, and with the claim `other` at `/backup`.
fn run_pod(tenant: &Tenant<'_>, command: Option<&str>, other: Option<&str>) -> Result<()> {
    let mut pod: Value = serde_saphyr::from_str(&block(tenant, TASKS, "yaml")?)?;
    if let Some(command) = command {
        pod["spec"]["containers"][0]["command"] = command.split(' ').collect();
    }
    let mut add = |list: &str, item: Value| {
        pod.pointer_mut(list).and_then(Value::as_array_mut).map(|list| list.push(item))
    };
    if let Some(claim) = other {
        add("/spec/volumes", json!({"name": "other", "persistentVolumeClaim": {"claimName": claim}}));
        add("/spec/containers/0/volumeMounts", json!({"name": "other", "mountPath": "/backup"}));
    }
    fs::write(tenant.folder.join("pod.yaml"), pod.to_string())?;
    tenant.run(&block(tenant, TASKS, "sh")?).map(drop)
}

fn create_claim(scenario: &Scenario, name: &str, labels: &Value) -> Result<String> {
    scenario.apply(&json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name, "labels": labels},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}},
    }))
}

/// Returns the path of the archive that the output of a backup names.
fn archive_path(said: &str) -> Result<&str> {
    let rest = said.split_once("pvc://vault/").with_context(|| format!("no address in {said}"))?.1;
    Ok(rest.split_whitespace().next().unwrap_or_default().trim_end_matches([':', ',']))
}

fn scale(tenant: &Tenant<'_>, count: usize) -> Result<()> {
    tenant.run(&format!("kubectl scale statefulset {NAME} --replicas={count}"))?;
    tenant.wait_for_members(count)
}

fn expect_data(tenant: &Tenant<'_>, data: &str) -> Result<()> {
    let found = tenant.run("zke get /kept")?;
    ensure!(found.trim() == data, "{found}");
    Ok(())
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn a_backup_is_restored_and_the_data_moves_to_the_operator() -> Result<()> {
    let scenario = Scenario::open("subchart-move")?;
    let tenant = Tenant::of(&scenario)?;
    create_claim(&scenario, "vault", &json!({}))?;
    tenant.install("")?;
    let said = tenant.run("zke create /kept saved; zke backup --to pvc://vault; zke set /kept spoiled")?;
    let path = archive_path(&said)?;
    ensure!(tenant.run("zke backups pvc://vault --output json")?.contains(path));

    scale(&tenant, 0)?;
    expect_refusal(tenant.run("zke status"), "is stopped")?;
    tenant.run(&format!("kubectl delete pvc --selector zkensemble.dev/without-operator={NAME}"))?;
    create_claim(&scenario, &format!("data-{NAME}-0"), &json!({"zkensemble.dev/without-operator": NAME}))?;
    run_pod(&tenant, Some(&format!("zkd restore /backup/{path} --data-dir /data/zkd")), Some("vault"))?;
    scale(&tenant, 3)?;
    expect_data(&tenant, "saved")?;

    tenant.run("zke set /kept moved")?;
    let said = tenant.run(&block(&tenant, "Move to the operator", "sh")?)?;
    expect_refusal(
        tenant.helm("--set zookeeper.ensemble.useOperator=true"),
        "has its data without the operator",
    )?;
    let values = block(&tenant, "Move to the operator", "yaml")?.replace("PATH", archive_path(&said)?);
    fs::write(tenant.folder.join("operator.yaml"), values)?;
    tenant.helm("--values operator.yaml")?;
    Ensemble::existing(&scenario, NAME).wait_until_ready()?;
    expect_data(&tenant, "moved")?;
    run_application(&scenario)?;
    tenant.helm("--values operator.yaml").map(drop)
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn zookeepers_volume_is_refused_until_it_is_imported_and_one_volume_is_enough_to_recover() -> Result<()> {
    let scenario = Scenario::open("subchart-import")?;
    let (tenant, first) = (Tenant::of(&scenario)?, format!("data-{NAME}-0"));
    create_claim(&scenario, &first, &json!({}))?;
    // An export has the files of ZooKeeper, here in the folder of Bitnami's chart.
    tenant.run(&format!(
        "helm install source shop/charts/zke {} --set ensemble.useOperator=false,persistence.size=1Gi --wait",
        scenario.chart_values()
    ))?;
    tenant.run("zke create /kept imported; helm uninstall source --wait --cascade foreground")?;
    run_pod(
        &tenant,
        Some("zkd export --data-dir /backup/zkd --to /data/data"),
        Some("data-source-zookeeper-0"),
    )?;

    expect_refusal(tenant.helm("--dry-run=server"), &format!("{first} contains data"))?;
    tenant.apply_rendered("")?;
    tenant.wait_for_log(0, "zkd import --from /data/data --data-dir /data/zkd --myid 0")?;
    tenant.wait_for_log(2, "a new ensemble needs all of them")?;
    tenant.run("kubectl delete --filename rendered.yaml --cascade=foreground")?;
    run_pod(&tenant, None, None)?;
    let delete_others = format!("kubectl delete pvc data-{NAME}-1 data-{NAME}-2");
    tenant.run(&format!("kubectl annotate pvc {first} zkensemble.dev/imported=true; {delete_others}"))?;
    tenant.install("")?;
    expect_data(&tenant, "imported")?;

    scale(&tenant, 0)?;
    run_pod(&tenant, Some("zkd recover --data-dir /data/zkd --accept-data-loss"), None)?;
    tenant.run(&delete_others)?;
    scale(&tenant, 3)?;
    expect_data(&tenant, "imported")
}
