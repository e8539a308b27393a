//! Generates the files of the CustomResourceDefinitions and their reference page. Tests in operator/api fail if
//! they are outdated.

use std::time::Duration;

use anyhow::{Result, ensure};
use zke_kit::build;
use zke_kit::checkout::Checkout;
use zke_kit::program::Program;

/// Time limit for the build. The types of the Kubernetes client take minutes to compile the first time.
const LIMIT: Duration = Duration::from_secs(1800);

pub fn write(checkout: &Checkout) -> Result<()> {
    // For a single package, Cargo would select other features of the libraries and compile them again.
    let build = build::cargo(checkout).args(["build", "--workspace", "--example", "crds"]).within(LIMIT);
    let writer = Program::new(checkout.cargo_target().join("debug/examples/crds")).directory(checkout.root());
    ensure!(build.shown()? && writer.shown()?, "the CustomResourceDefinitions could not be written");
    Ok(())
}
