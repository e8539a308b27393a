//! The quick start of the install page, on the images that the Dockerfile has built.

use std::fs;

use anyhow::{Context, Result, ensure};
use zke_e2e::document;
use zke_e2e::ensemble::images;
use zke_e2e::network::NODES;
use zke_e2e::scenario::Scenario;
use zke_kit::document::{commands, section};

const REGISTRY: &str = "localhost/dockerfile";

#[test]
#[ignore = "changes the operator of the local cluster: cargo xtask test --only dockerfile"]
fn the_quick_start_works_with_the_images_of_the_dockerfile() -> Result<()> {
    let scenario = Scenario::open("dockerfile")?;
    for program in ["zkd", "zke-operator"] {
        let archive = fs::read(scenario.checkout.images().join(format!("dockerfile/{program}.tar")));
        let archive = archive.context("read an image of `cargo xtask image --check-dockerfile`")?;
        NODES.into_iter().try_for_each(|node| scenario.cluster.load(node, archive.clone()))?;
    }
    scenario.restoring_operator(|| quick_start(&scenario))
}

fn quick_start(scenario: &Scenario) -> Result<()> {
    scenario.upgrade_operator(&[&format!(r#"image.repository="{REGISTRY}/zke-operator""#)])?;
    let page = document::read(scenario, "docs/getting-started/install.md")?;
    let parts = ["## On kind or minikube", "## The command line"].map(|heading| section(&page, heading));
    let mut blocks: Vec<_> = parts.into_iter().flatten().flat_map(commands).collect();
    blocks.retain(|block| block.starts_with("kubectl ") || block.starts_with("zke "));
    ensure!(
        blocks.len() == 2,
        "expected one block that creates the ensemble, and one that uses it: {blocks:?}"
    );
    document::run_commands(scenario, &blocks)?;
    let images = images(&scenario.kubectl.items(&format!("get pods --namespace {}", scenario.namespace))?);
    ensure!(images == [format!("{REGISTRY}/zkd:{}", env!("CARGO_PKG_VERSION"))], "{images:?}");
    Ok(())
}
