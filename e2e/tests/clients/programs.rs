//! The programs of these tests: `zkd` and the examples in each language.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use zke_kit::build;
use zke_kit::checkout::Checkout;
use zke_kit::java::Java;
use zke_kit::progress::Progress;
use zke_kit::python::Python;

/// Time limit for a cold build of the workspace on two slow cores.
const BUILD_LIMIT: Duration = Duration::from_secs(1_800);
/// If this variable is set, the Rust programs are taken from that folder instead of being built.
const BINARIES: &str = "ZKE_BINARIES";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Language {
    Rust,
    Python,
    Java,
}

impl Language {
    pub const ALL: [Self; 3] = [Self::Rust, Self::Python, Self::Java];

    pub fn name(self) -> &'static str {
        match self {
            Self::Rust => "rust",
            Self::Python => "python",
            Self::Java => "java",
        }
    }
}

#[derive(Debug)]
pub struct Programs {
    checkout: Checkout,
    binaries: PathBuf,
    python: Python,
    java: Java,
}

impl Programs {
    pub fn prepare() -> Result<Self> {
        let checkout = Checkout::find()?;
        let progress = Progress::default();
        let binaries = binaries(&checkout, &progress)?;
        let python = Python::prepare(&progress)?;
        let java = Java::build(&checkout.path("examples/java"), &progress)?;
        Ok(Self { checkout, binaries, python, java })
    }

    pub fn zkd(&self) -> PathBuf {
        build::zkd_or(self.binaries.join("zkd"))
    }

    /// The command line of an example, without its arguments.
    pub fn example(&self, language: Language, name: &str) -> Vec<String> {
        let path = |path: &Path| path.display().to_string();
        match language {
            Language::Rust => vec![path(&self.binaries.join(name))],
            Language::Python => {
                let script = self.checkout.path("examples/python").join(name).with_extension("py");
                vec![path(&self.python.program()), path(&script)]
            }
            Language::Java => {
                let (first, rest) = name.split_at(1);
                let class = format!("dev.zkensemble.examples.{}{rest}", first.to_uppercase());
                self.java.command(&class)
            }
        }
    }
}

pub fn zkd(checkout: &Checkout, progress: &Progress) -> Result<PathBuf> {
    Ok(build::zkd_or(binaries(checkout, progress)?.join("zkd")))
}

/// The folder with `zkd` and the Rust examples.
fn binaries(checkout: &Checkout, progress: &Progress) -> Result<PathBuf> {
    match std::env::var_os(BINARIES) {
        Some(folder) => Ok(PathBuf::from(folder)),
        None => build(checkout, progress),
    }
}

/// Returns Cargo's folder of programs. `zkd` is the same program as in the other stages of the test command. The
/// examples have no tests, so they must be built separately.
fn build(checkout: &Checkout, progress: &Progress) -> Result<PathBuf> {
    const EXAMPLES: [&str; 4] = ["membership", "configuration", "lock", "leader"];
    let folder = build::programs(checkout, &["client"], progress)?;
    progress.step("build the examples in Rust", |step| {
        build::cargo(checkout)
            .args(["build", "--locked", "--workspace"])
            .args(EXAMPLES.iter().flat_map(|name| ["--bin", name]))
            .within(BUILD_LIMIT)
            .logged(&checkout.path("target/build-logs/examples.log"), step)
    })?;
    ensure!(folder.join("zkd").is_file(), "Cargo did not leave zkd in {}", folder.display());
    folder.canonicalize().context("resolve Cargo's folder")
}
