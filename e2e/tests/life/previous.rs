//! The image of a server with a lower apply level than the present one.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use zke_e2e::clients::shared_libraries;
use zke_e2e::image::Image;
use zke_e2e::scenario::Scenario;
use zke_kit::build;
use zke_kit::checkout::{Checkout, cache, make_once};
use zke_kit::program::Program;
use zke_kit::progress::Progress;

use crate::is_full;

/// The commit of the previous server, and its apply level. After the first release, this is that release.
const PREVIOUS: (&str, u32) = ("95eb9b7dbb76656bc9ed7654b615b955cf182a77", 4);

/// The apply level to which the current server is limited. Only the build for tests can be limited.
const LIMITED_LEVEL: u32 = 2;

/// Time limit for the build, which takes five minutes on two cores.
const BUILD_LIMIT: Duration = Duration::from_secs(1_800);

/// Imports the image as this version, and returns its highest apply level.
///
/// With `ZKE_FULL`, its program is built from the commit [`PREVIOUS`]. Otherwise it is the present program,
/// limited to a lower level, which cannot show that an older program reads the present files and messages.
pub fn import(scenario: &Scenario, version: &str) -> Result<u32> {
    let (program, level) = if is_full() {
        build_from_history(&scenario.checkout)?
    } else {
        (build::programs(&scenario.checkout, &["client"], &Progress::default())?.join("zkd"), LIMITED_LEVEL)
    };
    let folder = scenario.file("program");
    fs::create_dir_all(&folder)?;
    Program::new("strip").arg(&program).arg("-o").arg(folder.join("zkd")).run()?;
    let image = Image::of_program(&format!("ghcr.io/zkensemble/zkd:{version}"), &folder.join("zkd"))?;
    let libraries = shared_libraries([&program].into_iter())?;
    let image =
        libraries.iter().fold(image, |image, library| image.file(&library.to_string_lossy(), library));
    scenario.cluster.import(&image.env(&format!("ZKE_APPLY_LEVEL={level}")))?;
    Ok(level)
}

fn build_from_history(checkout: &Checkout) -> Result<(PathBuf, u32)> {
    let (commit, level) = PREVIOUS;
    let folder = cache()?.join(format!("zkd-{commit}"));
    make_once(&folder, |folder| build_commit(checkout, commit, folder))?;
    Ok((folder.join("zkd"), level))
}

fn build_commit(checkout: &Checkout, commit: &str, output: &Path) -> Result<()> {
    let sources = tempfile::tempdir_in(output)?;
    let tool = |name| Program::new(name).directory(sources.path()).within(BUILD_LIMIT);
    tool("git").args(["clone", "--quiet", "--no-checkout"]).arg(checkout.root()).arg(".").run()?;
    let checked_out = tool("git").args(["checkout", "--quiet", commit]).run();
    checked_out.context("this test needs the history: run `git fetch --unshallow`")?;
    tool("cargo").args(["build", "--locked", "--package", "zkd", "--target-dir", "target"]).run()?;
    fs::copy(sources.path().join("target/debug/zkd"), output.join("zkd")).context("copy zkd").map(drop)
}
