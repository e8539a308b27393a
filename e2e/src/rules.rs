//! The rules that a platform team sets for a namespace, and the fields with which a user meets them.
//!
//! A namespace has the Pod Security level `restricted`, a LimitRange, a quota with room for its members and one small
//! Job, and an admission policy that requires a label. Only the manifests of a test are completed to meet these rules.
//! Nothing completes an object of the operator, of `zke` or of a chart.

use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use zke_kit::wait::wait_for;

use crate::kubectl::Kubectl;
use crate::network::NODES;

/// The label that `rules.yaml` requires, and the value that tests give it.
pub const LABEL: (&str, &str) = ("costCenter", "tests");
/// The memory limit of a backup's Job. It is also the default of the LimitRange.
pub const SMALL_MIB: u32 = 256;
/// The highest memory limit of a container, unless members have a higher one.
pub const LARGE_MIB: u32 = 2048;

const POLICY: &str = include_str!("rules.yaml");
/// The name of the policy, which is part of each refusal.
const POLICY_NAME: &str = "requires-cost-center";
/// The label of the namespaces to which the policy applies.
const POLICY_SWITCH: &str = "zkensemble.dev/requires-label";
/// The policy exempts kubectl's own field managers, and Flux removes their fields.
const MANAGER: &str = "--field-manager=platform-team";
/// A low request, so that the members of all tests fit on the nodes.
const MEMBER_REQUEST: &str = "64Mi";
/// Time limit until new rules are enforced. It takes a second, or longer just after the start of the cluster.
const ENFORCED_LIMIT: Duration = Duration::from_secs(120);

/// A rule from which a test can be exempted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    Quota,
    /// With this exception, the quota has room for one Job of the size of a member.
    SmallJob,
    LimitRange,
    Label,
    AntiAffinity,
}

/// The rules of one namespace. The default is for one ensemble of three members.
#[derive(Clone, Debug)]
pub struct Rules {
    ensembles: Vec<u32>,
    member_mib: u32,
    others_mib: u32,
    exceptions: Vec<(Rule, &'static str)>,
}

impl Default for Rules {
    fn default() -> Self {
        Self::for_ensembles(&[3])
    }
}

impl Rules {
    /// Sizes the quota for ensembles that run at the same time, each with its highest number of members. They get
    /// required anti-affinity unless one has more members than there are nodes.
    pub fn for_ensembles(members: &[u32]) -> Self {
        Self { ensembles: members.to_vec(), member_mib: 2 * SMALL_MIB, others_mib: 0, exceptions: Vec::new() }
    }

    /// Sets the memory limit of a member.
    pub fn member_mib(self, member_mib: u32) -> Self {
        Self { member_mib, ..self }
    }

    /// Adds room for other containers that keep running. A short-lived client can use the room of the Job.
    pub fn room_for(self, containers: u32, each_mib: u32) -> Self {
        Self { others_mib: self.others_mib + containers * each_mib, ..self }
    }

    /// Exempts the test from one rule. The reason appears in its output.
    pub fn except(mut self, rule: Rule, reason: &'static str) -> Self {
        self.exceptions.push((rule, reason));
        self
    }

    /// Creates the namespace, and waits until its rules are enforced.
    pub fn create_namespace(&self, kubectl: &Kubectl, name: &str) -> Result<()> {
        for (rule, reason) in &self.exceptions {
            println!("namespace {name} is exempt from the rule {rule:?}: {reason}");
        }
        let manifests =
            self.objects(name).iter().fold(POLICY.to_owned(), |all, object| format!("{all}\n---\n{object}"));
        kubectl.call(["apply", "--server-side", MANAGER, "--filename", "-"]).input(manifests).run()?;
        let run = |line: &str| kubectl.run(&format!("--namespace {name} {line}"));
        wait_for(&format!("the rules of namespace {name}"), ENFORCED_LIMIT, || {
            if self.has(Rule::Label) {
                let answer =
                    format!("{:?}", run(&format!("create configmap unlabelled --dry-run=server {MANAGER}")));
                ensure!(answer.contains(POLICY_NAME), "the policy is not enforced: {answer}");
            }
            let is_counted = !self.has(Rule::Quota)
                || !run("get quota platform --output=jsonpath={.status.used}")?.is_empty();
            Ok(is_counted.then_some(()))
        })
    }

    /// Adds the fields that a user would write under these rules. The values of the manifest are kept.
    pub fn complete(&self, manifest: &mut Value) {
        match manifest["kind"].as_str().unwrap_or_default() {
            "List" => return items(manifest, "/items").for_each(|item| self.complete(item)),
            "ZkEnsemble" => self.complete_ensemble(&mut manifest["spec"]),
            "ZookeeperCluster" => {
                self.label(manifest, "spec");
                self.limit(&mut manifest["spec"]["pod"]["resources"]);
            }
            "StatefulSet" => {
                self.label(manifest, "spec/template/metadata");
                items(manifest, "/spec/volumeClaimTemplates").for_each(|claim| self.label(claim, "metadata"));
            }
            _ => {}
        }
        self.label(manifest, "metadata");
    }

    /// Returns the flag with which Helm installs `charts/zke` under these rules. A later `--set` overrides it.
    pub fn chart_values(&self) -> String {
        let ((key, value), mib) = (LABEL, self.member_mib);
        let preset = if self.separates_members() { "hard" } else { "soft" };
        format!(
            "--set commonLabels.{key}={value},persistence.labels.{key}={value},podAntiAffinityPreset={preset},\
             resources.requests.memory={MEMBER_REQUEST},resources.limits.memory={mib}Mi"
        )
    }

    fn has(&self, rule: Rule) -> bool {
        self.exceptions.iter().all(|(exempt, _)| *exempt != rule)
    }

    fn separates_members(&self) -> bool {
        self.has(Rule::AntiAffinity) && self.ensembles.iter().all(|members| *members as usize <= NODES.len())
    }

    fn objects(&self, namespace: &str) -> Vec<Value> {
        let labels = json!({
            "pod-security.kubernetes.io/enforce": "restricted",
            "zkensemble.dev/scenario": "true",
            POLICY_SWITCH: self.has(Rule::Label).to_string(),
        });
        let job_mib = if self.has(Rule::SmallJob) { SMALL_MIB } else { self.member_mib.max(SMALL_MIB) };
        let total =
            mebibytes(self.ensembles.iter().sum::<u32>() * self.member_mib + self.others_mib + job_mib);
        let quota = json!({"hard": {"requests.memory": total, "limits.memory": total}});
        let range = json!({"limits": [{
            "type": "Container",
            "defaultRequest": {"cpu": "10m", "memory": "32Mi"},
            "default": {"memory": mebibytes(SMALL_MIB)},
            "max": {"memory": mebibytes(self.member_mib.max(LARGE_MIB))},
        }]});
        let metadata = json!({"name": "platform", "namespace": namespace, "labels": {LABEL.0: LABEL.1}});
        let mut objects = vec![
            json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace, "labels": labels}}),
        ];
        for (rule, kind, spec) in
            [(Rule::LimitRange, "LimitRange", range), (Rule::Quota, "ResourceQuota", quota)]
        {
            objects.extend(
                self.has(rule)
                    .then(|| json!({"apiVersion": "v1", "kind": kind, "metadata": metadata, "spec": spec})),
            );
        }
        objects
    }

    fn complete_ensemble(&self, spec: &mut Value) {
        for place in ["inheritedMetadata", "podTemplate/metadata", "storage/claimMetadata"] {
            self.label(spec, place);
        }
        self.limit(&mut spec["resources"]);
        if self.separates_members() {
            set_default(spec, "scheduling/antiAffinity", "Required");
        }
    }

    fn label(&self, object: &mut Value, place: &str) {
        if self.has(Rule::Label) {
            set_default(object, &format!("{place}/labels/{}", LABEL.0), LABEL.1);
        }
    }

    fn limit(&self, resources: &mut Value) {
        if resources["limits"]["memory"].is_null() {
            resources["limits"]["memory"] = json!(mebibytes(self.member_mib));
            set_default(resources, "requests/memory", MEMBER_REQUEST);
        }
    }
}

/// Fails if the status of an object reports a refusal by the policy. Unlike a full quota, it does not end by itself.
pub fn expect_admitted(object: &Value) -> Result<()> {
    let conditions = &object["status"]["conditions"];
    ensure!(
        !conditions.to_string().contains(POLICY_NAME),
        "an object lacks the required label: {conditions:#}"
    );
    Ok(())
}

fn mebibytes(amount: u32) -> String {
    format!("{amount}Mi")
}

fn items<'a>(object: &'a mut Value, pointer: &str) -> impl Iterator<Item = &'a mut Value> {
    object.pointer_mut(pointer).and_then(Value::as_array_mut).into_iter().flatten()
}

fn set_default(object: &mut Value, path: &str, value: &str) {
    let field = path.split('/').fold(object, |parent, name| &mut parent[name]);
    if field.is_null() {
        *field = json!(value);
    }
}
