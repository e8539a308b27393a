//! Builds the programs of the workspace that tests start.

use std::env;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Result;

use crate::checkout::Checkout;
use crate::program::Program;
use crate::progress::Progress;

/// Time limit that allows a cold build on two slow cores.
pub(crate) const BUILD_LIMIT: Duration = Duration::from_secs(3_600);

/// The variable that names a zkd for the tests, in place of the debug build. Tests that need the feature `fault`, or a
/// dynamically linked program, ignore it.
pub const ZKD_VARIABLE: &str = "ZKE_ZKD";

/// A command that runs the same Cargo that started this program.
pub fn cargo(checkout: &Checkout) -> Program {
    Program::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into())).directory(checkout.root())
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

/// Returns the zkd that [`ZKD_VARIABLE`] names. Without the variable, builds the debug version.
pub fn zkd(checkout: &Checkout, progress: &Progress) -> Result<PathBuf> {
    match env::var_os(ZKD_VARIABLE) {
        Some(zkd) => Ok(zkd.into()),
        None => Ok(programs(checkout, &["zkd"], progress)?.join("zkd")),
    }
}

/// Returns the zkd that [`ZKD_VARIABLE`] names, or else the one that Cargo has built for this test.
pub fn zkd_or(built: impl Into<PathBuf>) -> PathBuf {
    env::var_os(ZKD_VARIABLE).map_or_else(|| built.into(), PathBuf::from)
}
