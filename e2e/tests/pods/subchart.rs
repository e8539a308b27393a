//! Tests `charts/zke` as the dependency of the chart in `shop`, for a user who has only a namespace.

mod changes;
mod kept;
mod protection;
mod swap;
mod tasks;
mod tenant;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use zke_e2e::ensemble::{Ensemble, READY_LIMIT};
use zke_e2e::rules::Rules;
use zke_e2e::scenario::{Scenario, python_pod_spec};
use zke_kit::wait::wait_for;

use self::tenant::{IMAGE, NAME, Tenant};

/// An application that knows only the addresses of the parent chart.
const APPLICATION: &str = "
import os, urllib.request
from kazoo.client import KazooClient

for address in os.environ['addresses'].split():
    client = KazooClient(address, timeout=30)
    client.start(90)
    client.create('/seen-', sequence=True)
    client.stop()
assert b'znode_count' in urllib.request.urlopen('http://shop-zookeeper-0.shop-zookeeper-headless:8080/metrics').read()";

fn run_application(scenario: &Scenario) -> Result<()> {
    let mut application = python_pod_spec(&["-c", APPLICATION]);
    application["containers"][0]["envFrom"] = json!([{"configMapRef": {"name": "shop-settings"}}]);
    scenario.run_pod("application", application).map(drop)
}

fn expect_refusal(outcome: Result<String>, refusal: &str) -> Result<()> {
    let said = format!("{outcome:?}");
    ensure!(outcome.is_err() && said.contains(refusal), "expected {refusal:?} in {said}");
    Ok(())
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn an_upgrade_a_drain_a_deleted_volume_and_a_reinstall_lose_no_write() -> Result<()> {
    let scenario = Scenario::open("subchart")?;
    let tenant = Tenant::of(&scenario)?;
    tenant.install("")?;
    run_application(&scenario)?;
    tenant.run("helm test shop --timeout 2m")?;
    let ensemble = Ensemble::existing(&scenario, NAME);
    let mut writer = ensemble.start_writer("/load")?;
    writer.wait_for_writes(40)?;

    let next = "ghcr.io/zkensemble/zkd:0.99.7-next";
    scenario.cluster.tag(IMAGE, next)?;
    ensemble.judge_mixed_load(30, || tenant.install("--set zookeeper.image=null,zookeeper.ensemble.spec.version=0.99.7-next,zookeeper.maxClientCnxns=70"))?;
    ensure!(
        scenario.run("get pods --output=jsonpath={..spec.containers[0].image}")?.matches(next).count() == 3
    );

    let node = scenario.run(&format!("get pod {NAME}-1 --output=jsonpath={{.spec.nodeName}}"))?;
    let drained = scenario
        .kubectl
        .run(&format!("drain {node} --timeout=120s --pod-selector=zkensemble.dev/without-operator={NAME}"));
    let second = scenario.json(&format!("get pdb {NAME}"));
    let written = writer.wait_for_writes(5);
    scenario.kubectl.run(&format!("uncordon {node}"))?;
    drained.and(written)?;
    ensure!(second?["status"]["disruptionsAllowed"] == 0, "a second member could be evicted");
    tenant.wait_for_members(3)?;

    let claim = format!("get pvc data-{NAME}-0 --output=jsonpath={{.metadata.uid}}");
    let before = scenario.run(&claim)?;
    tenant.run(&format!("kubectl delete pvc/data-{NAME}-0 pod/{NAME}-0 --wait=false"))?;
    wait_for("a new claim", READY_LIMIT, || Ok((scenario.run(&claim)? != before).then_some(())))?;
    tenant.wait_for_members(3)?;
    // The healed member is now needed for a majority.
    tenant.run(&format!("kubectl delete pod {NAME}-2"))?;
    writer.wait_for_writes(10)?;
    let journal = writer.finish()?;

    tenant.run("helm uninstall shop --wait --cascade foreground")?;
    tenant.install("")?;
    ensemble.verify("/load", &journal).map(drop)
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn a_release_without_persistence_grows_and_changes_that_would_lose_its_data_are_refused() -> Result<()> {
    let scenario = Scenario::open("subchart-refusals")?;
    let tenant = Tenant::of(&scenario)?;
    let one = "--set zookeeper.replicaCount=1,zookeeper.persistence.enabled=false,zookeeper.persistence.storageClass=-";
    tenant.install(one)?;
    tenant.run("zke create /kept data")?;
    let port =
        scenario.json(&format!("get pod {NAME}-0"))?["metadata"]["annotations"]["shop.example/port"].take();
    ensure!(port == "8080", "{port}");
    for (value, refusal) in [
        ("persistence.enabled=true", "cannot move the data from emptyDir"),
        ("ensemble.dropIn=false,zookeeper.ensemble.useOperator=false", "set ensemble.dropIn to true"),
        ("fullnameOverride=other", "shop-zookeeper would be replaced"),
        ("ensemble.dropIn=false", "has its data without the operator"),
    ] {
        expect_refusal(tenant.helm(&format!("--dry-run=server {one} --set zookeeper.{value}")), refusal)?;
    }
    ensure!(tenant.run("zke status")?.contains("leader"));
    expect_refusal(tenant.run("zke restart"), "kubectl rollout restart")?;

    tenant.install(&format!("{one} --set zookeeper.replicaCount=3"))?;
    ensure!(tenant.run("zke get /kept")?.trim() == "data");
    Ok(())
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn under_the_operator_only_a_new_ensemble_ignores_the_empty_class() -> Result<()> {
    let scenario = Scenario::under("subchart-class", Rules::for_ensembles(&[1]))?;
    let tenant = Tenant::of(&scenario)?;
    let values =
        "--set zookeeper.replicaCount=1,zookeeper.ensemble.dropIn=false,zookeeper.persistence.storageClass=-";
    let (off, ensemble) =
        (format!("{values},zookeeper.persistence.enabled=false"), Ensemble::existing(&scenario, NAME));
    let class = |flags: &str| -> Result<Value> {
        tenant.helm(flags)?;
        Ok(ensemble.object()?.pointer("/spec/storage").context("no storage")?["storageClassName"].clone())
    };
    ensure!([class(values)?, class(&off)?] == ["", ""]);
    tenant.run(&format!("helm uninstall shop --wait --cascade foreground; kubectl delete pvc --selector zkensemble.dev/name={NAME}"))?;
    ensure!([class(&off)?, class(&off)?] == [Value::Null, Value::Null]);
    ensemble.wait_until_ready()?;
    run_application(&scenario)?;
    expect_refusal(tenant.helm("--dry-run=server --set zookeeper.replicaCount=1"), "runs under the operator")
}
