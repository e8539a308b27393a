//! Runs the commands of docs/getting-started/install.md against an empty cluster, whose nodes pull from a registry.

use std::fs;

use anyhow::{Context, Result, bail, ensure};
use zke_e2e::ensemble::images;
use zke_kit::checkout::Checkout;
use zke_kit::document::{commands, section};

use crate::empty_cluster::{EmptyCluster, PACK};

#[test]
#[ignore = "starts and ends the local cluster: cargo xtask test --only install"]
fn each_way_to_install_gives_a_ready_ensemble() -> Result<()> {
    let page = fs::read_to_string(Checkout::find()?.path("docs/getting-started/install.md"))?;
    let text = section(&page, "## On your own Kubernetes cluster").context("the section is missing")?;
    let ways: Vec<_> = text.split("\n### ").map(commands).collect();
    let [by_steps, at_once, release, without_helm, ..] = &ways[..] else { bail!("a way is missing") };
    let [push, with_helm] = &release[..] else { bail!("the release has other steps") };
    let from_release = |install: &str| {
        format!(
            "{PACK}\n(cd \"$RELEASE\"\n{push}\n{install})\nkubectl apply --filename examples/quickstart.yaml"
        )
    };
    [by_steps.join("\n"), at_once.join("\n"), from_release(with_helm), from_release(&without_helm.join("\n"))]
        .iter()
        .try_for_each(|way| crate::empty_cluster::with(|empty| install(empty, way)))
}

fn install(empty: &EmptyCluster<'_>, commands: &str) -> Result<()> {
    let prelude = r#"skopeo() { command skopeo "$@" --dest-tls-verify=false; }"#;
    // A release build would take a quarter of an hour.
    let commands = commands
        .replace("xtask image", "xtask image --profile quick")
        .replace("registry.example.com", &empty.registry)
        .replace("~/.kube/config", "\"$KUBECONFIG\"");
    println!("{}", empty.shell(&format!("{prelude}\n{commands}"))?);
    empty.shell("kubectl wait --for=condition=Ready zke/quickstart --timeout=4m")?;
    let images = images(&empty.cluster.kubectl().items("get pods --all-namespaces")?);
    ensure!(images.len() == 2 && images.iter().all(|image| image.starts_with(&empty.registry)), "{images:?}");
    Ok(())
}
