//! The environment of a test on the local Kubernetes: the running cluster and a separate namespace.

use std::cell::{Cell, LazyCell};
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use serde_json::{Value, json};
use zke_kit::checkout::Checkout;
use zke_kit::program::Program;
use zke_kit::progress::Progress;
use zke_kit::python::Python;
use zke_kit::wait::wait_for;

use crate::api_proxy::ApiProxy;
use crate::cluster::Cluster;
use crate::kubectl::Kubectl;
use crate::rules::{self, Rules};
use crate::{clients, document, upstream};

/// Time limit for a client pod. It starts within seconds, and its checks take less than a minute.
const POD_LIMIT: Duration = Duration::from_secs(180);

/// A namespace on the running local cluster. It is deleted when this value is dropped.
#[derive(Debug)]
pub struct Scenario {
    pub checkout: Checkout,
    pub cluster: Cluster,
    pub kubectl: Kubectl,
    /// Prepared at the first use, because the quick tests need no Python.
    pub python: LazyCell<Python>,
    pub namespace: String,
    /// `None` in a namespace that the test has not created.
    rules: Option<Rules>,
    api: ApiProxy,
    clients_imported: Cell<bool>,
}

impl Scenario {
    /// Creates the namespace, with the [`Rules`] for one ensemble of three members.
    pub fn open(name: &str) -> Result<Self> {
        Self::under(name, Rules::default())
    }

    /// Creates the namespace, with these rules.
    pub fn under(name: &str, rules: Rules) -> Result<Self> {
        let mut scenario = Self::visit(name)?;
        scenario.remove_namespace(true);
        rules.create_namespace(&scenario.kubectl, name)?;
        scenario.rules = Some(rules);
        Ok(scenario)
    }

    /// Uses an existing namespace, such as `default`, which is not deleted.
    pub fn visit(namespace: &str) -> Result<Self> {
        let checkout = Checkout::find()?;
        let progress = Progress::default();
        let cluster = Cluster::new(checkout.clone(), upstream::kubectl(&progress)?);
        if !cluster.is_running()? {
            bail!("the local cluster is not running; start it with `cargo xtask up --kubernetes`");
        }
        let kubectl = cluster.kubectl();
        let prepare: fn() -> Python =
            || Python::prepare(&Progress::default()).expect("this test needs Python");
        let api = ApiProxy::start(&cluster)?;
        Ok(Self {
            checkout,
            cluster,
            kubectl,
            python: LazyCell::new(prepare),
            namespace: namespace.to_owned(),
            rules: None,
            api,
            clients_imported: Cell::default(),
        })
    }

    /// Runs kubectl in this namespace.
    pub fn run(&self, line: &str) -> Result<String> {
        self.kubectl.run(&format!("--namespace {} {line}", self.namespace))
    }

    /// Returns an object or a list of this namespace.
    pub fn json(&self, line: &str) -> Result<Value> {
        self.kubectl.json(&format!("--namespace {} {line}", self.namespace))
    }

    /// Like [`json`](Self::json), but cheap enough to poll. `path` begins with the plural of one of our kinds or of a
    /// core kind: `zkensembles/zk`, `pods?labelSelector=app=web`.
    pub fn get(&self, path: &str) -> Result<Value> {
        let group = if path.starts_with("zk") { "apis/zkensemble.dev/v1alpha1" } else { "api/v1" };
        self.api.get(&format!("/{group}/namespaces/{}/{path}", self.namespace))
    }

    /// Returns a manifest with the fields that the rules require: see [`Rules::complete`].
    pub fn completed(&self, manifest: &Value) -> Value {
        let mut manifest = manifest.clone();
        self.rules.iter().for_each(|rules| rules.complete(&mut manifest));
        manifest
    }

    /// Like [`completed`](Self::completed), for the text of a file.
    pub fn completed_yaml(&self, text: &str) -> Result<String> {
        Ok(self.completed(&self.kubectl.parse(text)?).to_string())
    }

    /// See [`Rules::chart_values`].
    pub fn chart_values(&self) -> String {
        self.rules.as_ref().map(Rules::chart_values).unwrap_or_default()
    }

    /// Applies the [`completed`](Self::completed) manifest.
    pub fn apply(&self, manifest: &Value) -> Result<String> {
        self.apply_unchanged(&self.completed(manifest))
    }

    pub fn apply_unchanged(&self, manifest: &Value) -> Result<String> {
        let call =
            self.kubectl.call(["--namespace", &self.namespace, "apply", "--server-side", "--filename", "-"]);
        call.input(manifest.to_string()).output()
    }

    /// Runs a test that changes the operator's Helm values, and restores them even if it returns an error. Setting a
    /// value back to its default is not enough: the chart of an earlier release refuses names that it does not know.
    pub fn restoring_operator(&self, test: impl FnOnce() -> Result<()>) -> Result<()> {
        let file = self.file("operator-values.json");
        fs::write(&file, self.operator_values()?).context("save the operator's values")?;
        let outcome = test();
        outcome.and(self.upgrade_release(&format!("--reset-values --values '{}'", file.display())))
    }

    /// The values that were set for the operator's release, as JSON.
    pub fn operator_values(&self) -> Result<String> {
        document::typed(self, "helm get values zke-operator --namespace zke-system --output json")
    }

    fn upgrade_release(&self, options: &str) -> Result<()> {
        let upgrade = "helm upgrade zke-operator charts/zke-operator --namespace zke-system";
        document::typed(self, &format!("{upgrade} {options} --wait --timeout 2m")).map(drop)
    }

    /// Upgrades the operator's release, for all namespaces. Each value has the form `NAME=JSON`. Other values are kept.
    /// Call it within [`Self::restoring_operator`].
    pub fn upgrade_operator(&self, values: &[&str]) -> Result<()> {
        let values: Vec<_> = values.iter().map(|value| format!("--set-json '{value}'")).collect();
        self.upgrade_release(&format!("--reuse-values {}", values.join(" ")))
    }

    /// Like [`Self::upgrade_operator`], and limits the operator to this namespace. Its Role there needs the label.
    pub fn limit_operator(&self, values: &[&str]) -> Result<()> {
        let watched = format!("watchNamespaces=[{:?}]", self.namespace);
        let label = format!("commonLabels.{}={:?}", rules::LABEL.0, rules::LABEL.1);
        self.upgrade_operator(&[&[&*watched, &*label], values].concat())
    }

    /// A client script on this machine.
    pub fn script(&self, name: &str) -> Program {
        clients::script(&self.checkout, &self.python, name)
    }

    /// Runs Python in a pod of the cluster and returns its output. Fails if the program fails.
    pub fn python_pod(&self, name: &str, args: &[&str], node: Option<&str>) -> Result<String> {
        let mut spec = python_pod_spec(args);
        if let Some(node) = node {
            spec["nodeName"] = json!(node);
        }
        self.run_pod(name, spec)
    }

    /// Runs a pod of the clients' image to its end and returns its output. Fails if the pod fails.
    pub fn run_pod(&self, name: &str, mut spec: Value) -> Result<String> {
        self.import_clients()?;
        self.run(&format!("delete pod {name} --ignore-not-found --grace-period=0 --force"))?;
        spec["restartPolicy"] = json!("Never");
        let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec});
        // A Job or the previous pod may still count for the quota.
        wait_for(&format!("room for pod {name}"), POD_LIMIT, || match self.apply(&pod) {
            Err(error) if format!("{error:#}").contains("exceeded quota") => Err(error),
            applied => Ok(Some(applied)),
        })??;
        let phase = wait_for(&format!("the end of pod {name}"), POD_LIMIT, || {
            let pod = self.get(&format!("pods/{name}"))?;
            let phase = pod["status"]["phase"].as_str().unwrap_or_default().to_owned();
            Ok(["Succeeded", "Failed"].contains(&phase.as_str()).then_some(phase))
        });
        let output = self.run(&format!("logs {name}"));
        match phase {
            Ok(phase) if phase == "Succeeded" => output,
            outcome => {
                let events = self.run("get events --sort-by=.lastTimestamp").unwrap_or_default();
                let output = output.unwrap_or_else(|error| format!("{error:#}"));
                bail!("pod {name}: {outcome:?}\n{output}\n{events}")
            }
        }
    }

    /// Imports the image of the clients on every node.
    pub fn import_clients(&self) -> Result<()> {
        if !self.clients_imported.get() {
            let image =
                clients::image(&self.checkout, &self.python).context("describe the clients' image")?;
            self.cluster.import(&image)?;
            self.clients_imported.set(true);
        }
        Ok(())
    }

    /// The path of a test's own file below `target/local`.
    pub fn file(&self, name: &str) -> PathBuf {
        self.cluster.state().join(format!("{}-{name}", self.namespace))
    }

    /// Like [`file`](Self::file), but removes the file of an earlier run.
    pub fn fresh_file(&self, name: &str) -> Result<PathBuf> {
        let file = self.file(name);
        if file.exists() {
            fs::remove_file(&file).with_context(|| format!("remove an older run's {}", file.display()))?;
        }
        Ok(file)
    }

    fn remove_namespace(&self, wait: bool) {
        let line = format!(
            "delete namespace --selector=zkensemble.dev/scenario --field-selector=metadata.name={} --wait={wait}",
            self.namespace
        );
        // The namespace usually does not exist. If the removal fails, creating the namespace will
        // fail too.
        let _ = self.kubectl.run(&line);
    }
}

impl Drop for Scenario {
    fn drop(&mut self) {
        // Only a namespace with the tests' label is removed, so one that existed before is kept.
        self.remove_namespace(false);
    }
}

/// Whether tests run all their cases, instead of one of each kind.
pub fn is_full() -> bool {
    std::env::var_os("ZKE_FULL").is_some()
}

/// The spec of a pod that runs Python under the Pod Security level `restricted`.
pub fn python_pod_spec(args: &[&str]) -> Value {
    json!({
        "automountServiceAccountToken": false,
        "terminationGracePeriodSeconds": 1,
        "securityContext": {
            "runAsNonRoot": true, "runAsUser": 10001, "fsGroup": 10001,
            "seccompProfile": {"type": "RuntimeDefault"},
        },
        "containers": [{
            "name": "python",
            "image": clients::IMAGE,
            "workingDir": clients::SCRIPTS,
            "args": args,
            "securityContext": {"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}},
        }],
    })
}

/// Like [`python_pod_spec`], for an image of [`clients::java_image`].
pub fn java_pod_spec(image: &str, args: &[&str]) -> Value {
    let mut pod = python_pod_spec(args);
    for (field, value) in [("name", "java"), ("image", image), ("workingDir", "/tmp")] {
        pod["containers"][0][field] = json!(value);
    }
    pod["containers"][0]["resources"] =
        json!({"requests": {"memory": "64Mi"}, "limits": {"memory": format!("{}Mi", rules::LARGE_MIB)}});
    pod
}
