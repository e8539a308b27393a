//! Lists the tests of the workspace, and runs them side by side. Cargo would run one program at a time.
//!
//! This keeps the requested number of processes running until the end, even across test programs. The output of each
//! process is printed as one block.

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

/// Cargo's option for an unoptimised simulation. The optimisation would take longer than the few seeds of the quick tests.
pub const PLAIN_SIMULATION: &str = "--config=profile.dev.package.zke-sim.opt-level=0";

#[derive(Debug, Clone, PartialEq)]
pub struct Test {
    /// The name of the program, `::`, and the name of the test in it.
    pub name: String,
    pub is_ignored: bool,
    pub program: PathBuf,
    /// The folder of the package, in which Cargo would start the program.
    pub folder: PathBuf,
}

/// Builds these integration programs, or all test programs if none is named, and lists their tests by name.
pub fn list(checkout: &Checkout, targets: &[&str]) -> Result<Vec<Test>> {
    let build = cargo(checkout)
        .args(["test", "--locked", "--workspace", "--no-run", "--message-format=json-render-diagnostics"])
        .arg(PLAIN_SIMULATION)
        .args(targets.iter().flat_map(|name| ["--test", name]));
    let messages = build.within(LIMIT).output().context("build the tests")?;
    let mut tests = Vec::new();
    for (target, program, folder) in messages.lines().filter_map(program) {
        let list = || Program::new(&program).args(["--list", "--format=terse"]);
        let (all, ignored) = (list().output()?, list().arg("--ignored").output()?);
        tests.extend(all.lines().filter_map(|line| {
            Some(Test {
                name: format!("{target}::{}", line.strip_suffix(": test")?),
                is_ignored: ignored.lines().any(|other| other == line),
                program: program.clone(),
                folder: folder.clone(),
            })
        }));
    }
    tests.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(tests)
}

/// The name, the file and the package folder of the test program that a message of Cargo is about, if any.
fn program(message: &str) -> Option<(String, PathBuf, PathBuf)> {
    let message: Value = serde_json::from_str(message).ok()?;
    let folder = Path::new(message["manifest_path"].as_str()?).parent()?;
    let target = message["target"]["name"].as_str()?;
    let name = match message["target"]["kind"][0].as_str()? {
        "test" => target.to_owned(),
        kind => format!("{kind}-{target}"),
    };
    let program = message["executable"].as_str()?.into();
    (message["profile"]["test"] == true).then(|| (name, program, folder.to_owned()))
}

/// Runs each group of tests as one process for each of its programs, and fails if a test does.
pub fn run(checkout: &Checkout, groups: &[Vec<Test>], at_a_time: usize, progress: &Progress) -> Result<()> {
    let processes: Vec<&[Test]> =
        groups.iter().flat_map(|group| group.chunk_by(|one, other| one.program == other.program)).collect();
    // Stages that run side by side can have processes of the same name, but not the same test.
    let log = |tests: &[Test]| {
        checkout.path("target/test-logs").join(tests[0].name.replace("::", "/")).with_extension("log")
    };
    let next = |waiting: &[&[Test]], running: &[&[Test]]| {
        (running.len() < at_a_time && !waiting.is_empty()).then_some(0)
    };
    let work = |tests: &&[Test]| {
        ensure!(command(tests).within(LIMIT).recorded(&log(tests))?, "failed");
        Ok(())
    };
    let mut failed = Vec::new();
    progress.step(&format!("{} tests", groups.iter().flatten().count()), |step| {
        let ended = |tests: &&[Test], elapsed: Duration, outcome: Result<()>| {
            step.print(&block(common_name(tests), elapsed, &outcome, &log(tests)));
            if outcome.is_err() {
                failed.push(common_name(tests).to_owned());
            }
        };
        let show = |running: &[&[Test]]| {
            step.detail(running.iter().map(|tests| common_name(tests)).collect::<Vec<_>>().join(", "));
        };
        parallel::run(processes, next, work, ended, show);
        Ok(())
    })?;
    match failed.as_slice() {
        [] => Ok(()),
        failed => bail!("tests failed: {}", failed.join(", ")),
    }
}

/// The command for one or more tests of the same program.
fn command(tests: &[Test]) -> Program {
    Program::new(&tests[0].program)
        .args(["--include-ignored", "--exact"])
        .args((tests.len() == 1).then_some("--nocapture"))
        .args(tests.iter().filter_map(|test| Some(test.name.split_once("::")?.1)))
        .directory(&tests[0].folder)
        .env("CARGO_MANIFEST_DIR", &tests[0].folder)
        // target/local/env may have set it to the user's ensemble.
        .without_env(crate::plain::HOSTS_VARIABLE)
        // Without a backtrace, the error is the last output.
        .env("RUST_BACKTRACE", "0")
}

/// The name of the only test, or of the innermost module that contains all of them.
fn common_name(tests: &[Test]) -> &str {
    let mut name = &*tests[0].name;
    while tests[1..].iter().any(|test| !test.name.starts_with(&format!("{name}::")))
        && let Some((parent, _)) = name.rsplit_once("::")
    {
        name = parent;
    }
    name
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_test_program_is_found_among_the_messages() {
        let message = r#"{"reason": "compiler-artifact", "manifest_path": "/a/e2e/Cargo.toml", "profile": {"test": true},
            "target": {"kind": ["test"], "name": "backup"}, "executable": "/a/target/debug/deps/backup-1"}"#;
        let found = program(message).unwrap();
        assert_eq!(found, ("backup".into(), "/a/target/debug/deps/backup-1".into(), "/a/e2e".into()));
        assert_eq!(program(&message.replace("[\"test\"]", "[\"lib\"]")).unwrap().0, "lib-backup");
        assert_eq!(program(&message.replace("true", "false")), None);
        assert_eq!(program(r#"{"reason": "build-finished", "success": true}"#), None);
    }

    #[test]
    fn a_process_runs_exactly_its_tests_and_is_named_after_their_module() {
        let tests = [
            "programs::tests::a_test_program_is_found_among_the_messages",
            "output::tests::a_failure_is_found_among_many_passed_tests",
        ]
        .map(|name| Test {
            name: format!("bin-xtask::test::{name}"),
            is_ignored: false,
            program: std::env::current_exe().unwrap(),
            folder: ".".into(),
        });
        assert!(command(&tests).output().unwrap().contains(" 2 passed"));
        assert_eq!([common_name(&tests), common_name(&tests[..1])], ["bin-xtask::test", &tests[0].name]);
    }
}
