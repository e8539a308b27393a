//! Runs test programs, or single tests of them, side by side. Cargo would run one program at a time.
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

use super::output::block;
use super::parallel;
use super::stage::LIMIT;

/// One run of a test program.
#[derive(Debug, Clone, PartialEq)]
pub struct Test {
    /// The name of a single test. A whole program is named by its package's folder and its target, as in `zkd/members`
    /// or `zkd/lib-zkd`.
    pub name: String,
    program: PathBuf,
    arguments: Vec<String>,
    /// The folder of the package, in which Cargo would start the program.
    folder: PathBuf,
}

/// Builds and lists all programs of `cargo test --workspace`.
pub fn all(checkout: &Checkout) -> Result<Vec<Test>> {
    build(checkout, &[])
}

/// Builds these integration tests, and lists their ignored tests in this order.
pub fn ignored(checkout: &Checkout, targets: &[&str]) -> Result<Vec<Test>> {
    let programs = build(checkout, targets)?;
    let mut tests = Vec::new();
    for target in targets {
        let whole = programs.iter().find(|whole| whole.name.ends_with(&format!("/{target}")));
        let whole = whole.with_context(|| format!("find {target}"))?;
        let names = Program::new(&whole.program).args(["--list", "--ignored", "--format=terse"]).output()?;
        let names = names.lines().filter_map(|line| line.strip_suffix(": test"));
        tests.extend(names.map(|name| Test {
            name: name.to_owned(),
            arguments: ["--ignored", "--nocapture", "--exact", name].map(str::to_owned).into(),
            ..whole.clone()
        }));
    }
    Ok(tests)
}

fn build(checkout: &Checkout, targets: &[&str]) -> Result<Vec<Test>> {
    let build = cargo(checkout)
        .args(["test", "--locked", "--workspace", "--no-run", "--message-format=json-render-diagnostics"])
        .args(targets.iter().flat_map(|name| ["--test", name]));
    let messages = build.within(LIMIT).output().context("build the tests")?;
    let mut programs: Vec<Test> = messages.lines().filter_map(program).collect();
    programs.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(programs)
}

/// The test program that a message of Cargo is about, if any.
fn program(message: &str) -> Option<Test> {
    let message: Value = serde_json::from_str(message).ok()?;
    let folder = Path::new(message["manifest_path"].as_str()?).parent()?;
    let (package, target) = (folder.file_name()?.display(), message["target"]["name"].as_str()?);
    let name = match message["target"]["kind"][0].as_str()? {
        "test" => format!("{package}/{target}"),
        kind => format!("{package}/{kind}-{target}"),
    };
    let program = message["executable"].as_str()?.into();
    (message["profile"]["test"] == true).then(|| Test {
        name,
        program,
        arguments: Vec::new(),
        folder: folder.to_owned(),
    })
}

/// Takes the tests with these names out of `tests`, in the order of the names.
///
/// # Errors
/// If a named test does not exist, for example because it was renamed.
pub fn take(tests: &mut Vec<Test>, names: &[&str]) -> Result<Vec<Test>> {
    let take_one = |name: &&str| {
        let at = tests.iter().position(|test| test.name == *name);
        Ok(tests.remove(at.with_context(|| {
            format!("there is no test {name}; correct its name in xtask/src/test/work.rs")
        })?))
    };
    names.iter().map(take_one).collect()
}

/// Runs the tests, and fails if one of them does.
pub fn run(checkout: &Checkout, tests: Vec<Test>, at_a_time: usize, progress: &Progress) -> Result<()> {
    let log = |test: &Test| checkout.path("target/test-logs").join(&test.name).with_extension("log");
    let next =
        |waiting: &[Test], running: &[Test]| (running.len() < at_a_time && !waiting.is_empty()).then_some(0);
    let work = |test: &Test| {
        let program = Program::new(&test.program)
            .args(&test.arguments)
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
        let message = r#"{"reason": "compiler-artifact", "manifest_path": "/a/e2e/Cargo.toml", "profile": {"test": true},
            "target": {"kind": ["test"], "name": "backup"}, "executable": "/a/target/debug/deps/backup-1"}"#;
        let found = program(message).unwrap();
        assert_eq!(found.name, "e2e/backup");
        assert_eq!((found.program, found.folder), ("/a/target/debug/deps/backup-1".into(), "/a/e2e".into()));
        assert_eq!(program(&message.replace("[\"test\"]", "[\"lib\"]")).unwrap().name, "e2e/lib-backup");
        assert_eq!(program(&message.replace("true", "false")), None);
        assert_eq!(program(r#"{"reason": "build-finished", "success": true}"#), None);
    }

    #[test]
    fn selecting_a_missing_test_by_name_is_an_error() {
        let test = |name: &str| Test {
            name: name.to_owned(),
            program: "p".into(),
            arguments: vec![],
            folder: "f".into(),
        };
        let mut tests = vec![test("a"), test("b")];
        assert_eq!(take(&mut tests, &["b"]).unwrap(), [test("b")]);
        assert_eq!(tests, [test("a")]);
        assert!(take(&mut tests, &["b"]).is_err());
    }
}
