//! Runs the commands of the documentation exactly as they are written.

use anyhow::{Context, Result, ensure};
use zke_e2e::document;
use zke_e2e::ensemble::Ensemble;
use zke_e2e::rules::Rules;
use zke_e2e::scenario::Scenario;
use zke_kit::document::{commands, section};

/// These pages share one ensemble, so their order matters.
const OPERATIONS: [&str; 11] = [
    "docs/tasks/operator.md",
    "docs/getting-started/first-ensemble.md",
    "docs/tasks/troubleshoot.md",
    "docs/tasks/pod-not-ready.md",
    "docs/tasks/scale.md",
    "docs/tasks/update.md",
    "docs/tasks/restarts.md",
    "docs/tasks/revert.md",
    "docs/tasks/hibernate.md",
    "docs/tasks/certificates.md",
    "docs/tasks/delete.md",
];

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn every_command_of_the_operations_pages_works() -> Result<()> {
    let scenario = Scenario::under("operations-page", Rules::for_ensembles(&[5]))?;
    let server = |tag: &str| format!("ghcr.io/zkensemble/zkd:{tag}");
    // The pages upgrade to a next version, which here is the same image with another tag.
    scenario.cluster.tag(&server(env!("CARGO_PKG_VERSION")), &server("0.99.0"))?;
    OPERATIONS.iter().try_for_each(|page| document::run(&scenario, page))
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn every_command_of_the_backup_pages_works() -> Result<()> {
    let scenario = Scenario::under("backup-page", Rules::for_ensembles(&[3, 3]))?;
    document::run_commands(&scenario, &["kubectl apply -f examples/quickstart.yaml".to_owned()])?;
    Ensemble::existing(&scenario, "quickstart").wait_until_ready()?;
    // These pages share one backup.
    document::run(&scenario, "docs/tasks/back-up.md")?;
    document::run_section(&scenario, "docs/tasks/restore-new.md", "## Restore into a new ensemble")?;
    document::run(&scenario, "docs/reference/backups.md")
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn the_readme_scales_updates_and_backs_up() -> Result<()> {
    let scenario = Scenario::under("readme", Rules::for_ensembles(&[5]))?;
    document::run_commands(&scenario, &["kubectl apply -f examples/quickstart.yaml".to_owned()])?;
    let ensemble = Ensemble::existing(&scenario, "quickstart");
    ensemble.wait_until_ready()?;
    let readme = document::read(&scenario, "README.md")?;
    let part = section(&readme, "## Scale, update and back up").context("find the section")?;
    document::run_commands(&scenario, &commands(part))?;
    ensure!(
        ensemble.pods()?.len() == 5 && scenario.get("zkbackups/first")?["status"]["phase"] == "Succeeded"
    );
    Ok(())
}
