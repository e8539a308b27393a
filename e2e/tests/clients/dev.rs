//! Runs the tests of the page about `zkd dev` as they are written. Each causes every fault.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;
use zke_kit::checkout::Checkout;
use zke_kit::java::Java;
use zke_kit::program::Program;
use zke_kit::progress::Progress;
use zke_kit::python::Python;
use zke_kit::{build, document};

/// Runs JUnit without the start of Maven.
const LAUNCHER: &str = "<dependency><groupId>org.junit.platform</groupId>\
    <artifactId>junit-platform-console</artifactId><version>6.1.3</version></dependency>";

fn block(language: &str) -> Result<String> {
    let page = fs::read_to_string(Checkout::find()?.path("docs/getting-started/dev.md"))?;
    document::blocks(&page, language).pop().with_context(|| format!("the page has no {language}"))
}

/// Runs tests with zkd in their PATH, and checks their summary.
fn expect_summary(tests: Program, folder: &Path, summary: &str) -> Result<()> {
    std::os::unix::fs::symlink(build::zkd(&Checkout::find()?, &Progress::default())?, folder.join("zkd"))?;
    let (path, log) = (format!("{}:{}", folder.display(), std::env::var("PATH")?), folder.join("log"));
    let passed = tests.directory(folder).env("PATH", path).recorded(&log)?;
    let output = fs::read_to_string(log)?;
    ensure!(passed && output.contains(summary), "{output}");
    Ok(())
}

#[test]
#[ignore = "needs Python: cargo xtask test --only clients"]
fn the_pytest_example_passes() -> Result<()> {
    let python = Python::with_pytest(&Progress::default())?;
    let folder = TempDir::new()?;
    fs::write(folder.path().join("test_faults.py"), block("python")?)?;
    expect_summary(python.command(&["-m", "pytest"]), folder.path(), " 4 passed")
}

#[test]
#[ignore = "needs Maven and a JDK: cargo xtask test --only clients"]
fn the_junit_example_passes() -> Result<()> {
    let folder = TempDir::new()?;
    let project = fs::read_to_string(Checkout::find()?.path("examples/java/pom.xml"))?;
    let (start, rest) = project.split_once("<dependencies>").context("find the dependencies")?;
    let (_, end) = rest.split_once("</dependencies>").context("find the end of the dependencies")?;
    let project = format!("{start}<dependencies>{}{LAUNCHER}</dependencies>{end}", block("xml")?);
    fs::write(folder.path().join("pom.xml"), project)?;
    let sources = folder.path().join("src/main/java");
    fs::create_dir_all(&sources)?;
    fs::write(sources.join("FaultsTest.java"), block("java")?)?;
    let java = Java::build(folder.path(), &Progress::default())?;
    let command = java.command("org.junit.platform.console.ConsoleLauncher");
    let tests = Program::new(&command[0]).args(&command[1..]).args(["execute", "--select-class=FaultsTest"]);
    expect_summary(tests, folder.path(), " 2 tests successful")
}
