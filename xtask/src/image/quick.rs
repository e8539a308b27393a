//! Compiles static programs for this machine. The tests reuse their libraries, and those of our crates that need no other
//! settings, which saves minutes.

use std::env;
use std::path::PathBuf;

use anyhow::Result;
use zke_kit::build;
use zke_kit::checkout::Checkout;
use zke_kit::progress::Progress;

use super::compile::BUILD_LIMIT;

const SETTINGS: &str = "xtask/src/image/quick.toml";
pub const WRAPPER: &str = "xtask/src/image/static-rustc.sh";

/// Compiles these programs, and returns their folder.
pub fn compile(checkout: &Checkout, programs: &[&str], progress: &Progress) -> Result<PathBuf> {
    // For single packages, Cargo would select other features of the libraries.
    let cargo = build::cargo(checkout)
        .args(["build", "--locked", "--workspace", "--config", SETTINGS, "--target-dir"])
        .arg(target_folder(checkout))
        .args(programs.iter().flat_map(|program| ["--bin", program]))
        .env("CARGO_BUILD_BUILD_DIR", checkout.cargo_target())
        // Unlike a wrapper for the workspace, this one is not a part of the hash by which Cargo finds a compiled crate.
        .env("RUSTC_WRAPPER", checkout.path(WRAPPER))
        .env("OUTER_RUSTC_WRAPPER", env::var_os("RUSTC_WRAPPER").unwrap_or_default())
        .within(BUILD_LIMIT);
    let log = checkout.path("target/build-logs/quick.log");
    progress.step(&format!("build {}", programs.join(", ")), |step| cargo.logged(&log, step))?;
    Ok(output(checkout))
}

/// The folder in which [`compile`] leaves the programs.
pub fn output(checkout: &Checkout) -> PathBuf {
    target_folder(checkout).join("debug")
}

/// A folder for the finished programs alone, so that they do not replace those of the tests.
fn target_folder(checkout: &Checkout) -> PathBuf {
    checkout.cargo_target().join("quick-start")
}
