//! A real SolrCloud keeps running while its real ZooKeeper, with the objects of pravega's operator, is replaced.

use anyhow::{Result, ensure};
use serde_json::json;
use zke_e2e::old_servers::{IMAGE, OldServers};
use zke_e2e::rules::{LARGE_MIB, Rules, SMALL_MIB};
use zke_e2e::scenario::Scenario;

use crate::applications::solr::{solr, with_client};
use crate::pravega::{NAME, delete_all, follow, wait_until_ready, with_controller};

const JAVA_OPTIONS: [&str; 2] = ["-Xmx400m", "-DwaitForZk=180"];

#[test]
#[ignore = "needs the local cluster: cargo xtask test --only pravega"]
fn solr_keeps_its_collections_and_its_connection_string() -> Result<()> {
    // The old servers, Solr, and its client.
    let rules = Rules::default().room_for(4, LARGE_MIB).room_for(1, SMALL_MIB);
    with_controller("solr", rules, |scenario, mut cluster| {
        let old = OldServers::prepare(scenario, NAME)?;
        scenario.import_clients()?;
        start_as_pravega(scenario, &old)?;
        cluster["metadata"]["finalizers"] = json!(["cleanUpZookeeperPVC"]);
        scenario.apply(&cluster)?;
        let pod = with_client(old.pod("SolrNode", &JAVA_OPTIONS));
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

/// Starts the old servers with the objects that pravega's operator creates.
fn start_as_pravega(scenario: &Scenario, old: &OldServers<'_>) -> Result<()> {
    scenario.run(&format!("create pdb {NAME} --selector app={NAME} --max-unavailable=1"))?;
    // The page scales this Deployment.
    scenario.run(&format!("create deployment zookeeper-operator --replicas=0 --image={IMAGE}"))?;
    let mut pod = old.pod("OldServer", &JAVA_OPTIONS);
    pod["securityContext"]["runAsUser"] = json!(1000);
    let template = json!({"metadata": {"labels": {"kind": "ZookeeperMember"}}, "spec": pod});
    old.start(template, "300Mi", &["-client", "-admin-server"])
}
