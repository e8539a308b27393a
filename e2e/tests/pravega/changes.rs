//! A SolrCloud changes many times. Its cluster gets the writes that Solr's operator makes.

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use zke_e2e::document;
use zke_e2e::ensemble::{Ensemble, READY_LIMIT};
use zke_e2e::kubectl::find_condition;
use zke_e2e::rules::Rules;
use zke_e2e::scenario::Scenario;
use zke_kit::document::{commands, section};
use zke_kit::wait::wait_for;

use crate::pravega::{NAME, wait_until_ready, with_controller};

const DELETE_KEY: &str = "zkensemble.dev/delete-with-cluster";
const SOLR_UID: &str = "00000000-0000-0000-0000-000000000001";

#[test]
#[ignore = "needs the local cluster: cargo xtask test --only pravega"]
fn a_withdrawn_deletion_arrives_whatever_else_is_refused() -> Result<()> {
    with_controller("withdrawal", Rules::for_ensembles(&[1]), |scenario, mut cluster| {
        // Kubernetes cannot look this owner up, so it does not delete the cluster.
        let solr =
            json!({"apiVersion": "solr.apache.org/v0", "kind": "SolrCloud", "name": "shop", "uid": SOLR_UID});
        cluster["metadata"]["ownerReferences"] = json!([solr]);
        cluster["metadata"]["labels"][DELETE_KEY] = json!("true");
        cluster["spec"]["labels"][DELETE_KEY] = json!("true");
        cluster["spec"]["replicas"] = json!(1);
        scenario.apply(&cluster)?;
        let ready = wait_until_ready(scenario, 1)?;
        ensure!(json!(find_condition(&ready, "FieldsIgnored"))["status"] == "False", "{ready:#}");
        wait_for_deletions(scenario, true, "Delete")?;
        let ensemble = Ensemble::existing(scenario, NAME);
        let spec = || Ok::<_, anyhow::Error>(ensemble.object()?["spec"].take());
        let first = spec()?;

        // Changes that claims cannot make hold up no other.
        let persistence = &mut cluster["spec"]["persistence"];
        persistence["reclaimPolicy"] = json!("Retain");
        persistence["annotations"] = json!({"tier": "gold"});
        persistence["spec"]["resources"]["requests"]["storage"] = json!("200Mi");
        cluster["spec"]["config"]["maxClientCnxns"] = json!(70);
        scenario.apply(&cluster)?;
        wait_for_deletions(scenario, true, "Retain")?;
        wait_for_warning(scenario, "cannot shrink to 200Mi")?;
        wait_for_warning(scenario, "persistence.annotations")?;
        let retaining = spec()?;
        ensure!(retaining["server"]["extraConfig"]["maxClientCnxns"] == "70", "{retaining:#}");
        ensure!(retaining["storage"]["size"] == first["storage"]["size"], "{retaining:#}");

        // A new deletion waits for the correction of a spec that the API server refuses.
        cluster["spec"]["persistence"]["reclaimPolicy"] = json!("Delete");
        cluster["spec"]["config"]["maxClientCnxns"] = json!(-1);
        scenario.apply(&cluster)?;
        wait_for_warning(scenario, "maxClientCnxns must be a number")?;
        ensure!(spec()? == retaining);
        cluster["spec"]["config"]["maxClientCnxns"] = json!(70);
        scenario.apply(&cluster)?;
        wait_for_deletions(scenario, true, "Delete")?;

        // A withdrawal does not wait. The label stays in the metadata.
        let deleting = cluster.clone();
        cluster["spec"]["labels"].as_object_mut().context("no labels")?.remove(DELETE_KEY);
        cluster["spec"]["config"] = json!({"additionalConfig": {"enforce.auth.enabled": "true"}});
        scenario.apply(&cluster)?;
        wait_for_deletions(scenario, false, "Retain")?;
        wait_for_warning(scenario, "enforce.auth.enabled")?;
        ensure!(spec()? == retaining);

        // The user's own policy stays, until the cluster has the label again.
        ensemble.patch(&json!({"spec": {"storage": {"retention": {"whenScaled": "Delete"}}}}))?;
        cluster["spec"]["config"] = deleting["spec"]["config"].clone();
        scenario.apply(&cluster)?;
        wait_until_ready(scenario, 1)?;
        ensure!(spec()?["storage"]["retention"] == json!({"whenDeleted": "Retain", "whenScaled": "Delete"}));
        scenario.apply(&deleting)?;
        wait_for_deletions(scenario, true, "Delete")?;

        let before = spec()?;
        scenario.run(&format!("label zke {NAME} zkensemble.dev/zookeeper-cluster-"))?;
        wait_for_deletions(scenario, false, "Delete")?;
        scenario.run(&format!("delete zookeepercluster {NAME} --cascade=foreground"))?;
        let left = ensemble.object()?;
        ensure!(left["metadata"]["deletionTimestamp"].is_null() && left["spec"] == before, "{left:#}");
        Ok(())
    })
}

/// Repeats the command of the manual until it shows this owner, and this value of both policies.
fn wait_for_deletions(scenario: &Scenario, is_owned: bool, policy: &str) -> Result<()> {
    let page = document::read(scenario, "docs/tasks/pravega.md")?;
    let commands = commands(section(&page, "## Withdraw a deletion").context("the section is missing")?);
    let command = format!("{} --namespace {}", commands.concat(), scenario.namespace);
    let owner = if is_owned { "ZookeeperCluster" } else { "" };
    let expected = format!("owner={owner} whenDeleted={policy} whenScaled={policy}");
    wait_for(&expected, READY_LIMIT, || {
        let shown = document::typed(scenario, &command)?;
        ensure!(shown.trim() == expected, "{shown}");
        Ok(Some(()))
    })
}

fn wait_for_warning(scenario: &Scenario, words: &str) -> Result<()> {
    wait_for(&format!("the SolrCloud's warning {words:?}"), READY_LIMIT, || {
        let events: Value =
            scenario.get(&format!("events?fieldSelector=involvedObject.uid={SOLR_UID},type=Warning"))?;
        Ok(events.to_string().contains(words).then_some(()))
    })
}
