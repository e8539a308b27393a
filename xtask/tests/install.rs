//! Runs the commands of docs/getting-started/install.md against an empty cluster, whose nodes pull from a registry.

#[path = "registry/server.rs"]
mod registry;

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use zke_e2e::cluster::Cluster;
use zke_e2e::ensemble::images;
use zke_e2e::network::NODES;
use zke_e2e::upstream;
use zke_kit::checkout::Checkout;
use zke_kit::document::{commands, section};
use zke_kit::program::Program;
use zke_kit::progress::Progress;

const XTASK: &str = env!("CARGO_BIN_EXE_xtask");
const LIMIT: Duration = Duration::from_secs(900);

#[test]
#[ignore = "starts and ends the local cluster: cargo xtask test --only install"]
fn both_ways_to_install_give_a_ready_ensemble() -> Result<()> {
    let checkout = Checkout::find()?;
    let page = fs::read_to_string(checkout.path("docs/getting-started/install.md"))?;
    let text = section(&page, "## On your own Kubernetes cluster").context("the section is missing")?;
    let (by_steps, at_once) = text.split_once("\n### ").context("the second way is missing")?;
    for way in [by_steps, at_once] {
        Program::new(XTASK).args(["cluster", "up"]).within(LIMIT).run()?;
        let outcome = install(&checkout, &commands(way).join("\n"));
        Program::new(XTASK).arg("down").within(LIMIT).run()?;
        outcome?;
    }
    Ok(())
}

fn install(checkout: &Checkout, commands: &str) -> Result<()> {
    let (progress, folder) = (Progress::default(), tempfile::tempdir()?);
    let cluster = Cluster::new(checkout.clone(), upstream::kubectl(&progress)?);
    let networks = NODES.into_iter().map(|node| cluster.network_of(node)).collect::<Result<Vec<_>>>()?;
    let (_registry, address) = registry::start(folder.path(), &networks)?;
    let prelude = r#"
        helm() { "$HELM" "$@"; }
        kubectl() { "$KUBECTL" "$@"; }
        skopeo() { command skopeo "$@" --dest-tls-verify=false; }"#;
    // A release build would take a quarter of an hour.
    let commands = commands
        .replace("xtask image", "xtask image --profile quick")
        .replace("registry.example.com", &address)
        .replace("~/.kube/config", "\"$KUBECONFIG\"");
    let kubectl = cluster.kubectl();
    let shell =
        Program::new("sh").directory(checkout.root()).args(["-ec", &format!("{prelude}\n{commands}")]);
    let shell = shell.env("HELM", upstream::helm(checkout, &progress)?).env("KUBECTL", kubectl.program());
    println!("{}", shell.env("KUBECONFIG", cluster.kubeconfig()).within(LIMIT).output()?);
    kubectl.run("wait --for=condition=Ready zke/quickstart --timeout=1m")?;
    let images = images(&kubectl.items("get pods --all-namespaces")?);
    ensure!(images.len() == 2 && images.iter().all(|image| image.starts_with(&address)), "{images:?}");
    Ok(())
}
