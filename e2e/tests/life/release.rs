//! Tests the upgrade from the chart, operator and server of a release, which are built from the Git history.
//!
//! Each test replaces the cluster's operator, so it must run alone. It installs the present one again, even after a
//! failure.

use std::path::Path;
use std::time::Instant;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use zke_e2e::document::typed;
use zke_e2e::ensemble::{Ensemble, READY_LIMIT, images};
use zke_e2e::image::Image;
use zke_e2e::scenario::Scenario;
use zke_kit::wait::wait_for;
use zke_releases::{LATEST, RELEASES, Release, history};

use crate::life::NAME;

const PRESENT_VERSION: &str = env!("CARGO_PKG_VERSION");

#[test]
#[ignore = "needs the local cluster and the Git history: cargo xtask test --only upgrade"]
fn an_ensemble_of_the_latest_release_is_upgraded_and_reverted_under_load() -> Result<()> {
    ensure!(
        LATEST.version != PRESENT_VERSION,
        "{PRESENT_VERSION} is released: raise the version in Cargo.toml"
    );
    upgrade_from(LATEST, "from-release")
}

/// This release has a lower apply level, and its operator wrote other objects.
#[test]
#[ignore = "needs the local cluster and the Git history: cargo xtask test --only old-upgrade"]
fn an_ensemble_of_0_1_0_is_upgraded_and_reverted_under_load() -> Result<()> {
    upgrade_from(RELEASES[1], "from-old-release")
}

fn upgrade_from(release: Release, namespace: &str) -> Result<()> {
    let scenario = Scenario::open(namespace)?;
    let programs = history::programs(release.commit, release.build)?;
    for program in ["zkd", "zke-operator"] {
        scenario
            .cluster
            .import(&Image::of_program(&image(program, release.version), &programs.join(program))?)?;
    }
    upgrade(&scenario, release).inspect_err(|_| {
        if let Err(error) = install_operator(&scenario, scenario.checkout.root(), PRESENT_VERSION) {
            eprintln!("cannot install the present operator again; run `cargo xtask down`: {error:#}");
        }
    })
}

fn upgrade(scenario: &Scenario, release: Release) -> Result<()> {
    install_operator(scenario, &history::sources(release.commit)?, release.version)?;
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
    writer
        .report(&format!("an upgrade from {}, reverted and repeated", release.version), begun.elapsed())
        .map(drop)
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
