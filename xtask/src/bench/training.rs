//! Records which code of zkd runs most, for profile-guided optimisation.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use zke_kit::checkout::Checkout;
use zke_kit::program::Program;
use zke_kit::progress::Progress;

use super::{GENERATORS, SETTINGS, build_packages, plan, run_load};
use crate::folder::Folder;
use crate::servers::{self, Product, Programs};

/// The duration of each workload. Even the slowest one then runs thousands of times.
const WORKLOAD_TIME: Duration = Duration::from_secs(2);
/// Time limit for downloading about 40 MB over a slow connection.
const DOWNLOAD_LIMIT: Duration = Duration::from_secs(600);

/// Builds an instrumented zkd, runs the workloads of the benchmark on it, and returns the file for `-C profile-use`.
/// `instrument` builds zkd so that it writes its counters into the given folder.
pub fn record(
    checkout: &Checkout,
    instrument: impl FnOnce(&Path) -> Result<PathBuf>,
    progress: &Progress,
) -> Result<PathBuf> {
    let merger = install_llvm_profdata(checkout, progress)?;
    let generators = build_packages(checkout, &[GENERATORS], progress)?;
    let base = checkout.cargo_target().join("pgo");
    let (counters, profile) = (base.join("counters"), base.join("zkd.profdata"));
    let programs = Programs { zkd: instrument(&counters)?, zookeeper: None };
    if counters.exists() {
        fs::remove_dir_all(&counters).with_context(|| format!("remove {}", counters.display()))?;
    }
    let folder = Folder::create(&base)?;
    progress.step("record a profile of zkd", |step| {
        for members in [1, 3] {
            let mut servers = servers::start(Product::Zkd, members, &programs, &SETTINGS, folder.path())?;
            for shape in plan::usual_shapes(true) {
                step.detail(shape.to_string());
                run_load(&generators, &servers, &shape, Duration::ZERO, WORKLOAD_TIME)?;
            }
            // A process writes its counters only when it exits normally.
            servers.iter_mut().try_for_each(|server| server.shut_down())?;
        }
        Program::new(merger).args(["merge", "--output"]).arg(&profile).arg(&counters).run()
    })?;
    Ok(profile)
}

/// Returns the `llvm-profdata` of Rust's own LLVM, because the format of the counters changes between versions.
fn install_llvm_profdata(checkout: &Checkout, progress: &Progress) -> Result<PathBuf> {
    let tool = |name: &str| Program::new(name).directory(checkout.root());
    let library = tool("rustc").args(["--print", "target-libdir"]).output()?;
    let program = Path::new(library.trim()).with_file_name("bin").join("llvm-profdata");
    if !program.exists() {
        let add = tool("rustup").args(["component", "add", "llvm-tools"]).within(DOWNLOAD_LIMIT);
        progress
            .step("install Rust's llvm-tools", |_| add.run())
            .context("profile-guided optimisation needs llvm-tools; without rustup, build without it")?;
    }
    Ok(program)
}
