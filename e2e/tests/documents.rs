//! Runs the commands of the documentation exactly as they are written.

use anyhow::Result;
use zke_e2e::document;
use zke_e2e::ensemble::Ensemble;
use zke_e2e::scenario::Scenario;

#[test]
#[ignore = "needs the local cluster: cargo xtask test"]
fn every_command_of_the_operations_page_works() -> Result<()> {
    let scenario = Scenario::open("operations-page")?;
    let server = |tag: &str| format!("ghcr.io/zkensemble/zkd:{tag}");
    // The page upgrades to a next version, which here is the same image with another tag.
    scenario.cluster.tag(&server(env!("CARGO_PKG_VERSION")), &server("0.3.0"))?;
    document::run(&scenario, "docs/reference/conditions.md")
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test"]
fn every_command_of_the_backup_page_works() -> Result<()> {
    let scenario = Scenario::open("backup-page")?;
    scenario
        .run(&format!("apply --filename {}", scenario.checkout.path("examples/quickstart.yaml").display()))?;
    Ensemble::existing(&scenario, "quickstart").wait_until_ready()?;
    document::run(&scenario, "docs/tasks/back-up.md")
}
