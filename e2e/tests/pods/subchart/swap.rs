//! Follows docs/tasks/swap.md with a real ZooKeeper, while a Java client checks its writes.

use anyhow::{Result, ensure};
use serde_json::json;
use zke_e2e::ensemble::READY_LIMIT;
use zke_e2e::old_servers::OldChart;
use zke_e2e::rules::{Rules, SMALL_MIB};
use zke_e2e::scenario::{Scenario, is_full, python_pod_spec};
use zke_kit::wait::wait_for;

use super::expect_refusal;
use super::tenant::{NAME, Tenant};

const NEW_CHART: &str = "shop/charts/zke --set ensemble.dropIn=true";
const LOGINS: &str =
    "auth.client.enabled=true,auth.client.serverUsers=app,auth.client.serverPasswords=secret";

#[derive(Clone, Copy, PartialEq)]
enum Tool {
    Helm,
    Apply,
}

struct Release<'a> {
    tenant: Tenant<'a>,
    tool: Tool,
    values: String,
    /// The length of the client's log at the last check.
    seen: usize,
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn helm_swaps_three_servers_with_logins() -> Result<()> {
    there_and_back("swap-helm-three", Tool::Helm, &format!("replicaCount=3,{LOGINS}"))
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn helm_swaps_one_server() -> Result<()> {
    there_and_back("swap-helm-one", Tool::Helm, "replicaCount=1")
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn an_apply_swaps_three_servers_with_volumes_for_the_log() -> Result<()> {
    there_and_back("swap-apply-three", Tool::Apply, "replicaCount=3,dataLogDir=/bitnami/zookeeper/dataLog")
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn an_apply_swaps_one_server() -> Result<()> {
    there_and_back("swap-apply-one", Tool::Apply, "replicaCount=1")
}

fn there_and_back(namespace: &str, tool: Tool, values: &str) -> Result<()> {
    let scenario = Scenario::under(namespace, Rules::default().room_for(1, SMALL_MIB))?;
    let old = OldChart::prepare(&scenario.checkout, &scenario.cluster)?;
    let old_chart = format!("'{}' --set-json 'java={}'", old.folder.display(), old.java());
    let (has_logins, values) =
        (values.contains(LOGINS), format!("{} --set {values}", scenario.chart_values()));
    let mut release = Release { tenant: Tenant::of(&scenario)?, tool, values, seen: 0 };
    release.deploy(&old_chart)?;
    release.tenant.wait_for_rollout()?;
    start_client(&scenario, &old, has_logins)?;
    release.tenant.run("kubectl wait pod/client --for=condition=Ready --timeout=3m")?;
    release.expect_writes("the start")?;
    release.wait_for_zookeeper()?;

    if has_logins {
        expect_refusal(release.deploy(&format!("{NEW_CHART} --set replicaCount=5")), "keep replicaCount")?;
        expect_refusal(
            release.deploy(&format!("{NEW_CHART} --set auth.client.enabled=false")),
            "auth.client",
        )?;
    }
    release.deploy(NEW_CHART)?;
    release.expect_writes("the swap")?;
    if tool == Tool::Apply {
        release.deploy(&old_chart)?;
        wait_for("the fence stops ZooKeeper", READY_LIMIT, || {
            let logs = scenario.run("logs --selector=app.kubernetes.io/component=zookeeper --tail=100")?;
            Ok(logs.contains("log.7fffffffffffffff").then_some(()))
        })?;
        expect_refusal(release.tenant.run("zke hand-back --yes"), "upgrade to zkd again")?;
        release.deploy(NEW_CHART)?;
        release.expect_writes("a rollback without a hand-back")?;
    }

    let said = release.tenant.run("zke hand-back --yes 2>&1")?;
    ensure!(said.contains("began in zkd end") && said.contains("3.9.5"), "{said}");
    match tool {
        Tool::Helm => release.tenant.run("helm rollback shop 1")?,
        Tool::Apply => release.deploy(&old_chart)?,
    };
    release.expect_writes("the way back")?;
    release.wait_for_zookeeper()?;
    release.deploy(NEW_CHART)?;
    release.expect_writes("the second swap")
}

fn start_client(scenario: &Scenario, old: &OldChart, logs_in: bool) -> Result<String> {
    let (java, nodes) = (old.java(), if is_full() { "100000" } else { "1000" });
    let (class_path, class) =
        (java["classPath"].as_str().unwrap_or_default(), "dev.zkensemble.e2e.SwapClient");
    let mut spec = python_pod_spec(&[
        "-XX:TieredStopAtLevel=1",
        "-cp",
        class_path,
        class,
        NAME,
        nodes,
        &logs_in.to_string(),
    ]);
    spec["containers"][0]["image"] = java["image"].clone();
    spec["containers"][0]["workingDir"] = json!("/tmp");
    spec["containers"][0]["volumeMounts"] = json!([{"name": "tmp", "mountPath": "/tmp"}]);
    spec["volumes"] = json!([{"name": "tmp", "emptyDir": {}}]);
    spec["restartPolicy"] = json!("Never");
    scenario.apply(&json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "client"}, "spec": spec}))
}

impl Release<'_> {
    fn deploy(&self, chart: &str) -> Result<String> {
        let values = &self.values;
        self.tenant.run(&match self.tool {
            Tool::Helm => format!("helm upgrade --install {values} shop {chart}"),
            Tool::Apply => {
                format!("helm template --skip-tests {values} shop {chart} | kubectl apply --filename -")
            }
        })
    }

    /// A pod of ZooKeeper is ready before it has joined its ensemble.
    fn wait_for_zookeeper(&self) -> Result<()> {
        let hosts =
            "kubectl get pods --selector=app.kubernetes.io/component=zookeeper --output=jsonpath={..podIP}";
        wait_for("all servers of ZooKeeper", READY_LIMIT, || {
            let said = self.tenant.run(&format!("zke status --hosts $({hosts} | tr ' ' ,)"))?;
            ensure!(said.contains("3 of 3") || said.contains("standalone"), "{said}");
            Ok(Some(()))
        })
    }

    /// Waits for the rollout and for writes after it, and prints the client's pauses.
    fn expect_writes(&mut self, step: &str) -> Result<()> {
        self.tenant.wait_for_rollout()?;
        let log = || self.tenant.scenario.run("logs client");
        let before = log()?.len();
        let log = wait_for(&format!("writes after {step}"), READY_LIMIT, || {
            let log = log()?;
            ensure!(log[before..].contains("wrote "), "{}", &log[self.seen..]);
            Ok(Some(log))
        })?;
        let events =
            log[self.seen..].lines().filter(|line| line.starts_with("pause") || *line == "new session");
        println!("{step}: {:?}", Vec::from_iter(events));
        self.seen = log.len();
        Ok(())
    }
}
