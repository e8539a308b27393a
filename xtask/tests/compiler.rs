//! Checks that the workflows and the Dockerfile pin the `rust-version` of Cargo.toml. A newer Rust has further lints.

use std::fs;

use anyhow::{Result, ensure};
use zke_kit::checkout::Checkout;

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
        let is_pinned =
            text.split("runs-on:").skip(1).all(|job| job.contains("uses: ./.github/actions/prepare"));
        ensure!(is_pinned, "a job of {} lacks the action `prepare`", file.display());
    }
    Ok(())
}
