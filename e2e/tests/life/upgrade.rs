//! Tests updates that need no restart, that wait for a person, and that are reverted.

use std::time::Instant;

use anyhow::{Result, ensure};
use serde_json::json;
use zke_e2e::ensemble::{Ensemble, manifest};
use zke_e2e::rules::{Rules, SMALL_MIB};
use zke_e2e::scenario::Scenario;

use crate::life::member::Member;
use crate::life::{NAME, previous};

/// For 0.6.0: a version before the present one that the operator runs.
const OLD_VERSION: &str = "0.6.99";

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn an_upgrade_can_be_reverted_until_it_is_finalized() -> Result<()> {
    let scenario = Scenario::open("way-back")?;
    let old_level = previous::import(&scenario, OLD_VERSION)?;
    let mut manifest = manifest(NAME, 3);
    manifest["spec"]["version"] = json!(OLD_VERSION);
    let ensemble = Ensemble::of_manifest(&scenario, &manifest)?;
    let (writer, begun) = (ensemble.start_writer("/load")?, Instant::now());
    for version in [env!("CARGO_PKG_VERSION"), OLD_VERSION, env!("CARGO_PKG_VERSION")] {
        ensemble.patch(&json!({"spec": {"version": version}}))?;
        ensemble.wait_until_ready()?;
        let status = ensemble.object()?["status"].take();
        let is_revertible = status["upgrade"]["revertibleUntil"].is_string();
        ensure!(status["applyLevel"] == old_level && is_revertible == (version != OLD_VERSION), "{status:#}");
    }
    ensemble.patch(&json!({"spec": {"updatePolicy": {"finalizeAfter": "1s"}}}))?;
    ensemble.wait_for_status("a higher apply level", |status| {
        status["applyLevel"] != old_level && status["upgrade"].is_null()
    })?;
    let refused = ensemble.patch(&json!({"spec": {"version": OLD_VERSION}}));
    ensure!(format!("{refused:?}").contains("finalizeAfter has passed"), "{refused:?}");
    writer.report("an upgrade, reverted and repeated", begun.elapsed()).map(drop)
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn resources_change_in_place_and_a_restart_waits_for_a_person() -> Result<()> {
    let scenario = Scenario::under("in-place", Rules::for_ensembles(&[1]))?;
    let mut manifest = manifest(NAME, 1);
    manifest["spec"]["resources"]["limits"] = json!({"memory": "300Mi"});
    manifest["spec"]["updatePolicy"]["type"] = json!("Manual");
    let ensemble = Ensemble::of_manifest(&scenario, &manifest)?;
    let before = Member::all(&scenario)?;
    ensemble.wait_for_status("the oldest version", |status| status["oldestVersion"].is_string())?;
    ensure!(
        ensemble.patch(&json!({"spec": {"version": OLD_VERSION}})).is_err(),
        "an older version is accepted"
    );
    // The second change restores the template that the pod's label refers to.
    for (cpu, memory) in [("80m", "400Mi"), ("50m", "300Mi")] {
        ensemble.patch(
            &json!({"spec": {"resources": {"requests": {"cpu": cpu}, "limits": {"memory": memory}}}}),
        )?;
        ensemble.wait_until_ready()?;
        let container = ensemble.pods()?[0]["status"]["containerStatuses"][0].take();
        let applied = json!({"requests": {"cpu": cpu, "memory": "64Mi"}, "limits": {"memory": memory}});
        ensure!(container["resources"] == applied && container["restartCount"] == 0, "{container:#}");
    }
    // No node has this many processors, and a limit cannot be removed in place.
    for resources in
        [json!({"requests": {"cpu": "4000"}}), json!({"requests": {"cpu": "50m"}, "limits": null})]
    {
        ensemble.patch(&json!({"spec": {"resources": resources}}))?;
        let generation = ensemble.object()?["metadata"]["generation"].take();
        ensemble.wait_for_status("the new spec", |status| status["observedGeneration"] == generation)?;
        ensemble.wait_for_reason("Reconciling", "UpdatePending")?;
    }
    ensure!(Member::all(&scenario)? == before, "the member was restarted");
    scenario.run(&format!("annotate zke {NAME} zkensemble.dev/restartedAt=now"))?;
    ensemble.wait_until_ready()?;
    let limit = ensemble.pods()?[0]["spec"]["containers"][0]["resources"]["limits"]["memory"].take();
    ensure!(limit == format!("{SMALL_MIB}Mi"), "{limit} is not the default of the LimitRange");
    Ok(())
}
