//! Tests the controller for ZookeeperClusters, with the commands of docs/tasks/pravega.md.

mod changes;
mod solr;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use zke_e2e::backups::claim;
use zke_e2e::document;
use zke_e2e::ensemble::{Ensemble, READY_LIMIT};
use zke_e2e::kubectl::{condition, find_condition};
use zke_e2e::rules::Rules;
use zke_e2e::scenario::Scenario;
use zke_kit::document::{commands, section};
use zke_kit::wait::wait_for;

const NAME: &str = "shop-solrcloud-zookeeper";

fn follow(scenario: &Scenario, heading: &str) -> Result<()> {
    let page = document::read(scenario, "docs/tasks/pravega.md")?;
    document::run_commands(scenario, &commands(section(&page, heading).context("the section is missing")?))
}

/// Runs a test with the controller, and with the object that Solr's operator writes.
fn with_controller(namespace: &str, rules: Rules, test: fn(&Scenario, Value) -> Result<()>) -> Result<()> {
    let scenario = Scenario::under(namespace, rules)?;
    scenario.restoring_operator(|| {
        follow(&scenario, "## New clusters")?;
        test(&scenario, serde_saphyr::from_str(include_str!("pravega/solr.yaml"))?)
    })
}

fn wait_until_ready(scenario: &Scenario, members: u32) -> Result<Value> {
    wait_for("a ready ZookeeperCluster", READY_LIMIT, || {
        let cluster = scenario.json(&format!("get zookeepercluster {NAME}"))?;
        let conditions = ["PodsReady", "Error"].map(|type_| condition(&cluster, type_));
        ensure!(
            conditions == [Some("True"), Some("False")] && cluster["status"]["readyReplicas"] == members,
            "{:#}",
            cluster["status"]
        );
        Ok(Some(cluster))
    })
}

/// Deletes the cluster with its ensemble, and waits until only these claims are left.
fn delete_all(scenario: &Scenario, kept_claims: usize) -> Result<()> {
    scenario.run(&format!("annotate zookeepercluster {NAME} zkensemble.dev/delete-with-cluster=true"))?;
    scenario.run(&format!("wait zke/{NAME} --for=jsonpath={{.metadata.finalizers[0]}}"))?;
    scenario.run(&format!("delete zookeepercluster {NAME}"))?;
    wait_for("the end of the ensemble", READY_LIMIT, || {
        Ok((scenario.run("get zke,pvc --output name")?.lines().count() == kept_claims).then_some(()))
    })
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --only pravega"]
fn an_ensemble_follows_its_cluster_and_survives_the_loss_of_the_crd() -> Result<()> {
    with_controller("pravega", Rules::default(), |scenario, mut cluster| {
        cluster["spec"]["replicas"] = json!(1);
        cluster["spec"]["storageType"] = json!("ephemeral");
        cluster["spec"]["ephemeral"] = json!({"emptydirvolumesource": {"sizeLimit": "200Mi"}});
        scenario.apply(&cluster)?;
        let ready = wait_until_ready(scenario, 1)?;
        let ignored = json!(find_condition(&ready, "FieldsIgnored")).to_string();
        ensure!(
            ignored.contains("storageType") && ready["status"]["externalClientEndpoint"] == "N/A",
            "{ready:#}"
        );
        ensure!(ready["status"]["currentVersion"] == "0.2.15", "{ready:#}");
        let ruok = format!(
            "from urllib.request import urlopen; urlopen('http://{NAME}-admin-server:8080/commands/ruok')"
        );
        scenario.python_pod("ruok", &["-c", &ruok], None)?;
        let ensemble = Ensemble::existing(scenario, NAME);
        ensure!(ensemble.patch(&json!({"spec": {"storage": {"claimPrefix": "data"}}})).is_err());
        ensemble.patch(&json!({"spec": {"progressDeadlineSeconds": 700}}))?;

        let writer = ensemble.start_writer("/load")?;
        scenario.run("delete crd zookeeperclusters.zookeeper.pravega.io")?;
        follow(scenario, "## New clusters")?;
        cluster["spec"]["replicas"] = json!(3);
        scenario.apply(&cluster)?;
        wait_until_ready(scenario, 3)?;
        writer.finish()?;
        ensure!(ensemble.object()?["spec"]["progressDeadlineSeconds"] == 700, "the user's field is lost");
        delete_all(scenario, 0)
    })
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --only pravega"]
fn a_second_move_does_not_serve_the_claims_of_the_first() -> Result<()> {
    with_controller("second-move", Rules::for_ensembles(&[1]), |scenario, mut cluster| {
        cluster["spec"]["replicas"] = json!(1);
        scenario.apply(&cluster)?;
        wait_until_ready(scenario, 1)?;
        // What pravega's operator leaves behind.
        claim(scenario, &format!("data-{NAME}-0"), "300Mi")?;
        scenario.upgrade_operator(&["pravega.enabled=false"])?;
        scenario.run(&format!("delete zke {NAME} --cascade=foreground"))?;
        let status = json!({"status": {"internalClientEndpoint": "10.0.0.1:2181"}});
        scenario.run(&format!(
            "patch zookeepercluster {NAME} --subresource=status --type=merge --patch={status}"
        ))?;

        follow(scenario, "## New clusters")?;
        wait_for("the refusal", READY_LIMIT, || {
            let cluster = scenario.json(&format!("get zookeepercluster {NAME}"))?;
            Ok(json!(find_condition(&cluster, "Error")).to_string().contains("an earlier move").then_some(()))
        })?;
        ensure!(scenario.run("get zke --output name")?.is_empty());
        Ok(())
    })
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --only pravega"]
fn a_cluster_that_is_installed_again_reports_old_data_unless_its_label_has_deleted_it() -> Result<()> {
    with_controller("installed-again", Rules::for_ensembles(&[1]), |scenario, mut cluster| {
        cluster["spec"]["replicas"] = json!(1);
        cluster["spec"]["storageType"] = json!("ephemeral");
        cluster["spec"]["ephemeral"] = json!({"emptydirvolumesource": {"sizeLimit": "300Mi"}});
        let zke = |command: &str| {
            document::typed(scenario, &format!("zke -n {} -e {NAME} {command}", scenario.namespace))
        };
        // Returns the message of the condition, and leaves data behind.
        let install_and_delete = |cluster: &Value, has_old_data: bool| {
            scenario.apply(cluster)?;
            let ready = wait_until_ready(scenario, 1)?;
            ensure!((condition(&ready, "OldData") == Some("True")) == has_old_data, "{ready:#}");
            ensure!(zke("ls /")?.contains("security.json") == has_old_data);
            if !has_old_data {
                zke("create /security.json")?;
            }
            scenario.run(&format!("delete zookeepercluster {NAME}"))?;
            Ok(json!(find_condition(&ready, "OldData"))["message"].to_string())
        };
        install_and_delete(&cluster, false)?;
        install_and_delete(&cluster, true)?;
        ensure!(scenario.run("get events --field-selector reason=OldData")?.contains("To discard it"));
        scenario.run(&format!("delete zke {NAME} --cascade=foreground"))?;
        let advice = install_and_delete(&cluster, true)?;
        document::run_commands(
            scenario,
            &Vec::from_iter(advice.split('`').skip(1).step_by(2).map(str::to_owned)),
        )?;

        cluster["metadata"]["labels"]["zkensemble.dev/delete-with-cluster"] = json!("true");
        install_and_delete(&cluster, false)?;
        install_and_delete(&cluster, false).map(drop)
    })
}
