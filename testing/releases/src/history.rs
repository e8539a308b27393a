//! The sources and programs of earlier commits. Each is made from the Git history once, and kept in the cache.

use std::env::consts::ARCH;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use zke_kit::checkout::{Checkout, cache, make_once};
use zke_kit::program::Program;

/// Time limit that allows a cold build on two slow cores.
const BUILD_LIMIT: Duration = Duration::from_secs(3_600);
/// The options of rustc with which `cargo xtask image` links its programs.
const STATIC_FLAGS: &str = "-Ctarget-feature=+crt-static\x1f-Clink-arg=xtask/src/image/name_services.c";

/// The programs to build.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Build {
    /// A debug build of zkd, which works for every commit.
    Server,
    /// Static builds of zkd and the operator, with the commit's profile `quick`.
    Images,
    /// Static builds of zkd and the operator, as `cargo xtask up` of 0.2.0 makes them. They reuse the libraries that
    /// this checkout has compiled.
    QuickStart,
}

/// Returns a folder with the files of a commit.
pub fn sources(commit: &str) -> Result<PathBuf> {
    let folder = cache()?.join(format!("sources-{commit}"));
    make_once(&folder, |folder| {
        let archive = folder.join("sources.tar");
        let git = Program::new("git").directory(Checkout::find()?.root());
        let read = git.args(["archive", "--output"]).arg(&archive).arg(commit).run();
        read.with_context(|| format!("read {commit}; in a shallow clone, run `git fetch --unshallow`"))?;
        Program::new("tar").directory(folder).arg("-xf").arg(&archive).run()?;
        Ok(fs::remove_file(archive)?)
    })?;
    Ok(folder)
}

/// Returns a folder with the programs of a commit.
pub fn programs(commit: &str, build: Build) -> Result<PathBuf> {
    let (kind, packages) = match build {
        Build::Server => ("zkd", ["zkd"].as_slice()),
        Build::Images | Build::QuickStart => ("images", ["zkd", "zke-operator"].as_slice()),
    };
    let folder = cache()?.join(format!("{kind}-{commit}"));
    make_once(&folder, |folder| {
        let (sources, target) = (sources(commit)?, folder.join("target"));
        let cargo = Program::new("cargo")
            .directory(&sources)
            .args(["build", "--locked", "--target-dir"])
            .arg(&target)
            .args(packages.iter().flat_map(|package| ["--bin", package]));
        let selection = packages.iter().flat_map(|package| ["--package", package]);
        let (cargo, output) = match build {
            Build::Server => (cargo.args(selection), target.join("debug")),
            Build::QuickStart => (like_quick_start(cargo, &sources)?, target.join("debug")),
            Build::Images => {
                let triple = format!("{ARCH}-unknown-linux-gnu");
                let cargo = cargo.args(selection).args(["--profile", "quick", "--target", &triple]);
                (cargo.env("CARGO_ENCODED_RUSTFLAGS", STATIC_FLAGS), target.join(triple).join("quick"))
            }
        };
        cargo.within(BUILD_LIMIT).run()?;
        for name in packages {
            fs::copy(output.join(name), folder.join(name)).with_context(|| format!("copy {name}"))?;
        }
        Ok(fs::remove_dir_all(target)?)
    })?;
    Ok(folder)
}

/// Adds the commit's settings for the quick start, and this checkout's build folder.
///
/// Cargo keeps the crates of the two workspaces apart, because their hashes include the wrapper's absolute path.
fn like_quick_start(cargo: Program, sources: &Path) -> Result<Program> {
    Ok(cargo
        .args(["--workspace", "--config", "xtask/src/image/quick.toml"])
        .env("RUSTC_WORKSPACE_WRAPPER", sources.join("xtask/src/image/static-rustc.sh"))
        .env("CARGO_BUILD_BUILD_DIR", Checkout::find()?.cargo_target()))
}
