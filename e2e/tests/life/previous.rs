//! The image of a server with a lower apply level than the present one.

use std::fs;

use anyhow::Result;
use zke_e2e::image::Image;
use zke_e2e::image::shared_libraries;
use zke_e2e::scenario::Scenario;
use zke_kit::build;
use zke_kit::program::Program;
use zke_kit::progress::Progress;
use zke_releases::history::{self, Build};

use crate::life::is_full;

/// A commit whose server has an earlier apply level, and that level.
const PREVIOUS: (&str, u32) = ("95eb9b7dbb76656bc9ed7654b615b955cf182a77", 4);

/// The apply level to which the current server is limited. Only the build for tests can be limited.
const LIMITED_LEVEL: u32 = 2;

/// Imports the image as this version, and returns its highest apply level.
///
/// With `ZKE_FULL`, its program is built from the commit [`PREVIOUS`]. Otherwise it is the present program,
/// limited to a lower level, which cannot show that an older program reads the present files and messages.
pub fn import(scenario: &Scenario, version: &str) -> Result<u32> {
    let (program, level) = if is_full() {
        let (commit, level) = PREVIOUS;
        (history::programs(commit, Build::Server)?.join("zkd"), level)
    } else {
        (build::programs(&scenario.checkout, &["zkd"], &Progress::default())?.join("zkd"), LIMITED_LEVEL)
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
