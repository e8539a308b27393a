//! An operator that has rights in one namespace only, and updates one ensemble at a time.

use anyhow::{Result, ensure};
use serde_json::json;
use zke_e2e::ensemble::{Ensemble, manifest, uids};
use zke_e2e::rules::Rules;
use zke_e2e::scenario::Scenario;

use crate::life::NAME;
use crate::life::member::Member;
use crate::life::replace::expect_replacement;

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn the_operator_respects_watch_namespaces_and_max_concurrent_updates() -> Result<()> {
    let (scenario, elsewhere) =
        (Scenario::under("watched", Rules::for_ensembles(&[3, 1, 1]))?, Scenario::open("not-watched")?);
    let ignored = Ensemble::existing(&elsewhere, NAME);
    scenario.restoring_operator(|| {
        scenario.limit_operator(&["maxConcurrentUpdates=1"])?;
        elsewhere.apply(&manifest(NAME, 1))?;
        scenario.apply(&manifest("second", 1))?;
        scenario.apply(&manifest("third", 1))?;
        let first = Ensemble::create(&scenario, NAME, 3)?;
        update_in_turn(&scenario, &first, &Ensemble::existing(&scenario, "second"))?;
        replace_without_rights_on_volumes(&scenario, &first)?;
        let status = ignored.object()?["status"].take();
        ensure!(status == json!({"observedGeneration": -1}), "written outside watchNamespaces: {status:#}");
        Ok(())
    })?;
    // The ensemble that was ignored becomes Ready, because the operator has its rights for all namespaces again.
    ignored.wait_until_ready()
}

fn update_in_turn(scenario: &Scenario, first: &Ensemble<'_>, second: &Ensemble<'_>) -> Result<()> {
    second.wait_until_ready()?;
    let before = uids(&second.pods()?);
    // A long `minReadySeconds` makes the first update wait after it has updated one member.
    first.patch(&json!({"spec": {"updatePolicy": {"minReadySeconds": 300}}}))?;
    scenario.run(&format!("annotate zke {NAME} zkensemble.dev/restartedAt=now"))?;
    first.wait_for_status("an update", |status| status["operation"]["type"] == "Update")?;
    second.patch(&json!({"spec": {"server": {"tickTime": "1s"}}}))?;
    println!("{}", second.wait_for_reason("Reconciling", "UpdatePending")?);
    ensure!(uids(&second.pods()?) == before, "two ensembles were updated at the same time");

    // The second update is next, but cannot begin without its ServiceAccount. It must not delay the third.
    scenario.run("create quota no-accounts --hard=count/serviceaccounts=0")?;
    scenario.run("delete serviceaccount --selector=zkensemble.dev/name=second")?;
    first.patch(&json!({"spec": {"updatePolicy": {"minReadySeconds": 1}}}))?;
    first.wait_until_ready()?;
    scenario.run("annotate zke second example.com/reconcile=now")?;
    second.wait_for_reason("Stalled", "KubernetesRefused")?;
    let third = Ensemble::existing(scenario, "third");
    third.patch(&json!({"spec": {"server": {"tickTime": "1s"}}}))?;
    third.wait_until_ready()?;
    scenario.run("delete quota no-accounts")?;
    scenario.run("annotate --overwrite zke second example.com/reconcile=again")?;
    second.wait_until_ready()?;
    ensure!(uids(&second.pods()?) != before, "the second ensemble was not updated");
    Ok(())
}

/// Follows "Special cases" in docs/tasks/replace-disk.md.
fn replace_without_rights_on_volumes(scenario: &Scenario, ensemble: &Ensemble<'_>) -> Result<()> {
    let ([before, _], _) = expect_replacement(scenario, "with watchNamespaces", &[1], |members| {
        scenario.run(&format!("annotate pvc data-{NAME}-1 zkensemble.dev/replace=true"))?;
        println!("{}", ensemble.wait_for_reason("Stalled", "VolumeNotKept")?);
        ensure!(Member::all(scenario)? == members, "replaced although the volume could not be kept");
        let retain = json!({"spec": {"persistentVolumeReclaimPolicy": "Retain"}});
        scenario.run(&format!("patch pv {} --patch={retain}", members[1].volume))?;
        ensemble.patch(&json!({"spec": {"storage": {"retention": {"whenScaled": "Delete"}}}}))
    })?;
    // Deleting the volume succeeds only if the replacement has kept it.
    scenario.run(&format!("delete pv {}", before[1].volume)).map(drop)
}
