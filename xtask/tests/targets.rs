//! Checks that no test is in a place that the manifests exclude from the build.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use zke_kit::build::cargo;
use zke_kit::checkout::Checkout;

use crate::named_tests::sources;

#[test]
fn every_test_is_compiled() -> Result<()> {
    let metadata =
        cargo(&Checkout::find()?).args(["metadata", "--no-deps", "--format-version=1"]).output()?;
    for package in serde_json::from_str::<Value>(&metadata)?["packages"].as_array().context("packages")? {
        let folder =
            package["manifest_path"].as_str().and_then(|file| Path::new(file).parent()).context("folder")?;
        let targets = package["targets"].as_array().context("targets")?;
        let tested =
            |kind: &str| targets.iter().any(|target| target["kind"][0] == kind && target["test"] == true);
        let modules = fs::read_to_string(folder.join("tests/main.rs")).unwrap_or_default();
        let mut files = Vec::new();
        sources(folder, &mut files);
        for file in files {
            let (name, text) = (file.display(), fs::read_to_string(&file)?);
            let lines = || text.lines().map(str::trim_start);
            let mut examples =
                lines().filter(|line| line.starts_with("//") && line.contains(" ```")).step_by(2);
            ensure!(
                examples.all(|line| line.ends_with("text")),
                "no stage runs the example in {name}: make it a test"
            );
            if !lines().any(|line| line.starts_with("#[test]") || line.starts_with("#[tokio::test")) {
                continue;
            }
            if let Some(target) = targets.iter().find(|target| target["src_path"] == name.to_string()) {
                ensure!(
                    target["test"] == true,
                    "{name} has tests: remove `test = false` from its Cargo.toml"
                );
            } else if let Ok(below) = file.with_extension("").strip_prefix(folder.join("tests")) {
                let module = below.iter().next().context("module")?.to_string_lossy();
                let is_program =
                    targets.iter().any(|target| target["kind"][0] == "test" && target["name"] == *module);
                ensure!(
                    is_program || modules.contains(&format!("mod {module};")),
                    "add {name} to tests/main.rs"
                );
            } else {
                ensure!(
                    tested("lib") || tested("bin"),
                    "{name} has tests: remove `test = false` from its Cargo.toml"
                );
            }
        }
    }
    Ok(())
}
