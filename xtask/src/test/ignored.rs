//! Runs tests that plain `cargo test` ignores, each as a process of its own.
//!
//! This keeps the requested number of tests running until the end, even across test programs. The output of each test
//! is printed as one block.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;
use zke_kit::build::cargo;
use zke_kit::checkout::Checkout;
use zke_kit::program::Program;
use zke_kit::progress::Progress;

use super::stage::LIMIT;
use super::{block, parallel};

#[derive(Debug, Clone, PartialEq)]
pub struct Test {
    name: String,
    program: PathBuf,
    /// The folder of the package, in which Cargo would start the program.
    folder: PathBuf,
}

/// Builds these integration tests, and lists their ignored tests in this order.
pub fn list(checkout: &Checkout, programs: &[&str]) -> Result<Vec<Test>> {
    let build = cargo(checkout)
        .args(["test", "--locked", "--workspace", "--no-run", "--message-format=json-render-diagnostics"])
        .args(programs.iter().flat_map(|name| ["--test", name]));
    let messages = build.within(LIMIT).output().context("build the tests")?;
    let mut tests = Vec::new();
    for name in programs {
        let (program, folder) = messages
            .lines()
            .find_map(|line| executable(line, name))
            .with_context(|| format!("find {name}"))?;
        let names = Program::new(&program).args(["--list", "--ignored", "--format=terse"]).output()?;
        let names = names.lines().filter_map(|line| line.strip_suffix(": test"));
        tests.extend(names.map(|name| Test {
            name: name.to_owned(),
            program: program.clone(),
            folder: folder.clone(),
        }));
    }
    Ok(tests)
}

/// The program and the package's folder, if this message of Cargo is about this integration test.
fn executable(message: &str, name: &str) -> Option<(PathBuf, PathBuf)> {
    let message: Value = serde_json::from_str(message).ok()?;
    let is_it = message["target"]["name"] == name && message["target"]["kind"][0] == "test";
    let manifest = Path::new(message["manifest_path"].as_str()?);
    is_it.then_some((message["executable"].as_str()?.into(), manifest.parent()?.to_owned()))
}

/// Takes the tests with these names out of `tests`.
///
/// # Errors
/// If a named test does not exist, for example because it was renamed.
pub fn take(tests: &mut Vec<Test>, names: &[&str]) -> Result<Vec<Test>> {
    let (taken, rest) = std::mem::take(tests).into_iter().partition(|test| names.contains(&&*test.name));
    *tests = rest;
    let missing = names.iter().find(|name| !taken.iter().any(|test: &Test| test.name == **name));
    ensure!(missing.is_none(), "there is no test {missing:?}; correct its name in xtask/src/test/stage.rs");
    Ok(taken)
}

/// Runs the tests, and fails if one of them does.
pub fn run(checkout: &Checkout, tests: Vec<Test>, at_a_time: usize, progress: &Progress) -> Result<()> {
    let log = |test: &Test| checkout.path("target/test-logs").join(&test.name).with_extension("log");
    let next =
        |waiting: &[Test], running: &[Test]| (running.len() < at_a_time && !waiting.is_empty()).then_some(0);
    let work = |test: &Test| {
        let program = Program::new(&test.program)
            .args(["--ignored", "--nocapture", "--exact", &test.name])
            .directory(&test.folder)
            .env("CARGO_MANIFEST_DIR", &test.folder)
            // Without a backtrace, the error is the last output.
            .env("RUST_BACKTRACE", "0");
        ensure!(program.within(LIMIT).recorded(&log(test))?, "the test failed");
        Ok(())
    };
    let count = tests.len();
    let mut failed = Vec::new();
    progress.step(&format!("{count} tests"), |step| {
        let ended = |test: &Test, elapsed: Duration, outcome: Result<()>| {
            step.print(&block(&test.name, elapsed, &outcome, &log(test)));
            if outcome.is_err() {
                failed.push(test.name.clone());
            }
        };
        let show = |running: &[Test]| {
            step.detail(running.iter().map(|test| &*test.name).collect::<Vec<_>>().join(", "));
        };
        parallel::run(tests, next, work, ended, show);
        Ok(())
    })?;
    match failed.as_slice() {
        [] => Ok(()),
        failed => bail!("{} of {count} tests failed: {}", failed.len(), failed.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_test_program_is_found_among_the_messages() {
        let message = r#"{"reason": "compiler-artifact", "manifest_path": "/a/e2e/Cargo.toml",
            "target": {"kind": ["test"], "name": "backup"}, "executable": "/a/target/debug/deps/backup-1"}"#;
        let found = executable(message, "backup");
        assert_eq!(found, Some(("/a/target/debug/deps/backup-1".into(), "/a/e2e".into())));
        assert_eq!(executable(message, "fields"), None);
        assert_eq!(executable(&message.replace("\"test\"", "\"lib\""), "backup"), None);
        assert_eq!(executable(r#"{"reason": "build-finished", "success": true}"#, "backup"), None);
    }

    #[test]
    fn selecting_a_missing_test_by_name_is_an_error() {
        let test = |name: &str| Test { name: name.to_owned(), program: "p".into(), folder: "f".into() };
        let mut tests = vec![test("a"), test("b")];
        assert_eq!(take(&mut tests, &["b"]).unwrap(), [test("b")]);
        assert_eq!(tests, [test("a")]);
        assert!(take(&mut tests, &["b"]).is_err());
    }
}
