//! Tests `zke` with pods that still run ZooKeeper, and with claims that no second pod may mount.

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use zke_e2e::ensemble::READY_LIMIT;
use zke_e2e::old_servers::OldChart;
use zke_e2e::scenario::Scenario;
use zke_kit::wait::wait_for;

use super::super::expect_refusal;
use super::super::tasks::expect_data;
use super::super::tenant::{NAME, Tenant};

/// Creates the kubeconfig `limited` for a user who may start pods, but may not run commands in them.
const USER_WITHOUT_EXEC: &str = "kubectl create serviceaccount limited
    kubectl create role reads --verb=get,list --resource=statefulsets,pods,pods/log,persistentvolumeclaims
    kubectl create role starts --verb=create,delete --resource=pods
    namespace=$(kubectl config view --minify --output=jsonpath={..namespace})
    for role in reads starts; do kubectl create rolebinding $role --role=$role --serviceaccount=$namespace:limited; done
    cp kubeconfig limited
    kubectl --kubeconfig=limited config set-credentials tenant --token=\"$(kubectl create token limited)\"";

/// Runs a command that must end with this exit code, and returns all its output.
fn ending_with(tenant: &Tenant<'_>, code: u8, command: &str) -> Result<String> {
    let said = tenant.run(&format!("{command} 2>&1 || echo \"exit $?\""))?;
    ensure!(said.trim_end().ends_with(&format!("exit {code}")), "expected exit code {code}: {said}");
    Ok(said)
}

fn wait_for_status(tenant: &Tenant<'_>, code: u8, parts: &[&str]) -> Result<()> {
    wait_for(parts[0], READY_LIMIT, || {
        let said = ending_with(tenant, code, "zke status")?;
        ensure!(parts.iter().all(|part| said.contains(part)), "{said}");
        println!("{said}");
        Ok(Some(()))
    })
}

/// Expects a refusal because of the access mode, and returns the command between its first backticks.
fn alternative(tenant: &Tenant<'_>, command: &str) -> Result<String> {
    let said = ending_with(tenant, 7, command)?;
    println!("{said}");
    ensure!(said.contains("ReadWriteOncePod") && !said.contains("delete pvc"), "{said}");
    Ok(said.split('`').nth(1).with_context(|| format!("no command in {said}"))?.to_owned())
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn the_status_follows_zookeeper_through_a_stopped_swap_and_its_rollback() -> Result<()> {
    let scenario = Scenario::open("swap-status")?;
    let (tenant, old) = (Tenant::of(&scenario)?, OldChart::prepare(&scenario.checkout, &scenario.cluster)?);
    let helm = format!("helm upgrade --install {} --set replicaCount=3 shop", scenario.chart_values());
    let old_chart = format!("{helm} '{}' --set-json 'java={}'", old.folder.display(), old.java());
    tenant.run(&old_chart)?;
    tenant.wait_for_rollout()?;
    tenant.run(&format!(
        "{helm} shop/charts/zke --set ensemble.dropIn=true,image.repository=zkensemble/absent,image.pullPolicy=Never"
    ))?;
    let serves = "is in a swap: ZooKeeper serves clients in 2 of 3 pods";
    wait_for_status(&tenant, 6, &[serves, "ZooKeeper 3.9", "ErrImageNeverPull"])?;
    let status: Value = serde_json::from_str(&tenant.run("zke status -o json || true")?)?;
    let marks = [0, 1, 2].map(|member| &status["members"][member]["zookeeper"]);
    ensure!(json!([status["health"], marks]) == json!(["Degraded", [true, true, null]]), "{status}");
    tenant.run("zke create /kept old")?;
    ensure!(tenant.run("zke recover --accept-data-loss")?.contains("No recovery is needed"));
    expect_refusal(tenant.run("timeout 20 zke console --no-browser"), "no zkd answers")?;
    for command in
        ["hand-back --yes", "backup --to pvc://vault", "restore pvc://vault/a.zks --in-place --yes"]
    {
        expect_refusal(tenant.run(&format!("zke {command}")), "still has ZooKeeper")?;
    }

    tenant.run(&format!("kubectl delete pod {NAME}-1"))?;
    wait_for_status(&tenant, 5, &["is in a swap, and is unavailable: ZooKeeper has no quorum"])?;
    // This rollback stops at its first pod, so one pod keeps zkd.
    tenant.run(&format!("{old_chart} --set java.classPath=/absent"))?;
    wait_for_status(&tenant, 5, &["is in the rollback of a swap", "-2: ZooKeeper does not run ("])
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn with_exclusive_claims_the_hand_back_works_and_each_refusal_names_a_working_alternative() -> Result<()> {
    let scenario = Scenario::open("swap-exclusive")?;
    let tenant = Tenant::of(&scenario)?;
    scenario.apply(&json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "vault"},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}},
    }))?;
    tenant.run(USER_WITHOUT_EXEC)?;
    tenant.install("--set zookeeper.replicaCount=1")?;
    tenant.run("zke create /kept saved; zke backup --to pvc://vault")?;
    tenant.run("zke --kubeconfig=limited hand-back --yes")?;
    tenant
        .run(&format!("helm uninstall shop --wait --cascade foreground; kubectl delete pvc data-{NAME}-0"))?;

    // No ZooKeeper has run on these volumes, so none has its myid.
    let first_id = r"--set-string 'zookeeper.ensemble.spec.server.extraConfig.zke\.minServerId=1'";
    tenant.install(&format!("--set 'zookeeper.persistence.accessModes={{ReadWriteOncePod}}' {first_id}"))?;
    tenant.run("zke create /kept exported")?;
    let export = alternative(&tenant, "zke backup --to pvc://vault")?;
    tenant.run(&format!("{export}; zke rm /kept; zke import FILE"))?;
    expect_data(&tenant, "exported")?;
    let restore = "zke restore pvc://vault --latest";
    alternative(&tenant, &format!("{restore} --path /kept"))?;
    alternative(&tenant, &format!("{restore} --in-place --dry-run"))?;
    tenant.run(&format!("{restore} --in-place --yes --skip-safety-backup"))?;
    expect_data(&tenant, "saved")?;

    tenant.run(&format!(
        "kubectl delete pvc data-{NAME}-0 data-{NAME}-2 --wait=false; kubectl delete pod --all"
    ))?;
    tenant.wait_for_log(0, "zke recover")?;
    tenant.run(&alternative(&tenant, "zke recover --accept-data-loss")?)?;
    tenant.wait_for_members(0)?;
    tenant.run("zke recover --accept-data-loss")?;
    expect_data(&tenant, "saved")?;

    let said = ending_with(&tenant, 4, "zke --kubeconfig=limited hand-back --yes")?;
    println!("{said}");
    let by_hand = said.lines().find_map(|line| line.split_once("or run: ")).context("no command")?.1;
    ensure!(said.contains("pods/exec"), "{said}");
    ensure!(tenant.run(&format!("{by_hand} --dry-run 2>&1"))?.contains("the hand-back is possible"));
    let said = tenant.run("zke hand-back --yes")?;
    println!("{said}");
    ensure!(said.contains("revert the commit") && said.contains(&format!("delete pod {NAME}-0")), "{said}");
    wait_for_status(&tenant, 5, &["has handed its data back"])
}
