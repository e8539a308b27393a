//! Follows the section on Flux of docs/tasks/swap.md: commits replace ZooKeeper, and a revert brings it back.

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use zke_e2e::chart_move::ChartMove;
use zke_e2e::document;
use zke_e2e::ensemble::READY_LIMIT;
use zke_e2e::kubectl::condition;
use zke_e2e::old_servers::OldChart;
use zke_e2e::rules::LABEL;
use zke_e2e::scenario::Scenario;
use zke_e2e::swap_client::SwapClient;
use zke_kit::document::{blocks, commands, section};
use zke_kit::wait::wait_for;

use super::{PAGE, Release, for_local_cluster, old_values, open};
use crate::flux::Flux;
use crate::pods::subchart::tenant::{NAME, Tenant};

const STRATEGY: &str = "chartNameChangeStrategy";
const REVERT: &str = "git revert --no-commit HEAD";
/// Stops the swap at its first pod.
const ABSENT_IMAGE: &str =
    "spec: {timeout: 10s, values: {image: {repository: zkensemble/absent, pullPolicy: Never}}}";

/// What prevents the uninstall.
#[derive(Clone, Copy, PartialEq)]
enum Protection {
    Strategy,
    /// For Flux 2.2 to 2.8. Without the strategy, a later Flux compares the names as they do.
    SameName,
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --only git-ops"]
fn flux_swaps_three_servers_with_an_update_in_place() -> Result<()> {
    there_and_back("swap-flux-strategy", Protection::Strategy, 3)
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --only git-ops"]
fn flux_swaps_one_server_for_a_chart_with_the_same_name() -> Result<()> {
    there_and_back("swap-flux-name", Protection::SameName, 1)
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --only git-ops"]
fn a_move_finishes_although_flux_rolls_it_back() -> Result<()> {
    let (scenario, old) = super::to_operator::open("move-flux")?;
    let flux = Flux::start(&scenario, &["source", "helm", "kustomize"])?;
    let sync = |step: &str, commands: &str| {
        let revision = flux.commit(commands)?;
        wait_for(step, READY_LIMIT, || expect_applied(&scenario, &revision).map(Some))
    };
    scenario.kubectl.apply(&root(&flux.git).to_string())?;
    let mut manifest = helm_release("move-flux", &old, 3);
    manifest["spec"]["chart"]["spec"]["chart"] = json!("./charts/zke");
    manifest["spec"]["values"]["ensemble"] = json!({"dropIn": true});
    let chart = scenario.checkout.path("charts/zke");
    let files =
        format!("mkdir apps charts; cp -r '{}' charts; echo '{manifest}' >apps/shop.yaml", chart.display());
    sync("the install", &files)?;
    let mut client = SwapClient::start(&scenario, &old, NAME, &manifest["spec"]["values"])?;
    client.expect_writes("the start")?;

    let moving = ChartMove::before(&scenario, NAME)?;
    sync("the check", &add("spec: {values: {ensemble: {moveToOperator: check}}}"))?;
    moving.before_the_seal(
        || flux.commit(&add("spec: {timeout: 45s, values: {ensemble: {moveToOperator: move}}}")).map(drop),
        || wait_for("the remediation", READY_LIMIT, || Ok(moving.is_check_only()?.then_some(()))),
    )?;
    moving.expect_moved()?;
    client.expect_writes("a remediation in the pause").map(drop)
}

fn there_and_back(namespace: &str, protection: Protection, servers: usize) -> Result<()> {
    let (scenario, old) = open(namespace)?;
    let page = for_local_cluster(&document::read(&scenario, PAGE)?);
    let text = section(&page, "## Under Flux").context("the section is missing")?;
    let [settings, swap] = blocks(text, "yaml").try_into().ok().context("expected two blocks of YAML")?;
    let [rename, check] = commands(text).try_into().ok().context("expected two commands")?;

    let flux = Flux::start(&scenario, &["source", "helm", "kustomize"])?;
    let sync = |step: &str, commands: &str| {
        let revision = flux.commit(commands)?;
        wait_for(step, READY_LIMIT, || expect_applied(&scenario, &revision).map(Some))
    };
    scenario.kubectl.apply(&root(&flux.git).to_string())?;
    let manifest = helm_release(namespace, &old, servers);
    sync(
        "ZooKeeper",
        &format!(
            "mkdir apps charts; cp -r '{}' charts; echo '{manifest}' >apps/shop.yaml",
            old.folder.display()
        ),
    )?;
    let mut release = Release::start(Tenant::of(&scenario)?, &old, &old_values(&old, servers))?;

    let copy = format!("cp -r '{}' charts", scenario.checkout.path("charts/zke").display());
    let first = match protection {
        Protection::Strategy => add(&settings),
        Protection::SameName => {
            let known = Vec::from_iter(settings.lines().filter(|line| !line.contains(STRATEGY)));
            format!("{}\n{rename}", add(&known.join("\n")))
        }
    };
    sync("the first commit", &format!("{copy}\n{first}"))?;
    let said =
        flux.run(&format!("kubectl() {{ command kubectl --namespace {namespace} \"$@\"; }}\n{check}"))?;
    ensure!(said.contains(r#""retries":0"#), "{said}");
    ensure!(said.contains(STRATEGY) == (protection == Protection::Strategy), "{said}");

    flux.commit(&format!("{}\n{}", add(&swap), add(ABSENT_IMAGE)))?;
    wait_for("the failure of the upgrade", READY_LIMIT, || expect_stalled(&scenario).map(Some))?;
    let container = scenario.run("get statefulsets --output=jsonpath={..containers[*].name}")?;
    ensure!(container.trim() == "zkd", "Flux has rolled the upgrade back to {container}");
    sync("the revert of a stopped swap", REVERT)?;
    release.expect_zookeeper("the revert of a stopped swap")?;

    sync("the swap", &add(&swap))?;
    release.expect_zkd("the swap")?;

    release.tenant.run("zke hand-back --yes")?;
    sync("the way back", REVERT)?;
    release.expect_zookeeper("the way back")
}

/// Returns the objects with which Flux applies the folder `apps`.
fn root(git: &str) -> Value {
    let metadata = json!({"name": "flux-system", "namespace": "flux-system"});
    json!({"apiVersion": "v1", "kind": "List", "items": [{
        "apiVersion": "source.toolkit.fluxcd.io/v1", "kind": "GitRepository", "metadata": metadata,
        "spec": {"interval": "3s", "url": format!("http://{git}/platform.git"), "ref": {"branch": "main"}},
    }, {
        "apiVersion": "kustomize.toolkit.fluxcd.io/v1", "kind": "Kustomization", "metadata": metadata,
        "spec": {"interval": "1m", "path": "apps", "prune": true, "sourceRef": {"kind": "GitRepository", "name": "flux-system"}},
    }]})
}

/// Returns the HelmRelease of ZooKeeper. Like many real ones, it rolls failed upgrades back, and corrects drift.
fn helm_release(namespace: &str, old: &OldChart, servers: usize) -> Value {
    let source = json!({"kind": "GitRepository", "name": "flux-system", "namespace": "flux-system"});
    json!({
        "apiVersion": "helm.toolkit.fluxcd.io/v2", "kind": "HelmRelease",
        "metadata": {"name": "shop", "namespace": namespace, "labels": {LABEL.0: LABEL.1}},
        "spec": {
            "interval": "20s", "driftDetection": {"mode": "enabled"}, "upgrade": {"remediation": {"retries": 3}},
            "chart": {"spec": {"chart": "./charts/old-zookeeper", "sourceRef": source}},
            "values": old_values(old, servers),
        },
    })
}

/// Returns commands that add fields to the HelmRelease.
fn add(fields: &str) -> String {
    format!(
        "kubectl patch --local --filename apps/shop.yaml --type merge --patch '{fields}' --output yaml >changed
        mv changed apps/shop.yaml"
    )
}

/// Fails unless the release of this revision is ready.
fn expect_applied(scenario: &Scenario, revision: &str) -> Result<()> {
    let status =
        scenario.kubectl.json("get kustomization flux-system --namespace flux-system")?["status"].take();
    ensure!(status["lastAppliedRevision"] == format!("main@sha1:{revision}"), "{status:#}");
    let release = scenario.json("get helmrelease shop")?;
    let is_current = release["status"]["observedGeneration"] == release["metadata"]["generation"];
    ensure!(is_current && condition(&release, "Ready") == Some("True"), "{:#}", release["status"]);
    Ok(())
}

/// Fails unless Flux has stopped its attempts to upgrade the release.
fn expect_stalled(scenario: &Scenario) -> Result<()> {
    let release = scenario.json("get helmrelease shop")?;
    ensure!(condition(&release, "Stalled") == Some("True"), "{:#}", release["status"]);
    Ok(())
}
