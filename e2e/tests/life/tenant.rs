//! The life of a tenant's namespace, under an operator with a private registry and rights only there.

use std::time::Duration;

use anyhow::{Result, ensure};
use zke_e2e::document::typed;
use zke_e2e::ensemble::{Ensemble, READY_LIMIT};
use zke_e2e::scenario::Scenario;
use zke_kit::wait::wait_for;

const REPOSITORY: &str = "private.invalid/zkd";
/// Only the private registry has this tag.
const TAG: &str = "private";
const DELETION_LIMIT: Duration = Duration::from_secs(120);

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn a_tenant_tests_its_chart_and_deletes_its_namespace() -> Result<()> {
    let scenario = Scenario::open("tenant")?;
    let public = concat!("ghcr.io/zkensemble/zkd:", env!("CARGO_PKG_VERSION"));
    scenario.cluster.tag(public, &format!("{REPOSITORY}:{TAG}"))?;
    let repository = format!("serverRepository=\"{REPOSITORY}\"");
    scenario.restoring_operator(|| {
        scenario.limit_operator(&[r#"imagePullSecrets=["login"]"#, &repository])?;
        test_chart(&scenario)?;
        delete_namespace(&scenario)
    })
}

fn test_chart(scenario: &Scenario) -> Result<()> {
    let values = format!(
        "{} --set image.tag={TAG},image.pullPolicy=Never,persistence.enabled=false,persistence.size=1Gi,\
         backup.enabled=true,backup.persistence.size=1Gi,backup.spec.retention.whenDeleted=Delete",
        scenario.chart_values()
    );
    typed(scenario, &format!("helm install --namespace tenant zookeeper charts/zke {values}"))?;
    Ensemble::existing(scenario, "zookeeper").wait_until_ready()?;
    wait_for("a backup", READY_LIMIT, || {
        Ok(scenario.run("get zkb --output=yaml")?.contains("phase: Succeeded").then_some(()))
    })?;
    typed(scenario, "helm test --namespace tenant zookeeper --timeout 2m")?;
    ensure!(!scenario.run("get pods")?.contains("zookeeper-test"), "the pod of the test remains");
    let account = scenario.json("get serviceaccount zookeeper")?;
    ensure!(account["imagePullSecrets"][0]["name"] == "login", "{account}");
    Ok(())
}

fn delete_namespace(scenario: &Scenario) -> Result<()> {
    let finalizers = scenario.run("get zke,zkbs,zkb --output=jsonpath={..finalizers}")?;
    ensure!(finalizers.matches("zkensemble.dev/").count() >= 3, "{finalizers}");
    scenario.run("delete namespace tenant --wait=false")?;
    wait_for("the end of the namespace", DELETION_LIMIT, || {
        Ok(scenario.run("get namespace tenant --ignore-not-found")?.is_empty().then_some(()))
    })
}
