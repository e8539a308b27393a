//! The operator and the ensemble of `examples/quickstart.yaml`, on any cluster.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::Value;
use zke_cluster::kubectl::{Kubectl, condition};
use zke_kit::checkout::Checkout;
use zke_kit::program::Program;
use zke_kit::progress::{Progress, Step};
use zke_kit::wait::wait_for;

pub const OPERATOR_NAMESPACE: &str = "zke-system";
pub const RELEASE: &str = "zke-operator";

/// Time limit until the ensemble is Ready. It needs some seconds, but much longer on a busy machine.
const READY_LIMIT: Duration = Duration::from_secs(300);

/// A cluster, with the programs that its administrator uses.
pub struct Access {
    pub kubectl: Kubectl,
    pub helm: PathBuf,
    pub kubeconfig: PathBuf,
}

impl Access {
    fn helm(&self) -> Program {
        Program::new(&self.helm).env("KUBECONFIG", &self.kubeconfig)
    }

    pub fn is_operator_deployed(&self) -> bool {
        let status = ["status", RELEASE, "--namespace", OPERATOR_NAMESPACE, "--output", "json"];
        self.helm().args(status).output().is_ok_and(|text| {
            let status: Value = serde_json::from_str(&text).unwrap_or_default();
            status["info"]["status"] == "deployed"
        })
    }

    /// Installs or upgrades the chart with these arguments of Helm, and waits until its pods run.
    pub fn install_operator(&self, checkout: &Checkout, arguments: &[&str]) -> Result<()> {
        self.helm()
            .args(["upgrade", "--install", RELEASE])
            .arg(checkout.path("charts/zke-operator"))
            .args(["--namespace", OPERATOR_NAMESPACE, "--create-namespace"])
            .args(arguments)
            .run()
            .context("install the operator's chart with Helm")?;
        let rollout = format!("rollout status deployment --namespace {OPERATOR_NAMESPACE} --timeout=120s");
        self.kubectl.run(&rollout).map(drop)
    }

    /// Applies the example, with this `spec.image`. An existing ensemble keeps its size, because volumes cannot shrink,
    /// and those of many clusters cannot grow.
    pub fn apply_example(&self, checkout: &Checkout, image: Option<Value>) -> Result<()> {
        let read = self.kubectl.call(["create", "--dry-run=client", "--output=json", "--filename"]);
        let example = read.arg(checkout.path("examples/quickstart.yaml")).output();
        let mut ensemble: Value = serde_json::from_str(&example.context("read the quick start")?)?;
        if let Some(image) = image {
            ensemble["spec"]["image"] = image;
        }
        if let Some(existing) =
            self.kubectl.items("get zke --field-selector=metadata.name=quickstart")?.first()
        {
            ensemble["spec"]["storage"]["size"] = existing["spec"]["storage"]["size"].clone();
        }
        let apply = self.kubectl.call(["apply", "--filename", "-"]).input(ensemble.to_string());
        apply.run().context("apply examples/quickstart.yaml")
    }

    /// Waits until the ensemble is Ready. On failure, prints diagnostic information.
    pub fn wait_until_ready(&self, progress: &Progress) -> Result<()> {
        let ready = progress.step("wait for the ensemble quickstart", |step| self.poll(step));
        if ready.is_err() {
            self.explain(progress);
        }
        ready
    }

    fn poll(&self, step: &Step) -> Result<()> {
        wait_for("a Ready zke/quickstart", READY_LIMIT, || {
            let ensemble = self.kubectl.json("get zke quickstart")?;
            step.detail(describe(&ensemble));
            let current = ensemble["status"]["observedGeneration"] == ensemble["metadata"]["generation"];
            Ok((current && condition(&ensemble, "Ready") == Some("True")).then_some(()))
        })
    }

    fn explain(&self, progress: &Progress) {
        let operator_logs = format!("logs --namespace {OPERATOR_NAMESPACE} --tail=40 deployment/{RELEASE}");
        let looks = [
            "describe zke quickstart",
            "get pods,pvc --all-namespaces --output wide",
            "get events --all-namespaces --sort-by=.lastTimestamp",
            &operator_logs,
            "logs --selector=zkensemble.dev/name=quickstart --tail=20 --prefix",
        ];
        for look in looks {
            let text = self.kubectl.run(look).unwrap_or_else(|error| format!("{error:#}"));
            let lines: Vec<_> = text.lines().collect();
            let last = lines[lines.len().saturating_sub(60)..].join("\n");
            progress.say(&format!("\n--- kubectl {look}\n{last}"));
        }
    }
}

/// The state of an ensemble in one line: its current operation, members, and the reason why it is
/// not Ready.
fn describe(ensemble: &Value) -> String {
    let status = &ensemble["status"];
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let step = match (&status["operation"]["type"], &status["operation"]["step"]) {
        (Value::String(kind), Value::String(step)) => format!("{kind}/{step}"),
        _ => text(&status["phase"]),
    };
    let conditions = status["conditions"].as_array().map(Vec::as_slice).unwrap_or_default();
    let ready = conditions.iter().find(|condition| condition["type"] == "Ready");
    let reason = ready.map(|ready| format!("{} {}", text(&ready["reason"]), text(&ready["message"])));
    let members = status["readyReplicas"].as_u64().unwrap_or(0);
    [step, format!("{members} members ready"), reason.unwrap_or_default()]
        .into_iter()
        .map(|part| part.trim().to_owned())
        .filter(|part| !part.is_empty())
        .collect::<Vec<_>>()
        .join(", ")
}
