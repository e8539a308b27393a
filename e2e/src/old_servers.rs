//! StatefulSets of Apache ZooKeeper servers, which a test replaces with an ensemble.

use std::path::PathBuf;

use anyhow::Result;
use serde_json::{Value, json};
use zke_kit::checkout::Checkout;
use zke_kit::java::Java;
use zke_kit::progress::Progress;
use zke_kit::wait::wait_for;

use crate::clients::java_image;
use crate::cluster::Cluster;
use crate::document::typed;
use crate::ensemble::READY_LIMIT;
use crate::scenario::{Scenario, java_pod_spec};

/// The image of the project `e2e/solr`, which has ZooKeeper and Solr.
pub const IMAGE: &str = "zkensemble.dev/solr:1";

pub struct OldServers<'a> {
    scenario: &'a Scenario,
    name: &'a str,
    java: Java,
}

impl<'a> OldServers<'a> {
    /// Builds and imports the image. `name` is that of the StatefulSet, and its label `app`.
    pub fn prepare(scenario: &'a Scenario, name: &'a str) -> Result<Self> {
        let java = Java::build(&scenario.checkout.path("e2e/solr"), &Progress::default())?;
        scenario.cluster.import(&java_image(IMAGE, &java)?)?;
        Ok(Self { scenario, name, java })
    }

    /// The spec of a pod that runs a class of the image, with the servers' connection string as its argument.
    pub fn pod(&self, class: &str, java_options: &[&str]) -> Value {
        let (name, namespace) = (self.name, &self.scenario.namespace);
        let host = |ordinal| format!("{name}-{ordinal}.{name}-headless.{namespace}.svc.cluster.local:2181");
        let (hosts, class) = ([0, 1, 2].map(host).join(","), format!("dev.zkensemble.e2e.{class}"));
        let arguments = ["-XX:TieredStopAtLevel=1", "-cp", &self.java.class_path(), &class, &hosts];
        java_pod_spec(IMAGE, &[java_options, &arguments].concat())
    }

    /// Creates the StatefulSet with this pod template, its headless Service, and a Service for each suffix of the name.
    /// Returns when all servers have joined their ensemble. Before that, one of them may have no data.
    pub fn start(&self, mut template: Value, volume_size: &str, suffixes: &[&str]) -> Result<()> {
        let Self { scenario, name, .. } = self;
        let app = json!({"app": name});
        for (suffix, address) in suffixes.iter().map(|suffix| (*suffix, "")).chain([("-headless", "None")]) {
            scenario.apply(&json!({
                "apiVersion": "v1", "kind": "Service", "metadata": {"name": format!("{name}{suffix}")},
                "spec": {"clusterIP": address, "selector": app, "ports": [{"port": 2181}]},
            }))?;
        }
        template["metadata"]["labels"]["app"] = json!(name);
        template["spec"]["containers"][0]["volumeMounts"] = json!([{"name": "data", "mountPath": "/data"}]);
        scenario.apply(&json!({
            "apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": name},
            "spec": {
                "replicas": 3, "serviceName": format!("{name}-headless"), "selector": {"matchLabels": app},
                "template": template,
                "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": {
                    "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": volume_size}},
                }}],
            },
        }))?;
        wait_for("the pods of the old servers", READY_LIMIT, || {
            Ok((scenario.json(&format!("get statefulset {name}"))?["status"]["readyReplicas"] == 3)
                .then_some(()))
        })?;
        wait_for("the old servers", READY_LIMIT, || {
            let pods = format!("get pods --selector app={name} --output jsonpath={{.items[*].status.podIP}}");
            let hosts = scenario.run(&pods)?.trim().replace(' ', ",");
            Ok(typed(scenario, &format!("zke status --hosts {hosts}"))?.contains("3 of 3").then_some(()))
        })
    }
}

/// A chart that runs ZooKeeper 3.9 as Bitnami's does, with the image of the project `e2e/bitnami`.
pub struct OldChart {
    pub folder: PathBuf,
    class_path: String,
}

impl OldChart {
    const IMAGE: &str = "zkensemble.dev/zookeeper:1";

    /// Builds and imports the image, and lets the nodes accept pods with Bitnami's presets.
    pub fn prepare(checkout: &Checkout, cluster: &Cluster) -> Result<Self> {
        // Each preset requests ephemeral storage, which the local kubelets neither measure nor report.
        let storage = json!({"ephemeral-storage": "100Gi"});
        let patch = json!({"status": {"capacity": storage, "allocatable": storage}}).to_string();
        let kubectl = cluster.kubectl();
        for node in kubectl.run("get nodes --output=name")?.lines() {
            kubectl.call(["patch", node, "--subresource=status", "--patch", &patch]).run()?;
        }
        let java = Java::build(&checkout.path("e2e/bitnami"), &Progress::default())?;
        cluster.import(&java_image(Self::IMAGE, &java)?)?;
        Ok(Self { folder: checkout.path("e2e/tests/pods/old-zookeeper"), class_path: java.class_path() })
    }

    /// The chart's value `java`.
    pub fn java(&self) -> Value {
        json!({"image": Self::IMAGE, "classPath": self.class_path})
    }
}
