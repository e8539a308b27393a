//! Compiles static programs for Linux, and can cross-compile for the other architecture.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Error, Result};
use clap::ValueEnum;
use zke_kit::build;
use zke_kit::checkout::Checkout;
use zke_kit::cross::ARM64_FIXED_ADDRESSES;
use zke_kit::packages::install_programs;
use zke_kit::program::Program;
use zke_kit::progress::Progress;

use super::{SERVER, quick};
use crate::bench::training;

/// Time limit for a cold release build on two slow cores.
pub const BUILD_LIMIT: Duration = Duration::from_secs(3600);
/// Time limit for downloading about 30 MB over a slow connection.
const DOWNLOAD_LIMIT: Duration = Duration::from_secs(600);
/// The options of rustc for a static program. The linker is gcc, so it compiles the C file. The path is relative to the
/// checkout, so that several checkouts can share their builds.
const STATIC_FLAGS: &[&str] =
    &["-C", "target-feature=+crt-static", "-C", "link-arg=xtask/src/image/name_services.c"];

/// How much the programs are optimised.
#[derive(ValueEnum, Debug, Clone, Copy, PartialEq, Eq)]
pub enum Profile {
    /// Not optimised; only for trying out the command.
    Dev,
    /// Partly optimised, and shares its libraries with the tests; for the quick start.
    Quick,
    /// Optimised; for images that users install.
    Release,
    /// Like release, and zkd is optimised for a recorded run of the benchmark, if this machine can run it. A single
    /// write then takes a fifth less CPU time. The build takes three times as long.
    Pgo,
}

impl Profile {
    /// The profile in `Cargo.toml`.
    fn name(self) -> &'static str {
        match self {
            Self::Dev => "dev",
            Self::Quick => "quick",
            Self::Release | Self::Pgo => "dist",
        }
    }
}

/// Whether programs of the profile `dist` keep the names of their functions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Symbols {
    Strip,
    Keep,
}

impl Symbols {
    /// The option of Cargo for one program. It does not affect other packages, so they are not compiled again.
    pub(super) fn option(self, package: &str) -> Option<String> {
        (self == Self::Keep).then(|| format!("--config=profile.dist.package.{package}.strip='debuginfo'"))
    }
}

#[derive(ValueEnum, Debug, Clone, Copy, PartialEq, Eq)]
pub enum Architecture {
    Amd64,
    Arm64,
}

impl Architecture {
    pub fn here() -> Result<Self> {
        Self::from_str(zke_cluster::image::architecture()?, false).map_err(Error::msg)
    }

    /// Reads the field `e_machine` from the ELF header of a program.
    pub fn of_program(bytes: &[u8]) -> Option<Self> {
        match bytes.get(18..20).filter(|_| bytes.starts_with(b"\x7fELF"))? {
            [62, 0] => Some(Self::Amd64),
            [183, 0] => Some(Self::Arm64),
            _ => None,
        }
    }

    /// The name of the architecture in OCI and Kubernetes.
    pub fn name(self) -> &'static str {
        match self {
            Self::Amd64 => "amd64",
            Self::Arm64 => "arm64",
        }
    }

    /// The Rust target of the architecture.
    pub fn target(self) -> &'static str {
        match self {
            Self::Amd64 => "x86_64-unknown-linux-gnu",
            Self::Arm64 => "aarch64-unknown-linux-gnu",
        }
    }

    /// Installs the missing tools to cross-compile for this architecture. Returns the linker.
    fn install_cross_tools(self, checkout: &Checkout, progress: &Progress) -> Result<&'static str> {
        let target = self.target();
        let tool = |name: &str| Program::new(name).directory(checkout.root());
        let library = tool("rustc").args(["--print", "target-libdir", "--target", target]).output()?;
        if !Path::new(library.trim()).is_dir() {
            let add = tool("rustup").args(["target", "add", target]).within(DOWNLOAD_LIMIT);
            progress
                .step(&format!("install Rust's standard library for {target}"), |_| add.run())
                .with_context(|| {
                    format!(
                        "Rust cannot compile for {target}; docs/internals/release.md shows what to do without rustup"
                    )
                })?;
        }
        let needs @ [(linker, _), _] = match self {
            Self::Amd64 => [
                ("x86_64-linux-gnu-gcc", "gcc-x86-64-linux-gnu"),
                ("/usr/x86_64-linux-gnu/lib/libc.a", "libc6-dev-amd64-cross"),
            ],
            Self::Arm64 => [
                ("aarch64-linux-gnu-gcc", "gcc-aarch64-linux-gnu"),
                ("/usr/aarch64-linux-gnu/lib/libc.a", "libc6-dev-arm64-cross"),
            ],
        };
        install_programs(&needs, progress).map(|()| linker)
    }
}

/// Compiles the programs that have the names of these packages, and returns their folder.
pub fn compile(
    checkout: &Checkout,
    packages: &[&str],
    architecture: Architecture,
    profile: Profile,
    progress: &Progress,
) -> Result<PathBuf> {
    compile_programs(checkout, packages, architecture, profile, Symbols::Strip, progress)
}

/// Like [`compile`], and can keep the symbols.
pub fn compile_programs(
    checkout: &Checkout,
    packages: &[&str],
    architecture: Architecture,
    profile: Profile,
    symbols: Symbols,
    progress: &Progress,
) -> Result<PathBuf> {
    let build = |packages: &[&str], option: Option<(&str, &Path)>| {
        compile_with(checkout, packages, architecture, profile, symbols, option, progress)
    };
    if profile == Profile::Quick && architecture == Architecture::here()? {
        return quick::compile(checkout, packages, progress);
    }
    if profile != Profile::Pgo || architecture != Architecture::here()? {
        return build(packages, None);
    }
    // Build zkd alone both times. With other packages, the features of its libraries would differ, and with them the
    // names of the functions in the profile.
    let others: Vec<_> = packages.iter().copied().filter(|package| *package != SERVER).collect();
    if !others.is_empty() {
        build(&others, None)?;
    }
    let instrument =
        |counters: &Path| Ok(build(&[SERVER], Some(("profile-generate", counters)))?.join(SERVER));
    let recorded = training::record(checkout, instrument, progress)?;
    build(&[SERVER], Some(("profile-use", &recorded)))
}

/// Runs Cargo once. `option` is an additional `-C` option of rustc, with its value.
fn compile_with(
    checkout: &Checkout,
    packages: &[&str],
    architecture: Architecture,
    profile: Profile,
    symbols: Symbols,
    option: Option<(&str, &Path)>,
    progress: &Progress,
) -> Result<PathBuf> {
    let (name, target) = (profile.name(), architecture.target());
    let mut flags: Vec<String> = STATIC_FLAGS.iter().copied().map(str::to_owned).collect();
    flags.extend((architecture == Architecture::Arm64).then(|| ARM64_FIXED_ADDRESSES.to_owned()));
    flags.extend(option.map(|(name, path)| format!("-C{name}={}", path.display())));
    let mut cargo = build::cargo(checkout)
        .args(["build", "--locked", "--profile", name, "--target", target, "--target-dir"])
        .arg(target_folder(checkout))
        .args(packages.iter().flat_map(|package| ["--package", package, "--bin", package]))
        .args(packages.iter().filter_map(|package| symbols.option(package)))
        // Unlike RUSTFLAGS, this variable allows spaces in paths.
        .env("CARGO_ENCODED_RUSTFLAGS", flags.join("\x1f"))
        .within(BUILD_LIMIT);
    if architecture != Architecture::here()? {
        let linker = architecture.install_cross_tools(checkout, progress)?;
        cargo = cargo.args(["--config", &format!("target.{target}.linker='{linker}'")]);
    }
    let kind = option.map_or(name, |(name, _)| name);
    let step = format!("build {} ({kind}, static, {})", packages.join(", "), architecture.name());
    progress.step(&step, |step| cargo.logged(&checkout.path("target/build-logs/static.log"), step))?;
    Ok(output(checkout, architecture, profile))
}

/// The folder in which [`compile_with`] leaves the programs.
fn output(checkout: &Checkout, architecture: Architecture, profile: Profile) -> PathBuf {
    let folder = match profile {
        Profile::Dev => "debug",
        Profile::Quick | Profile::Release | Profile::Pgo => profile.name(),
    };
    target_folder(checkout).join(architecture.target()).join(folder)
}

/// The target folder for static programs. It is separate, because their compiler flags would invalidate normal builds.
fn target_folder(checkout: &Checkout) -> PathBuf {
    checkout.cargo_target().join("static")
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    const PROBE: &str = r#"fn main() {
        let found = std::net::ToSocketAddrs::to_socket_addrs("zk.test:1");
        print!("{:?}", found.map(|mut found| found.next()));
    }"#;

    #[test]
    #[ignore = "needs a static glibc and user namespaces: cargo xtask test --only tools"]
    fn a_static_program_ignores_the_name_services_of_the_machine() {
        let temp = tempfile::tempdir().unwrap();
        let root = temp.path();
        fs::create_dir(root.join("etc")).unwrap();
        fs::write(root.join("etc/nsswitch.conf"), "hosts: myhostname\n").unwrap();
        fs::write(root.join("etc/hosts"), "127.0.0.7 zk.test\n").unwrap();
        fs::write(root.join("probe.rs"), PROBE).unwrap();
        let checkout = Checkout::find().unwrap();
        let wrapped = Program::new(checkout.path(quick::WRAPPER)).arg("rustc").env("CARGO_BIN_NAME", "probe");
        for rustc in [Program::new("rustc").args(STATIC_FLAGS), wrapped] {
            let rustc = rustc.directory(checkout.root());
            rustc.arg(root.join("probe.rs")).arg("--out-dir").arg(root).within(BUILD_LIMIT).run().unwrap();
            let probe = Program::new("unshare").args(["--map-root-user", "--root"]).arg(root).arg("/probe");
            assert_eq!(probe.output().unwrap(), "Ok(Some(127.0.0.7:1))");
        }
    }
}
