//! The temporary pods in which `zkd tail` reads the claims of the old servers.
//!
//! They start before the stop, on the nodes of the old pods, so that neither a start nor a volume lengthens the pause. Their
//! output contains data of znodes, so it comes through `exec` and not through a log.

use std::ops::ControlFlow::{Break, Continue};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use indicatif::ProgressBar;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::Pod;
use kube::api::DynamicObject;
use serde_json::{Value, from_value, json};
use zke_api::ENSEMBLE_LABEL;
use zke_wire::Zxid;

use super::hazards::{items, text};
use super::old_pod::{OldPod, claims, server_container};
use crate::exit::{Exit, sentence};
use crate::operate::until;
use crate::output;
use crate::reach::cluster::{Managed, name_of};
use crate::reach::within;

const LABEL: &str = "zkensemble.dev/take-over";
const MOUNTS: &str = "/old";
/// The pods of an interrupted command release the volumes after this many timeouts of a step.
const LIFETIME_STEPS: u64 = 8;

pub struct Readers<'a> {
    managed: &'a Managed,
    timeout: Duration,
    /// Distinguishes the pods of this command from earlier ones that are still terminating.
    run: u16,
}

impl<'a> Readers<'a> {
    pub fn new(managed: &'a Managed, timeout: Duration) -> Self {
        Self { managed, timeout, run: rand::random() }
    }

    /// Starts the reader for one old pod, and waits until it runs.
    pub async fn start(&self, set: &Value, pod: &str) -> Result<()> {
        let (cluster, name) = (&self.managed.cluster, self.name(pod));
        let old = match cluster.get::<Pod>(pod).await {
            Err(error) if Exit::of(&error) == Exit::NotFound => None,
            old => Some(old?),
        };
        let mut label = String::new();
        if let Some(old) = &old {
            // Without a running container or without `cat`, only the label in the pod's spec is known.
            let container = text(&server_container(set, &old["spec"])["name"]);
            let read =
                within(self.timeout, cluster.exec(pod, container, &["cat", "/proc/self/attr/current"])).await;
            label = read.unwrap_or_default().0;
        }
        let own = cluster.get::<StatefulSet>(&self.managed.name).await?;
        let old = OldPod { name: pod, set, spec: old.as_ref().map(|old| &old["spec"]), label: &label };
        let manifest = self.manifest(&old, &own["spec"]["template"]["spec"])?;
        let mut reader: DynamicObject = from_value(manifest)?;
        self.managed.inherited().add_to(&mut reader.metadata);
        cluster.create::<Pod>(&reader).await?;
        let runs = async || {
            let status = cluster.get::<Pod>(&name).await?["status"].take();
            ensure!(status["phase"] != "Failed", "pod {name} has failed: {}", text(&status["message"]));
            Ok(if status["phase"] == "Running" {
                Break(())
            } else {
                Continue(format!("starting pod {name}, which reads the log of {pod}"))
            })
        };
        until(&ProgressBar::hidden(), self.timeout, runs).await.with_context(|| {
            format!(
                "cannot read the claims of {pod} (if its node is off and stays off, add --switched-off {pod})"
            )
        })
    }

    pub async fn tail(&self, pod: &str, after: Zxid) -> Result<String> {
        let (name, command) = (self.name(pod), ["zkd", "tail", "--after", &after.to_string(), MOUNTS]);
        let (output, complaint) =
            within(self.timeout, self.managed.cluster.exec(&name, "zkd", &command)).await?;
        ensure!(!output.is_empty(), "cannot read the data of {pod} on its claims: {}", complaint.trim());
        Ok(output)
    }

    /// Deletes the readers of this ensemble, including those of interrupted commands.
    pub async fn delete(&self) {
        let (cluster, selector) = (&self.managed.cluster, format!("{LABEL}={}", self.managed.name));
        let deleted = async {
            for pod in cluster.list::<Pod>(&selector).await? {
                cluster.delete::<Pod>(name_of(&pod)).await?;
            }
            anyhow::Ok(())
        };
        if let Err(error) = deleted.await {
            output::note(&format!(
                "warning: delete the pods with the label {selector} yourself: {}",
                sentence(&error)
            ));
        }
    }

    fn name(&self, pod: &str) -> String {
        format!("{}-tail-{:04x}-{}", self.managed.name, self.run, pod.rsplit('-').next().unwrap_or(pod))
    }

    /// Builds a pod with the place and the user of the old `pod`, and the image of an `own` one.
    fn manifest(&self, pod: &OldPod<'_>, own: &Value) -> Result<Value> {
        let zkd = items(&own["containers"])
            .iter()
            .find(|container| container["name"] == "zkd")
            .context("the ensemble has no container zkd")?;
        let mount =
            |claim| json!({"name": claim, "mountPath": format!("{MOUNTS}/{claim}"), "readOnly": true});
        let old = pod.spec();
        let ensemble = &self.managed.object;
        Ok(json!({
            "apiVersion": "v1", "kind": "Pod",
            "metadata": {
                "name": self.name(pod.name),
                "labels": {LABEL: self.managed.name, ENSEMBLE_LABEL: self.managed.name, "sidecar.istio.io/inject": "false"},
                "annotations": {"linkerd.io/inject": "disabled"},
                "ownerReferences": [{"apiVersion": "zkensemble.dev/v1alpha1", "kind": "ZkEnsemble", "name": self.managed.name, "uid": ensemble["metadata"]["uid"]}],
            },
            "spec": {
                "nodeName": old["nodeName"], "nodeSelector": old["nodeSelector"], "tolerations": old["tolerations"],
                "imagePullSecrets": own["imagePullSecrets"],
                "restartPolicy": "Never", "terminationGracePeriodSeconds": 0, "automountServiceAccountToken": false,
                "securityContext": pod.security_context(),
                "volumes": pod.volumes(),
                "containers": [{
                    "name": "zkd", "image": zkd["image"], "imagePullPolicy": zkd["imagePullPolicy"],
                    "command": ["zkd", "sleep", (LIFETIME_STEPS * self.timeout.as_secs()).to_string()],
                    "resources": {"requests": {"cpu": "10m", "memory": "32Mi"}, "limits": zkd["resources"]["limits"]},
                    "securityContext": {"allowPrivilegeEscalation": false, "readOnlyRootFilesystem": true, "capabilities": {"drop": ["ALL"]}},
                    "volumeMounts": Vec::from_iter(claims(pod.set).map(mount)),
                }],
            },
        }))
    }
}
