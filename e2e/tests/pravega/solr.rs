//! A real SolrCloud keeps running while its real ZooKeeper, with the objects of pravega's operator, is replaced.

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use zke_e2e::clients::{PYTHON, java_image};
use zke_e2e::ensemble::READY_LIMIT;
use zke_e2e::scenario::{Scenario, python_pod_spec};
use zke_kit::java::Java;
use zke_kit::progress::Progress;
use zke_kit::wait::wait_for;

use crate::pravega::{NAME, delete_all, follow, wait_until_ready, with_controller};

const IMAGE: &str = "zkensemble.dev/solr:1";
const GET: &str = "
import sys
from urllib.request import Request, urlopen
request = Request('http://127.0.0.1:8983/solr/' + sys.argv[1], sys.argv[2].encode() or None, {'Content-Type': 'application/json'})
print(urlopen(request).read().decode())";

#[test]
#[ignore = "needs the local cluster: cargo xtask test --only pravega"]
fn solr_keeps_its_collections_and_its_connection_string() -> Result<()> {
    with_controller("solr", |scenario, mut cluster| {
        let java = Java::build(&scenario.checkout.path("e2e/solr"), &Progress::default())?;
        scenario.cluster.import(&java_image(IMAGE, &java)?)?;
        scenario.import_clients()?;
        start_old_servers(scenario, java_pod(&java, "OldServer"))?;
        cluster["metadata"]["finalizers"] = json!(["cleanUpZookeeperPVC"]);
        scenario.apply(&cluster)?;
        let mut pod = java_pod(&java, "SolrNode");
        pod["containers"] = json!([
            pod["containers"][0],
            python_pod_spec(&["-c", "import time; time.sleep(1e6)"])["containers"][0]
        ]);
        pod["restartPolicy"] = json!("Never");
        scenario
            .apply(&json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "solr"}, "spec": pod}))?;
        solr(scenario, "admin/collections?action=CREATE&name=before&numShards=2", "")?;
        solr(scenario, "before/update?commit=true", r#"[{"id": "1"}, {"id": "2"}]"#)?;
        let is_untouched = scenario.json(&format!("get zookeepercluster {NAME}"))?["status"].is_null();
        ensure!(
            is_untouched && scenario.run("get zke --output name")?.is_empty(),
            "the old servers still run"
        );
        let old_claims = || scenario.run(&format!("get pvc --selector app={NAME} --output yaml"));
        let before = old_claims()?;

        follow(scenario, "## Move a running cluster")?;
        wait_until_ready(scenario, 3)?;
        solr(scenario, "before/update?commit=true", r#"[{"id": "3"}]"#)?;
        solr(scenario, "admin/collections?action=CREATE&name=after&numShards=1", "")?;
        let (found, listed) = (
            solr(scenario, "before/select?q=*:*", "")?,
            solr(scenario, "admin/collections?action=LIST", "")?,
        );
        ensure!(
            found["response"]["numFound"] == 3 && listed["collections"] == json!(["after", "before"]),
            "{found} {listed}"
        );
        delete_all(scenario, 3)?;
        ensure!(old_claims()? == before, "the old claims have changed");
        Ok(())
    })
}

/// Repeats a request until Solr accepts it.
fn solr(scenario: &Scenario, request: &str, body: &str) -> Result<Value> {
    wait_for(request, READY_LIMIT, || {
        let exec = [
            "--namespace",
            &scenario.namespace,
            "exec",
            "solr",
            "--container=python",
            "--",
            PYTHON,
            "-c",
            GET,
            request,
            body,
        ];
        Ok(Some(serde_json::from_str(&scenario.kubectl.call(exec).output()?)?))
    })
}

fn java_pod(java: &Java, class: &str) -> Value {
    let hosts = [0, 1, 2]
        .map(|ordinal| format!("{NAME}-{ordinal}.{NAME}-headless.solr.svc.cluster.local:2181"))
        .join(",");
    let mut pod = python_pod_spec(&[
        "-Xmx400m",
        "-XX:TieredStopAtLevel=1",
        "-DwaitForZk=180",
        "-cp",
        &java.class_path(),
        &format!("dev.zkensemble.e2e.{class}"),
        &hosts,
    ]);
    for (field, value) in [("name", "java"), ("image", IMAGE), ("workingDir", "/tmp")] {
        pod["containers"][0][field] = json!(value);
    }
    pod
}

fn start_old_servers(scenario: &Scenario, mut pod: Value) -> Result<()> {
    let app = json!({"app": NAME});
    for (suffix, address) in [("headless", "None"), ("client", ""), ("admin-server", "")] {
        scenario.apply(&json!({
            "apiVersion": "v1", "kind": "Service", "metadata": {"name": format!("{NAME}-{suffix}")},
            "spec": {"clusterIP": address, "selector": app, "ports": [{"port": 2181}]},
        }))?;
    }
    scenario.run(&format!("create pdb {NAME} --selector app={NAME} --max-unavailable=1"))?;
    // The page scales this Deployment.
    scenario.run(&format!("create deployment zookeeper-operator --replicas=0 --image={IMAGE}"))?;
    pod["containers"][0]["volumeMounts"] = json!([{"name": "data", "mountPath": "/data"}]);
    pod["securityContext"]["runAsUser"] = json!(1000);
    scenario.apply(&json!({
        "apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": NAME},
        "spec": {
            "replicas": 3, "serviceName": format!("{NAME}-headless"), "selector": {"matchLabels": app},
            "template": {"metadata": {"labels": {"app": NAME, "kind": "ZookeeperMember"}}, "spec": pod},
            "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": {
                "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "300Mi"}},
            }}],
        },
    }))?;
    wait_for("the old servers", READY_LIMIT, || {
        Ok((scenario.json(&format!("get statefulset {NAME}"))?["status"]["readyReplicas"] == 3).then_some(()))
    })
}
