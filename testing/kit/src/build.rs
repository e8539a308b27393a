//! Builds the programs of the workspace that tests start.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Result;

use crate::checkout::Checkout;
use crate::program::Program;
use crate::progress::Progress;

/// Time limit that allows a cold build on two slow cores.
const BUILD_LIMIT: Duration = Duration::from_secs(3_600);

/// A command that runs the same Cargo that started this program.
pub fn cargo(checkout: &Checkout) -> Program {
    Program::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into())).directory(checkout.root())
}

/// Builds the programs of the packages that have these integration tests. Returns Cargo's folder of
/// programs.
///
/// All stages of `cargo xtask test` use the same programs. For a single package or without its
/// tests, Cargo would select other features of the libraries and compile all of them again.
pub fn programs(checkout: &Checkout, tests: &[&str], progress: &Progress) -> Result<PathBuf> {
    let name = tests.join("-");
    progress.step(&format!("build the programs for {}", tests.join(" and ")), |step| {
        cargo(checkout)
            .args(["test", "--locked", "--workspace", "--no-run"])
            .args(tests.iter().flat_map(|test| ["--test", test]))
            .within(BUILD_LIMIT)
            .logged(&checkout.path(&format!("target/build-logs/{name}.log")), step)
    })?;
    Ok(checkout.cargo_target().join("debug"))
}
