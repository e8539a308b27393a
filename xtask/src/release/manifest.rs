//! Renders the operator's chart into one manifest, for users without Helm.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use clap::Args;
use zke_cluster::upstream;
use zke_kit::checkout::Checkout;
use zke_kit::program::Program;
use zke_kit::progress::Progress;

const NAMESPACE: &str = "zke-system";
const HELM_LABELS: [&str; 2] = ["helm.sh/chart:", "app.kubernetes.io/managed-by: Helm"];

#[derive(Args, Debug)]
pub struct Options {
    /// The place of the images zkd and zke-operator.
    #[arg(long, value_name = "HOST/PATH", default_value = super::REGISTRY)]
    registry: String,
}

pub fn run(checkout: &Checkout, options: &Options, progress: &Progress) -> Result<()> {
    let folder = checkout.path("target");
    fs::create_dir_all(&folder).context("create the folder target")?;
    let file = write(checkout, &options.registry, &folder, progress)?;
    progress.say(&format!("To install the operator: kubectl apply --filename {}", file.display()));
    Ok(())
}

pub(super) fn write(
    checkout: &Checkout,
    registry: &str,
    folder: &Path,
    progress: &Progress,
) -> Result<PathBuf> {
    let objects = Program::new(upstream::any_helm(checkout, progress)?)
        .directory(checkout.root())
        .args(["template", "zke-operator", "charts/zke-operator", "--skip-tests", "--namespace", NAMESPACE])
        .arg(format!("--set-string=image.repository={}/zke-operator", registry.trim_end_matches('/')))
        .output()?;
    let mut text = format!("apiVersion: v1\nkind: Namespace\nmetadata:\n  name: {NAMESPACE}\n");
    text.extend(
        objects
            .split_inclusive('\n')
            .filter(|line| !HELM_LABELS.iter().any(|label| line.trim_start().starts_with(label))),
    );
    let file = folder.join("zke-operator.yaml");
    super::write(&file, text).map(|()| file)
}
