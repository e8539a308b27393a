//! Follows docs/tasks/swap.md with a real ZooKeeper, while a Java client checks its writes.

mod command_line;
mod flux;
mod to_operator;

use std::fs;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use zke_e2e::document;
use zke_e2e::ensemble::READY_LIMIT;
use zke_e2e::old_servers::OldChart;
use zke_e2e::rules::{LABEL, Rules, SMALL_MIB};
use zke_e2e::scenario::Scenario;
use zke_e2e::swap_client::SwapClient;
use zke_kit::document::{commands, section};
use zke_kit::wait::wait_for;

use super::expect_refusal;
use super::tenant::{NAME, Tenant};

const PAGE: &str = "docs/tasks/swap.md";
const NEW_CHART: &str = "shop/charts/zke --set ensemble.dropIn=true";
/// The values that Helm would take from the running pods.
const WITHOUT_CLUSTER: &str = "--set resourcesPreset=micro,serviceAccount.name=default";
const SERVERS: &str = "--selector=app.kubernetes.io/component=zookeeper";
/// The memory limit of the preset `micro`.
const MICRO_MIB: u32 = 384;

#[derive(Clone, Copy, PartialEq)]
enum Tool {
    Helm,
    Apply,
}

/// The release `shop`, and a client that keeps writing to it.
struct Release<'a> {
    tenant: Tenant<'a>,
    servers: usize,
    /// The result of [`lasting`] before the swap.
    before: String,
    client: SwapClient<'a>,
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn helm_swaps_three_servers_with_logins() -> Result<()> {
    let client = json!({"enabled": true, "serverUsers": "app", "serverPasswords": "secret"});
    there_and_back("swap-helm-three", Tool::Helm, 3, &[("auth", json!({"client": client}))])
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn helm_swaps_one_server() -> Result<()> {
    let resources = json!({"requests": {"cpu": "20m", "memory": "64Mi"}, "limits": {"memory": "512Mi"}});
    there_and_back("swap-helm-one", Tool::Helm, 1, &[("resources", resources)])
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn an_apply_swaps_three_servers_with_volumes_for_the_log() -> Result<()> {
    there_and_back("swap-apply-three", Tool::Apply, 3, &[("dataLogDir", json!("/bitnami/zookeeper/dataLog"))])
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn an_apply_swaps_one_server() -> Result<()> {
    there_and_back("swap-apply-one", Tool::Apply, 1, &[])
}

fn there_and_back(namespace: &str, tool: Tool, servers: usize, more: &[(&str, Value)]) -> Result<()> {
    let (scenario, old) = open(namespace)?;
    let (tenant, mut values) = (Tenant::of(&scenario)?, old_values(&old, servers));
    more.iter().for_each(|(key, value)| values[key] = value.clone());
    fs::write(tenant.folder.join("values.json"), values.to_string())?;
    let (old_chart, has_logins) = (format!("'{}'", old.folder.display()), values["auth"].is_object());
    tool.deploy(&tenant, &old_chart)?;
    let mut release = Release::start(tenant, &old, &values)?;

    if has_logins {
        for (value, refusal) in
            [("replicaCount=5", "keep replicaCount"), ("auth.client.enabled=false", "auth.client")]
        {
            expect_refusal(tool.deploy(&release.tenant, &format!("{NEW_CHART} --set {value}")), refusal)?;
        }
    }
    tool.swap(&release.tenant)?;
    release.expect_zkd("the swap")?;
    (0..servers).try_for_each(|member| release.tenant.wait_for_log(member, "added the fence"))?;
    if tool == Tool::Apply {
        tool.deploy(&release.tenant, &old_chart)?;
        wait_for("the fence stops ZooKeeper", READY_LIMIT, || {
            let logs = scenario.run(&format!("logs {SERVERS} --tail=100"))?;
            Ok(logs.contains("log.7fffffffffffffff").then_some(()))
        })?;
        expect_refusal(release.tenant.run("zke hand-back --yes"), "upgrade to zkd again")?;
        tool.swap(&release.tenant)?;
        release.expect_zkd("a rollback without a hand-back")?;
    }
    if servers > 1 {
        release.replace_volumes(servers - 1)?;
    }

    let said = match tool {
        Tool::Helm => follow(&release.tenant, "## The way back")?,
        Tool::Apply => {
            release.tenant.run("zke hand-back --yes 2>&1")? + &tool.deploy(&release.tenant, &old_chart)?
        }
    };
    ensure!(said.contains("began in zkd end") && said.contains("3.9.6"), "{said}");
    release.expect_zookeeper("the way back")?;
    tool.swap(&release.tenant)?;
    release.expect_zkd("the second swap")
}

fn open(namespace: &str) -> Result<(Scenario, OldChart)> {
    let scenario = Scenario::under(namespace, Rules::default().member_mib(MICRO_MIB).room_for(1, SMALL_MIB))?;
    let old = OldChart::prepare(&scenario.checkout, &scenario.cluster)?;
    Ok((scenario, old))
}

/// Returns the values that the user has set for ZooKeeper. The limits are a default of its chart.
fn old_values(old: &OldChart, servers: usize) -> Value {
    let labels = json!({LABEL.0: LABEL.1});
    json!({
        "java": old.java(), "replicaCount": servers, "metrics": {"enabled": true},
        "commonLabels": labels, "persistence": {"labels": labels}, "podAntiAffinityPreset": "hard",
        // Every copy of Bitnami's values file has this level.
        "logLevel": "ERROR",
    })
}

/// Replaces the placeholders of the page, and accepts a status that is still degraded.
fn for_local_cluster(text: &str) -> String {
    text.replace("registry.example.com", "ghcr.io")
        .replace("REVISION", "1")
        .replace("zke hand-back", "zke hand-back --yes")
        .replace("zke status", "zke status || test $? = 6")
}

/// Runs the commands of a section of the page, and returns their output.
fn follow(tenant: &Tenant<'_>, heading: &str) -> Result<String> {
    let page = for_local_cluster(&document::read(tenant.scenario, PAGE)?);
    let text = section(&page, heading).with_context(|| format!("no section {heading}"))?;
    tenant.run(&format!("cd shop\n{{\n{}\n}} 2>&1", commands(text).join("\n")))
}

/// Lists the properties that neither direction may change: the identities of the objects, the label with which
/// monitors select a Service, and the account and the resources of a server.
fn lasting(scenario: &Scenario) -> Result<String> {
    let mut lines = Vec::new();
    for object in
        scenario.kubectl.items(&format!("--namespace {} get statefulsets,services", scenario.namespace))?
    {
        let (metadata, pod) = (&object["metadata"], &object["spec"]["template"]["spec"]);
        let detail = match object["kind"].as_str() {
            Some("Service") => metadata["labels"]["app.kubernetes.io/component"].to_string(),
            _ => format!("{} {}", pod["serviceAccountName"], pod["containers"][0]["resources"]),
        };
        lines.push(format!("{} {} {} {detail}", object["kind"], metadata["name"], metadata["uid"]));
    }
    Ok(lines.join("\n"))
}

impl Tool {
    fn deploy(self, tenant: &Tenant<'_>, chart: &str) -> Result<String> {
        tenant.run(&match self {
            Self::Helm => format!("helm upgrade --install --values values.json shop {chart}"),
            Self::Apply => {
                format!("helm template --skip-tests --values values.json shop {chart} | kubectl apply --filename -")
            }
        })
    }

    fn swap(self, tenant: &Tenant<'_>) -> Result<String> {
        match self {
            Self::Helm => follow(tenant, "## Swap"),
            Self::Apply => self.deploy(tenant, &format!("{NEW_CHART} {WITHOUT_CLUSTER}")),
        }
    }
}

impl<'a> Release<'a> {
    /// Waits for the installed ZooKeeper, and starts a client that fits its values.
    fn start(tenant: Tenant<'a>, old: &OldChart, values: &Value) -> Result<Self> {
        let scenario = tenant.scenario;
        tenant.wait_for_rollout()?;
        let client = SwapClient::start(scenario, old, NAME, values)?;
        let servers = scenario.run(&format!("get pods {SERVERS} --output=name"))?.lines().count();
        let mut release = Self { tenant, servers, before: lasting(scenario)?, client };
        release.expect_zookeeper("the start")?;
        Ok(release)
    }

    fn expect_zkd(&mut self, step: &str) -> Result<()> {
        self.expect_program("zkd", step)?;
        // A majority begins to serve, and a late member gets its vote some seconds later.
        wait_for(&format!("a healthy ensemble after {step}"), READY_LIMIT, || {
            self.tenant.run("zke status").map(|_| Some(()))
        })
    }

    /// A pod of ZooKeeper is ready before it has joined its ensemble, so this asks each server for its role.
    fn expect_zookeeper(&mut self, step: &str) -> Result<()> {
        self.expect_program("zookeeper", step)?;
        let scenario = self.tenant.scenario;
        (0..self.servers).try_for_each(|server| {
            let path = format!(
                "/api/v1/namespaces/{}/pods/{NAME}-{server}:8080/proxy/commands/srvr",
                scenario.namespace
            );
            wait_for(&format!("ZooKeeper {server} after {step}"), READY_LIMIT, || {
                let said: Value = serde_json::from_str(&scenario.kubectl.run(&format!("get --raw {path}"))?)?;
                let role = said["server_stats"]["server_state"].as_str().unwrap_or_default();
                ensure!(["leader", "follower", "standalone"].contains(&role), "{said}");
                Ok(Some(()))
            })
        })
    }

    /// Expects that the objects are unchanged, that all pods have this container, and that the client can write.
    fn expect_program(&mut self, container: &str, step: &str) -> Result<()> {
        let (before, after) = (&self.before, lasting(self.tenant.scenario)?);
        // Our chart has one more Service.
        let is_kept = before.lines().all(|line| after.lines().any(|other| other == line));
        ensure!(is_kept, "{step} has changed\n{before}\nto\n{after}");
        self.tenant.wait_for_rollout()?;
        self.client.expect_writes(step)?;
        let names = self
            .tenant
            .scenario
            .run(&format!("get pods {SERVERS} --output=jsonpath={{..spec.containers[*].name}}"))?;
        ensure!(
            Vec::from_iter(names.split_whitespace()) == vec![container; self.servers],
            "after {step}: {names}"
        );
        Ok(())
    }

    /// Gives a member empty volumes, on which ZooKeeper has never run.
    fn replace_volumes(&mut self, member: usize) -> Result<()> {
        let scenario = self.tenant.scenario;
        let identity = format!("get pvc data-{NAME}-{member} --output=jsonpath={{.metadata.uid}}");
        let before = scenario.run(&identity)?;
        self.tenant.run(&format!(
            "kubectl delete --wait=false $(kubectl get pvc --output=name | grep {NAME}-{member}) pod/{NAME}-{member}"
        ))?;
        wait_for("a new claim", READY_LIMIT, || Ok((scenario.run(&identity)? != before).then_some(())))?;
        self.tenant.wait_for_members(self.servers)?;
        self.expect_zkd("the new volume")
    }
}
