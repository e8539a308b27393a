//! A real Prometheus scrapes a real ensemble, and evaluates the alerts and the dashboard of the operator's chart.
//!
//! The settings, the expected alerts and the commands come from docs/tasks/monitor.md and docs/runbook.md.

mod alerts;
mod dashboard;
mod faults;
mod objects;
mod prometheus;
mod waiting_times;

use anyhow::{Result, ensure};
use serde_json::json;
use zke_e2e::ensemble::{Ensemble, READY_LIMIT, manifest, uids};
use zke_e2e::kubectl::find_condition;
use zke_e2e::scenario::Scenario;
use zke_kit::wait::wait_for;

use crate::monitoring::alerts::Alerts;
use crate::monitoring::faults::Faults;
use crate::monitoring::objects::Chart;
use crate::monitoring::prometheus::Prometheus;

const NAME: &str = "shop";

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn each_fault_fires_its_alerts_and_no_other() -> Result<()> {
    prometheus::install()?;
    let scenario = Scenario::open("alerts")?;
    let ensemble = monitored_ensemble(&scenario)?;
    let chart = Chart::render(&scenario)?;
    let prometheus =
        Prometheus::start(&scenario, &objects::scrape_configs(&scenario, &chart)?, &chart.rules)?;
    let mut alerts = Alerts::new(&scenario, &prometheus)?;
    Faults { scenario: &scenario, ensemble: &ensemble, alerts: &mut alerts }.make_all()?;
    alerts.finish(&chart.rules)?;

    let picture = dashboard::draw(&chart.dashboard, &prometheus, &scenario.namespace)?;
    if std::env::var_os("ZKE_BLESS").is_some() {
        std::fs::write(scenario.checkout.path("docs/dashboard.svg"), picture)?;
    }

    ensemble.patch(&json!({"spec": {"monitoring": null}}))?;
    wait_for("the end of the condition Monitored", READY_LIMIT, || {
        Ok(find_condition(&ensemble.object()?, "Monitored").is_none().then_some(()))
    })?;
    ensure!(scenario.json("get podmonitors")?["items"] == json!([]), "the PodMonitor was not deleted");
    Ok(())
}

/// Creates the ensemble before the cluster has the kind PodMonitor.
fn monitored_ensemble(scenario: &Scenario) -> Result<Ensemble<'_>> {
    scenario.kubectl.run("delete crd podmonitors.monitoring.coreos.com --ignore-not-found")?;
    let mut manifest = manifest(NAME, 3);
    manifest["spec"]["monitoring"] = json!({"podMonitor": {"enabled": true}});
    manifest["spec"]["server"] = json!({"limits": {"maxClientConnections": 10}});
    manifest["spec"]["scheduling"] = json!({"antiAffinity": "Required"});
    // A smaller volume is short of space at almost the same time at which it is 80 % full.
    manifest["spec"]["storage"]["size"] = json!("3Gi");
    let ensemble = Ensemble::of_manifest(scenario, &manifest)?;
    let object = ensemble.object()?;
    let monitored = find_condition(&object, "Monitored");
    ensure!(monitored.is_some_and(|said| said["reason"] == "PodMonitorKindMissing"), "{monitored:?}");

    let pods = uids(&ensemble.pods()?);
    objects::install_kinds(scenario)?;
    ensemble.patch(&json!({"spec": {"monitoring": {"podMonitor": {"interval": "2s"}}}}))?;
    ensemble.wait_until_ready()?;
    ensemble.wait_for_condition("Monitored")?;
    ensure!(uids(&ensemble.pods()?) == pods, "members were restarted");
    Ok(ensemble)
}
