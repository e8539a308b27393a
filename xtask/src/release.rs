//! `cargo xtask release`: makes all files of a release in one folder. It publishes nothing.
//!
//! The quick checks run before the builds. The folder is renamed to its final name last, so it is never incomplete.

mod krew;
pub mod manifest;
mod packages;
pub mod publish;
mod sbom;
mod symbols;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use clap::{Args, ValueEnum};
use zke_cluster::image::{Archive, Image};
use zke_cluster::upstream;
use zke_kit::checkout::Checkout;
use zke_kit::document::section;
use zke_kit::packages::install_programs;
use zke_kit::program::Program;
use zke_kit::progress::Progress;

use crate::folder::Folder;
use crate::image::{self, Architecture, OPERATOR, Profile, SERVER, Symbols, VERSION, kerberos};

const REPOSITORY: &str = env!("CARGO_PKG_REPOSITORY");
const COMMAND_LINE: &str = "zke";
/// The place of the images that the charts name by default.
const REGISTRY: &str = "ghcr.io/zkensemble";
const PROGRAMS: [&str; 3] = [SERVER, OPERATOR, COMMAND_LINE];
const CHARTS: [&str; 2] = ["charts/zke-operator", "charts/zke"];

#[derive(Args, Debug)]
pub struct Options {
    /// Build only for this architecture, instead of both.
    #[arg(long, value_enum)]
    architecture: Option<Architecture>,
    /// How much the programs are optimised.
    #[arg(long, value_enum, default_value = "release")]
    profile: Profile,
    /// Compile nothing: take the static programs from the folders amd64 and arm64 below this one.
    #[arg(long, value_name = "FOLDER", conflicts_with = "profile")]
    programs: Option<PathBuf>,
    /// Also pack zke for macOS: take it from the folders amd64 and arm64 below this one.
    #[arg(long, value_name = "FOLDER")]
    macos: Option<PathBuf>,
    /// Also build the server image with Kerberos, for this machine's architecture.
    #[arg(long)]
    kerberos: bool,
    /// Write the files to the subfolder zkensemble-VERSION of this folder, and replace that subfolder. Default: target.
    #[arg(long, value_name = "FOLDER")]
    output: Option<PathBuf>,
}

/// The programs for one architecture.
struct Build {
    architecture: Architecture,
    folder: PathBuf,
    libraries: sbom::Libraries,
}

pub fn run(checkout: &Checkout, options: &Options, progress: &Progress) -> Result<()> {
    let output = std::path::absolute(options.output.clone().unwrap_or_else(|| checkout.path("target")))?;
    let draft = Folder::create(&output)?;
    let folder = draft.path();
    let changelog = fs::read_to_string(checkout.path("CHANGELOG.md")).context("read CHANGELOG.md")?;
    write(&folder.join("NOTES.md"), notes(&changelog, VERSION)?)?;
    pack_charts(checkout, folder, progress)?;
    manifest::write(checkout, REGISTRY, folder, progress)?;
    let for_macos = options.macos.as_ref().map_or(Ok(Vec::new()), |macos| built_on_a_mac(checkout, macos))?;
    install_programs(&packages::NEEDS, progress)?;
    let mut builds = build(checkout, options, progress)?;
    let _stripped = strip(checkout, &mut builds, folder, progress)?;
    progress.step("pack the images", |_| pack_images(&builds, folder))?;
    if options.kerberos {
        pack_kerberos(checkout, options.profile, folder, progress)?;
    }
    progress.step("pack the command line", |_| {
        krew::pack(checkout, &[("linux", &builds), ("darwin", &for_macos)], folder)
    })?;
    progress.step("pack the packages", |_| packages::pack(checkout, &builds, folder))?;
    let sums = Program::new("sh").directory(folder).args(["-c", "sha256sum -- *"]).output()?;
    write(&folder.join("SHA256SUMS"), &sums)?;

    let release = output.join(format!("zkensemble-{VERSION}"));
    if release.exists() {
        fs::remove_dir_all(&release).with_context(|| format!("remove {}", release.display()))?;
    }
    #[allow(clippy::disallowed_methods, reason = "after a crash, the command is run again")]
    fs::rename(folder, &release).with_context(|| format!("create {}", release.display()))?;
    progress.say(&format!(
        "{sums}\nThe files are in {}. To publish them, see docs/internals/release.md.",
        release.display()
    ));
    Ok(())
}

/// Returns the changelog's section for a version, with links that work outside the repository.
fn notes(changelog: &str, version: &str) -> Result<String> {
    let notes = section(changelog, &format!("## {version}"))
        .with_context(|| format!("CHANGELOG.md has no section `## {version}`: describe the release there"))?;
    ensure!(
        section(notes, "### Upgrade notes").is_some_and(|text| !text.trim().is_empty()),
        "CHANGELOG.md has no `### Upgrade notes` for {version}: say what users must do, even if it is nothing"
    );
    Ok(notes.trim_start().replace("](docs/", &format!("]({REPOSITORY}/blob/v{version}/docs/")))
}

fn pack_charts(checkout: &Checkout, folder: &Path, progress: &Progress) -> Result<()> {
    let helm = upstream::any_helm(checkout, progress)?;
    let helm = || Program::new(&helm).directory(checkout.root());
    for chart in CHARTS {
        // Argo CD and Flux install the charts from Git, so their versions must be right there too.
        let about = helm().args(["show", "chart", chart]).output()?;
        for wanted in ["version", "appVersion"].map(|key| format!("{key}: {VERSION}")) {
            ensure!(
                about.lines().any(|line| line == wanted),
                "{chart}/Chart.yaml differs from Cargo.toml: write `{wanted}`"
            );
        }
        helm().args(["lint", "--strict", chart]).run()?;
        helm().args(["package", chart, "--destination"]).arg(folder).run()?;
    }
    Ok(())
}

fn build(checkout: &Checkout, options: &Options, progress: &Progress) -> Result<Vec<Build>> {
    let mut architectures =
        options.architecture.map_or(Architecture::value_variants().to_vec(), |only| vec![only]);
    // The other architecture comes first, because its tools may be missing.
    let here = Architecture::here()?;
    architectures.sort_by_key(|architecture| *architecture == here);
    let build = |architecture: Architecture| {
        let folder = match &options.programs {
            Some(programs) => std::path::absolute(programs.join(architecture.name()))?,
            None => image::compile_programs(
                checkout,
                &PROGRAMS,
                architecture,
                options.profile,
                Symbols::Keep,
                progress,
            )?,
        };
        for program in PROGRAMS.map(|program| folder.join(program)) {
            let bytes = fs::read(&program).with_context(|| format!("read {}", program.display()))?;
            let fits = Architecture::of_program(&bytes) == Some(architecture);
            ensure!(fits, "{} is not a program for {}", program.display(), architecture.name());
        }
        Ok(Build {
            architecture,
            folder,
            libraries: sbom::Libraries::list(checkout, architecture.target(), &[])?,
        })
    };
    architectures.into_iter().map(build).collect()
}

/// Packs the symbols, and points each build to stripped copies, which exist as long as the returned folders.
fn strip(
    checkout: &Checkout,
    builds: &mut [Build],
    folder: &Path,
    progress: &Progress,
) -> Result<Vec<Folder>> {
    let strip = |build: &mut Build| {
        let (programs, architecture) = (PROGRAMS.map(|name| build.folder.join(name)), build.architecture);
        let stripped =
            symbols::split(checkout, &programs, architecture, architecture.name(), folder, progress)?;
        stripped.path().clone_into(&mut build.folder);
        Ok(stripped)
    };
    builds.iter_mut().map(strip).collect()
}

/// Checks the programs of `--macos`.
fn built_on_a_mac(checkout: &Checkout, programs: &Path) -> Result<Vec<Build>> {
    let build = |(architecture, target, processor): (Architecture, &str, u8)| {
        let folder = std::path::absolute(programs.join(architecture.name()))?;
        let program = folder.join(COMMAND_LINE);
        let bytes = fs::read(&program).with_context(|| format!("read {}", program.display()))?;
        // The fields `magic` and `cputype` of a Mach-O header.
        let fits = bytes.starts_with(&[0xcf, 0xfa, 0xed, 0xfe, processor, 0, 0, 1]);
        ensure!(fits, "{} is not a program for macOS on {}", program.display(), architecture.name());
        Ok(Build { architecture, folder, libraries: sbom::Libraries::list(checkout, target, &[])? })
    };
    let macs =
        [(Architecture::Amd64, "x86_64-apple-darwin", 7), (Architecture::Arm64, "aarch64-apple-darwin", 12)];
    macs.into_iter().map(build).collect()
}

fn pack_images(builds: &[Build], folder: &Path) -> Result<()> {
    let (mut servers, mut operators) = (Vec::new(), Vec::new());
    for build in builds {
        let complete = |image: Image, program| {
            labelled(image.architecture(build.architecture.name()), program, &build.libraries)
        };
        let images = image::describe(&build.folder)?;
        servers.push(complete(images.server, SERVER));
        operators.push(complete(images.operator, OPERATOR));
    }
    for (program, images) in [(SERVER, servers), (OPERATOR, operators)] {
        write(&folder.join(format!("{program}-{VERSION}.oci.tar")), Archive::of_platforms(&images)?.bytes)?;
    }
    Ok(())
}

fn pack_kerberos(checkout: &Checkout, profile: Profile, folder: &Path, progress: &Progress) -> Result<()> {
    let libraries = sbom::Libraries::list(checkout, Architecture::here()?.target(), &[kerberos::FEATURE])?;
    let program = kerberos::compile(checkout, profile, Symbols::Keep, progress)?;
    let stripped = symbols::split(checkout, &[program], Architecture::here()?, "kerberos", folder, progress)?;
    let image = labelled(kerberos::describe(&stripped.path().join(SERVER))?, SERVER, &libraries);
    write(
        &folder.join(format!("{SERVER}-{VERSION}{}.oci.tar", kerberos::SUFFIX)),
        Archive::of_platforms(&[image])?.bytes,
    )
}

/// Adds the labels, the licence and the SBOM.
fn labelled(image: Image, program: &str, libraries: &sbom::Libraries) -> Image {
    image
        .label("title", program)
        .label("version", VERSION)
        .label("source", REPOSITORY)
        .label("licenses", env!("CARGO_PKG_LICENSE"))
        .text("licenses/LICENSE", include_str!("../../LICENSE"))
        .text(&format!("usr/share/sbom/{program}.cdx.json"), &libraries.sbom(program))
}

/// Begins the command that creates an archive. Without times and owners, the same files give the same archive.
fn tar(archive: &Path) -> Program {
    Program::new("tar")
        .args(["--create", "--gzip", "--dereference", "--mtime=@0", "--owner=0", "--group=0", "--mode=755"])
        .arg("--file")
        .arg(archive)
}

fn write(file: &Path, content: impl AsRef<[u8]>) -> Result<()> {
    fs::write(file, content).with_context(|| format!("write {}", file.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_release_needs_its_own_section_with_upgrade_notes() {
        let changelog = "# Changes\n\n## 2.0.0\n\n### Added\n\n## 1.0.0\n\n### Upgrade notes\n\nNone.\n";
        assert_eq!(notes(changelog, "1.0.0").unwrap(), "### Upgrade notes\n\nNone.\n");
        assert!(notes(changelog, "2.0.0").unwrap_err().to_string().contains("Upgrade notes"));
        assert!(notes(changelog, "3.0.0").unwrap_err().to_string().contains("## 3.0.0"));
    }
}
