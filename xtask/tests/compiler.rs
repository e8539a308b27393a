//! Checks the compilers of the workflows and the Dockerfile. Rust is pinned, because a newer one has further lints.

use std::fs;

use anyhow::{Context, Result, ensure};
use zke_cluster::go::FLUX;
use zke_kit::checkout::Checkout;
use zke_kit::program::Program;

const RUST: &str = env!("CARGO_PKG_RUST_VERSION");

#[test]
fn every_job_and_the_dockerfile_use_the_rust_of_the_workspace() -> Result<()> {
    let checkout = Checkout::find()?;
    for (file, before) in [("Dockerfile", "/rust:"), (".github/actions/prepare/action.yaml", "RUST: ")] {
        let text = fs::read_to_string(checkout.path(file))?;
        ensure!(text.contains(&format!("{before}{RUST}.")), "{file} must use Rust {RUST}");
    }
    for file in fs::read_dir(checkout.path(".github/workflows"))? {
        let file = file?.path();
        let text = fs::read_to_string(&file)?;
        let mut with_sources = text.split("runs-on:").filter(|job| job.contains("uses: actions/checkout"));
        let is_pinned = with_sources.all(|job| job.contains("uses: ./.github/actions/prepare"));
        ensure!(is_pinned, "a job of {} lacks the action `prepare`", file.display());
    }
    Ok(())
}

#[test]
fn the_workflows_install_a_go_that_builds_every_module_except_flux() -> Result<()> {
    let checkout = Checkout::find()?;
    let version = |module: &str| -> Result<Vec<u32>> {
        let text = fs::read_to_string(checkout.path(module))?;
        let version = text.lines().find_map(|line| line.strip_prefix("go ")).context("no version")?;
        Ok(version.split('.').map(str::parse).collect::<Result<_, _>>()?)
    };
    let find = Program::new("find").directory(checkout.root()).args(["e2e", "testing", "-name", "go.mod"]);
    let modules = find.output()?;
    let modules = modules.lines().filter(|module| !module.starts_with(FLUX));
    let needed = modules.map(version).collect::<Result<Vec<_>>>()?.into_iter().max().context("no module")?;
    for workflow in ["test", "nightly"] {
        let text = fs::read_to_string(checkout.path(&format!(".github/workflows/{workflow}.yaml")))?;
        let (_, rest) = text.split_once("go-version-file: ").context("the workflow installs no Go")?;
        let installed = version(rest.split(',').next().unwrap_or(rest))?;
        ensure!(installed >= needed, "{workflow}.yaml installs Go {installed:?}, but {needed:?} is needed");
    }
    Ok(())
}
