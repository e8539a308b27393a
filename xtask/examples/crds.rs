//! Writes the CustomResourceDefinitions and their reference page. `cargo xtask crds` runs it in the checkout.
//!
//! It is not part of xtask itself, because xtask would then have to compile the whole Kubernetes
//! client before it could check the machine.

use anyhow::{Context, Result};

/// The folders that get the CRDs. The chart needs its own copies: Flux ignores symbolic links, and Helm packs only
/// files inside the chart.
const FOLDERS: [&str; 2] = ["crds", "charts/zke-operator/files"];

fn main() -> Result<()> {
    for folder in FOLDERS {
        for (name, content) in zke_api::render() {
            write(&format!("{folder}/{name}"), &content)?;
        }
    }
    write("docs/reference/resources.md", &zke_api::reference())
}

fn write(file: &str, content: &str) -> Result<()> {
    println!("{file}");
    std::fs::write(file, content).with_context(|| format!("write {file}"))
}
