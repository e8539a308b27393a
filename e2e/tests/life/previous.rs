//! The image of a server with a lower apply level than the present one.

use std::fs;

use anyhow::Result;
use zke_e2e::image::Image;
use zke_e2e::scenario::Scenario;
use zke_kit::build;
use zke_kit::program::Program;
use zke_kit::progress::Progress;

/// The apply level to which the current server is limited. Only the build for tests can be limited.
const LIMITED_LEVEL: u32 = 2;

/// Imports the present program, limited to a lower level, as this version. Returns that level.
pub fn import(scenario: &Scenario, version: &str) -> Result<u32> {
    let program = build::programs(&scenario.checkout, &["zkd"], &Progress::default())?.join("zkd");
    let folder = scenario.file("program");
    fs::create_dir_all(&folder)?;
    Program::new("strip").arg(&program).arg("-o").arg(folder.join("zkd")).run()?;
    let image = Image::of_program(&format!("ghcr.io/zkensemble/zkd:{version}"), &folder.join("zkd"))?;
    let image = image.libraries_of(&program)?;
    scenario.cluster.import(&image.env(&format!("ZKE_APPLY_LEVEL={LIMITED_LEVEL}")))?;
    Ok(LIMITED_LEVEL)
}
