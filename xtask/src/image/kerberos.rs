//! The server image with Kerberos. Its program is linked dynamically, so the image contains the libraries of this machine,
//! and exists only for its architecture.

use std::path::{Path, PathBuf};

use anyhow::Result;
use zke_cluster::image::Image;
use zke_kit::build;
use zke_kit::checkout::Checkout;
use zke_kit::packages::install_programs;
use zke_kit::progress::Progress;

use super::compile::BUILD_LIMIT;
use super::{Profile, SERVER, Symbols, name, with_official_paths};

/// Follows the version in the tag.
pub const SUFFIX: &str = "-kerberos";
pub const FEATURE: &str = "--features=zkd/kerberos";

const NEEDS: [(&str, &str); 3] = [
    ("krb5-config", "libkrb5-dev"),
    ("pkg-config", "pkg-config"),
    ("/usr/share/doc/libclang-dev", "libclang-dev"),
];
/// The Debian packages with the licences of the libraries.
const LIBRARIES: [&str; 5] = ["libc6", "libgcc-s1", "libkrb5-3", "libcom-err2", "libkeyutils1"];

/// Compiles zkd, and returns its path.
pub fn compile(
    checkout: &Checkout,
    profile: Profile,
    symbols: Symbols,
    progress: &Progress,
) -> Result<PathBuf> {
    install_programs(&NEEDS, progress)?;
    let (options, folder): (&[&str], _) = match profile {
        // The whole workspace has the features of the tests' libraries, which are compiled already.
        Profile::Dev | Profile::Quick => (&["--workspace"], "debug"),
        Profile::Release | Profile::Pgo => (&["--profile=dist", "--package", SERVER], "dist"),
    };
    let target = checkout.cargo_target().join("kerberos");
    let cargo = build::cargo(checkout)
        .args(["build", "--locked", FEATURE, "--bin", SERVER, "--target-dir"])
        .arg(&target)
        .args(options)
        .args(symbols.option(SERVER))
        .env("CARGO_BUILD_BUILD_DIR", checkout.cargo_target())
        .within(BUILD_LIMIT);
    progress.step("build zkd with Kerberos", |step| {
        cargo.logged(&checkout.path("target/build-logs/kerberos.log"), step)
    })?;
    Ok(target.join(folder).join(SERVER))
}

pub fn describe(program: &Path) -> Result<Image> {
    // The replay cache is in /var/tmp.
    let image = with_official_paths(Image::of_program(&(name(SERVER) + SUFFIX), program)?).volume("/var/tmp");
    let licences = LIBRARIES.map(|package| PathBuf::from(format!("/usr/share/doc/{package}/copyright")));
    licences.iter().fold(image, |image, file| image.file(&file.to_string_lossy(), file)).libraries_of(program)
}
