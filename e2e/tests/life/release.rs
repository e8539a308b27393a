//! Tests the upgrade from the chart, operator and server of a release, which are built from the Git history.
//!
//! Each test replaces the cluster's operator, so it must run alone. It installs the present one again, even after a
//! failure.

use std::path::Path;
use std::time::Instant;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use zke_e2e::backups::{claim, ended};
use zke_e2e::chart_move::ChartMove;
use zke_e2e::document::typed;
use zke_e2e::ensemble::{Ensemble, READY_LIMIT, images, manifest, uids};
use zke_e2e::image::Image;
use zke_e2e::rules::{Rule, Rules};
use zke_e2e::scenario::Scenario;
use zke_kit::wait::wait_for;
use zke_releases::{LATEST, RELEASES, Release, history};

use crate::life::NAME;

const PRESENT_VERSION: &str = env!("CARGO_PKG_VERSION");
/// The claim for backups.
const BACKUPS: &str = "backups";

#[test]
#[ignore = "needs the local cluster and the Git history: cargo xtask test --only upgrade"]
fn an_ensemble_of_the_latest_release_is_upgraded_and_reverted_under_load() -> Result<()> {
    ensure!(
        LATEST.version != PRESENT_VERSION,
        "{PRESENT_VERSION} is released: raise the version in Cargo.toml"
    );
    with_release(&Scenario::open("from-release")?, LATEST, upgrade)
}

/// This release has a lower apply level, and its operator wrote other objects.
#[test]
#[ignore = "needs the local cluster and the Git history: cargo xtask test --only old-upgrade"]
fn an_ensemble_of_0_1_0_is_refused_and_upgraded_with_a_full_stop() -> Result<()> {
    let rules = Rules::for_ensembles(&[3, 1]).except(Rule::Label, "0.1.0 does not label all of its objects");
    with_release(&Scenario::under("from-old-release", rules)?, RELEASES[1], full_stop)
}

#[test]
#[ignore = "needs the local cluster and the Git history: cargo xtask test --only upgrade"]
fn moves_that_the_latest_release_has_checked_or_begun_continue() -> Result<()> {
    with_release(&Scenario::under("moves-of-release", Rules::for_ensembles(&[3, 3]))?, LATEST, continue_moves)
}

/// Runs a test that begins with the operator of a release.
fn with_release(
    scenario: &Scenario,
    release: Release,
    test: fn(&Scenario, Release) -> Result<()>,
) -> Result<()> {
    let programs = history::programs(release.commit, release.build)?;
    for program in ["zkd", "zke-operator"] {
        scenario
            .cluster
            .import(&Image::of_program(&image(program, release.version), &programs.join(program))?)?;
    }
    let installed = install_operator(scenario, &history::sources(release.commit)?, release.version);
    installed.and_then(|()| test(scenario, release)).inspect_err(|_| {
        if let Err(error) = install_operator(scenario, scenario.checkout.root(), PRESENT_VERSION) {
            eprintln!("cannot install the present operator again; run `cargo xtask down`: {error:#}");
        }
    })
}

fn upgrade(scenario: &Scenario, release: Release) -> Result<()> {
    // The spec names no version, so the new operator must not replace it with its own.
    let ensemble = Ensemble::create(scenario, NAME, 3)?;
    wait_for_version(&ensemble, release.version)?;
    let level = release.apply_level;
    ensemble.wait_for_status("the apply level of the release", |status| status["applyLevel"] == level)?;
    let mut writer = ensemble.start_writer("/load")?;
    writer.wait_for_writes(100)?;

    let before = processes(&ensemble)?;
    install_operator(scenario, scenario.checkout.root(), PRESENT_VERSION)?;
    // This field does not affect pods. A status for the new generation can only come from the new operator.
    ensemble.patch(&json!({"spec": {"progressDeadlineSeconds": 601}}))?;
    wait_for_version(&ensemble, release.version)?;
    writer.wait_for_writes(100)?;
    ensure!(processes(&ensemble)? == before, "the upgrade of the operator restarted a member");

    let begun = Instant::now();
    for version in [PRESENT_VERSION, release.version, PRESENT_VERSION] {
        ensemble.patch(&json!({"spec": {"version": version}}))?;
        let status = wait_for_version(&ensemble, version)?;
        ensure!(status["applyLevel"] == level, "the apply level is no longer {level}: {status:#}");
        writer.wait_for_writes(20)?;
    }
    // For 0.6.0: it stored lines that Curator cannot read, with client addresses.
    let lines = typed(scenario, &format!("zke -n {} get /zookeeper/config", scenario.namespace))?;
    ensure!(lines.matches(":2888:3888:participant\n").count() == 3, "{lines}");
    writer
        .report(&format!("an upgrade from {}, reverted and repeated", release.version), begun.elapsed())
        .map(drop)
}

/// The chart and the members stay those of the release. One move is halted by a return to its check.
fn continue_moves(scenario: &Scenario, release: Release) -> Result<()> {
    let chart = history::sources(release.commit)?.join("charts/zke");
    let apply = |name: &str, flags: &str| {
        let (namespace, values) = (&scenario.namespace, scenario.chart_values());
        let helm = format!("helm upgrade --install -n {namespace} {name} '{}' {values}", chart.display());
        typed(scenario, &format!("{helm} --set fullnameOverride={name},ensemble.dropIn=true {flags}"))
            .map(drop)
    };
    let zke = |name: &str, command: &str| {
        typed(scenario, &format!("zke -n {} -e {name} {command}", scenario.namespace))
    };
    let [checked, begun] = ["checked", "begun"].map(|name| {
        apply(name, "--wait")?;
        zke(name, "create /kept data")?;
        let moving = ChartMove::before(scenario, name)?;
        apply(name, "--set ensemble.moveToOperator=check")?;
        moving.expect_checked().map(|_| moving)
    });
    let (checked, begun) = (checked?, begun?);
    begun.before_the_seal(
        || apply("begun", "--set ensemble.moveToOperator=move"),
        || {
            begun.ensemble.patch(&json!({"spec": {"bootstrap": {"chart": {"checkOnly": true}}}}))?;
            begun.ensemble.wait_for_reason("Stalled", "MoveInterrupted")?;
            install_operator(scenario, scenario.checkout.root(), PRESENT_VERSION)
        },
    )?;
    apply("checked", "--set ensemble.moveToOperator=move")?;
    for moving in [begun, checked] {
        moving.expect_moved()?;
        ensure!(zke(&moving.ensemble.name, "get /kept")?.trim() == "data");
    }
    Ok(())
}

fn full_stop(scenario: &Scenario, release: Release) -> Result<()> {
    claim(scenario, BACKUPS, "300Mi")?;
    let ensemble = Ensemble::create(scenario, NAME, 3)?;
    wait_for_version(&ensemble, release.version)?;
    let mut writer = ensemble.start_writer("/early")?;
    writer.wait_for_writes(40)?;
    // The next writer replaces the journal.
    let early = scenario.fresh_file("early-journal")?;
    std::fs::copy(writer.finish()?, &early)?;
    let destination = json!({"persistentVolumeClaim": {"claimName": BACKUPS}});
    let spec = json!({
        "ensembleRef": {"name": NAME}, "schedule": "0 0 1 1 *", "immediate": true,
        "retention": {"keepLast": 10}, "template": {"destination": destination},
    });
    let mut schedule = object("ZkBackupSchedule", "regular", spec);
    scenario.apply(&schedule)?;
    let first = scheduled_backup(scenario, None)?;
    let mut writer = ensemble.start_writer("/load")?;
    writer.wait_for_writes(40)?;
    let (before, claims) = (processes(&ensemble)?, claim_uids(scenario)?);

    // The members serve and are backed up, but no change of the spec reaches them.
    install_operator(scenario, scenario.checkout.root(), PRESENT_VERSION)?;
    expect_refusal(&ensemble, &json!({"progressDeadlineSeconds": 601}))?;
    let policy = json!({"snapshotBefore": "VersionChange"});
    expect_refusal(&ensemble, &json!({"version": PRESENT_VERSION, "updatePolicy": policy}))?;
    scenario.apply(&object(
        "ZkBackup",
        "last",
        json!({"ensembleRef": {"name": NAME}, "destination": destination}),
    ))?;
    expect_backup(scenario, "last", release.version)?;
    expect_refusal(&ensemble, &json!({"version": null, "updatePolicy": {"snapshotBefore": null}}))?;
    writer.wait_for_writes(20)?;
    let load = writer.finish()?;
    ensure!(processes(&ensemble)? == before, "the operator restarted a member that is too old");

    ensemble.patch(&json!({"spec": {"hibernate": true}}))?;
    ensemble.wait_for_status("the hibernation", |status| status["phase"] == "Hibernated")?;
    ensemble.patch(&json!({"spec": {"version": PRESENT_VERSION}}))?;
    ensemble.patch(&json!({"spec": {"hibernate": false}}))?;
    wait_for_version(&ensemble, PRESENT_VERSION)?;
    ensure!(claim_uids(scenario)? == claims, "a claim was replaced");
    ensemble.verify("/early", &early)?;
    ensemble.verify("/load", &load)?;

    // The old backup is restored into the present version, and the schedule continues.
    expect_backup(scenario, &first, release.version)?;
    let mut copy = manifest("copy", 1);
    copy["spec"]["bootstrap"] = json!({"restore": {"backupRef": {"name": first}}});
    let copy = Ensemble::of_manifest(scenario, &copy)?;
    ensure!(images(&copy.pods()?) == [image("zkd", PRESENT_VERSION)], "the copy has another version");
    copy.verify("/early", &early)?;
    schedule["spec"]["schedule"] = json!("* * * * *");
    scenario.apply(&schedule)?;
    expect_backup(scenario, &scheduled_backup(scenario, Some(&first))?, PRESENT_VERSION)
}

/// Changes the spec, and waits until the operator has refused the members for that spec.
fn expect_refusal(ensemble: &Ensemble<'_>, spec: &Value) -> Result<()> {
    ensemble.patch(&json!({"spec": spec}))?;
    let generation = ensemble.object()?["metadata"]["generation"].take();
    ensemble.wait_for_status("the new spec", |status| status["observedGeneration"] == generation)?;
    let message = ensemble.wait_for_reason("Stalled", "VersionTooOld")?;
    ensure!(message.contains("install the operator") && message.contains("full stop"), "{message}");
    Ok(())
}

/// Waits until the last good backup of the schedule is another one than `known`. Returns its name.
fn scheduled_backup(scenario: &Scenario, known: Option<&str>) -> Result<String> {
    wait_for("a backup of the schedule", READY_LIMIT, || {
        let status = scenario.get("zkbackupschedules/regular")?["status"].take();
        let last = status["lastSuccessfulBackup"].as_str();
        ensure!(last.is_some() && last != known, "{status:#}");
        Ok(last.map(str::to_owned))
    })
}

/// Expects that a backup succeeds with the server of this version.
fn expect_backup(scenario: &Scenario, name: &str, version: &str) -> Result<()> {
    let status = ended(scenario, &format!("zkbackups/{name}"))?["status"].take();
    ensure!(status["phase"] == "Succeeded" && status["artifact"]["serverVersion"] == version, "{status:#}");
    Ok(())
}

fn claim_uids(scenario: &Scenario) -> Result<Vec<(String, String)>> {
    Ok(uids(scenario.get("persistentvolumeclaims")?["items"].as_array().map_or(&[], Vec::as_slice)))
}

fn object(kind: &str, name: &str, spec: Value) -> Value {
    json!({"apiVersion": "zkensemble.dev/v1alpha1", "kind": kind, "metadata": {"name": name}, "spec": spec})
}

/// Changes the Helm release to the chart in `sources`, and waits until only operators of this version exist.
fn install_operator(scenario: &Scenario, sources: &Path, version: &str) -> Result<()> {
    let chart = sources.join("charts/zke-operator");
    // `--reuse-values` would also keep the defaults of the other chart.
    let options = "--namespace zke-system --reset-then-reuse-values --wait --timeout 4m";
    typed(scenario, &format!("helm upgrade zke-operator '{}' {options}", chart.display()))?;
    let pods = "get pods --namespace zke-system --selector=app.kubernetes.io/name=zke-operator";
    wait_for(&format!("operator {version} alone"), READY_LIMIT, || {
        Ok((images(&scenario.kubectl.items(pods)?) == [image("zke-operator", version)]).then_some(()))
    })
}

/// Waits until the ensemble is Ready and the program of every member reports this version. Returns the status.
fn wait_for_version(ensemble: &Ensemble<'_>, version: &str) -> Result<Value> {
    ensemble.wait_until_ready()?;
    ensemble.wait_for_status(&format!("three members of version {version}"), |status| {
        let is_settled = status["settledVersion"] == version && status["operation"].is_null();
        is_settled && (0..3).all(|ordinal| status["members"][ordinal]["version"] == version)
    })
}

/// The UID and the restart count of each pod.
fn processes(ensemble: &Ensemble<'_>) -> Result<Vec<Value>> {
    let process =
        |pod: &Value| json!([pod["metadata"]["uid"], pod["status"]["containerStatuses"][0]["restartCount"]]);
    Ok(ensemble.pods()?.iter().map(process).collect())
}

fn image(program: &str, version: &str) -> String {
    format!("ghcr.io/zkensemble/{program}:{version}")
}
