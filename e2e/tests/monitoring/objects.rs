//! Our objects for the Prometheus operator, and the scrape configuration that it would derive from them.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use zke_e2e::ensemble::READY_LIMIT;
use zke_e2e::scenario::Scenario;
use zke_e2e::{document, upstream};
use zke_kit::document::blocks;
use zke_kit::program::Program;
use zke_kit::progress::Progress;
use zke_kit::wait::wait_for;

use crate::monitoring::NAME;

/// The Go module with the CustomResourceDefinitions. Go refuses to download versions that need a newer Go.
const MODULE: &str = "github.com/prometheus-operator/prometheus-operator@v0.85.0";
const DOWNLOAD_LIMIT: Duration = Duration::from_secs(600);
const OPERATOR_NAMESPACE: &str = "zke-system";

pub fn install_kinds(scenario: &Scenario) -> Result<()> {
    let download = Program::new("go").args(["mod", "download", "-json", MODULE]).within(DOWNLOAD_LIMIT);
    let module: Value = serde_json::from_str(&download.output()?)?;
    for kind in ["podmonitors", "servicemonitors", "prometheusrules"] {
        let file = format!(
            "{}/example/prometheus-operator-crd/monitoring.coreos.com_{kind}.yaml",
            text(&module["Dir"])
        );
        scenario.kubectl.apply(&std::fs::read_to_string(file)?)?;
        let list = || scenario.run(&format!("get {kind}.monitoring.coreos.com")).map(Some);
        wait_for(kind, READY_LIMIT, list)?;
    }
    Ok(())
}

/// The objects of the operator's chart, as the API server has accepted them.
pub struct Chart {
    service_monitor: Value,
    pub rules: Vec<Value>,
    pub dashboard: Value,
}

impl Chart {
    /// Uses the values of docs/tasks/monitor.md. The release itself is not changed, because other tests need it.
    pub fn render(scenario: &Scenario) -> Result<Self> {
        let helm = upstream::helm(&scenario.checkout, &Progress::default())?;
        let values = blocks(&document::read(scenario, "docs/tasks/monitor.md")?, "yaml").remove(0);
        let object = |template: &str, set: &str| -> Result<Value> {
            let manifest = Program::new(&helm)
                .directory(scenario.checkout.root())
                .args(["template", "zke-operator", "charts/zke-operator", "--namespace", OPERATOR_NAMESPACE])
                .args(["--values", "-", "--set", set, "--show-only", &format!("templates/{template}.yaml")])
                .input(values.clone())
                .output()?;
            let create =
                scenario.kubectl.call("create --dry-run=server --output json --filename -".split(' '));
            Ok(serde_json::from_str(&create.input(manifest).output()?)?)
        };
        let rules = |set: &str| {
            object("prometheusrule", set).map(|rule| list(&rule["spec"]["groups"][0]["rules"]).to_vec())
        };
        let all = rules("")?;
        let of_operator = all.iter().find(|rule| rule["alert"] == "ZkeOperatorDown").context("no alert")?;
        let own = format!(
            r#"zke_operator_leader{{namespace="{OPERATOR_NAMESPACE}", service="zke-operator-metrics"}}"#
        );
        ensure!(
            text(&of_operator["expr"]).contains(&own),
            "another operator would hide the failure of this one"
        );
        let changed =
            rules("prometheusRule.alerts.ZkeNoLeader.for=9m,prometheusRule.alerts.ZkeStalled.enabled=false")?;
        ensure!(changed[0]["for"] == "9m" && changed.len() == all.len() - 1, "{changed:?}");
        ensure!(rules("prometheusRule.alerts.Misspelt.for=9m").is_err(), "an unknown alert is accepted");
        Ok(Self {
            service_monitor: object("servicemonitor", "serviceMonitor.interval=2s")?,
            rules: all,
            dashboard: serde_json::from_str(text(&object("dashboard", "")?["data"]["zkensemble.json"]))?,
        })
    }
}

/// The jobs for the members and the operator. Their targets are fixed, because no member restarts in this test.
pub fn scrape_configs(scenario: &Scenario, chart: &Chart) -> Result<Value> {
    let members = job(scenario, &scenario.json(&format!("get podmonitor {NAME}"))?, &PODS)?;
    Ok(json!([members, job(scenario, &chart.service_monitor, &SERVICES)?]))
}

/// The kind of object that a monitor selects, and the paths of the fields in the monitor and in that object.
struct Selected {
    kind: &'static str,
    /// The label that gets the name of the object.
    label: &'static str,
    endpoints: &'static str,
    address: &'static str,
    ports: &'static str,
    number: &'static str,
}

const PODS: Selected = Selected {
    kind: "pods",
    label: "pod",
    endpoints: "podMetricsEndpoints",
    address: "/status/podIP",
    ports: "/spec/containers/0/ports",
    number: "containerPort",
};
const SERVICES: Selected = Selected {
    kind: "services",
    label: "service",
    endpoints: "endpoints",
    address: "/spec/clusterIP",
    ports: "/spec/ports",
    number: "port",
};

fn job(scenario: &Scenario, monitor: &Value, selected: &Selected) -> Result<Value> {
    let (namespace, endpoint) =
        (text(&monitor["metadata"]["namespace"]), &monitor["spec"][selected.endpoints][0]);
    let labels = monitor["spec"]["selector"]["matchLabels"].as_object().context("no selector")?;
    let selector: Vec<_> = labels.iter().map(|(key, value)| format!("{key}={}", text(value))).collect();
    let get = format!("get {} --namespace {namespace} --selector {}", selected.kind, selector.join(","));
    let target = |object: &Value| {
        let port =
            list(object.pointer(selected.ports)?).iter().find(|port| port["name"] == endpoint["port"])?;
        Some(json!({
            "targets": [format!("{}:{}", text(object.pointer(selected.address)?), port[selected.number])],
            "labels": {
                "namespace": namespace, (selected.label): object["metadata"]["name"],
                "__meta_kubernetes_pod_container_name": text(&object["spec"]["containers"][0]["name"]),
            },
        }))
    };
    let relabel = |rule: &Value| {
        let fields = rule.as_object().into_iter().flatten();
        fields.map(|(name, value)| (name.replace("Label", "_label"), value.clone())).collect::<Value>()
    };
    Ok(json!({
        "job_name": format!("{namespace}/{}", text(&monitor["metadata"]["name"])),
        "metrics_path": endpoint["path"],
        "scrape_interval": endpoint["interval"],
        "honor_labels": endpoint["honorLabels"] == true,
        "static_configs": scenario.kubectl.items(&get)?.iter().filter_map(target).collect::<Vec<_>>(),
        "relabel_configs": list(&endpoint["relabelings"]).iter().map(relabel).collect::<Vec<_>>(),
    }))
}

pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

pub fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}
