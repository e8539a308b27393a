//! The programs of these tests: `zkd` and the examples in each language.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use zke_kit::build;
use zke_kit::checkout::Checkout;
use zke_kit::java::Java;
use zke_kit::progress::Progress;
use zke_kit::python::Python;

/// Time limit for a cold build of the workspace on two slow cores.
const BUILD_LIMIT: Duration = Duration::from_secs(1_800);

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
    zkd: PathBuf,
    binaries: PathBuf,
    python: Python,
    java: Java,
}

impl Programs {
    pub fn prepare() -> Result<Self> {
        let checkout = Checkout::find()?;
        let progress = Progress::default();
        let zkd = build::zkd(&checkout, &progress)?;
        let binaries = build_examples(&checkout, &progress)?;
        let python = Python::prepare(&progress)?;
        let java = Java::build(&checkout.path("examples/java"), &progress)?;
        Ok(Self { checkout, zkd, binaries, python, java })
    }

    pub fn zkd(&self) -> PathBuf {
        self.zkd.clone()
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

/// Builds the Rust examples, which have no tests that would build them. Returns Cargo's folder of programs.
fn build_examples(checkout: &Checkout, progress: &Progress) -> Result<PathBuf> {
    const EXAMPLES: [&str; 4] = ["membership", "configuration", "lock", "leader"];
    progress.step("build the examples in Rust", |step| {
        build::cargo(checkout)
            .args(["build", "--locked", "--workspace"])
            .args(EXAMPLES.iter().flat_map(|name| ["--bin", name]))
            .within(BUILD_LIMIT)
            .logged(&checkout.path("target/build-logs/examples.log"), step)
    })?;
    checkout.cargo_target().join("debug").canonicalize().context("resolve Cargo's folder")
}
